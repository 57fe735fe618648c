"""Scheduler, controllers and howbelets' directories over a real apiserver: pods get their volumes."""

from __future__ import annotations

import contextlib
from collections.abc import AsyncIterator
from pathlib import Path

from h9s import pki
from h9s._pb import apps_pb2, core_pb2, volumes_pb2
from h9s.api.objects import object_reference
from h9s.api.volumes import storage
from h9s.kubelet.volumes.local_path import LocalPathProvisioner, ensure
from tests.builders.volumes import make_volume
from tests.integration.controllers.control_plane import ControlPlane, control_plane

Claim = volumes_pb2.PersistentVolumeClaim
Volume = volumes_pb2.PersistentVolume

CLAIM = """
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: data, namespace: default}
spec:
  accessModes: [ReadWriteOnce]
  resources: {requests: {storage: 1Gi}}
"""
POD = """
apiVersion: v1
kind: Pod
metadata: {name: %s, namespace: default}
spec:
  containers: [{name: main, image: "app:v1", volumeMounts: [{name: data, mountPath: /data}]}]
  volumes: [{name: data, persistentVolumeClaim: {claimName: data}}]
"""
STATEFUL_SET = """
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: db, namespace: default}
spec:
  replicas: 4
  serviceName: db
  podManagementPolicy: Parallel
  selector: {matchLabels: {app: db}}
  template:
    metadata: {labels: {app: db}}
    spec:
      containers: [{name: main, image: "app:v1", volumeMounts: [{name: www, mountPath: /data}]}]
  volumeClaimTemplates:
  - metadata: {name: www}
    spec:
      accessModes: [ReadWriteOnce]
      resources: {requests: {storage: 1Gi}}
"""
EPHEMERAL = """
apiVersion: v1
kind: Pod
metadata: {name: a, namespace: default}
spec:
  containers: [{name: main, image: "app:v1", volumeMounts: [{name: scratch, mountPath: /data}]}]
  volumes:
  - name: scratch
    ephemeral:
      volumeClaimTemplate:
        spec:
          accessModes: [ReadWriteOnce]
          resources: {requests: {storage: 1Gi}}
"""
STATIC = """
apiVersion: v1
kind: PersistentVolume
metadata: {name: task-pv-volume, labels: {type: local}}
spec:
  storageClassName: manual
  capacity: {storage: 10Gi}
  accessModes: [ReadWriteOnce]
  hostPath: {path: /mnt/data}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: data, namespace: default}
spec:
  storageClassName: manual
  accessModes: [ReadWriteOnce]
  resources: {requests: {storage: 3Gi}}
"""
EXTERNAL_CLASS = """
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata: {name: late}
provisioner: example.com/disks
volumeBindingMode: WaitForFirstConsumer
"""


@contextlib.asynccontextmanager
async def plane_with_directories(folder: Path) -> AsyncIterator[ControlPlane]:
    """Two nodes whose directories of volumes are removed by the nodes themselves, as nodes."""
    async with control_plane(nodes=0, managers=2) as plane, contextlib.AsyncExitStack() as stack:
        for name in ("n1", "n2"):
            root = folder / name
            await plane.add_node(name, volumes=str(root))
            client = await stack.enter_async_context(plane.server.client(name, pki.ROLE_NODE))
            plane.start(f"{name}-volumes", LocalPathProvisioner(client, node_name=name, root=root).run())
        try:
            yield plane
        finally:
            for name in ("n1", "n2"):
                await plane.stop(f"{name}-volumes")


def phase(plane: ControlPlane, name: str = "data") -> str:
    claim = plane.cache.of(Claim).get("default", name)
    return claim.status.phase if claim is not None else "gone"


async def test_a_claim_waits_for_its_first_pod_and_follows_it(tmp_path):
    async with plane_with_directories(tmp_path) as plane:
        await plane.apply(CLAIM)
        await plane.until(lambda: phase(plane) == "Pending")
        await plane.until(lambda: plane.get(Claim, "data").spec.storage_class_name == "local-path")
        for name in ("a", "b", "c"):
            await plane.apply(POD % name)
        await plane.until(lambda: len(plane.running()) == 3 and phase(plane) == "Bound")
        (node,) = {pod.spec.node_name for pod in plane.running()}
        (volume,) = plane.all(Volume)
        assert volume.spec.local.path == f"{tmp_path}/{node}/{volume.metadata.name}"
        ensure(volume)

        # What is in use stays, and its data with it, until the last pod is gone.
        await plane.client.delete(Claim, "data", "default")
        for name in ("a", "b"):
            await plane.client.delete(core_pb2.Pod, name, "default")
        await plane.until(lambda: len(plane.all(core_pb2.Pod)) == 1)
        assert phase(plane) == "Bound"
        assert (tmp_path / node / volume.metadata.name).is_dir()
        await plane.client.delete(core_pb2.Pod, "c", "default")
        await plane.until(lambda: not plane.all(Claim) and not plane.all(Volume))
        assert not list((tmp_path / node).iterdir())


async def test_every_pod_of_a_stateful_set_keeps_its_volume(tmp_path):
    async with plane_with_directories(tmp_path) as plane:
        await plane.apply(STATEFUL_SET)
        await plane.until(lambda: len(plane.running()) == 4)
        assert {pod.spec.node_name for pod in plane.running()} == {"n1", "n2"}
        await plane.until(lambda: [each.status.phase for each in plane.all(Volume)] == ["Bound"] * 4)
        before = {pod.metadata.name: (pod.metadata.uid, pod.spec.node_name) for pod in plane.running()}
        assert len({each.spec.volume_name for each in plane.all(Claim)}) == 4
        for name in before:
            await plane.client.delete(core_pb2.Pod, name, "default")
        await plane.until(
            lambda: (
                len(plane.running()) == 4
                and all(before[pod.metadata.name][0] != pod.metadata.uid for pod in plane.running())
            )
        )
        assert {pod.metadata.name: pod.spec.node_name for pod in plane.running()} == {
            name: node for name, (_, node) in before.items()
        }
        await plane.client.delete(apps_pb2.StatefulSet, "db", "default")
        await plane.until(lambda: not plane.all(core_pb2.Pod))
        assert len(plane.all(Claim)) == 4


