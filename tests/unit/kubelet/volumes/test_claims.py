"""From a claim to a path of the machine."""

import threading

from h9s._pb import meta_pb2, volumes_pb2
from h9s.kubelet.volumes import claims
from tests.unit.kubelet.world import FakeObjects, assigned_pod


async def test_disk_access_does_not_block_the_event_loop(monkeypatch):
    objects = FakeObjects()
    objects.put(
        volumes_pb2.PersistentVolumeClaim(
            metadata=meta_pb2.ObjectMeta(name="data", namespace="default", uid="claim"),
            spec=volumes_pb2.PersistentVolumeClaimSpec(volume_name="pv"),
            status=volumes_pb2.PersistentVolumeClaimStatus(phase="Bound"),
        )
    )
    objects.put(
        volumes_pb2.PersistentVolume(
            metadata=meta_pb2.ObjectMeta(name="pv"),
            spec=volumes_pb2.PersistentVolumeSpec(
                claim_ref=meta_pb2.ObjectReference(uid="claim"),
                host_path=volumes_pb2.HostPathVolumeSource(path="/srv"),
            ),
        )
    )
    threads = []
    monkeypatch.setattr(claims, "ensure_host_path", lambda *_, **__: threads.append(threading.get_ident()))
    volume = volumes_pb2.Volume(name="v")
    volume.persistent_volume_claim.claim_name = "data"
    found = await claims.claimed_path(objects, assigned_pod(), volume)
    assert found.path == "/srv"
    assert len(threads) == 1
    assert threads != [threading.get_ident()]
