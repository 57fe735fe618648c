"""Pods that a howbelet keeps on a disk that is full."""

from __future__ import annotations

import os
from collections.abc import Iterator
from pathlib import Path

import pytest

from h9s._pb import core_pb2
from h9s.kubelet.kernel import linux_mounts
from h9s.kubelet.pods.desired_pods import PodCheckpoint

pytestmark = pytest.mark.skipif(os.geteuid() != 0, reason="only root can mount a small disk")


@pytest.fixture
def small_disk(tmp_path: Path) -> Iterator[Path]:
    linux_mounts.mount_tmpfs(tmp_path, size_bytes=1 << 16)
    yield tmp_path
    linux_mounts.unmount(tmp_path)


def fill(disk: Path) -> None:
    with pytest.raises(OSError, match="No space left"), (disk / "rest").open("wb") as file:
        file.write(bytes(1 << 17))


def test_on_a_full_disk_the_last_version_that_had_room_stays_whole(small_disk: Path) -> None:
    checkpoint = PodCheckpoint(small_disk / "pods")
    pod = core_pb2.Pod()
    pod.metadata.uid = "a"
    pod.status.message = "short"
    checkpoint.save(pod)
    fill(small_disk)
    longer = core_pb2.Pod()
    longer.CopyFrom(pod)
    longer.status.message = "long" * 2000
    checkpoint.save(longer)
    assert checkpoint.load() == [pod]
    (small_disk / "rest").unlink()
    checkpoint.save(longer)
    assert checkpoint.load() == [longer]
