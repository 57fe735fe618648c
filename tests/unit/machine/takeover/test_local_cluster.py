"""A local cluster becomes the first server of a real one, with all its objects."""

from __future__ import annotations

import random
from dataclasses import replace
from pathlib import Path

import pytest

from h9s._pb import config_pb2, core_pb2, network_pb2, services_pb2, volumes_pb2
from h9s.api.kinds import kind_of
from h9s.api.network import cluster_network
from h9s.api.objects import encode, object_key
from h9s.api.volumes import storage
from h9s.apiserver.data import data_dir
from h9s.apiserver.data.data_dir import DataIdentity
from h9s.apiserver.secret_encryption import load_keys
from h9s.apiserver.settings import Settings
from h9s.client.machines.join_tokens import JoinTokens
from h9s.clock import SystemClock
from h9s.errors import DamagedError, UsageError
from h9s.local_cluster.configuration import write_configuration
from h9s.local_cluster.layout import REPLICA_IDS
from h9s.local_cluster.layout import Layout as LocalLayout
from h9s.local_cluster.settings import Settings as LocalSettings
from h9s.local_cluster.settings import save_settings
from h9s.machine.takeover.local_cluster import LocalClusterTakeover
from h9s.machine_parts.layout import HOWBELET, Layout
from h9s.machine_parts.settings import MachineSettings
from h9s.pki import read_pem
from h9s.raft.snapshots.files import SnapshotInfo
from h9s.raft.snapshots.inspection import inspect
from h9s.raft.snapshots.new_log import create_log
from h9s.store.keyspace import KeyspaceEditor
from h9s.store.model import KeyValue
from h9s.store.state_machine import StateMachine
from tests.builders.pods import pod

SETTINGS = LocalSettings(cluster_id="local", base_port=7400, workers=2, runtime="process")


def named(message, name, namespace="", **metadata):
    message.metadata.name, message.metadata.namespace = name, namespace
    message.metadata.MergeFrom(type(message.metadata)(**metadata))
    return message


def key_of(message):
    return object_key(kind_of(message), message.metadata.namespace, message.metadata.name)


def state_of(*messages):
    empty = StateMachine().capture()
    editor = KeyspaceEditor(empty.groups)
    for message in messages:
        editor.set(key_of(message), KeyValue(key_of(message), encode(message), 1, 1))
    empty = empty._replace(revision=1, compact_revision=1, oldest_recent_revision=1)
    return empty._replace(groups=editor.finish(), objects=len(messages))


def pod_on_n2(name, *, owner="", phase="Running"):
    found = pod(name, node="n2", containers=(), phase=phase, ip="10.128.0.7")
    if owner:
        found.metadata.owner_references.add(kind=owner, name="owner", controller=True)
    return found


def objects(local):
    """What a small local cluster has: a volume on n1, and Services that only this machine reaches."""
    network = named(network_pb2.ClusterNetwork(), "cluster")
    network.spec.service_cidr = "127.128.0.0/20"
    volume = named(volumes_pb2.PersistentVolume(), "pv", labels={storage.HOSTNAME_LABEL: "n1"})
    volume.metadata.annotations[storage.PROVISIONED_BY] = storage.LOCAL_PATH
    volume.spec.local.path = str(local.data_dir("n1") / "local-path" / "pv")
    term = volume.spec.node_affinity.required.node_selector_terms.add()
    term.match_expressions.add(key=storage.HOSTNAME_LABEL, operator="In", values=["n1"])
    service = named(services_pb2.Service(), "web", "default")
    service.spec.cluster_ip = "127.128.0.9"
    return [
        *(named(core_pb2.Node(), name) for name in ("n1", "n2")),
        *(pod_on_n2("web"), pod_on_n2("of-node", owner="DaemonSet"), pod_on_n2("done", phase="Succeeded")),
        *(network, volume, service),
    ]


