"""The page's name has a certificate that browsers trust, and all other clients still get the cluster's."""

from __future__ import annotations

import asyncio
import ssl
from functools import partial

import pytest

from h9s import pki
from h9s._pb import config_pb2, networking_pb2
from h9s.api.ingress.page_name import NAMESPACE, PAGE_INGRESS, PAGE_SECRET
from h9s.cli.page_name import named_address, set_name
from h9s.errors import UsageError
from h9s.ingress.acme.permission import allow_acme
from tests.integration.apiserver.serving import CA
from tests.integration.gateway.gateway_process import started
from tests.integration.gateway.serving import client_context, gateway_config
from tests.integration.ingress.ingress_process import NODE, Running
from tests.integration.ingress.pebble import running_pebble
from tests.waiting import until

NAME = "cluster.home.example"
PUBLIC_CA = pki.create_ca("public")


async def status_for(port, name, context, path="/ui/"):
    """None if the gateway's certificate is not trusted for the name."""
    try:
        reader, writer = await asyncio.open_connection("127.0.0.1", port, ssl=context, server_hostname=name)
    except ssl.SSLCertVerificationError:
        return None
    try:
        writer.write(f"GET {path} HTTP/1.1\r\nHost: {name}\r\n\r\n".encode())
        return int((await reader.readline()).split()[1])
    finally:
        writer.transport.abort()


def certificate_for(*names, ca=PUBLIC_CA, days=365):
    issued = pki.issue(ca, common_name="page", organization="test", dns_names=names, server=True, days=days)
    secret = config_pb2.Secret(data={"tls.crt": issued.certificate, "tls.key": issued.key})
    secret.metadata.name, secret.metadata.namespace = PAGE_SECRET, NAMESPACE
    return secret


async def test_only_the_pages_name_gets_its_certificate(apiserver, client, tmp_path):
    public, own = client_context(ca=PUBLIC_CA), client_context()
    async with started(apiserver, gateway_config(apiserver.address), tmp_path) as (_, gateway):
        status = partial(status_for, gateway.port)
        await check_the_name_is_not_advised_without_a_certificate(client)
        secret = await check_the_certificate_is_served_for_the_pages_name_alone(client, public, own, status)
        secret = await check_a_damaged_certificate_changes_nothing(client, tmp_path, public, status, secret)
        renewed = await check_a_renewed_certificate_is_served(client, status, secret)
        await check_the_page_cannot_take_a_name_of_the_gateway(client, own, status, renewed)


async def check_the_name_is_not_advised_without_a_certificate(client):
    await set_name(client, "Cluster.Home.Example.")
    address, note = await named_address(client, "192.0.2.1:7404", is_fixed=False)
    assert (address, "no certificate yet" in note) == ("192.0.2.1:7404", True)


async def check_the_certificate_is_served_for_the_pages_name_alone(client, public, own, status):
    # Whoever writes the Secret must not take the names by which other clients know the gateway.
    secret = await client.create(certificate_for("*.home.example", "kubernetes"))
    assert await until(partial(status, NAME, public)) == 200
    assert await status(NAME, public, "/api/v1/namespaces") == 200
    assert await status("other.home.example", public) is None
    for name in ("kubernetes", "127.0.0.1"):
        assert await status(name, own, "/api/v1/namespaces") == 200
    assert await named_address(client, "192.0.2.1:7404", is_fixed=False) == (f"{NAME}:7404", "")
    assert (await named_address(client, "192.0.2.1:7404", is_fixed=True))[0] == "192.0.2.1:7404"
    return secret


async def check_a_damaged_certificate_changes_nothing(client, tmp_path, public, status, secret):
    # A damaged one changes nothing, and a renewed one is shown.
    secret.data["tls.key"] = CA.key
    secret = await client.update(secret)
    await until(lambda: PAGE_SECRET in (tmp_path / "log").read_text())
    assert await status(NAME, public) == 200
    return secret


async def check_a_renewed_certificate_is_served(client, status, secret):
    next_ca = pki.create_ca("next")
    secret.data.update(certificate_for(NAME, "kubernetes", ca=next_ca).data)
    await client.update(secret)
    renewed = client_context(ca=next_ca)
    assert await until(partial(status, NAME, renewed)) == 200
    return renewed


async def check_the_page_cannot_take_a_name_of_the_gateway(client, own, status, renewed):
    # A kubeconfig may use any name of the gateway's own certificate.
    ingress = await client.get(networking_pb2.Ingress, PAGE_INGRESS, NAMESPACE)
    ingress.spec.tls[0].hosts[:] = ["kubernetes"]
    await client.update(ingress)

    async def is_gone():
        return await status(NAME, renewed) is None

    await until(is_gone)
    assert await status("kubernetes", own, "/api/v1/namespaces") == 200


async def test_a_link_does_not_have_a_name_whose_certificate_has_ended(client):
    await set_name(client, NAME)
    await client.create(certificate_for(NAME, days=0))
    for given in ("192.0.2.1:7404", f"{NAME}:7404"):
        address, note = await named_address(client, given, is_fixed=False)
        assert (address, "expired on" in note) == (given, True)


async def test_a_name_must_be_one(client):
    for name in ("", "192.0.2.1", "*.example.com", "https://a.example", "a.example:7404", "kubernetes"):
        with pytest.raises(UsageError, match="not a DNS name"):
            await set_name(client, name)


@pytest.mark.slow
@pytest.mark.haproxy
@pytest.mark.pebble
async def test_the_page_gets_its_certificate_from_the_authority(apiserver, client, tmp_path):
    await allow_acme(client)
    await set_name(client, "old.example")
    await set_name(client, NAME)
    world = Running(apiserver, client, tmp_path)
    await world.create(NODE)
    async with running_pebble(tmp_path, http_port=world.http) as pebble:
        await world.start(*pebble.settings.arguments())
        try:
            async with started(apiserver, gateway_config(apiserver.address), tmp_path) as (_, gateway):
                assert await until(partial(status_for, gateway.port, NAME, await pebble.trust())) == 200
                assert await status_for(gateway.port, "kubernetes", client_context(), "/api") == 200
        finally:
            await world.stop()
