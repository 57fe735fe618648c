"""Finds out whether the disk of a pool is there. All functions block.

The rule: h9s creates its *directory* in a pool's folder only once, while a disk is mounted at that folder,
and notes that on the system disk. Nothing else ever creates that directory or one above it. So if the disk is
not mounted, or another disk is in its place, the directory is missing and every write fails, however late the
disk has gone. Another program may still create that path on the system disk. So a folder that has once been a
mount point counts only while it is one.

    FOLDER/h9s-NODE/local-path/     local volumes and their snapshots
    FOLDER/h9s-NODE/replicated/     copies of replicated volumes
    DATA_DIR/pools.json             the directories that were created, each with a `_Noted`
"""

from __future__ import annotations

import json
import os
import threading
from collections.abc import Callable, Collection, Mapping
from pathlib import Path
from types import MappingProxyType
from typing import NamedTuple

from h9s.api.volumes import pools
from h9s.api.volumes.pools import Pool
from h9s.errors import RefusedError
from h9s.files import disk_space, presence
from h9s.files.durable import replace_file, sync_paths
from h9s.files.mount_table import file_system_types

_NOTE = "pools.json"
#: The free room is announced with this many binary digits, so that the Node seldom changes.
_ROOM_DIGITS = 6
_MIB = 1 << 20
#: The problem of a pool whose disk hangs.
HANGS = "does not answer"
#: How the problem of a new pool begins if only its directory is missing.
NOT_SET_UP = "is not set up"
#: Each pool is looked at in a thread of its own, and all are noted in one file.
_NOTING = threading.Lock()


class PoolDisks(NamedTuple):
    """The pools of one node. `directories` has its directory in each, by the name of the pool."""

    directories: Mapping[str, Path] = MappingProxyType({})
    data_dir: Path = Path()
    #: The pools whose disks hang, and must not be touched. `PoolWatch` keeps this up to date.
    hanging: Collection[str] = ()
    #: The *shared* pools: those on a disk for which pods are evicted. They leave as much free as the default
    #: pool does. `PoolWatch` keeps this up to date too.
    shared: Collection[str] = ()

    def problem(self, name: str) -> str:
        """Return why the node cannot use the pool now, or "" if it can."""
        if not name:
            return ""
        own = {each: Pool(str(path)) for each, path in self.directories.items()}
        if name in self.hanging:
            own[name] = own[name]._replace(problem=HANGS)
        elif name in own:
            own[name] = examine(self.directories[name], self.data_dir)
        return pools.problem(own, name)

    def reserve(self, name: str, of_default: Callable[[int], int], size_bytes: int) -> int:
        """Return how many bytes volumes leave free in a pool of this size. `of_default` returns that for the
        default pool. The call does not block."""
        least = disk_space.reserve(size_bytes)
        return max(least, of_default(size_bytes)) if name in self.shared else least

    def evicting(self) -> list[str]:
        """Return the pools in which freeing room can spare a pod its eviction, the default one first. The
        call does not block."""
        return ["", *(it for it in self.directories if it in self.shared and it not in self.hanging)]

    def local_root(self, name: str) -> Path:
        """Return the folder for a pool's local volumes. Raises RefusedError unless the pool can be used."""
        if why := self.problem(name):
            raise RefusedError(why)
        return self.directories[name] / pools.LOCAL_FOLDER


#: The pools of a node that has only the default one.
NO_POOLS = PoolDisks()


class _Noted(NamedTuple):
    """What is remembered of a directory."""

    pool: str
    #: Whether a disk was ever seen mounted right at its folder.
    needs_mount: bool


def directory_in(folder: Path, node: str) -> Path:
    """Return the directory of a node in a pool's folder. The call does not block."""
    return folder / f"h9s-{node}"


def noted_directories(data_dir: Path) -> dict[Path, str]:
    """Return the directories that this howbelet has ever used, the oldest first, each with the name of its
    pool. Raises OSError."""
    return {directory: noted.pool for directory, noted in _read_note(data_dir).items()}