@pytest.fixture
def local(tmp_path):
    """A stopped local cluster. Its replica r2 has one write more than the others."""
    local = LocalLayout(tmp_path / "local")
    write_configuration(local, SETTINGS)
    save_settings(SETTINGS, local.state_dir)
    for replica_id in REPLICA_IDS:
        folder = local.data_dir(replica_id)
        data_dir.create(folder)
        last = [named(config_pb2.ConfigMap(), "last", "default")] if replica_id == "r2" else []
        at = SnapshotInfo(last_index=10 + len(last), last_term=1)
        create_log(folder, state_of(*objects(local), *last), cluster_id="local", replica_id=replica_id, at=at)
        data_dir.write(folder, DataIdentity("local", replica_id))
    directory = local.data_dir("n1") / "local-path" / "pv"
    directory.mkdir(parents=True)
    (directory / "file").write_text("kept")
    return local


async def adopt(local, tmp_path, **settings):
    layout = Layout(etc=tmp_path / "etc", state=tmp_path / "state", run=tmp_path / "run")
    machine = MachineSettings(node_name="m1", address="10.0.0.1", **settings)
    stopped: list[Path] = []
    adoption = replace(LocalClusterTakeover.of(local.state_dir), stop=stopped.append)
    rng = random.Random(1)
    identity = await adoption.set_up(machine, layout, JoinTokens(), clock=SystemClock(), rng=rng)
    assert stopped == [local.state_dir]
    report = inspect(layout.apiserver_data, cluster_id=identity.cluster_id, replica_id="m1")
    assert report.problems == []
    view = report.machine.view()

    def get(cls, name, namespace=""):
        stored = view.get(object_key(kind_of(cls), namespace, name))
        return None if stored is None else cls.FromString(stored.value)

    return layout, get


async def test_the_server_has_the_newest_state_and_the_old_keys(local, tmp_path):
    layout, get = await adopt(local, tmp_path)
    assert get(config_pb2.ConfigMap, "last", "default") is not None
    settings = Settings.load(layout.apiserver_config)
    assert settings.cluster_id != "local"
    assert read_pem(settings.pki.ca) == read_pem(local.pki_dir / "ca.crt")
    assert load_keys(layout.secret_keys) == load_keys(local.secret_keys)


async def test_pods_and_volumes_move_to_the_machines_node(local, tmp_path):
    layout, get = await adopt(local, tmp_path)
    assert [get(core_pb2.Node, name) for name in ("n1", "n2")] == [None, None]
    waiting = get(core_pb2.Pod, "web", "default")
    assert (waiting.spec.node_name, waiting.status.phase, waiting.status.pod_ip) == ("", "Pending", "")
    assert get(core_pb2.Pod, "of-node", "default") is None
    assert get(core_pb2.Pod, "done", "default").spec.node_name == "m1"
    volume = get(volumes_pb2.PersistentVolume, "pv")
    new = layout.data(HOWBELET) / "local-path" / "pv"
    assert volume.spec.local.path == str(new)
    assert volume.metadata.labels[storage.HOSTNAME_LABEL] == "m1"
    (term,) = volume.spec.node_affinity.required.node_selector_terms
    assert list(term.match_expressions[0].values) == ["m1"]
    assert (new / "file").read_text() == "kept"
    assert (local.data_dir("n1") / "local-path" / "pv" / "file").read_text() == "kept"


@pytest.mark.parametrize(("runtime", "address"), [("docker", ""), ("process", "127.128.0.9")])
async def test_services_get_addresses_that_containers_reach(local, tmp_path, runtime, address):
    _, get = await adopt(local, tmp_path, runtime=runtime)
    assert get(services_pb2.Service, "web", "default").spec.cluster_ip == address
    has_network = get(network_pb2.ClusterNetwork, cluster_network.NAME) is not None
    assert has_network == bool(address)


async def test_two_damaged_replicas_are_refused_since_writes_may_be_missing(local, tmp_path):
    for replica_id in ("r1", "r2"):
        (snapshot,) = (local.data_dir(replica_id) / "snapshots").glob("*")
        snapshot.write_bytes(snapshot.read_bytes()[:-9])
    with pytest.raises(DamagedError, match="the data of r1, r2 is damaged"):
        await adopt(local, tmp_path)


def test_other_directories_are_refused(tmp_path):
    with pytest.raises(UsageError, match="has no cluster"):
        LocalClusterTakeover.of(tmp_path)


def test_the_machine_goes_on_offering_its_devices(tmp_path):
    save_settings(replace(SETTINGS, devices=("serial=/dev/ttyUSB*",)), tmp_path)
    assert list(LocalClusterTakeover.of(tmp_path).options().devices) == ["serial=/dev/ttyUSB*"]
