"""Updates all files of a volume atomically, as Kubernetes' AtomicWriter does: a reader sees the old files or
the new ones, never both.

The files are in a directory that the link `..data` points to; what a container sees are links through it.
An update writes a new directory and replaces that one link. Programs that watch for changes watch
`..data`.
"""

from __future__ import annotations

import os
import shutil
from pathlib import Path

from h9s.files.durable import replace_link
from h9s.kubelet.volumes.payload import File, Payload

_DATA = "..data"
_NEXT_DATA = "..data_next"
_DIRECTORY_MODE = 0o755


def write_payload(volume: Path, payload: Payload, *, group: int | None = None) -> bool:
    """Make the directory show exactly these files, and return whether that changed anything.

    The members of `group` may read all files, whatever their modes. The parent directory must exist. Raises
    OSError.
    """
    volume.mkdir(exist_ok=True, mode=_DIRECTORY_MODE)
    _own_directory(volume, group)
    wanted = {path: _for_group(file, group) for path, file in payload.items()}
    current = _current(volume)
    entries = {path.partition("/")[0] for path in wanted}
    if current is not None and _holds(current, wanted, group):
        # The links are missing if the last update was interrupted.
        _link_entries(volume, entries)
        return False
    fresh = volume / _next_name(current)
    # An interrupted update may have left files.
    shutil.rmtree(fresh, ignore_errors=True)
    fresh.mkdir()
    _own_directory(fresh, group)
    for path, file in wanted.items():
        _write(fresh, path, file, group)
    replace_link(volume / _DATA, fresh.name, temporary_name=_NEXT_DATA)
    _link_entries(volume, entries)
    for entry in volume.iterdir():
        if entry.name.startswith("..") and entry.name not in (_DATA, fresh.name):
            shutil.rmtree(entry)
    return True


def _current(volume: Path) -> Path | None:
    try:
        return volume / os.readlink(volume / _DATA)
    except FileNotFoundError:
        return None


def _next_name(current: Path | None) -> str:
    number = int(current.name.removeprefix("..")) + 1 if current is not None else 1
    return f"..{number:08d}"


def _holds(directory: Path, wanted: Payload, group: int | None) -> bool:
    """Return whether the directory has exactly the wanted files."""
    existing = {str(path.relative_to(directory)): path for path in directory.rglob("*") if not path.is_dir()}
    return existing.keys() == wanted.keys() and all(
        _matches(existing[name], file, group) for name, file in wanted.items()
    )


def _matches(path: Path, file: File, group: int | None) -> bool:
    """Return whether the file at `path` has the wanted mode, owner, group and content."""
    stat = path.stat()
    has_mode = stat.st_mode & 0o7777 == file.mode
    has_owner = stat.st_uid == (os.geteuid() if file.user is None else file.user)
    has_group = group is None or stat.st_gid == group
    return has_mode and has_owner and has_group and path.read_bytes() == file.content


def _write(directory: Path, name: str, file: File, group: int | None) -> None:
    path = directory / name
    # For the name "a/b/file", this creates "a" and then "a/b".
    for parent in reversed(path.relative_to(directory).parents[:-1]):
        (directory / parent).mkdir(exist_ok=True)
        _own_directory(directory / parent, group)
    path.write_bytes(file.content)
    if group is not None or file.user is not None:
        os.chown(path, -1 if file.user is None else file.user, -1 if group is None else group)
    path.chmod(file.mode)


def _own_directory(directory: Path, group: int | None) -> None:
    """Set the directory's mode. With a group, the directory belongs to it and gets the setgid bit."""
    if group is not None:
        os.chown(directory, -1, group)
    directory.chmod(_DIRECTORY_MODE if group is None else _DIRECTORY_MODE | 0o2050)


def _for_group(file: File, group: int | None) -> File:
    return file if group is None else File(file.content, file.mode | 0o440, file.user)


def _link_entries(volume: Path, names: set[str]) -> None:
    for entry in volume.iterdir():
        if entry.is_symlink() and not entry.name.startswith("..") and entry.name not in names:
            entry.unlink()
    for name in names:
        entry = volume / name
        # Another volume may be mounted where the name would be.
        if not os.path.lexists(entry):
            entry.symlink_to(f"{_DATA}/{name}")
