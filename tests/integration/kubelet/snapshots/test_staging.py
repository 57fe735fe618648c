"""A staging copy misses no change, and touches nothing else. With the machine's file system."""

from __future__ import annotations

import mmap
import os
import random
import shutil
from collections.abc import Callable, Iterator
from contextlib import suppress
from pathlib import Path

import pytest

from h9s.clock import SystemClock
from h9s.files import staging
from h9s.kubelet.kernel import linux_mounts
from tests.integration.kubelet.snapshots.odd_files import ACL, fill, listing
from tests.waiting import block_until

as_root = pytest.mark.skipif(os.geteuid() != 0, reason="only root sets owners and mounts")


class Later(SystemClock):
    """By this clock, all files have been left alone for long."""

    def wall(self) -> float:
        return super().wall() + 60


class Folders:
    def __init__(self, root: Path) -> None:
        self.volume, self.home, self.copy = root / "volume", root / "home", root / "home" / "content"
        self.volume.mkdir()
        self.home.mkdir()
        self.clock: SystemClock = Later()

    def stage(self, *, is_frozen: bool = False) -> None:
        staging.Stager(self.volume, self.home, staging.Reserve(0, 0), self.clock, is_frozen=is_frozen).copy()
        # As `Later` claims, the next change gets another timestamp.
        before = self._timestamp()
        block_until(lambda: self._timestamp() > before)

    def check(self, *, is_frozen: bool = True) -> None:
        self.stage(is_frozen=is_frozen)
        assert listing(self.copy) == listing(self.volume)

    def _timestamp(self) -> int:
        self.home.touch()
        return self.home.stat().st_ctime_ns


@pytest.fixture
def folders(tmp_path: Path) -> Folders:
    return Folders(tmp_path)


