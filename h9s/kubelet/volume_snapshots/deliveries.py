"""Connects the two halves of restoring a claim from a backup.

One half is this howbelet's job for the ClaimRestore. It knows the new volume's directory but lacks the keys
of the backup, so it waits in `receive`. The other half is a call from a server, which has the keys. That call
downloads the data into the directory with `deliver`.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Coroutine
from dataclasses import dataclass, field
from pathlib import Path

from h9s.concurrency.tasks import cancel_and_wait
from h9s.concurrency.time_limit import time_limit
from h9s.errors import RefusedError

#: How long `deliver` waits for the job to call `receive`.
_ARRIVAL_SECONDS = 90.0


@dataclass
class _Slot:
    """The directory in which one restore expects its data, and the attempts to fill it."""

    directory: Path
    is_filled: asyncio.Event = field(default_factory=asyncio.Event)
    attempts: list[asyncio.Task[None]] = field(default_factory=list)


class Deliveries:
    """The restores that wait for the download of their data, by the uids of their ClaimRestores."""

    def __init__(self) -> None:
        self._slots: dict[str, _Slot] = {}
        self._opened = asyncio.Event()

    async def receive(self, uid: str, directory: Path) -> None:
        """Wait until a delivery has filled the directory. If a server is lost, the next one delivers
        again."""
        slot = self._slots[uid] = _Slot(directory)
        self._opened.set()
        try:
            await slot.is_filled.wait()
        finally:
            del self._slots[uid]
            await cancel_and_wait(*slot.attempts)

    async def deliver(self, uid: str, make: Callable[[Path], Coroutine[None, None, None]]) -> None:
        """Call `make` with the restore's directory, after cancelling any earlier delivery that still runs.
        Raises what `make` raises, and RefusedError."""
        try:
            async with time_limit(_ARRIVAL_SECONDS):
                while (slot := self._slots.get(uid)) is None:
                    self._opened.clear()
                    await self._opened.wait()
        except TimeoutError:
            raise RefusedError("the new volume was not made in time") from None
        earlier = list(slot.attempts)

        async def take_over() -> None:
            await cancel_and_wait(*earlier)
            await make(slot.directory)

        attempt = asyncio.create_task(take_over())
        slot.attempts.append(attempt)
        try:
            await asyncio.wait([attempt])
        finally:
            await cancel_and_wait(attempt)
        if attempt.cancelled():
            raise RefusedError("the restore was cancelled")
        attempt.result()
        slot.is_filled.set()