async def test_an_ephemeral_volume_ends_with_its_pod(tmp_path):
    async with plane_with_directories(tmp_path) as plane:
        await plane.apply(EPHEMERAL)
        await plane.until(lambda: len(plane.running()) == 1 and phase(plane, "a-scratch") == "Bound")
        await plane.client.delete(core_pb2.Pod, "a", "default")
        await plane.until(lambda: not plane.all(Claim) and not plane.all(Volume))


async def test_a_volume_that_was_made_by_hand_is_bound_and_kept(tmp_path):
    async with plane_with_directories(tmp_path) as plane:
        await plane.apply(STATIC)
        await plane.until(lambda: phase(plane) == "Bound")
        await plane.apply(POD % "a")
        await plane.until(lambda: len(plane.running()) == 1)
        await plane.client.delete(core_pb2.Pod, "a", "default")
        await plane.client.delete(Claim, "data", "default")
        await plane.until(lambda: not plane.all(Claim))
        await plane.until(lambda: plane.get(Volume, "task-pv-volume", "").status.phase == "Released")


async def test_an_external_provisioner_refuses_a_node_creates_a_volume_on_the_next_and_gets_it_back():
    def asked_for() -> str:
        annotations = plane.get(Claim, "data").metadata.annotations
        is_asked = annotations.get("volume.kubernetes.io/storage-provisioner") == "example.com/disks"
        return annotations.get(storage.SELECTED_NODE, "") if is_asked else ""

    async with control_plane(nodes=2) as plane:
        await plane.apply(f"{EXTERNAL_CLASS}---{CLAIM}  storageClassName: late\n---{POD % 'a'}")
        await plane.until(asked_for)
        refused = asked_for()
        await plane.edit(Claim, "data", lambda claim: claim.metadata.annotations.pop(storage.SELECTED_NODE))
        await plane.until(asked_for)
        node = asked_for()
        assert node != refused
        waiting = plane.get(core_pb2.Pod, "a")
        assert (waiting.spec.node_name, waiting.status.nominated_node_name) == ("", node)

        volume = make_volume("disk", cls="late", policy="Delete")
        volume.metadata.annotations[storage.PROVISIONED_BY] = "example.com/disks"
        volume.spec.claim_ref.CopyFrom(object_reference(plane.get(Claim, "data")))
        await plane.client.create(volume)
        await plane.until(lambda: len(plane.running()) == 1 and phase(plane) == "Bound")
        assert plane.running()[0].spec.node_name == node

        await plane.client.delete(core_pb2.Pod, "a", "default")
        await plane.client.delete(Claim, "data", "default")
        await plane.until(lambda: plane.get(Volume, "disk", "").status.phase == "Released")
        await plane.client.delete(Volume, "disk", "")
        await plane.until(lambda: not plane.all(Volume))


async def test_a_pod_waits_for_a_claim_that_is_not_there(tmp_path):
    async with plane_with_directories(tmp_path) as plane:
        await plane.apply(POD % "a")
        wanted = '0/2 nodes are available: persistentvolumeclaim "data" not found.'
        await plane.until(
            lambda: (
                wanted in [each.message for pod in plane.all(core_pb2.Pod) for each in pod.status.conditions]
            )
        )
        await plane.apply(CLAIM)
        await plane.until(lambda: len(plane.running()) == 1)


async def test_a_cluster_with_volumes_that_is_idle_writes_nothing(tmp_path):
    async with plane_with_directories(tmp_path) as plane:
        await plane.apply(STATEFUL_SET)
        await plane.until(
            lambda: (
                len(plane.running()) == 4
                and [each.status.phase for each in plane.all(Claim)] == ["Bound"] * 4
            )
        )
        await plane.until_quiet(seconds=1.0)


async def test_a_namespace_takes_its_claims_and_their_volumes_along(tmp_path):
    async with plane_with_directories(tmp_path) as plane:
        await plane.apply("apiVersion: v1\nkind: Namespace\nmetadata: {name: shop}")
        for manifest in (CLAIM, POD % "a"):
            await plane.apply(manifest.replace("namespace: default", "namespace: shop"))
        await plane.until(lambda: len(plane.running()) == 1 and len(plane.all(Volume)) == 1)
        await plane.client.delete(core_pb2.Namespace, "shop")
        await plane.until(lambda: plane.cache.of(core_pb2.Namespace).get("", "shop") is None)
        await plane.until(lambda: not plane.all(Claim) and not plane.all(Volume))


async def test_a_claim_whose_node_is_gone_is_chosen_another_one_for_its_next_pod(tmp_path):
    async with plane_with_directories(tmp_path) as plane:
        await plane.apply(CLAIM)
        await plane.until(lambda: phase(plane) == "Pending")

        def select(claim: Claim) -> None:
            claim.metadata.annotations["volume.kubernetes.io/selected-node"] = "n9"

        await plane.edit(Claim, "data", select)
        await plane.apply(POD % "a")
        await plane.until(lambda: len(plane.running()) == 1 and phase(plane) == "Bound")
