"""Mounts and unmounts file systems of this host."""

from __future__ import annotations

import ctypes
import os
import re
from pathlib import Path

#: Where NFS and SMB volumes are mounted, in the howbelet's data directory.
NFS_FOLDER = "nfs"

#: Flags of mount(2) and umount2(2).
_MS_NOSUID = 2
_MS_NODEV = 4
_MS_REMOUNT = 32
_MS_BIND = 4096
_MS_SHARED = 1 << 20
_MNT_DETACH = 2
#: Numbers of capabilities(7).
CAP_NET_ADMIN = 12
CAP_SYS_ADMIN = 21
_libc = ctypes.CDLL(None, use_errno=True)


def may_mount() -> bool:
    """Return whether this process may mount file systems that the whole host sees."""
    return os.geteuid() == 0 and has_capability(CAP_SYS_ADMIN)


def has_capability(number: int) -> bool:
    """Return whether this process has a capability in effect; see capabilities(7)."""
    for line in Path("/proc/self/status").read_text(encoding="ascii").splitlines():
        if line.startswith("CapEff:"):
            return bool(int(line.split()[1], 16) >> number & 1)
    return False


def mount_tmpfs(target: Path, *, size_bytes: int = 0, mode: int = 0o755) -> None:
    """Mount a tmpfs. Without `size_bytes`, it has the kernel's default size. Raises OSError."""
    options = f"mode={mode:o}" + (f",size={size_bytes}" if size_bytes else "")
    _mount("tmpfs", str(target), "tmpfs", _MS_NOSUID | _MS_NODEV, options)


def mount_cifs(source: str, target: str, flags: int, options: str) -> None:
    """Mount an SMB share. This waits for its server. Raises OSError."""
    _mount(source, target, "cifs", flags, options)


def resize_tmpfs(target: Path, size_bytes: int) -> None:
    """Give a mounted tmpfs another size, wherever else it is mounted too. Raises OSError."""
    _mount("tmpfs", str(target), "tmpfs", _MS_REMOUNT | _MS_NOSUID | _MS_NODEV, f"size={size_bytes}")


def bind(source: str, target: Path) -> None:
    """Bind-mount `source`, without the mounts below it. Raises OSError."""
    _mount(source, str(target), "", _MS_BIND, "")


def share(folder: Path) -> None:
    """Let later mounts in a folder reach the containers that mount a part of it as slaves. Raises OSError."""
    resolved = folder.resolve()
    options = {_unescaped(each[4]): each[5].partition(" - ")[0] for each in _mount_table()}
    options_of_enclosing_mount = next(
        (options[str(each)] for each in (resolved, *resolved.parents) if str(each) in options), ""
    )
    if " shared:" not in options_of_enclosing_mount:
        # Only a mount can be marked as shared, so first make the folder a mount of its own.
        bind(str(folder), folder)
        _mount("", str(folder), "", _MS_SHARED, "")


def unmount(target: Path) -> None:
    """Unmount at once; the kernel frees the file system when nothing uses it any more. Raises OSError."""
    if _libc.umount2(os.fsencode(target), _MNT_DETACH):
        number = ctypes.get_errno()
        raise OSError(number, os.strerror(number), str(target))


def mounts_below(directory: Path) -> list[Path]:
    """Return all mounts at or below a directory, the deepest first."""
    prefix = str(directory.resolve())
    targets = [_unescaped(fields[4]) for fields in _mount_table()]
    found = [Path(target) for target in targets if target == prefix or target.startswith(f"{prefix}/")]
    return sorted(found, key=lambda path: len(path.parts), reverse=True)


def mounts_of_device(major: int, minor: int) -> list[Path]:
    """Return all mounts of a block device, the newest first."""
    return [Path(_unescaped(fields[4])) for fields in _mount_table()[::-1] if fields[2] == f"{major}:{minor}"]


def file_system_types() -> dict[str, str]:
    """Return the types of all file systems, by mount point. Of several mounts at one point, the last hides
    the others."""
    return {_unescaped(each[4]): each[5].partition(" - ")[2].partition(" ")[0] for each in _mount_table()}


def _mount_table() -> list[list[str]]:
    """Return the lines of /proc/self/mountinfo, each split into six fields.

    Field 2 is the device's number, and field 4 the mount point. Field 5 is the rest of the line: the mount's
    options, " - ", and then the type of the file system.
    """
    table = Path("/proc/self/mountinfo").read_text(encoding="utf-8", errors="surrogateescape")
    return [line.split(" ", 5) for line in table.splitlines()]


def unmount_nfs(data_dir: Path) -> None:
    """Unmount the NFS and SMB volumes in a howbelet's data directory, so that removing it deletes no files
    of a server. Raises OSError."""
    for target in mounts_below(data_dir / NFS_FOLDER):
        unmount(target)


def _unescaped(text: str) -> str:
    """Undo the octal escapes with which mountinfo writes a space and some other characters of a path."""
    return re.sub(r"\\([0-7]{3})", lambda match: chr(int(match[1], 8)), text)


def _mount(source: str, target: str, kind: str, flags: int, options: str) -> None:
    if _libc.mount(
        os.fsencode(source), os.fsencode(target), kind.encode(), ctypes.c_ulong(flags), os.fsencode(options)
    ):
        number = ctypes.get_errno()
        raise OSError(number, os.strerror(number), target)
