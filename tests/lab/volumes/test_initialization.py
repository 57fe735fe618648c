"""Initializing a copy changes none of its data, with this machine's own loop devices."""

from __future__ import annotations

import asyncio
import mmap
import os
import random
import subprocess
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import NamedTuple

import pytest

from h9s.clock import SystemClock
from h9s.kubelet.replication import files, initialization
from h9s.kubelet.replication.block_devices import DeviceStack
from h9s.kubelet.replication.files import BLOCK_BYTES, DATA, MIB
from h9s.kubelet.replication.initialization import BUSY_WRITES, Initializer

SIZE = 64 * MIB


class Copy(NamedTuple):
    file: Path
    loop: str
    entry: Path
    initializer: Initializer

    def write(self, blocks: range | list[int]) -> None:
        """Each block gets its own number, as directly as DRBD writes it."""
        with (
            open(os.open(self.loop, os.O_RDWR | os.O_DIRECT), "wb", buffering=0) as device,
            mmap.mmap(-1, BLOCK_BYTES) as aligned,
        ):
            for block in blocks:
                aligned[:] = content(block)
                os.pwrite(device.fileno(), aligned, block * BLOCK_BYTES)

    def initialize(self) -> None:
        while self.initializer.waiting():
            self.initializer.take_turn(self.entry)

    def has_unwritten_blocks(self) -> bool:
        with self.file.open("rb") as file:
            os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
            return os.lseek(file.fileno(), 0, os.SEEK_HOLE) < self.file.stat().st_size

    def is_direct(self) -> bool:
        return Path(f"/sys/block/{Path(self.loop).name}/loop/dio").read_text() == "1\n"


def content(block: int) -> bytes:
    return (block + 1).to_bytes(8) * (BLOCK_BYTES // 8)


def run(*command: object) -> None:
    subprocess.run(list(map(str, command)), check=True)


@pytest.fixture
def copy(tmp_path) -> Iterator[Copy]:
    disk, folder, entries = tmp_path / "disk.img", tmp_path / "disk", tmp_path / "entries"
    folder.mkdir()
    run("mkfs.ext4", "-q", "-b", BLOCK_BYTES, disk, "160M")
    run("mount", "-o", "loop,nobarrier", disk, folder)
    try:
        stack = DeviceStack(files.CopyFiles(folder), "volume", "id", 0)
        stack.folder.mkdir(parents=True)
        run("fallocate", "-l", SIZE, file := stack.folder / DATA)
        if why := files.write_through(stack.folder, kernel=os.uname().release):
            pytest.skip(why)
        loop = asyncio.run(stack.attach_data(entries))
        try:
            yield Copy(file, loop, entries / stack.folder.name, Initializer(entries, SystemClock()))
        finally:
            run("losetup", "--detach", loop)
    finally:
        run("umount", "--lazy", folder)


def test_only_a_busy_copy_is_initialized_and_later_also_what_it_has_grown_by(copy):
    assert copy.is_direct()
    assert not copy.initializer.waiting()
    copy.write(range(BUSY_WRITES))
    assert copy.has_unwritten_blocks()
    copy.initialize()
    assert not copy.has_unwritten_blocks()
    run("fallocate", "-l", SIZE + 8 * MIB, copy.file)
    run("losetup", "--set-capacity", copy.loop)
    assert copy.has_unwritten_blocks()
    copy.initialize()
    assert not copy.has_unwritten_blocks()
    assert copy.is_direct()


def test_what_a_file_has_beyond_its_device_is_left_alone(copy):
    copy.write(range(BUSY_WRITES))
    run("fallocate", "-l", SIZE + 8 * MIB, copy.file)
    copy.initialize()
    with copy.file.open("rb") as file:
        assert os.lseek(file.fileno(), 0, os.SEEK_HOLE) == SIZE


def test_no_write_is_lost_that_meets_the_initialization(copy):
    blocks = random.Random(1).sample(range(SIZE // BLOCK_BYTES), 3 * BUSY_WRITES)
    copy.write(blocks[:BUSY_WRITES])
    with ThreadPoolExecutor(8) as pool:
        writers = [pool.submit(copy.write, blocks[BUSY_WRITES + each :: 8]) for each in range(8)]
        copy.initialize()
        for each in writers:
            each.result()
    assert not copy.has_unwritten_blocks()
    written, found = set(blocks), copy.file.read_bytes()
    assert not [
        block
        for block in range(SIZE // BLOCK_BYTES)
        if found[block * BLOCK_BYTES : (block + 1) * BLOCK_BYTES]
        != (content(block) if block in written else bytes(BLOCK_BYTES))
    ]


def test_a_device_that_was_left_with_the_cache_is_direct_again(copy):
    copy.write(range(BUSY_WRITES))
    copy.initialize()
    run("losetup", "--direct-io=off", copy.loop)
    copy._replace(initializer=Initializer(copy.entry.parent, SystemClock())).initialize()
    assert copy.is_direct()


@pytest.mark.parametrize("is_withdrawn", [True, False])
def test_a_device_that_an_older_version_has_attached_is_left_alone(copy, is_withdrawn):
    if is_withdrawn:
        initialization.withdraw(copy.entry)
    else:
        name, sequence, writes = copy.entry.read_text().split()
        copy.entry.write_text(f"{name} {int(sequence) - 1} {writes}")
    copy.write(range(BUSY_WRITES))
    copy.initializer.take_turn(copy.entry)
    assert not copy.initializer.waiting()
    assert copy.has_unwritten_blocks()
