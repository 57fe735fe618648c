"""Volumes are mounted without flushes, so this machine's kernel must make each write to a copy durable."""

from __future__ import annotations

import os
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from h9s.kubelet.replication import files

BLOCK = b"confirmed".ljust(files.BLOCK_BYTES, b".")


def run(*command: object, data: bytes = b"") -> str:
    return subprocess.run(
        list(map(str, command)), input=data, check=True, capture_output=True
    ).stdout.decode()


@contextmanager
def mounted(image: Path) -> Iterator[Path]:
    (folder := image.with_suffix("")).mkdir()
    # A periodic commit of the journal would make the write durable too.
    run("mount", "-o", "loop,commit=600", image, folder)
    try:
        yield folder
    finally:
        run("umount", folder)


@pytest.mark.parametrize("direct", ["on", "off"])
@pytest.mark.parametrize("writes_through", [True, False])
def test_a_write_without_a_flush_outlives_a_power_cut_only_if_the_copy_writes_through(
    tmp_path, writes_through, direct
):
    """While a copy is initialized, its loop device does no direct I/O."""
    disk, after_cut = tmp_path / "disk.img", tmp_path / "after-cut.img"
    run("mkfs.ext4", "-q", "-b", files.BLOCK_BYTES, disk, "16M")
    with mounted(disk) as folder:
        run("fallocate", "-l", "1M", folder / files.DATA)
        run("sync", "--file-system", folder)
        if writes_through and (why := files.write_through(folder, kernel=os.uname().release)):
            pytest.skip(why)
        loop = run("losetup", "--find", "--show", f"--direct-io={direct}", folder / files.DATA).strip()
        try:
            run("dd", f"of={loop}", f"bs={len(BLOCK)}", "iflag=fullblock", "oflag=direct", data=BLOCK)
            run("cp", disk, after_cut)
        finally:
            run("losetup", "--detach", loop)
    with mounted(after_cut) as folder:
        assert (folder / files.DATA).read_bytes().startswith(BLOCK) == writes_through
