"""Each finding of a machine gets its advice, and all of them come in one message."""

from dataclasses import replace
from pathlib import Path

import pytest

from h9s._pb.network_pb2 import ClusterNetworkSpec
from h9s.diagnosis.verdict import fault
from h9s.errors import RefusedError
from h9s.machine.checks.clocks import clock_findings
from h9s.machine.checks.finding import refuse
from h9s.machine.checks.kernel import KernelFacts
from h9s.machine.checks.listeners import Listener
from h9s.machine.checks.preflight import needed_ports, network_error, preflight_findings
from h9s.machine_parts.layout import Layout, Ports
from h9s.machine_parts.settings import MachineSettings
from tests.unit.machine.machine_facts import ENGINE, HEALTHY

SETTINGS = MachineSettings(node_name="m1")


def findings(*, role="server", settings=SETTINGS, **changes):
    return list(preflight_findings(settings, role=role, layout=Layout(), facts=replace(HEALTHY, **changes)))


def test_a_healthy_machine_has_no_findings():
    assert findings() == []
    assert findings(role="worker") == []


@pytest.mark.parametrize(
    ("changes", "what", "remedy"),
    [
        ({"is_root": False}, "not running as root", "sudo"),
        ({"kernel": KernelFacts("4.19.0-27-amd64")}, "Linux 4.19.0-27-amd64", "Linux 5.3 or later"),
        (
            {"kernel": KernelFacts("6.1.0", nftables_error="nftables is not installed (…)")},
            "nftables is not installed",
            "apt install nftables",
        ),
        (
            {"kernel": KernelFacts("6.1.0", devices_error="cannot create overlay: Operation not supported")},
            "cannot create overlay",
            "modprobe -a bridge veth vxlan",
        ),
        ({"import_errors": ("Python cannot load grpc: no such file",)}, "grpc", "scripts/install"),
        ({"address_error": "10.0.0.9 is not an address of this machine"}, "10.0.0.9", "--address"),
        ({"interface_error": "this machine has no network interface eth7"}, "eth7", "--interface"),
        ({"network_error": "10.244.0.9 is in podCIDR"}, "podCIDR", "`network` in /etc/h9s/config.yaml"),
        ({"has_haproxy": False}, "haproxy is not installed", "apt install haproxy"),
        ({"free_bytes": 300 << 20}, "only 300 MiB are free for /var/lib/h9s", "at least 512 MiB"),
        (
            {"engine": replace(ENGINE, error="no Docker Engine responds")},
            "no Docker",
            "apt install docker.io",
        ),
        ({"engine": replace(ENGINE, error="no Docker Engine responds")}, "no Docker", "--runtime process"),
        ({"engine": replace(ENGINE, memory_limit=False)}, "memory", "cgroup_enable=memory"),
        (
            {"engine": replace(ENGINE, network_error="the engine has network of its own")},
            "could not reach pods on other machines",
            "--pod-network engine",
        ),
    ],
)
def test_each_finding_says_what_to_do(changes, what, remedy):
    (finding,) = findings(**changes)
    assert what in finding.cause
    assert remedy in finding.next_step
    assert not finding.is_warning


def test_pods_that_reach_only_their_machine_need_no_devices_and_no_reachable_engine():
    engine = replace(ENGINE, network_error="the engine has network of its own")
    kernel = KernelFacts("6.1.0", devices_error="no vxlan")
    settings = replace(SETTINGS, pod_network="engine")
    assert findings(settings=settings, engine=engine, kernel=kernel) == []


def test_a_new_cluster_leaves_out_the_machines_own_network():
    assert network_error(SETTINGS, "192.168.1.11") == ""
    assert "podCIDR, 10.244.0.0/16" in network_error(SETTINGS, "10.244.3.4")
    assert "serviceCIDR, 10.96.0.0/16" in network_error(SETTINGS, "10.96.3.4")
    elsewhere = replace(SETTINGS, network=ClusterNetworkSpec(pod_cidr="10.8.0.0/16"))
    assert network_error(elsewhere, "10.244.3.4") == ""


