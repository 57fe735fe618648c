"""The Services that every cluster has: they are there, they come back, and the API's addresses are true."""

import logging
from typing import Any

import pytest

from h9s._pb import cluster_pb2, core_pb2, services_pb2
from h9s.api.cluster.gateways import gateways_in
from h9s.apiserver.auth.user_info import SYSTEM
from h9s.apiserver.settings import default_network
from h9s.apiserver.system_objects.gateway_monitor import (
    CHECKS_UNTIL_FORGOTTEN,
    CHECKS_UNTIL_UNREADY,
    GatewayMonitor,
)
from h9s.apiserver.system_objects.services import SystemServices
from h9s.client.operations import create, delete, update
from h9s.errors import InvalidError, NotLeaderError
from h9s.kubelet.containers.environment import service_variables
from h9s.store.protocol import Leadership
from tests.builders.metadata import copy_of, meta, namespace
from tests.unit.apiserver.support import Cluster, virtual

REPLICAS = {"r1": "10.0.0.1:7400", "r2": "10.0.0.2:7400", "r3": "10.0.0.3:7410"}


class Kept:
    """A cluster whose leader keeps its services, and a list of replicas that tests change."""

    def __init__(self, cluster: Cluster, monkeypatch: Any) -> None:
        self.cluster = cluster
        self.replicas = {
            name: cluster_pb2.Replica(id=name, api_address=address, connected=True, voter=True)
            for name, address in REPLICAS.items()
        }
        monkeypatch.setattr(cluster.store, "status", self.status)
        self.monitor = GatewayMonitor(cluster.store)
        self.services = SystemServices(cluster.store, cluster.committer, self.monitor)

    def status(self) -> cluster_pb2.ClusterStatusResponse:
        return cluster_pb2.ClusterStatusResponse(replicas=self.replicas.values())

    def get(self, cls: type, name: str = "kubernetes", ns: str = "default") -> Any:
        return self.cluster.get(cls(metadata=meta(name, ns)))

    def gateways(self) -> dict[str, bool]:
        """Address -> whether it is ready."""
        stored = self.cluster.store.view().scan("/discovery.k8s.io/EndpointSlice/")
        found = gateways_in(services_pb2.EndpointSlice.FromString(each.value) for each in stored)
        return {each.address: each.ready for each in found}

    async def announce(self, *addresses: str, checks: int = 1) -> None:
        for _ in range(checks):
            for address in addresses:
                self.monitor.announce(address, 6443)
            await self.services.check()

    def api(self) -> dict[str, list[tuple[str, bool]]]:
        """Slice -> its endpoints and whether they are ready."""
        names = ("kubernetes-7400", "kubernetes-7410")
        found = {name: self.get(services_pb2.EndpointSlice, name) for name in names}
        return {
            name: [(each.addresses[0], each.conditions.ready) for each in one.endpoints]
            for name, one in found.items()
            if one is not None
        }


async def kept(monkeypatch: Any) -> Kept:
    cluster = Cluster()
    await cluster.commit(create(default_network()), caller=SYSTEM)
    await cluster.commit(create(namespace("default")), create(namespace("kube-system")))
    made = Kept(cluster, monkeypatch)
    await made.services.check()
    return made


@pytest.fixture(autouse=True)
def quiet(caplog):
    yield
    # In a fixture's end, `caplog.text` has only what was logged since the test has returned.
    assert [each.message for each in caplog.get_records("call") if each.levelno >= logging.WARNING] == []


@virtual
async def test_the_api_and_the_dns_have_the_addresses_that_the_network_says(monkeypatch):
    found = await kept(monkeypatch)
    api = found.get(services_pb2.Service)
    assert api.spec.cluster_ip == "10.96.0.1"
    assert [(port.name, port.port) for port in api.spec.ports] == [("https", 443), ("grpc", 7400)]
    assert not api.spec.selector
    dns = found.get(services_pb2.Service, "kube-dns", "kube-system")
    assert dns.spec.cluster_ip == "10.96.0.10"
    assert [(port.port, port.protocol) for port in dns.spec.ports] == [(53, "UDP"), (53, "TCP")]


@virtual
async def test_the_endpoints_are_the_replicas_a_slice_for_each_port(monkeypatch):
    found = await kept(monkeypatch)
    assert found.api() == {
        "kubernetes-7400": [("10.0.0.1", True), ("10.0.0.2", True)],
        "kubernetes-7410": [("10.0.0.3", True)],
    }
    made = found.get(services_pb2.EndpointSlice, "kubernetes-7410")
    assert made.metadata.labels["kubernetes.io/service-name"] == "kubernetes"
    assert [(port.name, port.port) for port in made.ports] == [("grpc", 7410)]
    endpoints = found.get(services_pb2.Endpoints)
    assert [[each.ip for each in subset.addresses] for subset in endpoints.subsets] == [
        ["10.0.0.1", "10.0.0.2"],
        ["10.0.0.3"],
    ]


@virtual
async def test_nothing_is_written_while_nothing_changes(monkeypatch):
    found = await kept(monkeypatch)
    revision = found.cluster.store.revision
    for _ in range(3):
        await found.services.check()
    assert found.cluster.store.revision == revision


@virtual
async def test_they_follow_the_members(monkeypatch):
    found = await kept(monkeypatch)
    del found.replicas["r3"]
    found.replicas["r4"] = cluster_pb2.Replica(
        id="r4", api_address="10.0.0.4:7400", connected=True, voter=False
    )
    await found.services.check()
    assert found.api() == {"kubernetes-7400": [("10.0.0.1", True), ("10.0.0.2", True)]}
    found.replicas["r4"].voter = True
    found.replicas["r2"].api_address = "10.0.0.22:7400"
    await found.services.check()
    assert found.api() == {"kubernetes-7400": [("10.0.0.1", True), ("10.0.0.22", True), ("10.0.0.4", True)]}


