"""When to try a call again and when to stop, and how a write that is repeated stays one write.

Exponential back-off with jitter. The first waits are short: there usually is a new leader within a few tenths
of a second, and a long sleep would be all that the user notices.
"""

from __future__ import annotations

import asyncio
import random
from collections.abc import Coroutine
from dataclasses import dataclass
from typing import Any, TypeVar

from h9s._pb import api_pb2
from h9s.clock import Clock, wall_ms
from h9s.errors import FutureRevisionError, H9sError, RequestExpiredError, TimeoutExpiredError

T = TypeVar("T")

_NONCE_BYTES = 16


@dataclass(frozen=True)
class RetryPolicy:
    """The settings for retries and time limits of calls. All times are in seconds."""

    #: The first wait, the factor from each wait to the next, and the longest wait.
    initial: float = 0.01
    factor: float = 1.2
    maximum: float = 1.0
    #: Each wait is multiplied by a random factor between 1 - jitter and 1 + jitter.
    jitter: float = 0.2
    #: How long to wait for a server's answer before asking another: at first, and at most. The time doubles
    #: after every attempt that timed out. A write keeps its request id, so it does no harm if the first
    #: server was only slow.
    attempt_timeout: float = 0.5
    attempt_timeout_maximum: float = 8.0
    #: How long all attempts of one call may take together.
    deadline: float = 30.0
    #: How long a watch stream may be silent. Servers send a bookmark every two seconds.
    liveness: float = 5.0
    #: Whether to wait for servers that cannot be reached, when all others refuse this client's certificate.
    waits_despite_refusal: bool = True

    def __post_init__(self) -> None:
        if not (0 < self.initial <= self.maximum and self.factor >= 1 and 0 <= self.jitter < 1):
            raise ValueError(f"invalid back-off: {self}")
        if min(self.attempt_timeout, self.deadline, self.liveness) <= 0:
            raise ValueError(f"time limits must be above zero: {self}")

    def next_timeout(self, failures: int, *, usual: float = 0.0) -> float:
        """Return the time limit of the next attempt, after `failures` attempts that timed out.

        `usual` is how long the last answer to such a call took. The limit is at least twice that, because
        otherwise every call to a slow server would time out and be sent several times.
        """
        first = max(self.attempt_timeout, 2 * usual)
        return min(first * 2.0 ** min(failures, 30), self.attempt_timeout_maximum)

    #: The name of `next_timeout` in release 0.2.
    patience = next_timeout


DEFAULT_POLICY = RetryPolicy()


class Backoff:
    """The waits between the attempts of one call."""

    def __init__(self, policy: RetryPolicy, rng: random.Random) -> None:
        self._policy = policy
        self._rng = rng
        self._next = policy.initial

    def next(self) -> float:
        """Return how many seconds to wait now."""
        wait = self._next
        self._next = min(wait * self._policy.factor, self._policy.maximum)
        return wait * self._rng.uniform(1 - self._policy.jitter, 1 + self._policy.jitter)

    def reset(self) -> None:
        """Start from the first wait again, after an attempt has succeeded."""
        self._next = self._policy.initial


def is_retriable(error: H9sError) -> bool:
    """Return whether the same call may succeed later or on another server: the error says so, the attempt
    timed out, or the replica has not yet applied the requested revision."""
    return error.retriable or isinstance(error, TimeoutExpiredError | FutureRevisionError)


class OutcomeForgottenError(RequestExpiredError, TimeoutExpiredError):
    """An attempt of a write got no answer, and the next one was refused for the age of its request id.

    That happens to a program's first write if it times out, and a leader's clock was ahead earlier. As after
    any timeout, the write may or may not have been done, and the program can go on.
    """

    @classmethod
    def after(cls, refusal: RequestExpiredError) -> OutcomeForgottenError:
        """Return the error for a write that has ended with this refusal."""
        message = f"it is unknown whether the write was done: {refusal.message}"
        return cls(message, server_time_ms=refusal.server_time_ms)


class RequestIds:
    """A source of request ids. A write keeps its id over all attempts, so servers execute it once.

    Servers refuse ids that are too old by their own clock. Once a server has told its time, new ids use it.
    """

    def __init__(self, *, clock: Clock, rng: random.Random) -> None:
        self._clock = clock
        self._rng = rng
        self._offset_ms = 0

    def new(self) -> api_pb2.RequestId:
        """Return a unique id."""
        return api_pb2.RequestId(
            nonce=self._rng.randbytes(_NONCE_BYTES), issued_at_ms=wall_ms(self._clock) + self._offset_ms
        )

    def correct(self, server_time_ms: int) -> None:
        """Base new ids on a server's clock, which shows `server_time_ms` now."""
        self._offset_ms = server_time_ms - wall_ms(self._clock)


async def run_group(main: Coroutine[Any, Any, T]) -> T:
    """Await a coroutine that runs a TaskGroup, from a loop that continues after the group has failed.

    This works around two flaws of Python 3.11:

    - After a TaskGroup has failed, its task looks as if it was being cancelled for ever. So the group gets a
      task of its own.
    - If a task is cancelled just as a child of its TaskGroup fails, only the failure is reported. This
      function raises CancelledError instead.
    """
    caller = asyncio.current_task()
    assert caller is not None
    task = asyncio.get_running_loop().create_task(main)
    try:
        return await task
    except BaseException:
        if caller.cancelling():
            raise asyncio.CancelledError from None
        raise
