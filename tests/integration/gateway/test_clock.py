"""What `h9s doctor` and howbectl say of a clock that is so wrong that real connections fail."""

from __future__ import annotations

import asyncio
import sys
from types import SimpleNamespace
from typing import Any

import pytest
from aiohttp import web

from h9s import pki
from h9s.apiserver.auth.server_certificate import Pki, ServerIdentity
from h9s.clock import SystemClock
from h9s.config import ClientConfig
from h9s.gateway.server import Server
from h9s.machine.checks.wrong_clocks import own_clock_fault, read_clocks
from h9s.machine.server_calls import ServerAnswer, ask_servers, open_client
from tests.integration.apiserver.serving import CA, CLOCK, serving
from tests.integration.gateway.serving import running
from tests.waiting import TIMEOUT_SECONDS


async def clocks_seen(gateway, *, own_ahead, authority=CA):
    return await read_clocks(
        [ServerAnswer("127.0.0.1:7400", error="the handshake failed")],
        gateway_port=gateway.port,
        authorities=authority.certificate,
        clock=SimpleNamespace(wall=lambda: SystemClock().wall() + own_ahead),
        timeout=TIMEOUT_SECONDS,
    )


async def test_a_clock_that_differs_is_read_from_the_gateway(gateway):
    assert await clocks_seen(gateway, own_ahead=0) == {}
    assert await clocks_seen(gateway, own_ahead=-86_400) == {
        "127.0.0.1:7400": pytest.approx(86_400, rel=0.01)
    }


async def test_the_gateway_of_another_cluster_is_not_believed(gateway):
    assert await clocks_seen(gateway, own_ahead=-86_400, authority=pki.create_ca("other")) == {}


#: A cluster that is founded tomorrow. So this machine's clock is behind all its certificates.
TOMORROW: Any = SimpleNamespace(wall=lambda: SystemClock().wall() + 86_400)
LATER_CA = pki.create_ca("h9s", clock=TOMORROW)


def later_config(server, credential):
    return ClientConfig((server,), LATER_CA.certificate, credential.certificate, credential.key)


async def test_the_clock_is_read_although_the_gateways_certificate_is_not_valid_yet():
    async def answer(_request, _identity):
        return web.Response()

    config = later_config("127.0.0.1:1", pki.issue_gateway(LATER_CA, "g1", clock=TOMORROW))
    async with running(Server(answer, config, clock=CLOCK)) as gateway:
        assert await clocks_seen(gateway, own_ahead=-86_400, authority=LATER_CA)


async def test_a_machine_whose_clock_is_behind_the_certificates_is_told_to_set_it(tmp_path):
    own = pki.issue(
        LATER_CA,
        common_name="r1",
        organization=pki.ROLE_REPLICA,
        dns_names=[pki.APISERVER_NAME],
        server=True,
        clock=TOMORROW,
    )
    admin = pki.issue(LATER_CA, common_name="admin", organization=pki.ROLE_ADMIN, clock=TOMORROW)
    async with serving(identity=ServerIdentity(Pki(LATER_CA, own), settings=None, clock=CLOCK)) as apiserver:
        config = later_config(apiserver.address, admin)
        async with open_client(config, clock=CLOCK, name="doctor") as client:
            answers = await ask_servers(client, timeout=TIMEOUT_SECONDS)
        clocks = {apiserver.address: 86_400.0}
        found = own_clock_fault(answers, clocks, authorities=config.ca, now=CLOCK.wall())
        assert found is not None
        assert f"24 h behind that of {apiserver.address}" in found.cause

        config.save(tmp_path / "howbectl.yaml")
        for question in (["why"], ["why", "servers"]):
            howbectl = await asyncio.create_subprocess_exec(
                *(sys.executable, "-m", "h9s.cli", "--config", tmp_path / "howbectl.yaml", *question),
                stderr=asyncio.subprocess.PIPE,
            )
            assert b"set this machine's clock" in (await howbectl.communicate())[1]
