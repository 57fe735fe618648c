"""Which settings and labels a restored cluster begins with."""

# Messages take dicts for their fields, which their stubs do not know.
# mypy: disable-error-code="arg-type"

import pytest

from h9s import pki
from h9s._pb.cluster_settings_pb2 import ClusterSettings, MachineDefaults
from h9s._pb.coordination_pb2 import Lease
from h9s._pb.core_pb2 import Node
from h9s._pb.machine_pb2 import MachineConfiguration
from h9s._pb.network_pb2 import ClusterNetwork
from h9s._pb.networking_pb2 import Ingress
from h9s._pb.services_pb2 import Service
from h9s.api.defaults import set_defaults
from h9s.api.kinds import kind_of
from h9s.backups.new_cluster import with_objects
from h9s.clock import SystemClock, system_random
from h9s.machine.backups import restored_settings
from h9s.machine.joining import defaults
from h9s.machine.joining.server_files import Cluster
from h9s.machine_parts.layout import Layout
from h9s.machine_parts.settings import load_settings
from h9s.raft.snapshots.inspection import inspect
from h9s.store.state_machine import StateMachine
from h9s.store.state_snapshot import with_revision_gap

FREE, USED = "192.0.2.9", "192.0.2.10"
WEB = {
    "metadata": {"name": "web", "namespace": "shop"},
    "status": {"load_balancer": {"ingress": [{"ip": USED}]}},
}
NODE = Node(
    metadata={
        "name": "m1",
        "labels": {
            "h9s.io/server": "true",
            "node-role.kubernetes.io/control-plane": "true",
            "kubernetes.io/arch": "arm64",
            "disk": "ssd",
        },
    },
    spec={"taints": [{"key": "only", "value": "db", "effect": "NoSchedule"}]},
    status={"conditions": [{"type": "IngressControllerReady", "status": "True"}]},
)


def saved(**values):
    return ClusterSettings(metadata={"name": "cluster", "uid": "1"}, spec={"machine_defaults": values})


@pytest.fixture
def restore(tmp_path, monkeypatch):
    """Returns the machine's settings and the cluster's, after a restore in which the objects were lost."""
    for module in (defaults, restored_settings):
        monkeypatch.setattr(module, "vip_error", lambda it, _: "in use" * (it.vip == USED and not it.join))
    monkeypatch.setattr(defaults, "ingress_findings", lambda _: [])
    layout = Layout(etc=tmp_path / "etc", state=tmp_path / "state", run=tmp_path / "run")

    def restore(*objects, **given):
        options = MachineConfiguration(node_name="m7", address="192.0.2.7", **given)
        state = with_objects(with_revision_gap(StateMachine().capture(), seed=bytes(16)), [Ingress(**WEB)])
        restored_settings.write_restored_server(
            Cluster("c1", pki.create_ca("test"), b"", b""),
            load_settings(layout.configuration, options),
            layout,
            saved=with_objects(state, objects),
            state=state,
            clock=SystemClock(),
            rng=system_random(),
        )
        view = inspect(layout.apiserver_data, cluster_id="c1", replica_id="m7").machine.view()
        (ingress,), (stored,) = (view.scan(kind_of(cls).key_prefix) for cls in (Ingress, ClusterSettings))
        assert not Ingress.FromString(ingress.value).status.load_balancer.ingress
        return load_settings(layout.configuration, options), ClusterSettings.FromString(stored.value)

    return restore


def test_options_replace_the_backups_values_also_for_later_servers(restore):
    old = saved(vip=USED, ingress=True, max_header_size="64k", acme_email="me@example.com")
    own, stored = restore(old, vip=FREE, ingress=True, max_header_size="32k")
    assert (own.vip, own.requests.max_header_size, own.acme.email) == (FREE, "32k", "me@example.com")
    assert stored.spec == saved(vip=FREE, ingress=True, max_header_size="32k", acme_email=own.acme.email).spec


def test_no_server_gets_an_address_that_is_in_use(restore, capsys):
    own, stored = restore(saved(vip=USED, ingress=True), join=["192.0.2.1"])
    assert (own.vip, own.ingress) == ("", True)
    assert stored.spec.machine_defaults == MachineDefaults(ingress=True)
    assert f"skipped --vip {USED}: in use" in capsys.readouterr().err


@pytest.mark.parametrize(("others", "name"), [([], "m7"), ([Node(metadata={"name": "m2"})], "m1")])
def test_labels_wait_for_their_nodes(restore, others, name):
    (former,) = restore(saved(), NODE, *others)[1].status.former_nodes
    assert (former.name, former.labels) == (name, {"disk": "ssd"})


def test_what_single_machines_had_is_named(restore, capsys):
    old = saved()
    old.status.servers.add(name="m1", shared={"ingress": True}, apiserver={"history_max_age_seconds": 60})
    assert not restore(old, NODE)[1].status.servers
    assert capsys.readouterr().err.splitlines() == [
        "warning: skipped the options that m1 had set locally: --ingress",
        "warning: skipped what m1 had in its apiserver.yaml: {historyMaxAgeSeconds: 60}",
        "warning: skipped the taint only=db:NoSchedule of node m1",
    ]


def leases_of(*names, holder=""):
    metadata = {"namespace": "h9s-system", "labels": {"h9s.io/virtual-ip": ""}}
    return [
        Lease(metadata={"name": f"virtual-ip-{it}", **metadata}, spec={"holder_identity": holder})
        for it in names
    ]


def pooled_service():
    network = ClusterNetwork(metadata={"name": "cluster"}, spec={"load_balancer_addresses": [f"{USED}/32"]})
    set_defaults(network)
    return network, Service(**WEB, spec={"type": "LoadBalancer", "load_balancer_ip": USED})


def test_a_backup_without_defaults_tells_its_address_and_its_ingress(restore, capsys):
    leases = leases_of(FREE, USED, "holder-m1", holder="m1")
    # The published port of a stack answers at the addresses of the machines, the virtual one among them.
    published = Service(
        metadata={"name": "db-published", "namespace": "shop"},
        spec={"type": "LoadBalancer"},
        status={"load_balancer": {"ingress": [{"ip": FREE}, {"ip": "192.0.2.1"}]}},
    )
    _, stored = restore(NODE, published, *pooled_service(), *leases)
    assert stored.spec.machine_defaults == MachineDefaults(vip=FREE, ingress=True)
    said = capsys.readouterr().err
    assert "--acme options: specify them again" in said
    assert "cannot hold the address of the Service shop/web: in use" in said


@pytest.mark.parametrize("vip", ["", FREE])
def test_an_address_that_nobody_held_is_not_dropped_in_silence(restore, capsys, vip):
    own, _ = restore(NODE, *leases_of(FREE), **({"vip": vip} if vip else {}))
    assert own.vip == vip
    assert (f"no server held the virtual address {FREE}" in capsys.readouterr().err) == (not vip)


@pytest.mark.parametrize("holder", ["", "m1"])
def test_the_address_of_a_load_balancer_is_not_missed_as_the_servers(restore, capsys, holder):
    own, _ = restore(NODE, *pooled_service(), *leases_of(USED, "holder-m1", holder=holder))
    assert not own.vip
    assert "--vip" not in capsys.readouterr().err
