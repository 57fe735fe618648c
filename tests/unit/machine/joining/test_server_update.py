"""What a server that was off finds changed."""

import random

import pytest

from h9s import pki
from h9s.apiserver.settings import Settings
from h9s.client.cluster.control_plane import load_members, store_members
from h9s.clock import SystemClock
from h9s.config import ClientConfig
from h9s.machine.joining.server import found
from h9s.machine.joining.server_update import update_server
from h9s.machine.joining.tokens import JoinTokens
from h9s.machine_parts.layout import BACKUPS, NOTIFIER, SCHEDULER, Layout
from h9s.machine_parts.settings import MachineSettings
from h9s.monitoring.certificates import CertificateInfo

#: Of documentation: no machine has it.
ABSENT = "192.0.2.200"


class Later(SystemClock):
    """In two years."""

    def wall(self):
        return super().wall() + 2 * 365 * 86_400


@pytest.fixture
async def layout(tmp_path):
    layout = Layout(etc=tmp_path / "etc", state=tmp_path / "state", run=tmp_path / "run")
    settings = MachineSettings(node_name="m1", address=ABSENT)
    await found(settings, layout, JoinTokens(), clock=SystemClock(), rng=random.Random(1))
    return layout


def contents(layout):
    return {path: path.read_bytes() for path in layout.state.parent.rglob("*") if path.is_file()}


async def test_it_follows_its_address(layout):
    store_members(ClientConfig.load(layout.admin_config), [f"{ABSENT}:7400", "192.0.2.2:7400"])
    update_server(MachineSettings(node_name="m1"), layout, "127.0.0.1", clock=SystemClock())
    apiserver = Settings.load(layout.apiserver_config)
    assert (apiserver.api_address, apiserver.peer_address) == ("127.0.0.1:7400", "127.0.0.1:7401")
    assert [replica.join_address for replica in apiserver.replicas] == ["127.0.0.1:7403"]
    for path in (layout.admin_config, layout.client_config(SCHEDULER)):
        assert ClientConfig.load(path).servers == ("127.0.0.1:7400",)
    assert load_members(ClientConfig.load(layout.admin_config)) == ("127.0.0.1:7400", "192.0.2.2:7400")
    before = contents(layout)
    update_server(MachineSettings(node_name="m1"), layout, "127.0.0.1", clock=SystemClock())
    assert contents(layout) == before


async def test_expired_certificates_are_replaced(layout):
    admin = ClientConfig.load(layout.admin_config)
    update_server(MachineSettings(node_name="m1", address=ABSENT), layout, ABSENT, clock=Later())
    renewed = ClientConfig.load(layout.client_config(SCHEDULER))
    assert CertificateInfo.of(renewed.certificate).not_after > Later().wall()
    # This one is valid for longer.
    assert ClientConfig.load(layout.admin_config) == admin


async def test_the_notifier_loses_the_administrators_certificate_that_an_earlier_version_gave_it(layout):
    path = layout.client_config(NOTIFIER)
    ClientConfig.load(layout.client_config(BACKUPS)).save(path)
    update_server(MachineSettings(node_name="m1", address=ABSENT), layout, ABSENT, clock=SystemClock())
    holder = pki.Identity.of_certificate(ClientConfig.load(path).certificate)
    assert (holder.name, holder.role) == ("m1.notifier", pki.ROLE_COMPONENT)


async def test_an_interrupted_move_is_finished_by_the_next_start(layout, monkeypatch):
    moved = MachineSettings(node_name="m1", address="127.0.0.1")
    with monkeypatch.context() as patch:
        patch.setattr(ClientConfig, "save", lambda *_: (_ for _ in ()).throw(OSError("power loss")))
        with pytest.raises(OSError, match="power loss"):
            update_server(moved, layout, moved.address, clock=SystemClock())
    update_server(moved, layout, moved.address, clock=SystemClock())
    assert ClientConfig.load(layout.client_config(SCHEDULER)).servers == ("127.0.0.1:7400",)
    assert Settings.load(layout.apiserver_config).api_address == "127.0.0.1:7400"
