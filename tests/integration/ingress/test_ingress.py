"""howbe-ingress as a process, between a real apiserver and real programs."""

from __future__ import annotations

import asyncio
import socket
from functools import partial

import pytest
from cryptography import x509

from h9s import pki
from h9s._pb import config_pb2, core_pb2, networking_pb2, services_pb2
from h9s._pb.networking_pb2 import Ingress
from h9s.api import conditions
from h9s.api.ingress.ingress_ports import has_given_up_ports, ingress_ports
from h9s.api.ingress.ingress_secrets import NGINX_PREFIX
from h9s.api.manifests import codec
from h9s.ingress.haproxy import forget_configuration
from tests.builders.ingress import proxy_service
from tests.integration.apiserver.serving import CA, serving
from tests.integration.ingress.ingress_process import NODE, Running, endpoint_slice, ingress, running, service
from tests.integration.ingress.upstreams import Upstream, constant_load, get, trusting_anybody
from tests.stream_server import held
from tests.waiting import until

pytestmark = pytest.mark.haproxy


@pytest.fixture
async def web():
    upstream = await Upstream("web").start()
    yield upstream
    await upstream.stop()


async def test_requests_are_forwarded_and_the_status_has_the_addresses(tmp_path, web):
    async with running(tmp_path) as world:
        await world.create(service("web"), endpoint_slice("web", web), ingress("site", "a.example", "web"))
        await world.until("a.example", "web")
        assert (await get(world.http, "b.example"))[0] == 404

        async def addresses():
            site = await world.client.get(networking_pb2.Ingress, "site")
            return [one.ip for one in site.status.load_balancer.ingress] == ["192.0.2.10"]

        await until(addresses)
        await world.client.delete(networking_pb2.Ingress, "site")
        await world.until("a.example", 404)


async def test_invalid_references_are_reported_and_affect_only_their_ingress(tmp_path, web):
    async with running(tmp_path) as world:
        await world.create(
            service("web"),
            endpoint_slice("web", web),
            ingress("broken", "broken.example", "later", tls="missing"),
            ingress("sound", "sound.example", "web"),
        )
        await world.until("sound.example", "web")
        await world.until("broken.example", 503)

        async def told():
            return {"MissingService", "BadCertificate"} <= (await world.events("broken")).keys()

        await until(told)
        assert await world.events("sound") == {}
        # It is mended as soon as what is missing is there.
        await world.create(service("later"), endpoint_slice("later", web))
        await world.until("broken.example", "web")
        # So is a Secret with passwords, which the node may read because the Ingress names it.
        sound = await world.client.get(networking_pb2.Ingress, "sound")
        sound.metadata.annotations[f"{NGINX_PREFIX}auth-type"] = "basic"
        sound.metadata.annotations[f"{NGINX_PREFIX}auth-secret"] = "users"
        await world.client.update(sound)
        await world.until("sound.example", 503)

        async def names_the_secret():
            return "no such secret" in (await world.events("sound")).get("BadAuthSecret", "")

        await until(names_the_secret)
        users = config_pb2.Secret(data={"auth": b"ann:{PLAIN}s3cret"})
        users.metadata.name, users.metadata.namespace = "users", "default"
        await world.client.create(users)
        await world.until("sound.example", 401)


async def test_options_act_and_what_is_not_served_is_reported(tmp_path, web):
    def site(name, class_name, annotations):
        (made,) = codec.load_manifests(ingress(name, f"{name}.example", "web"))
        assert isinstance(made, Ingress)
        made.spec.ingress_class_name = class_name
        made.metadata.annotations.update(annotations)
        return made

    async with serving() as cluster, cluster.client() as client:
        world = Running(cluster, client, tmp_path)
        await world.create(NODE, service("web"), endpoint_slice("web", web))
        await client.create(site("other", "traefik", {}))
        await client.create(site("big", "nginx", {f"{NGINX_PREFIX}proxy-buffer-size": "128k"}))
        await world.start("--ingress-class=nginx", "--max-header-size=64k")
        try:
            await world.until("big.example", "web")

            async def told():
                node = await client.get(core_pb2.Node, "n1")
                return (
                    node.metadata.annotations.get(f"h9s.io/ingress-classes-{world.http}") == "nginx"
                    and "limited to 64k" in (await world.events("big")).get("HeadersLimited", "")
                    and {"NotActedOn", "NotServed"} <= (await world.events("other")).keys()
                )

            await until(told)
            assert "NotServed" not in await world.events("big")
        finally:
            await world.stop()


def secret_of(name, host):
    made = pki.issue(CA, common_name=host, organization="x", dns_names=[host], server=True)
    secret = config_pb2.Secret(type="kubernetes.io/tls")
    secret.metadata.name, secret.metadata.namespace = name, "default"
    secret.data["tls.crt"], secret.data["tls.key"] = made.certificate, made.key
    return secret


