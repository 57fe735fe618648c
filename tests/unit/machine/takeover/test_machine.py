"""A server or worker that a user arranged: what it goes on with, and which of its processes end."""

from __future__ import annotations

import random
import socket
import subprocess
import sys

import pytest
import yaml
from cryptography.hazmat.primitives.serialization import (
    Encoding,
    NoEncryption,
    PrivateFormat,
    load_pem_private_key,
)

from h9s import pki
from h9s.apiserver.data import data_dir
from h9s.apiserver.rpc.join_token_file import load_tokens
from h9s.apiserver.settings import Settings
from h9s.client.machines.join_tokens import JoinTokens, require_valid_pair
from h9s.clock import SystemClock
from h9s.config import ClientConfig
from h9s.errors import UsageError
from h9s.machine.identity import MachineIdentity
from h9s.machine.takeover.join_tokens import derive_tokens
from h9s.machine.takeover.machine import MachineTakeover, stop_old_processes
from h9s.machine.takeover.options import differences, options_of
from h9s.machine.takeover.processes import OldProcess, parse_options
from h9s.machine.takeover.record import taken_over_paths
from h9s.machine_parts.inventory import Component
from h9s.machine_parts.layout import HOWBELET, Layout, Ports
from h9s.machine_parts.settings import MachineSettings, load_settings

SLEEP = "import time; print('started', flush=True); time.sleep(600)"


@pytest.fixture
def layout(tmp_path):
    return Layout(etc=tmp_path / "etc", state=tmp_path / "state", run=tmp_path / "run")


@pytest.fixture
def port():
    """A port that refuses connections, and that no other program gets."""
    with socket.socket() as bound:
        bound.bind(("127.0.0.1", 0))
        yield bound.getsockname()[1]


@pytest.fixture
def old(tmp_path, port):
    """The folder of a server whose replica is r1, alone in its cluster, and whose node is m1."""
    folder = tmp_path / "old"
    folder.mkdir()
    ca = pki.create_ca("by hand")
    ca.save(folder / "ca.crt", folder / "ca.key")
    node = pki.issue(ca, common_name="m1", organization=pki.ROLE_NODE, server=True)
    ClientConfig((f"127.0.0.1:{port}",), ca.certificate, node.certificate, node.key).save(
        folder / "node.yaml"
    )
    replica = {"id": "r1", "apiAddress": f"127.0.0.1:{port}", "peerAddress": "127.0.0.1:2"}
    document = {
        "clusterId": "by-hand",
        "replicaId": "r1",
        "dataDir": "data",
        "apiAddress": f"127.0.0.1:{port}",
        "peerAddress": "127.0.0.1:2",
        "replicas": [replica],
        "pki": {"ca": "ca.crt", "caKey": "ca.key", "certificate": "r1.crt", "key": "r1.key"},
        "diskReserveBytes": 7,
    }
    (folder / "apiserver.yaml").write_text(yaml.safe_dump(document))
    data_dir.initialize(folder / "data", cluster_id="by-hand", replica_id="r1")
    return folder


@pytest.fixture
def processes(old):
    """Programs of the old names that only sleep."""
    started = []
    (old / "howbelet-data").mkdir()
    (old / "howbelet-data" / "runtime").write_text("process\n")
    for program, arguments in {
        "howbe-apiserver": ["serve", "--config", "apiserver.yaml"],
        "howbelet": ["--client-config", "node.yaml", "--node-name", "m1", "--data-dir", "howbelet-data"],
    }.items():
        (old / program).write_text(SLEEP)
        command = [sys.executable, str(old / program), *arguments]
        started.append(subprocess.Popen(command, cwd=old, stdout=subprocess.PIPE))
    for process in started:
        assert process.stdout is not None
        assert process.stdout.readline() == b"started\n"
    yield started
    for process in started:
        process.kill()
        process.communicate()


