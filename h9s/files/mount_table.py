"""Reads which file systems this machine has mounted, and tells those of the network from local ones."""

from __future__ import annotations

import re
from collections.abc import Mapping
from pathlib import Path, PurePosixPath

#: The network file systems, as the kernel names them. autofs stands for one that is not mounted yet. Other
#: file systems of FUSE, such as mergerfs and NTFS, are local.
_ON_NETWORK = frozenset(
    {
        *("nfs", "nfs4", "cifs", "smb3", "ceph", "glusterfs", "gfs2", "ocfs2", "lustre", "beegfs", "gpfs"),
        *("afs", "pvfs2", "autofs"),
        *(
            f"fuse.{name}"
            for name in ("ceph", "ceph-fuse", "glusterfs", "sshfs", "s3fs", "rclone", "gcsfuse")
        ),
        *(f"fuse.{name}" for name in ("juicefs", "mfs", "moosefs", "lizardfs", "seaweedfs", "goofys")),
    }
)


def read_mount_table() -> list[list[str]]:
    """Return the lines of /proc/self/mountinfo, each split into six fields.

    Field 2 is the device's number, and field 4 the mount point. Field 5 is the rest of the line: the mount's
    options, " - ", and then the type of the file system.
    """
    table = Path("/proc/self/mountinfo").read_text(encoding="utf-8", errors="surrogateescape")
    return [line.split(" ", 5) for line in table.splitlines()]


def unescaped(text: str) -> str:
    """Undo the octal escapes with which mountinfo writes a space and some other characters of a path."""
    return re.sub(r"\\([0-7]{3})", lambda match: chr(int(match[1], 8)), text)


def file_system_types() -> dict[str, str]:
    """Return the types of all file systems, by mount point. Of several mounts at one point, the last hides
    the others."""
    return {unescaped(each[4]): each[5].partition(" - ")[2].partition(" ")[0] for each in read_mount_table()}


def disk_of(folder: Path) -> str:
    """Return a name that folders have in common if they share their free space. The call blocks.

    `stat` cannot tell that, because each subvolume of Btrfs and dataset of ZFS has its own device number.
    """
    mounts = {unescaped(each[4]): each for each in read_mount_table()}
    path = folder.resolve()
    for point in map(str, (path, *path.parents)):
        if point in mounts:
            file_system, source, *_ = mounts[point][5].partition(" - ")[2].split(" ")
            return f"zfs {source.partition('/')[0]}" if file_system == "zfs" else mounts[point][2]
    # After `chroot`, the table lacks the mount that has the root.
    return "/"


def is_on_network(path: str, types: Mapping[str, str]) -> bool:
    """Return whether an absolute path is on a network file system. `types` is from `file_system_types`.

    This does not touch the path, so it also returns while a file server is down.
    """
    for point in map(str, (path, *PurePosixPath(path).parents)):
        if point in types:
            return types[point] in _ON_NETWORK
    return False
