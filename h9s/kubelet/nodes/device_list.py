"""Keeps the list of the machine's device files that the Node shows (`api/nodes/device_files.py`)."""

from __future__ import annotations

import asyncio
import os
import stat
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import NoReturn

from h9s.api.nodes import device_files

#: How often to look for devices that were plugged in or out.
_LOOK_SECONDS = 10.0
#: The longest list. Every component that follows the nodes gets it with each change of the Node.
_MAX_CHARACTERS = 64 * 1024


def list_devices(folder: Path) -> str:
    """Return the value of `device_files.PRESENT` for a machine with this `/dev`. The call blocks."""
    text = "\n".join(sorted(_devices_in(folder, "/dev")))
    return text if len(text) <= _MAX_CHARACTERS else device_files.UNKNOWN


def _devices_in(folder: Path, shown_as: str) -> Iterator[str]:
    try:
        entries = list(os.scandir(folder))
    except OSError:
        # The folder has gone with its last device, or this user may not use the devices in it.
        return
    for entry in entries:
        path = f"{shown_as}/{entry.name}"
        if not (device_files.is_listed(path) and path.isprintable()):
            continue
        if entry.is_dir(follow_symlinks=False):
            yield from _devices_in(Path(entry.path), path)
        elif _is_device(entry.path):
            yield path


def _is_device(path: str) -> bool:
    try:
        mode = os.stat(path).st_mode
    except OSError:
        # This is a link whose device is unplugged.
        return False
    return stat.S_ISCHR(mode) or stat.S_ISBLK(mode)


class DeviceList:
    """The device files in one folder. `on_change` is called when `annotations` has changed."""

    def __init__(self, folder: Path, on_change: Callable[[], None]) -> None:
        self._folder = folder
        self._on_change = on_change
        #: What the Node should say. It is empty before the first look.
        self.annotations: dict[str, str] = {}

    async def look(self) -> None:
        """Bring the list up to date."""
        found = {device_files.PRESENT: await asyncio.to_thread(list_devices, self._folder)}
        if found != self.annotations:
            self.annotations = found
            self._on_change()

    async def follow(self) -> NoReturn:
        """Keep the list up to date until cancelled."""
        while True:
            await asyncio.sleep(_LOOK_SECONDS)
            await self.look()
