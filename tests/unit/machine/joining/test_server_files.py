"""The files of a new server."""

import random

import pytest

from h9s import pki
from h9s.apiserver.auth.server_certificate import Pki
from h9s.apiserver.data import data_dir
from h9s.apiserver.rpc.join_token_file import load_tokens
from h9s.apiserver.secret_encryption import load_keys
from h9s.apiserver.settings import Settings
from h9s.clock import SystemClock
from h9s.config import ClientConfig
from h9s.errors import UsageError
from h9s.machine.joining.server import found
from h9s.machine.joining.tokens import JoinTokens
from h9s.machine_parts.layout import CONTROLLER_MANAGER, HOWBELET, MACHINE_CONTROLLER, SCHEDULER, Layout
from h9s.machine_parts.settings import MachineSettings

#: As long as a name may be.
NAME = "m1." + "x" * 61


@pytest.fixture
def founding(tmp_path):
    layout = Layout(etc=tmp_path / "etc", state=tmp_path / "state", run=tmp_path / "run")
    settings = MachineSettings(node_name=NAME, address="10.0.0.1")

    def run(tokens):
        return found(settings, layout, tokens, clock=SystemClock(), rng=random.Random(1))

    return layout, run


async def test_a_founder_has_all_that_its_components_read(founding):
    layout, run = founding
    tokens = JoinTokens(worker="a token that workers have")
    identity = await run(tokens)
    settings = Settings.load(layout.apiserver_config)
    assert data_dir.read(settings.data_dir) == (identity.cluster_id, NAME, 0, False)
    assert settings.listening_at(settings.api_address) == "0.0.0.0:7400"
    assert (settings.join_tokens, settings.secret_keys) == (layout.join_tokens, layout.secret_keys)
    assert load_tokens(layout.join_tokens).worker == tokens.worker
    assert len(load_keys(layout.secret_keys)) == 1
    ca = Pki.load(settings.pki).ca.certificate
    expected = {
        layout.admin_config: ("admin", pki.ROLE_ADMIN),
        layout.client_config(SCHEDULER): (".scheduler", pki.ROLE_COMPONENT),
        layout.client_config(CONTROLLER_MANAGER): (".controller-manager", pki.ROLE_COMPONENT),
        layout.client_config(MACHINE_CONTROLLER): (".machine-controller", pki.ROLE_ADMIN),
        layout.client_config(HOWBELET): (NAME, pki.ROLE_NODE),
    }
    for path, (end, role) in expected.items():
        config = ClientConfig.load(path)
        found_identity = pki.Identity.of_certificate(config.certificate)
        assert (found_identity.name.endswith(end), found_identity.role) == (True, role)
        assert (config.ca, config.servers) == (ca, ("10.0.0.1:7400",))
    secret = [*expected, settings.pki.ca_key, settings.pki.key, layout.secret_keys, layout.join_tokens]
    assert {path.stat().st_mode & 0o077 for path in secret} == {0}


async def test_a_server_is_not_overwritten(founding):
    layout, run = founding
    await run(JoinTokens())
    before = layout.admin_config.read_bytes()
    with pytest.raises(UsageError, match="already contains files"):
        await run(JoinTokens())
    assert layout.admin_config.read_bytes() == before


async def test_an_unsuitable_token_leaves_nothing(founding):
    layout, run = founding
    with pytest.raises(UsageError, match="at least 16 characters"):
        await run(JoinTokens(server="short"))
    assert not layout.state.exists()
