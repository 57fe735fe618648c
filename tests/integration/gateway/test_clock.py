"""`h9s doctor` reads the clock of a server whose API does not answer from its gateway."""

from __future__ import annotations

from types import SimpleNamespace

import pytest

from h9s import pki
from h9s.clock import SystemClock
from h9s.machine.checks.wrong_clocks import read_clocks
from h9s.machine.server_calls import ServerAnswer
from tests.integration.apiserver.serving import CA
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
