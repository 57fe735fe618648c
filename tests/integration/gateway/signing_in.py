"""What tests of signing in share: an apiserver with an audit log, a browser, and a clock to set."""

from __future__ import annotations

import pytest

from tests.integration.apiserver.serving import CLOCK, serving

CONFIG_MAPS = "/api/v1/namespaces/default/configmaps"
WHO_AM_I = "/apis/authentication.k8s.io/v1/selfsubjectreviews"


@pytest.fixture
async def apiserver(tmp_path):
    async with serving(audit=tmp_path / "audit.log") as served:
        yield served


@pytest.fixture
async def browser(gateway):
    async with gateway.https(None) as made:
        yield made


@pytest.fixture
def later(monkeypatch):
    """Return a function that sets the clock of all servers forward by some seconds."""
    wall = CLOCK.wall
    return lambda seconds: monkeypatch.setattr(CLOCK, "wall", lambda: wall() + seconds)


def bearer(token):
    return {"headers": {"Authorization": f"Bearer {token}"}}