def test_a_worker_needs_less_disk_than_a_server():
    assert findings(role="worker", free_bytes=300 << 20) == []


def test_without_live_restore_there_is_only_a_warning():
    (finding,) = findings(engine=replace(ENGINE, live_restore=False))
    assert finding.is_warning
    assert "live-restore" in finding.next_step
    refuse([finding], role="server")
    # Docker would not start with the setting in swarm mode.
    (finding,) = findings(engine=replace(ENGINE, live_restore=False, is_in_swarm=True))
    assert finding.next_step.startswith("run `docker swarm leave`, add")


@pytest.mark.parametrize(
    ("listener", "role", "expected"),
    [
        (
            Listener("TCP", "0.0.0.0", 7400, "nginx", 812),
            "server",
            "TCP port 7400, for the API, is already in use by nginx",
        ),
        (Listener("TCP", "0.0.0.0", 7400, "nginx", 812), "worker", ""),
        (Listener("TCP", "127.0.0.1", 7460), "worker", "is already in use by another program"),
        (Listener("UDP", "0.0.0.0", 8472, "vpn", 5), "worker", "VXLAN"),
        (Listener("UDP", "0.0.0.0", 7400, "vpn", 5), "server", ""),
        (
            Listener("UDP", "0.0.0.0", 53, "dnsmasq", 9),
            "worker",
            "DNS server, is already in use by dnsmasq (process 9)",
        ),
        # systemd-resolved leaves the port of other addresses alone.
        (Listener("UDP", "127.0.0.53", 53, "systemd-resolve", 9), "worker", ""),
    ],
)
def test_a_port_that_the_role_needs_is_taken(listener, role, expected):
    found = findings(role=role, listeners=(listener,))
    assert len(found) == bool(expected)
    assert all(expected in finding.cause for finding in found)


def test_processes_of_h9s_itself_can_be_taken_over():
    (finding,) = findings(listeners=(Listener("TCP", "127.0.0.1", 7401, "howbe-apiserver", 77),))
    assert "--adopt" in finding.next_step


def test_ports_follow_the_settings():
    server = replace(SETTINGS, worker=False, ports=Ports(9000))
    assert {9000, 9001, 9002, 9003, 9004, 9005, 9040, 9043, 9050, 9052, 9053, 9054} == {
        one.port for one in needed_ports(server, "server")
    }
    assert {9043, 9060, 9061, 9055, 8472, 53} == {one.port for one in needed_ports(server, "worker")}
    assert {80, 443, 9056} <= {one.port for one in needed_ports(replace(server, ingress=True), "worker")}


def test_all_findings_come_in_one_message():
    with pytest.raises(RefusedError) as caught:
        refuse(findings(is_root=False, free_bytes=0), role="server")
    first, *lines = caught.value.message.split("\n")
    assert first == "this machine cannot be a server yet; nothing was changed"
    assert [line[:2] for line in lines] == ["- ", "- "]


@pytest.mark.parametrize(
    ("ahead", "expected"),
    [
        (1.5, None),
        (-30.0, ("30 s behind that of 10.0.0.1", True)),
        (299.0, ("5 min ahead of that of 10.0.0.1", True)),
        (301.0, ("5 min ahead of that of 10.0.0.1", False)),
        (-86_400.0, ("24 h behind", False)),
    ],
)
def test_clocks_may_differ_by_five_minutes(ahead, expected):
    found = list(clock_findings(ahead, server="10.0.0.1"))
    if expected is None:
        assert found == []
    else:
        assert expected[0] in found[0].cause
        assert found[0].is_warning == expected[1]


def test_a_finding_is_one_line():
    assert str(fault("it is broken", "mend it")) == "it is broken: mend it"


def test_the_folder_of_the_state_is_named():
    (finding,) = preflight_findings(
        SETTINGS,
        role="server",
        layout=Layout(state=Path("/srv/h9s")),
        facts=replace(HEALTHY, free_bytes=0),
    )
    assert "/srv/h9s" in finding.cause
