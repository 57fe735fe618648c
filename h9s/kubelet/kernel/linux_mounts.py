"""Mounts and unmounts file systems of this host."""

from __future__ import annotations

import ctypes
import os
from pathlib import Path

from h9s.files.mount_table import read_mount_table, unescaped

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
    options = {unescaped(each[4]): each[5].partition(" - ")[0] for each in read_mount_table()}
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
    targets = [unescaped(fields[4]) for fields in read_mount_table()]
    found = [Path(target) for target in targets if target == prefix or target.startswith(f"{prefix}/")]
    return sorted(found, key=lambda path: len(path.parts), reverse=True)


def mounts_of_device(major: int, minor: int) -> list[Path]:
    """Return all mounts of a block device, the newest first."""
    return [
        Path(unescaped(fields[4])) for fields in read_mount_table()[::-1] if fields[2] == f"{major}:{minor}"
    ]


def unmount_nfs(data_dir: Path) -> None:
    """Unmount the NFS and SMB volumes in a howbelet's data directory, so that removing it deletes no files
    of a server. Raises OSError."""
    for target in mounts_below(data_dir / NFS_FOLDER):
        unmount(target)


def _mount(source: str, target: str, kind: str, flags: int, options: str) -> None:
    if _libc.mount(
        os.fsencode(source), os.fsencode(target), kind.encode(), ctypes.c_ulong(flags), os.fsencode(options)
    ):
        number = ctypes.get_errno()
        raise OSError(number, os.strerror(number), target)