async def common_name(world, host):
    """Of the certificate that a client is shown."""
    context = trusting_anybody()
    opening = asyncio.open_connection("127.0.0.1", world.https, ssl=context, server_hostname=host)
    async with held(opening) as (_, writer):
        shown = writer.get_extra_info("ssl_object").getpeercert(binary_form=True)
    subject = x509.load_der_x509_certificate(shown).subject
    return subject.get_attributes_for_oid(x509.oid.NameOID.COMMON_NAME)[0].value


async def test_certificates_come_from_secrets_by_server_name(tmp_path, web):
    async with running(tmp_path) as world:
        await world.client.create(secret_of("first", "first.example"))
        await world.client.create(secret_of("second", "second.example"))
        await world.create(
            service("web"),
            endpoint_slice("web", web),
            ingress("first", "first.example", "web", tls="first"),
            ingress("second", "second.example", "web", tls="second"),
        )
        await world.until("first.example", 308)
        for host in ("first.example", "second.example"):
            await until(partial(shows, world, host, host))
        assert await common_name(world, "other.example") == "ingress.invalid"
        tls = {"tls": trusting_anybody(), "server_name": "first.example"}
        assert await get(world.https, "first.example", **tls) == (200, "web")
        assert "x-forwarded-proto: https\r\n" in web.requests[-1]
        # A certificate that is renewed is shown from then on.
        renewed = await world.client.get(config_pb2.Secret, "first")
        renewed.data.update(secret_of("first", "renewed.example").data)
        await world.client.update(renewed)
        await until(partial(shows, world, "first.example", "renewed.example"))


async def shows(world, host, name):
    return await common_name(world, host) == name


async def test_endpoints_change_without_a_failed_request(tmp_path):
    upstreams = [await Upstream(f"u{number}").start() for number in range(4)]
    async with running(tmp_path) as world:
        await world.create(
            service("web"), endpoint_slice("web", upstreams[0]), ingress("site", "a.example", "web")
        )
        await world.until("a.example", "u0")
        async with constant_load(world.http, "a.example") as (failures, answers):
            for number in (1, 2, 3):
                current = await world.client.get(services_pb2.EndpointSlice, "web-1")
                current.endpoints[0].addresses[:] = [upstreams[number].host]
                await world.client.update(current)
                # Another Ingress makes a new configuration at the same time.
                await world.create(ingress(f"more-{number}", f"more-{number}.example", "web"))
                await until(partial(ends_with, answers, f"u{number}"))
                await world.until(f"more-{number}.example", f"u{number}")
        assert failures == []
    for upstream in upstreams:
        await upstream.stop()


async def ends_with(answers, name):
    return set(answers[-20:]) == {name}


async def test_without_the_control_plane_it_starts_with_the_last_configuration(tmp_path, web):
    async with running(tmp_path) as world:
        await world.create(service("web"), endpoint_slice("web", web), ingress("site", "a.example", "web"))
        await world.until("a.example", "web")
        await world.stop()
        (tmp_path / "client.yaml").write_text(
            (tmp_path / "client.yaml").read_text().replace(world.cluster.address, "127.0.0.1:1")
        )
        await world.start()
        await world.until("a.example", "web")


async def test_a_taken_port_is_the_nodes_condition_until_it_is_free(tmp_path, web):
    async with running(tmp_path, node_grace_period_ms=600_000) as world:
        await world.create(service("web"), endpoint_slice("web", web), ingress("site", "a.example", "web"))
        await world.until("a.example", "web")
        await world.stop()
        node = await world.client.get(core_pb2.Node, "n1")
        node.status.conditions.add(type="Ready", status="True")
        await world.client.update_status(node)

        async def message(status):
            node = await world.client.get(core_pb2.Node, "n1")
            found = conditions.get(node.status.conditions, "IngressControllerReady")
            return found is not None and found.status == status and found.message

        with socket.create_server(("127.0.0.1", world.http)):
            await world.start()
            assert f"port {world.http} is already in use by another program" in await until(
                lambda: message("False")
            )
        await until(lambda: message("True"))
        assert await get(world.http, "a.example") == (200, "web")


async def test_the_ports_stay_with_their_first_owner(tmp_path, web):
    async with running(tmp_path) as world:

        async def node_is(check):
            return check(await world.client.get(core_pb2.Node, "n1"))

        await world.create(service("web"), endpoint_slice("web", web), ingress("site", "a.example", "web"))
        await world.until("a.example", "web")
        rival = await world.client.create(proxy_service(world.https))
        await world.stop()
        await world.create(ingress("later", "b.example", "web"))
        await world.start()
        await world.until("b.example", "web")

        await world.stop()
        forget_configuration(tmp_path / "data")
        await world.start()
        await until(lambda: node_is(has_given_up_ports))
        with pytest.raises(ConnectionRefusedError):
            await get(world.http, "a.example")
        await world.client.delete(type(rival), rival.metadata.name)
        await world.until("a.example", "web")
        await until(lambda: node_is(lambda node: ingress_ports(node) == {world.http, world.https}))
