"""The streams of users, which end when the user is revoked or its credential expires.

Before each message in either direction, the user is *confirmed*: its credential is checked against a state of
the store that is known to be recent. So a replica that is cut off serves nothing to a user who may have been
revoked, while an election only pauses the stream.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterable, AsyncIterator, Awaitable, Callable
from functools import partial
from typing import Any, Protocol, TypeVar

from h9s.concurrency.time_limit import time_limit
from h9s.errors import H9sError
from h9s.pki import Identity

T = TypeVar("T")

#: How often the user of a stream without messages is checked, in seconds.
_CHECK_SECONDS = 0.5


class Validator(Protocol):
    """Tells whether a caller's credential still holds; see `Authenticator`."""

    async def confirm(self, caller: Identity) -> None:
        """Raise H9sError if the credential has ended, by a state that is confirmed to be recent."""
        ...

    def require_valid(self, caller: Identity) -> None:
        """Raise H9sError if the credential has ended, by the state that this replica has applied."""
        ...


async def serve_while_valid(
    handler: Callable[[Any, Identity, Any], Awaitable[T]],
    request: object,
    caller: Identity,
    context: object,
    *,
    validator: Validator,
) -> T:
    """Run the handler of a stream. Cancel it, and raise the reason, when the caller is no longer valid."""
    confirm = partial(validator.confirm, caller)
    loop = asyncio.get_running_loop()
    reason: H9sError | None = None
    timer: asyncio.TimerHandle

    def end(error: H9sError) -> None:
        nonlocal reason
        # The timer is cancelled once the handler has ended, and then there is nothing left to end.
        if reason is None and not timer.cancelled():
            reason = error
            # Letting the time limit expire now cancels the handler.
            limit.reschedule(0)

    def check() -> None:
        nonlocal timer
        try:
            validator.require_valid(caller)
        except H9sError as error:
            end(error)
        else:
            timer = loop.call_later(_CHECK_SECONDS, check)

    if isinstance(request, AsyncIterable):
        request = _confirmed(request, confirm, end)
    timer = loop.call_later(_CHECK_SECONDS, check)
    try:
        async with time_limit(None) as limit:
            return await handler(request, caller, _ConfirmingContext(context, confirm))
    except TimeoutError:
        if reason is None:
            raise
        raise reason from None
    finally:
        timer.cancel()


async def _confirmed(
    messages: AsyncIterable[T], confirm: Callable[[], Awaitable[None]], end: Callable[[H9sError], None]
) -> AsyncIterator[T]:
    async for message in messages:
        try:
            await confirm()
        except H9sError as error:
            # The error is not raised, because gRPC may be reading these messages, and would lose the reason.
            end(error)
            return
        yield message


class _ConfirmingContext:
    """A call's context that confirms the caller before each message."""

    def __init__(self, context: Any, confirm: Callable[[], Awaitable[None]]) -> None:
        self._context = context
        self._confirm = confirm

    async def write(self, message: object) -> None:
        await self._confirm()
        await self._context.write(message)

    def __getattr__(self, name: str) -> Any:
        return getattr(self._context, name)
