"""Archives are faithful, and untrusted content stays inside them. With the machine's GNU tar."""

from __future__ import annotations

import os
import socket
import stat
import struct
from collections.abc import Awaitable, Callable
from pathlib import Path

import pytest

from h9s.clock import SystemClock
from h9s.errors import RefusedError, UnsupportedError
from h9s.kubelet.volume_snapshots import archives, staging
from h9s.kubelet.volumes.remove_tree import remove_tree

pytestmark = pytest.mark.skipif(os.geteuid() != 0, reason="only root sets owners and makes device nodes")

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


async def through_an_archive(volume: Path, copy: Path) -> None:
    archive = volume.with_suffix(".tar")
    await archives.pack(volume, archive, "label")
    await archives.check_paths(archive)
    assert archive.stat().st_size < 2**20
    await archives.unpack(archive, copy)


async def through_staging(volume: Path, copy: Path) -> None:
    staging.Stager(volume, copy.parent, staging.Reserve(0, 0), SystemClock(), is_frozen=False).copy()
    copy.with_name("content").rename(copy)


@pytest.mark.parametrize("copy_by", [through_an_archive, through_staging])
async def test_everything_comes_back_and_nothing_outside_is_touched(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, copy_by: Callable[[Path, Path], Awaitable[None]]
):
    volume, outside, copy = tmp_path / "volume", tmp_path / "outside", tmp_path / "copy"
    outside.mkdir()
    (outside / "secret").write_text("secret")
    fill(volume, outside)
    untouched = listing(outside)
    monkeypatch.setenv("TAR_OPTIONS", "--dereference")
    await copy_by(volume, copy)
    assert listing(copy) == listing(volume)
    assert (copy / "hard").samefile(copy / "locked" / "inner" / "file")
    assert (copy / "sparse").stat().st_blocks < 1000
    assert listing(outside) == untouched


async def test_sockets_are_left_out(tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    (tmp_path / "volume").mkdir()
    monkeypatch.chdir(tmp_path / "volume")
    with socket.socket(socket.AF_UNIX) as server:
        server.bind("db.sock")
    await through_an_archive(tmp_path / "volume", tmp_path / "copy")
    assert not list((tmp_path / "copy").iterdir())


async def test_a_path_that_could_not_be_unpacked_is_refused_when_it_is_packed(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
):
    volume = tmp_path / "volume"
    volume.mkdir()
    monkeypatch.chdir(volume)
    for _ in range(17):
        os.mkdir("d" * 250)
        os.chdir("d" * 250)
    os.chdir(tmp_path)
    try:
        with pytest.raises(RefusedError, match="longer than 4095 bytes"):
            await through_an_archive(volume, tmp_path / "copy")
    finally:
        remove_tree(volume)


async def test_a_failure_of_tar_is_one_line(tmp_path: Path):
    with pytest.raises(RefusedError, match=r"^tar: .*missing: Cannot open: No such file or directory$"):
        await archives.pack(tmp_path / "missing", tmp_path / "archive", "label")


async def test_a_machine_without_tar_says_so(tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setenv("PATH", str(tmp_path))
    with pytest.raises(UnsupportedError, match="need GNU tar"):
        await archives.pack(tmp_path, tmp_path / "archive", "label")
