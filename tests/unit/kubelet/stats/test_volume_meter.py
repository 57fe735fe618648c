"""The file systems behind the claims of pods."""

from __future__ import annotations

import asyncio
import shutil
import threading
from unittest.mock import AsyncMock

from h9s._pb import core_pb2, volumes_pb2
from h9s.errors import NotFoundError
from h9s.kubelet.kernel import counters
from h9s.kubelet.stats import volumes
from h9s.kubelet.stats.volumes import VolumeMeter


def pod_and_client(path):
    """A pod with a local claim, one on NFS, one that is gone, and a volume that is no claim."""
    pod = core_pb2.Pod()
    pod.metadata.uid = "u1"
    pod.spec.volumes.add(name="scratch").empty_dir.SetInParent()
    for name in ("gone", "remote", "near"):
        pod.spec.volumes.add(name=f"{name}-volume").persistent_volume_claim.claim_name = name
    specs = {
        "near": volumes_pb2.PersistentVolumeSpec(local=volumes_pb2.LocalVolumeSource(path=str(path))),
        "remote": volumes_pb2.PersistentVolumeSpec(nfs=volumes_pb2.NFSVolumeSource(path=str(path))),
    }

    async def get(cls, name, namespace=""):
        if name not in specs:
            raise NotFoundError(f"{name} not found")
        if cls is volumes_pb2.PersistentVolume:
            return cls(spec=specs[name])
        return cls(spec=volumes_pb2.PersistentVolumeClaimSpec(volume_name=name))

    return pod, AsyncMock(get=get)


async def test_only_claims_on_this_machine_are_measured(tmp_path, monkeypatch):
    monkeypatch.setattr(volumes, "_TIMEOUT", 60.0)
    pod, client = pod_and_client(tmp_path)
    [volume] = (await VolumeMeter(client).measure([pod]))["u1"]
    assert (volume.name, volume.claim) == ("near-volume", "near")
    assert volume.file_system.capacity_bytes == shutil.disk_usage(tmp_path).total


async def test_a_file_system_that_hangs_fails_no_scrape_and_takes_one_thread(tmp_path, monkeypatch):
    answers, asked = threading.Event(), []

    def hang(path):
        asked.append(path)
        answers.wait()

    monkeypatch.setattr(counters, "file_system", hang)
    monkeypatch.setattr(volumes, "_TIMEOUT", 0.01)
    pod, client = pod_and_client(tmp_path)
    meter, before = VolumeMeter(client), asyncio.all_tasks()
    try:
        assert [await meter.measure([pod]) for _ in range(3)] == [{}] * 3
    finally:
        answers.set()
        await asyncio.gather(*asyncio.all_tasks() - before)
    assert asked == [str(tmp_path)]


async def test_the_new_volume_of_a_restored_claim_is_measured(tmp_path, monkeypatch):
    monkeypatch.setattr(volumes, "_TIMEOUT", 60.0)
    pod, client = pod_and_client(tmp_path / "removed")
    status, meter = pod.status.container_statuses.add(container_id="docker://1"), VolumeMeter(client)
    assert await meter.measure([pod]) == {}
    client.get, status.container_id = pod_and_client(tmp_path)[1].get, "docker://2"
    assert [each.claim for each in (await meter.measure([pod]))["u1"]] == ["near"]
