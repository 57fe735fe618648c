"""Archives are faithful, and untrusted content stays inside them. With the machine's GNU tar."""

from __future__ import annotations

import os
import socket
from collections.abc import Awaitable, Callable
from pathlib import Path

import pytest

from h9s.clock import SystemClock
from h9s.errors import RefusedError, UnsupportedError
from h9s.files import staging
from h9s.kubelet.kernel.remove_tree import remove_tree
from h9s.kubelet.volume_snapshots import archives
from tests.integration.kubelet.snapshots.odd_files import fill, listing

pytestmark = pytest.mark.skipif(os.geteuid() != 0, reason="only root sets owners and makes device nodes")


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
