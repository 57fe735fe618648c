"""A volume with every sort of file that a copy must keep, and a listing to compare copies by."""

from __future__ import annotations

import os
import stat
import struct
from pathlib import Path

ODD_NAMES = (b"new\nline", b"-rf", b"\xff\xfe", "äö 日本".encode(), b"back\\101slash", b"*", b"n" * 255)
#: In the kernel's format: owner, user 4321, group, mask, others.
ACL = struct.pack("<I", 2) + b"".join(
    struct.pack("<HHi", tag, 5, number) for tag, number in ((1, -1), (2, 4321), (4, -1), (16, -1), (32, -1))
)
#: CAP_NET_BIND_SERVICE, which the kernel clears when the owner changes.
CAPABILITY = struct.pack("<5I", 0x02000001, 1 << 10, 0, 0, 0)


def fill(volume: Path, outside: Path) -> None:
    (volume / "locked" / "inner").mkdir(parents=True)
    (volume / "locked" / "inner" / "file").write_text("content")
    os.link(volume / "locked" / "inner" / "file", volume / "hard")
    os.setxattr(volume / "hard", "user.a=b%", b"\0\xff\n")
    os.setxattr(volume / "locked", "system.posix_acl_default", ACL)
    os.setxattr(volume / "hard", "system.posix_acl_access", ACL)
    (volume / "locked").chmod(0o500)
    for name in ODD_NAMES:
        (volume / os.fsdecode(name)).write_bytes(name)
    (volume / "absolute").symlink_to(outside)
    (volume / "relative").symlink_to(f"../{outside.name}")
    (volume / "dangling").symlink_to(os.fsdecode(b"no\xffwhere"))
    os.lchown(volume / "absolute", 7, 8)
    os.mkfifo(volume / "fifo")
    os.mknod(volume / "zero", stat.S_IFCHR | 0o600, os.makedev(1, 5))
    (volume / "program").write_text("#!/bin/sh")
    os.chown(volume / "program", 3_000_000, 999)
    (volume / "program").chmod(0o6755)
    os.setxattr(volume / "program", "security.capability", CAPABILITY)
    os.utime(volume / "program", ns=(0, 5_000_000_000_123_456_789))
    with (volume / "sparse").open("wb") as file:
        file.seek(2**23)
        file.write(b"middle")
        file.truncate(2**24)
    os.chown(volume, 999, 1000)
    volume.chmod(0o2770)
    os.setxattr(volume, "user.root", b"")


def listing(root: Path) -> dict[str, object]:
    found: dict[str, object] = {}
    paths = [root] + [Path(top, name) for top, folders, files in os.walk(root) for name in folders + files]
    for path in paths:
        known = path.lstat()
        content = path.read_bytes() if stat.S_ISREG(known.st_mode) else None
        found[str(path.relative_to(root))] = (
            (known.st_mode, known.st_uid, known.st_gid, known.st_mtime_ns, known.st_nlink, known.st_rdev),
            os.readlink(path) if path.is_symlink() else hash(content),
            {
                name: os.getxattr(path, name, follow_symlinks=False)
                for name in os.listxattr(path, follow_symlinks=False)
            },
        )
    return found
