"""`howbe-gateway` as a process of its own, on its real event loop."""

from __future__ import annotations

import resource
from contextlib import AsyncExitStack
from dataclasses import replace

import pytest
from click.testing import CliRunner

from cluster.slowness import scaled
from h9s import pki
from h9s.cli.cluster_status import Component
from h9s.cli.commands.cluster import list_components
from h9s.clock import SystemClock
from h9s.config import ClientConfig
from h9s.errors import UsageError
from h9s.gateway.__main__ import main
from h9s.gateway.tls import ClientCertificate, listen
from h9s.monitoring.certificates import CertificateInfo
from tests.integration.apiserver.serving import CA
from tests.integration.gateway.gateway_process import endpoints, started
from tests.integration.gateway.raw_http import GET, MALFORMED, connected, read_response
from tests.integration.gateway.serving import ALICE, gateway_config
from tests.waiting import until


class InFourMinutes(SystemClock):
    def wall(self) -> float:
        return super().wall() + 240


async def test_bad_input_disturbs_no_watch_and_the_stop_is_orderly(apiserver, tmp_path):
    async with (
        started(apiserver, gateway_config(apiserver.address), tmp_path) as (process, gateway),
        gateway.https() as https,
        https.session.get("/api/v1/namespaces/default/configmaps?watch=1") as watch,
    ):
        for sent, code, _ in MALFORMED.values():
            async with connected(gateway) as (reader, writer):
                writer.write(sent)
                assert (await read_response(reader))[0] == code
        for tls in (False, True):
            for sent in (b"", b"\x16", b"\x16" * 999, GET, GET + b"\r\n", GET + b"Content-Length: 9\r\n\r\n"):
                async with connected(gateway, tls=tls) as (_, writer):
                    writer.write(sent)
        created = await https.post("/api/v1/namespaces/default/configmaps", {"metadata": {"name": "after"}})
        assert created.status == 201
        assert b'"after"' in await watch.content.readline()
        async with connected(gateway, tls=False) as (_, stalled):
            stalled.write(b"\x16")
            process.terminate()
            assert await watch.read() == b""
            assert await process.wait() == 0
    await until(lambda: not any(each.ready for each in endpoints(apiserver)))
    assert "Traceback" not in (tmp_path / "log").read_text()


async def test_pods_wait_where_a_proxy_watches_endpoints(apiserver, client, tmp_path):
    slices = "/apis/discovery.k8s.io/v1/namespaces/{}/endpointslices?watch=1"
    watches = [
        (slices.format("person"), "kubectl/v1.37.0"),
        ("/api/v1/namespaces/pods/pods?watch=1", "traefik/3.7"),
        (slices.format("new"), "traefik/3.7"),
        ("/api/v1/namespaces/old/endpoints?watch=1", "traefik/2.11"),
    ]

    async def lag(namespace):
        return (
            await client.proxies.await_withdrawal(namespace, "web", "u1", timeout=scaled(30), away=5)
        ).lag_ms

    async with AsyncExitStack() as stack:
        _, gateway = await stack.enter_async_context(
            started(apiserver, gateway_config(apiserver.address), tmp_path)
        )
        async with gateway.https(pki.issue(CA, common_name="bob", organization=pki.ROLE_USER)) as stranger:
            assert (await stranger.get(slices.format("refused"))).status in (401, 403)
        https = await stack.enter_async_context(gateway.https())
        for path, agent in watches:
            response = await stack.enter_async_context(https.session.get(path, headers={"User-Agent": agent}))
            assert response.status == 200
        await until(lambda: apiserver.server.proxies.lag_of_other_proxies("old") > 0)
        lags = {name: await lag(name) for name in ("new", "old", "person", "pods", "refused")}
        assert lags == {"new": 4000, "old": 4000, "person": 0, "pods": 0, "refused": 0}


async def test_it_renews_its_certificate_survives_a_lack_of_files_and_is_missed_when_killed(
    apiserver, client, tmp_path, monkeypatch
):
    monkeypatch.setattr("h9s.cli.commands.cluster._COMPONENTS_TIMEOUT", scaled(60))
    # It is valid from ten minutes before the CA was made, so less than a third of its time is left.
    ending = pki.issue_gateway(CA, "g1", days=0, clock=InFourMinutes())
    config = replace(gateway_config(apiserver.address), certificate=ending.certificate, key=ending.key)
    async with started(apiserver, config, tmp_path) as (process, gateway):
        log, path = tmp_path / "log", tmp_path / "gateway.yaml"
        await until(lambda: "renewed the certificate" in log.read_text())
        async with connected(gateway) as (_, writer):
            shown = ClientCertificate.of(writer.transport)
        renewed = CertificateInfo.of(ClientConfig.load(path).certificate)
        assert shown == ClientCertificate(pki.Identity("g1", pki.ROLE_GATEWAY), renewed)
        known = await client.certificates.known_by(apiserver.address, timeout=scaled(30))
        assert "gateway/g1" in [each.holder for each in known.certificates]

        limits = resource.prlimit(process.pid, resource.RLIMIT_NOFILE)
        resource.prlimit(process.pid, resource.RLIMIT_NOFILE, (64, limits[1]))
        async with AsyncExitStack() as stack:
            for _ in range(64):
                await stack.enter_async_context(connected(gateway, tls=False))
            await until(lambda: "cannot accept connections" in log.read_text())
        resource.prlimit(process.pid, resource.RLIMIT_NOFILE, limits)
        async with gateway.https() as https:
            assert (await https.get("/api/v1/namespaces")).status == 200

        assert await list_components(client) == [
            Component("howbe-gateway", f"127.0.0.1:{gateway.port}", "ready")
        ]
    await until(lambda: not endpoints(apiserver)[0].ready)
    assert [each.state for each in await list_components(client)] == ["silent"]


@pytest.mark.parametrize(
    ("address", "cause"),
    [
        ("6443", "not of the form HOST:PORT"),
        ("127.0.0.1:70000", "not of the form HOST:PORT"),
        ("0.0.0.0:0", "set --advertise-address"),
        ("127.0.0.1:0", "the role h9s:gateway, found h9s:admin"),
    ],
)
def test_a_wrong_command_line_is_explained(tmp_path, address, cause):
    replace(gateway_config(), certificate=ALICE.certificate, key=ALICE.key).save(tmp_path / "c")
    result = CliRunner().invoke(main, [f"--client-config={tmp_path / 'c'}", f"--address={address}"])
    assert result.exit_code != 0
    assert cause in result.output


def test_a_port_in_use_is_explained():
    with listen("127.0.0.1", 0) as taken, pytest.raises(UsageError, match="already in use"):
        listen(*taken.getsockname())