async def test_a_server_goes_on_with_its_files_and_its_processes_end_when_it_starts(old, layout, processes):
    adoption = MachineTakeover.of_server(old / "apiserver.yaml")
    assert adoption.replaced == {process.pid for process in processes}
    found = adoption.options()
    assert found.runtime == "process"
    ports = Ports(found.base_port)
    settings = MachineSettings(node_name=found.node_name, address=found.address, ports=ports)
    tokens = adoption.read_tokens(JoinTokens())
    clock, rng = SystemClock(), random.SystemRandom()
    identity = await adoption.set_up(settings, layout, tokens, clock=clock, rng=rng)
    assert [process.poll() for process in processes] == [None, None]

    assert MachineIdentity.load(layout.identity) == identity
    assert (identity.node_name, identity.replica_id, identity.cluster_id) == ("m1", "r1", "by-hand")
    new = Settings.load(layout.apiserver_config)
    assert (new.data_dir, new.pki.ca_key, new.disk_reserve_bytes) == (old / "data", old / "ca.key", 7)
    assert load_tokens(layout.join_tokens) == tokens
    assert layout.data(HOWBELET).resolve() == old / "howbelet-data"
    assert ClientConfig.load(layout.client_config(HOWBELET)) == ClientConfig.load(old / "node.yaml")
    assert {old / "data", old / "howbelet-data", old / "ca.key"} <= set(taken_over_paths(layout))

    stop_old_processes(layout)
    assert None not in [process.poll() for process in processes]


async def test_data_beside_the_machines_files_gets_a_directory_of_its_own(old, layout):
    (old / "data" / "journal").mkdir()
    (old / "data").rename(layout.state)
    (old / "data").symlink_to(layout.state)
    adoption = MachineTakeover.of_server(old / "apiserver.yaml")
    settings = MachineSettings(node_name="m1", address="127.0.0.1")
    tokens = adoption.read_tokens(JoinTokens())
    await adoption.set_up(settings, layout, tokens, clock=SystemClock(), rng=random.SystemRandom())
    stop_old_processes(layout)
    assert Settings.load(layout.apiserver_config).data_dir == layout.apiserver_data
    assert {path.name for path in layout.apiserver_data.iterdir()} == {"journal", "identity.yaml"}
    assert MachineIdentity.load(layout.identity) is not None
    assert not (layout.state / "identity.yaml").exists()


@pytest.mark.parametrize("name", ["node.yaml", "howbelet-data"])
def test_a_worker_is_found_by_its_configuration_or_data(old, processes, name):
    adoption = MachineTakeover.of_worker(old / name)
    assert adoption.client == old / "node.yaml"
    assert adoption.replaced == {processes[1].pid}


@pytest.mark.parametrize("name", ["node.yaml", "data"])
def test_a_worker_without_a_howbelet_is_refused(old, name):
    with pytest.raises(UsageError, match="is running here: start it"):
        MachineTakeover.of_worker(old / name)


def test_all_servers_derive_the_same_tokens_from_the_authoritys_key():
    ca = pki.create_ca("x")
    tokens = derive_tokens(ca.key, cluster_id="c1")
    require_valid_pair(tokens)
    key = load_pem_private_key(ca.key, password=None)
    other_form = key.private_bytes(Encoding.PEM, PrivateFormat.TraditionalOpenSSL, NoEncryption())
    assert derive_tokens(other_form, cluster_id="c1") == tokens
    assert derive_tokens(ca.key, cluster_id="c2") != tokens
    assert derive_tokens(pki.create_ca("x").key, cluster_id="c1") != tokens


def howbelet(*arguments):
    return OldProcess("howbelet", 7, parse_options("howbelet", arguments))


def test_settings_come_from_the_howbelets_command_line():
    process = howbelet("--node-name=m1", "--node-label=rack=a", "--port=8460", "--runtime=process")
    found = options_of([process], None)
    assert (found.node_name, dict(found.node_labels)) == ("m1", {"rack": "a"})
    assert (found.base_port, found.runtime) == (8400, "process")
    assert not found.HasField("pod_network")


def test_options_that_will_not_be_taken_over_are_named():
    process = howbelet("--node-name=m1", "--resync-seconds=5", "--runtime=auto")
    wanted = Component(HOWBELET, "h9s.kubelet.__main__", ("--node-name", "m1", "--runtime", "docker"))
    assert list(differences([process], [wanted])) == ["howbelet --resync-seconds: was 5.0, will be 10.0"]


def test_devices_and_the_removal_of_images_go_on_as_before(tmp_path):
    words = ("--node-name=m1", "--device=serial=/dev/ttyUSB*", "--no-gpus", "--image-gc-high-threshold=100")
    settings = load_settings(tmp_path / "config.yaml", options_of([howbelet(*words)], None))
    assert (settings.devices, settings.gpus) == (("serial=/dev/ttyUSB*",), False)
    assert settings.image_gc == {"image_gc_high_threshold": 100}
