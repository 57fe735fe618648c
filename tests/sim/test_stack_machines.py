"""Services that meet at 127.0.0.1 stay on one machine, and services with devices run only where those are."""

from __future__ import annotations

import json

import pytest

from cluster.sim.whole.cluster import SimCluster, simulate
from cluster.sim.whole.nodes import NodeSpec
from h9s._pb.core_pb2 import Node, Pod
from h9s._pb.volumes_pb2 import PersistentVolumeClaim
from h9s.api.nodes import device_files
from h9s.api.stacks.stack_labels import SERVICE_LABEL
from h9s.api.volumes import storage
from h9s.api.workloads import pods
from h9s.compose import convert
from h9s.stacks.deploying.devices import missing_devices
from tests.unit.compose.projects import pasted

NODES = [NodeSpec(name) for name in ("n1", "n2", "n3")]
HUB, BROKER = {"network_mode": "host"}, {"ports": ["127.0.0.1:1883:1883"]}
STICK = {"devices": ["/dev/ttyUSB0"]}


def objects_of(**services):
    model = {"services": {name: {"image": "app:1"} | keys for name, keys in services.items()}}
    project = pasted(json.dumps(model | {"volumes": {"data": None}}))
    return convert(project, stack="shop", namespace="default").objects


async def deploy(cluster: SimCluster, **services):
    await cluster.create(objects_of(**services))
    await cluster.rest()


def places(cluster: SimCluster):
    """Each active pod's service and node."""
    active = filter(pods.is_active, cluster.objects(Pod))
    return sorted((pod.metadata.labels[SERVICE_LABEL], pod.spec.node_name) for pod in active)


async def plug(cluster: SimCluster, **devices):
    def list_devices(node: Node) -> None:
        node.metadata.annotations[device_files.PRESENT] = devices[node.metadata.name]

    for node in cluster.objects(Node):
        if node.metadata.name in devices:
            await cluster.edit(node, list_devices)


@pytest.mark.parametrize("seed", range(3))
def test_services_that_meet_at_localhost_start_and_fail_over_together(seed):
    async def story(cluster: SimCluster) -> None:
        await deploy(cluster, hub=HUB, broker=BROKER)
        (first,) = {node for _, node in places(cluster)}
        (loss,) = (await cluster.admin.plan(without_nodes=[first])).losses
        assert [each.fate for each in loss.pods].count("Starts") == 2
        await cluster.power_off(first)
        await cluster.rest()
        (second,) = {node for _, node in places(cluster)}
        assert second not in ("", first)
        assert len(cluster.runtimes[second].running_pods()) == 2

    simulate(story, NODES, seed=seed)


def test_a_pod_of_the_group_does_not_leave_a_cordoned_node_without_the_others():
    async def story(cluster: SimCluster) -> None:
        await deploy(cluster, hub=HUB, broker=BROKER)
        one, other = cluster.objects(Pod)
        (home,) = (each for each in cluster.objects(Node) if each.metadata.name == one.spec.node_name)
        await cluster.edit(home, lambda node: setattr(node.spec, "unschedulable", True))
        await cluster.admin.delete(Pod, one.metadata.name, "default")
        await cluster.rest()
        assert {node for _, node in places(cluster)} == {home.metadata.name, ""}
        await cluster.admin.delete(Pod, other.metadata.name, "default")
        await cluster.rest()
        (second,) = {node for _, node in places(cluster)}
        assert second not in ("", home.metadata.name)

    simulate(story, NODES)


def test_the_first_pod_of_a_group_gets_the_claims_of_the_others():
    async def story(cluster: SimCluster) -> None:
        await deploy(cluster, hub=HUB, broker=BROKER | {"volumes": ["data:/data"]}, other={})
        claims = {
            it.metadata.labels[SERVICE_LABEL]: list(storage.claim_names(it)) for it in cluster.objects(Pod)
        }
        assert claims == {"hub": ["data"], "broker": ["data"], "other": []}
        assert len(cluster.objects(PersistentVolumeClaim)) == 1

    simulate(story, NODES)


def test_a_service_waits_for_its_device_and_fails_over_only_to_another():
    async def story(cluster: SimCluster) -> None:
        await plug(cluster, n1="", n2="", n3="/dev/ttyUSB1")
        (warning,) = await missing_devices(cluster.admin, objects_of(hub=STICK))
        assert "plug in /dev/ttyUSB0" in warning
        await deploy(cluster, hub=STICK)
        assert places(cluster) == [("hub", "")]
        assert "no device /dev/ttyUSB0" in str(cluster.objects(Pod)[0].status.conditions)

        await plug(cluster, n2="/dev/ttyUSB0")
        await cluster.rest()
        assert places(cluster) == [("hub", "n2")]
        assert not await missing_devices(cluster.admin, objects_of(hub=STICK))

        await cluster.power_off("n2")
        await cluster.rest()
        assert places(cluster) == [("hub", "n2")]
        await plug(cluster, n3="/dev/ttyUSB0")
        await cluster.rest()
        assert places(cluster) == [("hub", "n3")]

    simulate(story, NODES)


def test_a_global_service_runs_on_the_nodes_with_its_device_and_on_those_that_list_none():
    async def story(cluster: SimCluster) -> None:
        await plug(cluster, n1="", n2="/dev/ttyUSB0")
        await deploy(cluster, agent=STICK | {"deploy": {"mode": "global"}})
        assert places(cluster) == [("agent", "n2"), ("agent", "n3")]
        await plug(cluster, n1="/dev/ttyUSB0")
        await cluster.rest()
        assert [node for _, node in places(cluster)] == ["n1", "n2", "n3"]

    simulate(story, NODES)
