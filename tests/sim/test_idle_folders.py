"""The claim of a host folder that no pod mounts."""

from __future__ import annotations

import asyncio

import pytest

from cluster.sim.whole.cluster import SimCluster, simulate
from h9s._pb.core_pb2 import Namespace, Node
from h9s._pb.meta_pb2 import ObjectMeta
from h9s._pb.volumes_pb2 import PersistentVolumeClaim
from h9s.api.stacks.stack_volumes import new_claim
from h9s.api.volumes import host_folders, storage
from tests.sim.workloads import NODES, workload


@pytest.mark.parametrize("level", ["privileged", "baseline"])
def test_the_folder_of_a_service_without_replicas_is_bound_if_its_pod_would_be_let_in(level: str) -> None:
    idle = workload(
        "db", 0, "1m", kind="Deployment", volumes=[{"name": "v", "hostPath": {"path": "/srv/db"}}]
    )
    idle.spec.template.spec.containers[0].volume_mounts.add(name="v", mount_path="/v")
    metadata = ObjectMeta(name="host-srv-db", namespace="default")
    metadata.annotations[host_folders.FOLDER] = "/srv/db"

    async def story(cluster: SimCluster) -> None:
        metadata.annotations[storage.SELECTED_NODE] = cluster.objects(Node)[0].metadata.name
        await cluster.create([new_claim(metadata)])
        labels = {"pod-security.kubernetes.io/enforce": level}
        namespace = await cluster.admin.get(Namespace, "default")
        await cluster.edit(namespace, lambda stored: stored.metadata.labels.update(labels))
        await cluster.create([idle])
        await asyncio.sleep(10)
        (claim,) = cluster.objects(PersistentVolumeClaim)
        assert claim.spec.volume_name == (host_folders.volume_name(claim) if level == "privileged" else "")
        assert (await cluster.admin.plan(without_nodes=[host_folders.node_of(claim)])).losses

    simulate(story, NODES)
