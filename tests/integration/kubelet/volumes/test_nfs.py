"""NFS volumes in real containers."""

from __future__ import annotations

import pytest

from h9s._pb import core_pb2, volumes_pb2
from h9s.kubelet.kernel import linux_mounts
from tests.integration.kubelet.volumes.steps import (
    CONTAINER,
    create,
    pod_manifest,
    run,
    sh,
    shell,
    until_event,
)
from tests.waiting import until

pytestmark = [
    pytest.mark.asyncio(loop_scope="module"),
    pytest.mark.skipif(not linux_mounts.may_mount(), reason="this user cannot make mounts"),
]

CLAIM = """
apiVersion: v1
kind: PersistentVolumeClaim
metadata: { name: shared }
spec:
  { accessModes: [ReadWriteMany], resources: { requests: { storage: 1Gi } }, volumeName: shared }
"""
VOLUME = """
apiVersion: v1
kind: PersistentVolume
metadata: { name: shared }
spec:
  accessModes: [ReadWriteMany]
  capacity: { storage: 1Gi }
  mountOptions: [nfsvers=4.1, hard]
  nfs: { server: files, path: /shop }
  claimRef: { namespace: default, name: shared, uid: %s }
"""
WAITER = f"""
  containers: [{{ {CONTAINER}, volumeMounts: [{{ name: data, mountPath: /data }}] }}]
  volumes: [{{ name: data, nfs: {{ server: silent, path: / }} }}]
"""
USER = f"""
  securityContext: {{ fsGroup: 2000 }}
  containers:
  - {{ {CONTAINER}, volumeMounts: [
      {{ name: claimed, mountPath: /part, subPath: a/b }}, {{ name: direct, mountPath: /whole }} ] }}
  volumes:
  - {{ name: claimed, persistentVolumeClaim: {{ claimName: shared }} }}
  - {{ name: direct, nfs: {{ server: "fd00::1", path: /shop, readOnly: true }} }}
"""


async def test_exports_are_mounted_while_another_pod_waits_and_their_files_stay(live, nfs_server):
    (nfs_server.exports / "shop").mkdir()
    await create(live, pod_manifest("waiter", WAITER) + "---" + CLAIM)
    claim = await live.client.get(volumes_pb2.PersistentVolumeClaim, "shared")
    await create(live, VOLUME % claim.metadata.uid)
    claim.status.phase = "Bound"
    await live.client.update_status(claim)

    folder = live.folder / "data" / "nfs"
    uid = (await run(live, "user", USER)).metadata.uid
    assert [call for call in nfs_server.calls() if uid in call] == [
        f"-t nfs -o nfsvers=4.1,hard,retry=0 files:/shop {folder}/{uid}/claimed",
        f"-t nfs -o retry=0,ro [fd00::1]:/shop {folder}/{uid}/direct",
    ]
    assert await sh(live, "user", "echo 1 >/part/order; cat /whole/a/b/order") == "1\n"
    assert b"Read-only" in (await shell(live, "user", "touch /whole/new"))[1]
    told = await until_event(live, "waiter", "FailedMount")
    assert "waiting for the NFS server of volume 'data' (silent:/)" in told

    for name in ("waiter", "user"):
        await live.client.delete(core_pb2.Pod, name)

    async def is_clean():
        return not list(folder.iterdir()) and not nfs_server.waiting()

    await until(is_clean)
    assert (nfs_server.exports / "shop/a/b/order").read_text() == "1\n"
    assert (nfs_server.exports / "shop").stat().st_gid == 0
