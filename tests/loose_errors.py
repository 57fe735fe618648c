"""Errors that nothing awaits. In a daemon they end the process; a test would only log them."""

from __future__ import annotations

import asyncio
import gc


class LooseErrors:
    """What reaches the running loop's exception handler from now on."""

    def __init__(self) -> None:
        self._errors: list[str] = []
        asyncio.get_running_loop().set_exception_handler(
            lambda _, context: self._errors.append(repr(context.get("exception")))
        )

    async def collect(self) -> list[str]:
        """The errors so far. A future reports its own only when it is freed: keep no reference to it."""
        await asyncio.sleep(0)
        gc.collect()
        return self._errors
