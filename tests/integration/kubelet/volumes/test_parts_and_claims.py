"""Parts of volumes, and claims, in real containers."""

from __future__ import annotations

import pytest

from h9s._pb import volumes_pb2
from h9s.api.workloads import pods
from h9s.kubelet.kernel import linux_mounts
from tests.integration.kubelet.drivers import IMAGE
from tests.integration.kubelet.volumes.steps import (
    CONTAINER,
    create,
    pod_manifest,
    remove,
    run,
    sh,
    until_event,
)

pytestmark = [
    pytest.mark.asyncio(loop_scope="module"),
    pytest.mark.skipif(not linux_mounts.may_mount(), reason="this user cannot make mounts"),
]


async def test_parts_of_a_volume_are_made_and_named_by_variables(live):
    await run(
        live,
        "parts",
        f"""
  containers:
  - name: main
    image: '{IMAGE}'
    command: [sleep, '1000']
    env: [{{ name: POD, valueFrom: {{ fieldRef: {{ fieldPath: metadata.name }} }} }}]
    volumeMounts:
    - {{ name: scratch, mountPath: /whole }}
    - {{ name: scratch, mountPath: /part, subPath: deep/down }}
    - {{ name: scratch, mountPath: /mine, subPathExpr: of-$(POD) }}
  volumes: [{{ name: scratch, emptyDir: {{}} }}]
""",
    )
    await sh(live, "parts", "echo 1 >/part/a; echo 2 >/mine/b")
    assert await sh(live, "parts", "cd /whole; cat deep/down/a of-parts/b") == "1\n2\n"


async def test_a_part_of_a_volume_cannot_lead_out_of_it(live, tmp_path):
    (tmp_path / "volume").mkdir()
    (tmp_path / "volume" / "out").symlink_to("/etc")
    await create(
        live,
        pod_manifest(
            "climber",
            f"""
  containers: [{{ {CONTAINER}, volumeMounts: [{{ name: host, mountPath: /host, subPath: out }}] }}]
  volumes: [{{ name: host, hostPath: {{ path: {tmp_path}/volume }} }}]
""",
        ),
    )

    def refused(pod):
        waits = [status.state.waiting for status in pod.status.container_statuses]
        return any(
            wait.reason == "CreateContainerConfigError" and "through a link" in wait.message for wait in waits
        )

    await live.until_pod("climber", refused)


async def test_a_claim_is_mounted_once_it_is_bound_and_keeps_its_files(live, tmp_path):
    (tmp_path / "disk").mkdir()
    (tmp_path / "disk" / "there").write_text("before")
    await create(
        live,
        f"""
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {{ name: disk }}
spec: {{ accessModes: [ReadWriteOnce], resources: {{ requests: {{ storage: 1Gi }} }} }}
---
apiVersion: v1
kind: PersistentVolume
metadata: {{ name: disk-1 }}
spec:
  capacity: {{ storage: 1Gi }}
  accessModes: [ReadWriteOnce]
  hostPath: {{ path: {tmp_path}/disk, type: DirectoryOrCreate }}
"""
        + "---"
        + pod_manifest(
            "claimant",
            f"""
  containers: [{{ {CONTAINER}, volumeMounts: [{{ name: disk, mountPath: /disk }}] }}]
  volumes: [{{ name: disk, persistentVolumeClaim: {{ claimName: disk }} }}]
""",
        ),
    )
    (message, *_) = await until_event(live, "claimant", "FailedMount")
    assert "persistentvolumeclaim 'disk' is not bound yet" in message
    claim = await live.client.get(volumes_pb2.PersistentVolumeClaim, "disk")
    volume = await live.client.get(volumes_pb2.PersistentVolume, "disk-1")
    volume.spec.claim_ref.name, volume.spec.claim_ref.namespace = "disk", "default"
    volume.spec.claim_ref.uid = claim.metadata.uid
    await live.client.update(volume)
    claim.spec.volume_name = "disk-1"
    claim = await live.client.update(claim)
    claim.status.phase = "Bound"
    await live.client.update_status(claim)
    await live.until_pod("claimant", pods.is_ready)
    assert await sh(live, "claimant", "cat /disk/there; echo after >/disk/there") == "before"
    await remove(live, "claimant")
    assert (tmp_path / "disk" / "there").read_text() == "after\n"