@virtual
async def test_a_replica_that_stays_away_is_not_ready_until_it_is_back(monkeypatch):
    found = await kept(monkeypatch)
    found.replicas["r3"].connected = False
    for ready in (True, True, False, False):
        await found.services.check()
        assert found.api()["kubernetes-7410"] == [("10.0.0.3", ready)]
    found.replicas["r3"].connected = True
    await found.services.check()
    assert found.api()["kubernetes-7410"] == [("10.0.0.3", True)]


@virtual
async def test_what_is_deleted_or_changed_comes_back(monkeypatch):
    found = await kept(monkeypatch)
    api = found.get(services_pb2.Service)
    changed = copy_of(api, resource_version="")
    changed.spec.type = "NodePort"
    changed.spec.selector["app"] = "mine"
    await found.cluster.commit(
        update(changed), delete(found.get(services_pb2.EndpointSlice, "kubernetes-7400"))
    )
    await found.services.check()
    now = found.get(services_pb2.Service)
    assert now.spec == api.spec
    assert len(found.api()) == 2
    await found.cluster.commit(delete(now))
    await found.services.check()
    assert found.get(services_pb2.Service).spec == api.spec
    named = copy_of(found.get(services_pb2.Service), resource_version="")
    named.spec.type, named.spec.external_name = "ExternalName", "example.com"
    await found.cluster.commit(update(named))
    await found.services.check()
    assert found.get(services_pb2.Service).spec.cluster_ip == "10.96.0.1"


@virtual
async def test_nobody_else_gets_these_addresses(monkeypatch):
    found = await kept(monkeypatch)
    taken = services_pb2.Service(metadata=meta("mine", "default"))
    taken.spec.ports.add(port=80)
    for address in ("10.96.0.1", "10.96.0.10"):
        taken.spec.cluster_ip = address
        with pytest.raises(InvalidError, match="is taken by Service"):
            await found.cluster.commit(create(taken))


@virtual
async def test_only_the_leader_keeps_them(monkeypatch):
    found = await kept(monkeypatch)
    await found.cluster.commit(delete(found.get(services_pb2.Service)))
    found.cluster.store.set_leadership(Leadership("r1", "follower", "r2", "", 2, ready=False))
    await found.services.check()
    assert found.get(services_pb2.Service) is None
    with pytest.raises(NotLeaderError):
        await found.announce("10.0.0.1")


@virtual
async def test_https_leads_to_the_gateways_whose_announcements_write_nothing(monkeypatch):
    found = await kept(monkeypatch)
    await found.announce("10.0.0.1", "10.0.0.2")
    assert found.gateways() == {"10.0.0.1": True, "10.0.0.2": True}
    made = found.get(services_pb2.EndpointSlice, "kubernetes-https-6443")
    assert [(port.name, port.port) for port in made.ports] == [("https", 6443)]
    ports = [
        (port.name, port.port) for each in found.get(services_pb2.Endpoints).subsets for port in each.ports
    ]
    assert ports == [("https", 6443), ("grpc", 7400), ("grpc", 7410)]
    revision = found.cluster.store.revision
    await found.announce("10.0.0.2", "10.0.0.1", checks=20)
    assert found.cluster.store.revision == revision


@virtual
async def test_a_silent_gateway_is_not_ready_and_one_that_stops_is_gone(monkeypatch):
    found = await kept(monkeypatch)
    await found.announce("10.0.0.1", "10.0.0.2")
    await found.announce("10.0.0.1", checks=CHECKS_UNTIL_UNREADY)
    assert found.gateways() == {"10.0.0.1": True, "10.0.0.2": False}
    found.monitor.announce("10.0.0.1", 6443, stopping=True)
    await found.announce("10.0.0.2")
    assert found.gateways() == {"10.0.0.2": True}
    await found.announce(checks=CHECKS_UNTIL_FORGOTTEN)
    assert found.gateways() == {}


@virtual
async def test_a_new_leader_continues_with_the_stored_gateways(monkeypatch):
    found = await kept(monkeypatch)
    await found.announce("10.0.0.2")
    await found.announce("10.0.0.1", checks=CHECKS_UNTIL_UNREADY)
    successor = Kept(found.cluster, monkeypatch)
    await successor.announce("10.0.0.3")
    assert found.gateways() == {"10.0.0.1": True, "10.0.0.2": False, "10.0.0.3": True}
    found.cluster.store.set_leadership(Leadership("r1", "leader", "r1", "", 9, ready=True))
    await found.announce()
    assert found.gateways() == {"10.0.0.1": True, "10.0.0.2": False, "10.0.0.3": True}


@virtual
async def test_the_objects_of_a_version_without_gateways_are_migrated(monkeypatch):
    found = await kept(monkeypatch)
    service = copy_of(found.get(services_pb2.Service), resource_version="")
    del service.spec.ports[1]
    old_slice = copy_of(found.get(services_pb2.EndpointSlice, "kubernetes-7400"), resource_version="")
    old_slice.ports[0].name = "https"
    await found.cluster.commit(update(service), update(old_slice))
    await Kept(found.cluster, monkeypatch).services.check()
    assert found.gateways() == {}
    assert found.get(services_pb2.EndpointSlice, "kubernetes-7400").ports[0].name == "grpc"
    variables = service_variables(core_pb2.Pod(), [found.get(services_pb2.Service)])
    names = ("HOST", "PORT", "PORT_HTTPS", "PORT_GRPC")
    assert [variables[f"KUBERNETES_SERVICE_{name}"] for name in names] == ["10.96.0.1", "443", "443", "7400"]