@pytest.fixture(params=["disk", pytest.param("tmpfs", marks=as_root)])
def anywhere(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[Folders]:
    if request.param == "tmpfs":
        linux_mounts.mount_tmpfs(tmp_path, size_bytes=2**20)
    yield Folders(tmp_path)
    if request.param == "tmpfs":
        linux_mounts.unmount(tmp_path)


def overwrite(file: Path, offset: int, content: bytes) -> None:
    """Keeps the modification time."""
    before = file.stat()
    with file.open("r+b") as opened:
        opened.seek(offset)
        opened.write(content)
    os.utime(file, ns=(before.st_atime_ns, before.st_mtime_ns))


def change(volume: Path, rng: random.Random) -> None:
    one, other = (volume.joinpath(*rng.choices("abc", k=rng.randint(1, 2))) for _ in range(2))
    changes: list[Callable[[], object]] = [
        one.mkdir,
        one.unlink,
        lambda: shutil.rmtree(one),
        lambda: one.write_bytes(rng.randbytes(rng.choice([0, 5, 300_000]))),
        lambda: overwrite(one, rng.choice([0, 280_000, 900_000]), rng.randbytes(3)),
        lambda: os.truncate(one, rng.choice([0, 2, 600_000])),
        lambda: one.rename(other),
        lambda: os.link(one, other, follow_symlinks=False),
        lambda: one.symlink_to(f"nowhere/{other.name}"),
        lambda: one.chmod(rng.choice([0o700, 0o2755])),
        lambda: os.setxattr(one, "user.a", rng.randbytes(1)),
        lambda: os.removexattr(one, "user.a"),
        lambda: os.setxattr(one, "system.posix_acl_default", ACL),
    ]
    # Many do not fit what is there.
    with suppress(OSError):
        rng.choice(changes)()


@as_root
@pytest.mark.parametrize("rounds", [60, pytest.param(3000, marks=pytest.mark.slow)])
def test_the_copy_follows_any_changes(folders: Folders, rounds: int):
    rng = random.Random(rounds)
    for _ in range(rounds):
        for _ in range(25):
            change(folders.volume, rng)
        folders.check(is_frozen=rng.random() < 0.3)


@as_root
def test_unchanged_files_are_untouched_and_a_reboot_mends_the_others(folders: Folders, tmp_path: Path):
    def identities() -> list[tuple[int, int]]:
        found = [(folders.copy / name).stat() for name in ("program", "*")]
        return [(each.st_ino, each.st_ctime_ns) for each in found]

    fill(folders.volume, tmp_path)
    os.setxattr(tmp_path, "trusted.outside", b"")
    os.setxattr(folders.volume / "absolute", "trusted.link", b"", follow_symlinks=False)
    folders.stage()
    before = identities()
    folders.check()
    overwrite(folders.copy / "-rf", 0, b"\0")
    (folders.copy / "stray").touch()
    (folders.home / "boot").write_text("an earlier one")
    folders.check()
    assert identities() == before


def test_a_write_to_a_mapped_page_that_was_dirty_is_seen(anywhere: Folders):
    (anywhere.volume / "file").write_bytes(b"0")
    with (anywhere.volume / "file").open("r+b") as file, mmap.mmap(file.fileno(), 1) as mapped:
        for is_frozen in (False, True, True, False, False):
            mapped[0] += 1
            anywhere.check(is_frozen=is_frozen)


def test_a_second_write_with_the_same_timestamp_is_seen(folders: Folders, monkeypatch: pytest.MonkeyPatch):
    file = folders.volume / "file"
    file.write_text("one")
    monkeypatch.setattr(staging, "_stamp", lambda seen: (seen.st_ino,))
    monkeypatch.setattr(folders.clock, "wall", lambda: file.stat().st_ctime + 0.5)
    folders.stage()
    file.write_text("two")
    folders.check()


def test_a_pass_that_broke_off_leaves_nothing_to_rely_on(folders: Folders, monkeypatch: pytest.MonkeyPatch):
    (folders.volume / "file").write_text("one")
    folders.stage()
    aside = folders.volume.rename(folders.volume.with_name("aside"))
    folders.volume.mkdir()
    (folders.volume / "file").write_text("two")
    with monkeypatch.context() as patch, pytest.raises(ZeroDivisionError):  # noqa: PT012
        patch.setattr(staging, "_copy_attributes", lambda *_: 1 / 0)
        folders.stage()
    folders.volume = aside
    folders.check()


@pytest.mark.parametrize("name", ["folder", "file"])
def test_what_becomes_a_link_after_it_was_listed_is_not_followed(
    folders: Folders, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, name: str
):
    for root, text in ((tmp_path, "secret"), (folders.volume, "own")):
        (root / "folder").mkdir()
        for file in ("file", "folder/inner"):
            (root / file).write_text(text)
    lstat = os.lstat

    def swap_afterwards(path: str, *, dir_fd: int) -> os.stat_result:
        seen = lstat(path, dir_fd=dir_fd)
        if path == name:
            monkeypatch.undo()
            (folders.volume / name).rename(folders.volume / "moved")
            (folders.volume / name).symlink_to(tmp_path / name)
        return seen

    monkeypatch.setattr(os, "lstat", swap_afterwards)
    folders.stage()
    assert (folders.volume / name).is_symlink()
    assert (folders.copy / name).is_symlink() or not (folders.copy / name).exists()
    folders.check()


def test_a_copy_in_another_folder_replaces_what_was_there_and_leaves_the_source_alone(tmp_path):
    folders, elsewhere = Folders(tmp_path), tmp_path / "elsewhere"
    (elsewhere / "stale").mkdir(parents=True)
    (elsewhere / "rows").write_text("old rows, and more of them")
    (folders.volume / "rows").write_text("new rows")
    before = folders.volume.stat()

    reserve = staging.Reserve(0, 0)
    staging.Stager(
        folders.volume, folders.home, reserve, folders.clock, is_frozen=False, content=elsewhere
    ).copy()

    assert listing(elsewhere) == listing(folders.volume)
    after = folders.volume.stat()
    assert (after.st_mtime_ns, after.st_ctime_ns) == (before.st_mtime_ns, before.st_ctime_ns)
    assert not folders.copy.exists()
