"""This machine's ext4 still tells that it was full when the failed file is gone."""

from __future__ import annotations

import os
import subprocess

import pytest

from h9s.kubelet.replication import block_devices, filling


@pytest.mark.parametrize(("size", "was_full"), [("200M", False), ("1G", True)])
def test_a_failed_allocation_leaves_a_trace_until_the_journal_is_committed(tmp_path, size, was_full):
    image, folder = tmp_path / "image", tmp_path / "mounted"
    folder.mkdir()
    subprocess.run([*block_devices.MKFS, image, "300M"], check=True)
    subprocess.run(["mount", "-o", "loop,commit=600", image, folder], check=True)
    try:
        device = f"loop{os.minor(folder.stat().st_dev)}"
        assert (
            bool(subprocess.run(["fallocate", "-l", size, folder / "big"], check=False).returncode)
            == was_full
        )
        assert filling.measure(folder, 0).is_full == was_full
        (folder / "big").unlink()
        assert not (usage := filling.measure(folder, 0)).is_full
        assert filling.was_just_full(device, usage) == was_full
        subprocess.run(["sync", "--file-system", folder], check=True)
        assert not filling.was_just_full(device, usage)
    finally:
        subprocess.run(["umount", folder], check=True)
