"""Calls that the building of a transaction needs but cannot wait for: to webhooks and worker processes.

Building stays synchronous. It asks for a call's answer; if there is none yet, the call is noted and the
operation skipped. The committer then makes all noted calls at once, and builds again. Answers are kept by
their input, so a transaction that is built again calls a webhook again only if its objects have changed.
"""

from __future__ import annotations

import asyncio
import random
from collections.abc import Awaitable, Callable, Hashable
from typing import Any, TypeVar, cast

from google.protobuf.timestamp_pb2 import Timestamp

from h9s.apiserver.errors import as_h9s_error
from h9s.errors import H9sError

T = TypeVar("T")

#: A controller creates up to 100 pods in one commit. This is enough for all of them, so that they do not wait
#: for each other's webhooks.
_MAX_CONCURRENT_CALLS = 101
#: How many calls start in one turn of the event loop. Each compares its object with all webhooks and policies
#: before it first waits.
_STARTS_PER_TURN = 20


class AnswerPendingError(Exception):
    """The operation cannot go on before a call is answered."""


class DeferredCalls:
    """The calls of one commit, over all builds of its transaction.

    `now` and `rng` replace the clock and the randomness, so that every build makes the same objects. An
    object with another uid or address would not match the kept answer, and its webhook would be called again.
    """

    def __init__(self, *, now: Timestamp, seed: int) -> None:
        self.now = now
        self.rng = random.Random(seed)
        #: What webhooks and policies want in the audit log.
        self.annotations: dict[str, str] = {}
        self._seed = seed
        self._answers: dict[Hashable, Any] = {}
        self._pending: dict[Hashable, Callable[[], Awaitable[Any]]] = {}

    def begin_operation(self, index: int) -> None:
        """Seed `rng` so that it gives what it gave for this operation in earlier builds."""
        self.rng.seed(self._seed + index)

    @property
    def are_pending(self) -> bool:
        """Whether the last build lacked an answer."""
        return bool(self._pending)

    def answer(self, key: Hashable, call: Callable[[], Awaitable[T]]) -> T:
        """Return what the call returned. `key` stands for all of its input.

        Raises the call's error, and AnswerPendingError if it has not been made.
        """
        if key not in self._answers:
            self._pending[key] = call
            raise AnswerPendingError
        answer = self._answers[key]
        if isinstance(answer, H9sError):
            raise answer
        return cast("T", answer)

    async def make(self) -> None:
        """Make the pending calls, in their order. After one has failed, no further one starts: the next
        build ends at its error."""
        waiting = list(reversed(self._pending.items()))
        self._pending = {}

        async def work(number: int) -> None:
            # The first `_STARTS_PER_TURN` workers start at once, the next as many a turn later, and so on.
            for _ in range(number // _STARTS_PER_TURN):
                await asyncio.sleep(0)
            while waiting:
                key, call = waiting.pop()
                try:
                    self._answers[key] = await call()
                except Exception as error:  # noqa: BLE001  the caller gets an answer, whatever it is
                    self._answers[key] = as_h9s_error(error, doing="admitting an object")
                    waiting.clear()

        await asyncio.gather(*map(work, range(min(len(waiting), _MAX_CONCURRENT_CALLS))))
