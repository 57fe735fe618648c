"""How long a joining machine waits and retries. Machines start in any order, so its server may not be up."""

from __future__ import annotations

import asyncio
import logging
import math
from collections.abc import Awaitable, Callable
from typing import TypeVar

from h9s.client.retry import RetryPolicy
from h9s.clock import Clock
from h9s.errors import H9sError

logger = logging.getLogger(__name__)

T = TypeVar("T")

#: Retry until an apiserver answers. Attempts get a long timeout, because its first answer takes some tenths
#: of a second (`join_tokens.derive_key`).
UNLIMITED = RetryPolicy(attempt_timeout=5.0, attempt_timeout_maximum=40.0, deadline=math.inf)

#: How long to retry while the cluster says that this machine's name is taken. The holder may be this machine
#: itself, before it lost its disk. The cluster then notices within this time that the holder is gone.
NAME_IS_FREE_SECONDS = 20.0

_INTERVAL_SECONDS = 1.0


async def retry_on(
    cause: type[H9sError], call: Callable[[], Awaitable[T]], *, clock: Clock, seconds: float = math.inf
) -> T:
    """Call until it succeeds, fails for another reason, or has failed with `cause` for so many seconds. The
    first failure is logged."""
    deadline = clock.monotonic() + seconds
    has_logged = False
    while True:
        try:
            return await call()
        except cause as error:
            if clock.monotonic() >= deadline:
                raise
            if not has_logged:
                logger.warning("not possible yet, trying again: %s", error.message)
                has_logged = True
        await asyncio.sleep(_INTERVAL_SECONDS)