def is_present(directory: Path, data_dir: Path) -> bool:
    """Return whether the directory exists, and is not a namesake in the place of its disk. Raises OSError."""
    # This comes first, because it makes systemd mount a disk on demand.
    if not presence.is_dir(directory):
        return False
    noted = _read_note(data_dir).get(directory)
    return noted is None or not noted.needs_mount or _is_mount_point(directory.parent)


def _read_note(data_dir: Path) -> dict[Path, _Noted]:
    try:
        return {Path(path): _Noted(**it) for path, it in json.loads((data_dir / _NOTE).read_bytes()).items()}
    except FileNotFoundError:
        return {}
    except (ValueError, TypeError, AttributeError) as error:
        raise OSError(f"{data_dir / _NOTE} is damaged: {error}") from error


def take_into_use(name: str, directory: Path, data_dir: Path) -> None:
    """Create and note the directory of a new pool, if its disk is mounted. Raises OSError."""
    before = _read_note(data_dir).get(directory)
    if not presence.is_dir(directory):
        if before is not None or not _is_mount_point(directory.parent):
            return
        directory.mkdir(mode=0o711)
        sync_paths(directory.parent)
    now = _Noted(name, (before is not None and before.needs_mount) or _is_mount_point(directory.parent))
    if now == before:
        return
    with _NOTING:
        document = {str(path): it._asdict() for path, it in (_read_note(data_dir) | {directory: now}).items()}
        replace_file(data_dir / _NOTE, json.dumps(document).encode())


def examine(directory: Path, data_dir: Path, reserve: Callable[[int], int] = disk_space.reserve) -> Pool:
    """Return the state of the pool with this directory. `reserve` returns how many bytes stay free on a disk
    of the given size. Nothing is written."""
    try:
        if not is_present(directory, data_dir):
            return Pool(str(directory), _why_missing(directory, data_dir))
        # The kernel may answer `stat` from memory, but not this, once it has given the disk up.
        os.listdir(directory)
        disk = os.statvfs(directory)
    except OSError as error:
        return Pool(str(directory), f"cannot be read ({error})")
    if disk.f_flag & os.ST_RDONLY:
        return Pool(str(directory), f"is read-only (check `dmesg`, and how {directory.parent} is mounted)")
    size = disk.f_blocks * disk.f_frsize
    free = max(disk.f_bavail * disk.f_frsize - reserve(size), 0) // _MIB
    # Btrfs has no fixed number of inodes, and reports none.
    if disk.f_files and not disk.f_favail:
        free = 0
    return Pool(str(directory), "", rounded_down(free) * _MIB, rounded_down(size // _MIB, digits=10) * _MIB)


def rounded_down(number: int, *, digits: int = _ROOM_DIGITS) -> int:
    """Return the number with only its leading binary digits. The call does not block."""
    dropped = max(number.bit_length() - digits, 0)
    return number >> dropped << dropped


def _why_missing(directory: Path, data_dir: Path) -> str:
    folder = directory.parent
    is_known = directory in noted_directories(data_dir)
    if is_known and _is_mount_point(folder):
        return (
            f"is not mounted (the disk at {folder} lacks {directory.name}; if the old disk is lost, "
            f"`mkdir {directory}` goes on without its data)"
        )
    if is_known and presence.is_dir(directory):
        return f"is not mounted (no disk is mounted at {folder}, so {directory} is not the pool's directory)"
    if is_known:
        return f"is not mounted ({directory} is missing)"
    if _is_mount_point(folder):
        return f"{NOT_SET_UP} ({directory} does not exist yet)"
    if not presence.is_dir(folder):
        return f"is not mounted (there is no folder {folder})"
    return f"is not mounted (no disk is mounted at {folder}; to use it anyway, run `mkdir {directory}`)"


def _is_mount_point(folder: Path) -> bool:
    """Return whether a disk is mounted right at the folder. A mount further up proves nothing: /srv may be a
    partition of its own, while the disk for /srv/data is missing."""
    resolved = str(folder.resolve())
    # autofs only holds the place of a disk that systemd mounts on demand.
    return file_system_types().get(resolved, "autofs") != "autofs"
