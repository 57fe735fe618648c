"""The folders in which children keep their Git keys and their checkouts.

- A folder is in memory if the machine allows that, so no key reaches a disk.
- All children are the user nobody, so each gets a group of its own. Without that group, a process can neither
  enter the folder nor read the child's memory.
- A folder's name has the id of the daemon's process, by which a later daemon tells that it was left behind.
"""

from __future__ import annotations

import asyncio
import grp
import os
import shutil
import tempfile
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from pathlib import Path
from typing import NamedTuple

from h9s.programs.runner import ProcessError

#: Neither Debian nor systemd hands out these ids, and the user namespaces of containers have them.
_GROUPS = range(60800, 61184)
_PREFIX = "h9s-sync-"


class ScratchFolder(NamedTuple):
    """A child's folder, and the id of the only group that may enter it."""

    path: Path
    group: int


@asynccontextmanager
async def scratch_folder() -> AsyncIterator[ScratchFolder]:
    """Create a folder for the block. Raises ProcessError and OSError."""
    group = _free_group()
    path = Path(tempfile.mkdtemp(prefix=f"{_PREFIX}{os.getpid()}-", dir=_parent_folder()))
    try:
        _open_to_group(path, group)
        yield ScratchFolder(path, group)
    finally:
        await asyncio.to_thread(shutil.rmtree, path)


def remove_leftovers() -> None:
    """Remove the folders of daemons that were killed, with the keys in them."""
    for folder in _parent_folder().glob(f"{_PREFIX}*-*"):
        # Anybody can create a folder of such a name, and another daemon may be removing it too.
        with suppress(ValueError, PermissionError, FileNotFoundError):
            daemon = int(folder.name.removeprefix(_PREFIX).partition("-")[0])
            if not _is_running(daemon) and folder.lstat().st_uid == os.geteuid():
                shutil.rmtree(folder)


def _open_to_group(folder: Path, group: int) -> None:
    """Without root, the child is the daemon's own user, and needs no group."""
    if os.geteuid() == 0:
        os.chown(folder, 0, group)
        folder.chmod(0o770)


def _is_running(process_id: int) -> bool:
    """Raises PermissionError for the process of another user."""
    try:
        os.kill(process_id, 0)
    except ProcessLookupError:
        return False
    return True


def _parent_folder() -> Path:
    return Path("/dev/shm" if os.access("/dev/shm", os.W_OK) else tempfile.gettempdir())


def _free_group() -> int:
    """Return a group id that neither the system nor another child has."""
    taken = {group.gr_gid for group in grp.getgrall()}
    for other in _parent_folder().glob(f"{_PREFIX}*"):
        with suppress(FileNotFoundError):
            taken.add(other.lstat().st_gid)
    for group_id in _GROUPS:
        if group_id not in taken:
            return group_id
    raise ProcessError(f"all group ids from {_GROUPS[0]} to {_GROUPS[-1]} are in use")
