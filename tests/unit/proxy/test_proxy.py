"""What a proxy does when, told by apiservers in memory and doing it in memory."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path

from h9s._pb import core_pb2, meta_pb2, network_pb2, services_pb2
from h9s.client.caches.shared_informers import CheckpointFile
from h9s.proxy.proxy import Proxy
from h9s.proxy.service_rules import Machine
from h9s.testing.fake_api import FakeApi
from tests.unit.client.virtual import new_client, until, virtual
from tests.unit.proxy.support import FakeBackend


class ProxiedService:
    """A cluster's API with a service, and a proxy that follows it."""

    def __init__(self, api: FakeApi, backend: FakeBackend) -> None:
        self.api = api
        self.client = new_client(api, seed=2)
        self.backend = backend

    async def set(self, *objects) -> None:
        for obj in objects:
            await self.client.update(obj)

    @property
    def reported(self) -> int:
        return max((revision for _, _, revision in self.api.reports), default=0)


@asynccontextmanager
async def proxy(
    api: FakeApi, backend: FakeBackend | None = None, checkpoint: CheckpointFile | None = None
) -> AsyncIterator[ProxiedService]:
    world = ProxiedService(api, backend or FakeBackend())

    async def open_backend(machine: Machine) -> FakeBackend:
        assert machine.service_range == "10.96.0.0/16"
        return world.backend

    made = Proxy(
        world.client,
        name="p",
        nodes=["n1"],
        open_backend=open_backend,
        checkpoint=checkpoint,
        clock=world.client.clock,
    )
    task = asyncio.create_task(made.run())
    yield world
    task.cancel()
    await asyncio.gather(task, return_exceptions=True)


def network() -> network_pb2.ClusterNetwork:
    return network_pb2.ClusterNetwork(
        metadata=meta_pb2.ObjectMeta(name="cluster"),
        spec=network_pb2.ClusterNetworkSpec(pod_cidr="10.244.0.0/16", service_cidr="10.96.0.0/16"),
    )


def service(name: str = "web", address: str = "10.96.0.7") -> services_pb2.Service:
    return services_pb2.Service(
        metadata=meta_pb2.ObjectMeta(name=name, namespace="default"),
        spec=services_pb2.ServiceSpec(
            cluster_ip=address, ports=[services_pb2.ServicePort(port=80, protocol="TCP")]
        ),
    )


def endpoint_slice(*addresses: str, of: str = "web") -> services_pb2.EndpointSlice:
    return services_pb2.EndpointSlice(
        metadata=meta_pb2.ObjectMeta(
            name=f"{of}-1", namespace="default", labels={"kubernetes.io/service-name": of}
        ),
        address_type="IPv4",
        ports=[services_pb2.EndpointSlicePort(port=8080, protocol="TCP")],
        endpoints=[services_pb2.Endpoint(addresses=[address], node_name="n1") for address in addresses],
    )


async def populated() -> FakeApi:
    api = FakeApi()
    client = new_client(api)
    for obj in (
        network(),
        service(),
        endpoint_slice("10.244.1.1"),
        core_pb2.Node(metadata=meta_pb2.ObjectMeta(name="n1")),
    ):
        await client.create(obj)
    return api


@virtual
async def test_existing_services_are_forwarded_and_changes_are_applied():
    async with proxy(await populated()) as world:
        await until(lambda: world.backend.endpoints() == ["10.244.1.1"])
        await world.set(endpoint_slice("10.244.1.2"))
        await until(lambda: world.backend.endpoints() == ["10.244.1.2"], seconds=0.1)
        assert world.backend.applied == [{("default", "web")}, {("default", "web")}]


@virtual
async def test_a_revision_is_reported_only_when_it_is_applied():
    async with proxy(await populated()) as world:
        await until(lambda: world.reported >= world.api.objects.revision)
        world.backend.gate.clear()
        await world.set(endpoint_slice())
        changed = world.api.objects.revision
        await asyncio.sleep(5)
        assert world.reported < changed
        world.backend.gate.set()
        await until(lambda: world.reported >= changed, seconds=0.1)


@virtual
async def test_changes_during_an_update_are_not_reported_as_applied():
    async with proxy(await populated()) as world:
        await until(lambda: world.reported >= world.api.objects.revision)
        world.backend.gate.clear()
        await world.set(endpoint_slice("10.244.1.2"))
        first = world.api.objects.revision
        await asyncio.sleep(1)
        await world.set(endpoint_slice("10.244.1.3"))
        second = world.api.objects.revision
        await asyncio.sleep(1)
        # Lets the first through alone.
        world.backend.gate.set()
        world.backend.gate.clear()
        await asyncio.sleep(5)
        assert world.backend.endpoints() == ["10.244.1.2"]
        assert first <= world.reported < second
        world.backend.gate.set()
        await until(lambda: world.reported >= second, seconds=0.1)


@virtual
async def test_a_failed_update_is_retried_with_newer_changes():
    backend = FakeBackend()
    backend.failures = 3
    async with proxy(await populated(), backend) as world:
        await asyncio.sleep(0.5)
        assert world.reported == 0
        await world.set(endpoint_slice("10.244.1.3"))
        await until(lambda: world.reported >= world.api.objects.revision)
        assert backend.endpoints() == ["10.244.1.3"]


@virtual
async def test_a_proxy_starts_from_its_checkpoint_while_the_control_plane_is_unavailable(tmp_path: Path):
    api = await populated()
    async with proxy(api, checkpoint=CheckpointFile(tmp_path / "objects")) as world:
        await until(lambda: (tmp_path / "objects").exists())
    for server in api.servers:
        api.kill(server)
    async with proxy(api, checkpoint=CheckpointFile(tmp_path / "objects")) as world:
        await until(lambda: world.backend.endpoints() == ["10.244.1.1"])
        before = len(api.reports)
        await asyncio.sleep(60)
        assert len(api.reports) == before
        # What was deleted meanwhile is in no list, and goes.
        for server in api.servers:
            api.restart(server)
        other = new_client(api, seed=3)
        await other.delete(services_pb2.Service, "web", "default")
        await until(lambda: world.backend.endpoints() == [])


@virtual
async def test_the_last_changes_are_saved_when_the_proxy_stops(tmp_path: Path):
    api = await populated()
    checkpoint = CheckpointFile(tmp_path / "objects")
    async with proxy(api, checkpoint=checkpoint) as world:
        await until(lambda: (tmp_path / "objects").exists())
        await world.set(endpoint_slice("10.244.1.9"))
        await until(lambda: world.backend.endpoints() == ["10.244.1.9"])
    assert endpoint_slice("10.244.1.9").endpoints in [
        each.endpoints for each in checkpoint.load() or () if isinstance(each, services_pb2.EndpointSlice)
    ]
