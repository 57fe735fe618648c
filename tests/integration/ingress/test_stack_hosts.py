"""howbe-ingress serves a stack's service, also at a port that its Compose file does not list."""

from __future__ import annotations

import pytest

from h9s._pb.networking_pb2 import Ingress
from h9s._pb.services_pb2 import EndpointSlice, Service
from h9s.api.stacks.held_routes import held, released
from h9s.cli.commands.create.services import add_rule
from h9s.client.objects.updates import read_merge_write
from h9s.compose import convert
from tests.integration.ingress.ingress_process import running
from tests.integration.ingress.upstreams import Upstream
from tests.unit.compose.projects import pasted

pytestmark = pytest.mark.haproxy


@pytest.fixture
async def web():
    """A program that listens at port 8080."""
    upstream = await Upstream("web").start()
    yield upstream
    await upstream.stop()


async def deploy(client, keys: str, upstream: Upstream) -> None:
    """Create the Service and Ingresses of a Compose service, and the endpoint that its pod would get."""
    project = pasted(f"services: {{web: {{image: a, {keys}}}}}", name="shop")
    for each in convert(project, stack="shop", namespace="default").objects:
        if isinstance(each, Service | Ingress):
            await client.create(each)
    endpoints = EndpointSlice(address_type="IPv4")
    endpoints.metadata.name, endpoints.metadata.namespace = "web-1", "default"
    endpoints.metadata.labels["kubernetes.io/service-name"] = "web"
    endpoints.endpoints.add(addresses=[upstream.host])
    for port in (await client.get(Service, "web")).spec.ports:
        endpoints.ports.add(name=port.name, port=port.port, protocol=port.protocol)
    await client.create(endpoints)


@pytest.mark.parametrize("keys", ["", "expose: [9000, 8080/udp]"])
async def test_an_ingress_of_the_users_own(tmp_path, web, keys):
    ingress = Ingress()
    ingress.metadata.name, ingress.metadata.namespace = "site", "default"
    add_rule(ingress.spec, "a.example/*=web:8080")
    async with running(tmp_path) as world:
        await deploy(world.client, keys, web)
        await world.client.create(ingress)
        await world.until("a.example", "web")
        assert await world.events("site") == {}


async def test_the_key_in_the_file_serves_http_until_there_is_a_certificate(tmp_path, web):
    async with running(tmp_path) as world:
        await deploy(world.client, "x-h9s-host: 'a.example:8080'", web)
        await world.until("a.example", "web")


async def test_a_held_route_answers_403_until_it_is_released(tmp_path, web):
    async with running(tmp_path) as world:
        client = world.client

        async def change(edit):
            await read_merge_write(
                client, lambda: client.list(Ingress), lambda found: client.update(edit(found.items[0]))
            )

        await deploy(client, "expose: [8080], labels: [traefik.http.routers.a.rule=Host(`a.example`)]", web)
        await world.until("a.example", "web")
        await change(lambda ingress: held(ingress, ["web@edge"]))
        await world.until("a.example", 403)
        await change(released)
        await world.until("a.example", "web")
