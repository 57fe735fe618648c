"""Where what shows Secrets is kept: in memory that is there while some pod needs it."""

import os
import shutil
import threading
from pathlib import Path

from h9s._pb import core_pb2, volumes_pb2
from h9s.kubelet.kernel import linux_mounts
from h9s.kubelet.volumes.payload import File
from h9s.kubelet.volumes.volume_manager import VolumeManager
from tests.unit.kubelet.world import assigned_pod
from tests.waiting import expiring

VOLUME = volumes_pb2.Volume(name="v", secret=volumes_pb2.SecretVolumeSource(secret_name="s"))


def pod_with_memory_volume(uid: str) -> core_pb2.Pod:
    return assigned_pod(uid=uid, volumes=[VOLUME])


def test_the_tmpfs_stays_for_a_pod_that_starts_while_the_last_one_is_removed(tmp_path, monkeypatch):
    mounted: set[Path] = set()
    monkeypatch.setattr(os.path, "ismount", lambda path: Path(path) in mounted)
    monkeypatch.setattr(linux_mounts, "mount_tmpfs", lambda target, **_: mounted.add(target))
    monkeypatch.setattr(linux_mounts, "mounts_below", lambda directory: [])
    volumes = VolumeManager(tmp_path, may_mount=True)
    volumes._make(pod_with_memory_volume("first"), VOLUME, {"a": File(b"1")})
    made = []
    comes = threading.Thread(
        target=lambda: made.append(volumes._make(pod_with_memory_volume("second"), VOLUME, {"a": File(b"2")}))
    )

    def unmount(target: Path) -> None:
        comes.start()
        # It gets nowhere before this thread is through; without that it is done at once.
        comes.join(expiring(0.3))
        mounted.remove(target)
        shutil.rmtree(target)
        target.mkdir()

    monkeypatch.setattr(linux_mounts, "unmount", unmount)
    assert volumes._remove("first")
    comes.join()
    (place,) = made
    assert (place.path / "a").read_bytes() == b"2"
    assert mounted == {tmp_path / "memory"}
