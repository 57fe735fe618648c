"""What containers are told of Services."""

from __future__ import annotations

import asyncio

import pytest

from h9s._pb import core_pb2
from h9s.kubelet.containers.environment import service_variables
from tests.builders.services import cluster_ip_service
from tests.unit.client.virtual import until, virtual
from tests.unit.kubelet.virtual_node import Node, put_service
from tests.unit.kubelet.world import NodeWithPod, assigned_pod

API = cluster_ip_service("kubernetes", ("https", 443, "TCP"), ip="10.96.0.1")
OF_API = {
    "KUBERNETES_SERVICE_HOST": "10.96.0.1",
    "KUBERNETES_SERVICE_PORT": "443",
    "KUBERNETES_SERVICE_PORT_HTTPS": "443",
    "KUBERNETES_PORT": "tcp://10.96.0.1:443",
    "KUBERNETES_PORT_443_TCP": "tcp://10.96.0.1:443",
    "KUBERNETES_PORT_443_TCP_PROTO": "tcp",
    "KUBERNETES_PORT_443_TCP_PORT": "443",
    "KUBERNETES_PORT_443_TCP_ADDR": "10.96.0.1",
}


class TestVariables:
    def test_every_port_has_its_variables(self):
        redis = cluster_ip_service("redis-leader", ("", 6379, "TCP"), ("gossip", 7946, "UDP"))
        assert service_variables(assigned_pod(), [redis]) == {
            "REDIS_LEADER_SERVICE_HOST": "10.96.0.9",
            "REDIS_LEADER_SERVICE_PORT": "6379",
            "REDIS_LEADER_SERVICE_PORT_GOSSIP": "7946",
            "REDIS_LEADER_PORT": "tcp://10.96.0.9:6379",
            "REDIS_LEADER_PORT_6379_TCP": "tcp://10.96.0.9:6379",
            "REDIS_LEADER_PORT_6379_TCP_PROTO": "tcp",
            "REDIS_LEADER_PORT_6379_TCP_PORT": "6379",
            "REDIS_LEADER_PORT_6379_TCP_ADDR": "10.96.0.9",
            "REDIS_LEADER_PORT_7946_UDP": "udp://10.96.0.9:7946",
            "REDIS_LEADER_PORT_7946_UDP_PROTO": "udp",
            "REDIS_LEADER_PORT_7946_UDP_PORT": "7946",
            "REDIS_LEADER_PORT_7946_UDP_ADDR": "10.96.0.9",
        }

    def test_every_pod_has_variables_for_the_api_and_for_services_of_its_namespace(self):
        pod = assigned_pod()
        pod.metadata.namespace = "shop"
        mine = cluster_ip_service("mine", ("", 80, "TCP"), namespace="shop")
        found = service_variables(pod, [API, cluster_ip_service("other", ("", 80, "TCP")), mine])
        assert found.items() >= OF_API.items()
        assert "MINE_SERVICE_HOST" in found
        assert not any(name.startswith("OTHER") for name in found)

    def test_a_service_of_ones_own_hides_the_api(self):
        pod = assigned_pod()
        pod.metadata.namespace = "shop"
        own = cluster_ip_service("kubernetes", ("", 80, "TCP"), ip="10.96.7.7", namespace="shop")
        for services in ([API, own], [own, API]):
            assert service_variables(pod, services)["KUBERNETES_SERVICE_HOST"] == "10.96.7.7"

    def test_a_pod_may_want_the_api_alone(self):
        pod = assigned_pod(enable_service_links=False)
        assert service_variables(pod, [API, cluster_ip_service("web", ("", 80, "TCP"))]) == OF_API

    @pytest.mark.parametrize(
        "made",
        [
            cluster_ip_service("web", ("", 80, "TCP"), ip="None"),
            cluster_ip_service("web", ("", 80, "TCP"), ip=""),
            cluster_ip_service("web"),
        ],
    )
    def test_a_service_without_address_or_port_has_none(self, made):
        assert service_variables(assigned_pod(), [made]) == {}

    def test_addresses_of_six_groups_stand_in_brackets(self):
        found = service_variables(assigned_pod(), [cluster_ip_service("web", ("", 80, "TCP"), ip="fd00::5")])
        assert found["WEB_PORT"] == "tcp://[fd00::5]:80"
        assert found["WEB_PORT_80_TCP_ADDR"] == "fd00::5"


def with_variables(*variables: core_pb2.EnvVar) -> NodeWithPod:
    world = NodeWithPod(assigned_pod(core_pb2.Container(name="main", image="app:1", env=variables)))
    world.services.services = [API]
    return world


def test_a_container_is_started_with_them_and_its_own_win():
    own = core_pb2.EnvVar(name="KUBERNETES_SERVICE_PORT", value="1")
    named = core_pb2.EnvVar(name="URL", value="$(KUBERNETES_PORT)/api")
    world = with_variables(own, named)
    world.run_until(lambda: bool(world.there.running))
    given = dict(world.runtime.configs["main-uid-1-0"].env)
    assert given["KUBERNETES_SERVICE_HOST"] == "10.96.0.1"
    assert given["KUBERNETES_SERVICE_PORT"] == "1"
    assert given["URL"] == "tcp://10.96.0.1:443/api"
    world.close()


# -- the whole howbelet


def env_of(node: Node, container: str) -> dict[str, str]:
    return dict(node.runtime.configs[container].env)


@virtual
async def test_a_container_has_variables_for_the_current_services(tmp_path):
    async with Node(tmp_path) as node:
        put_service(node, API)
        node.put(assigned_pod())
        await until(lambda: node.phase("web") == "Running", seconds=2)
        assert env_of(node, "main-uid-1-0")["KUBERNETES_SERVICE_HOST"] == "10.96.0.1"
        put_service(node, cluster_ip_service("db", ("", 5432, "TCP")))
        await asyncio.sleep(1)
        node.runtime.exit("main-uid-1-0", 137)
        await until(lambda: "main-uid-1-1" in node.running(), seconds=2)
        assert env_of(node, "main-uid-1-1")["DB_SERVICE_PORT"] == "5432"


@virtual
async def test_without_apiservers_containers_get_the_last_known_services(tmp_path):
    async with Node(tmp_path) as node:
        put_service(node, API)
        node.put(assigned_pod())
        await until(lambda: node.phase("web") == "Running", seconds=2)
        await asyncio.sleep(2)
        await node.stop()
        node.go_away()
        node.runtime.exit("main-uid-1-0", 137)
        await node.start()
        await until(lambda: "main-uid-1-1" in node.running(), seconds=10)
        assert env_of(node, "main-uid-1-1")["KUBERNETES_SERVICE_HOST"] == "10.96.0.1"


@virtual
async def test_nothing_starts_before_the_services_are_known(tmp_path):
    async with Node(tmp_path) as node:
        put_service(node, API)
        node.put(assigned_pod())
        await until(lambda: node.phase("web") == "Running", seconds=2)
        await asyncio.sleep(2)
        await node.stop()
        (tmp_path / "services").write_bytes(b"\xff\xff")
        node.go_away()
        node.runtime.exit("main-uid-1-0", 137)
        await node.start()
        await asyncio.sleep(60)
        assert not node.running()
        node.come_back()
        await until(lambda: "main-uid-1-1" in node.running(), seconds=3)
        assert env_of(node, "main-uid-1-1")["KUBERNETES_SERVICE_HOST"] == "10.96.0.1"
