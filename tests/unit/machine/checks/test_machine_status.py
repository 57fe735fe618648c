"""`h9s status` describes a machine from its files, its processes and what the cluster says."""

import json
import os
import random
from dataclasses import replace

import pytest

from h9s._pb import cluster_pb2, coordination_pb2
from h9s.api.network.virtual_ips import VIRTUAL_IP_LABEL, address_lease, holder_lease
from h9s.clock import SystemClock
from h9s.config import ClientConfig
from h9s.machine.checks.machine_status import (
    ClusterState,
    ComponentState,
    NodeState,
    Part,
    format_text,
    is_healthy,
    to_dict,
)
from h9s.machine.checks.processes import find_processes, find_supervised, runs_supervisor
from h9s.machine.commands.status import ask_through, describe
from h9s.machine.identity import MachineIdentity
from h9s.machine_parts.layout import Layout
from tests.builders.nodes import ready_node
from tests.builders.pods import container, pod
from tests.unit.cli.fake_cluster import FakeCluster
from tests.waiting import TIMEOUT_SECONDS, expiring

CLUSTER = ClusterState(
    summary="3 of 3 replicas answer; m2 leads in term 1, revision 9",
    is_healthy=True,
    replica="follower",
    nodes=(NodeState("m1", "Ready", pods=3, running_pods=3),),
    addresses=("192.168.1.240",),
)
SERVER = Part(
    "server",
    "server m1 of cluster c1",
    version="0.2.0",
    running_seconds=7200.0,
    components=(ComponentState("apiserver", 7), ComponentState("howbelet", 8)),
    cluster=CLUSTER,
)


def test_a_healthy_server_fits_on_a_few_lines():
    assert format_text([SERVER]).splitlines() == [
        "server m1 of cluster c1, h9s 0.2.0, running for 120m",
        "  processes  apiserver, howbelet",
        "  cluster    3 of 3 replicas answer; m2 leads in term 1, revision 9",
        "  replica    follower",
        "  node       m1: Ready, 3 of 3 pods running",
        "  holds      192.168.1.240",
    ]
    assert is_healthy([SERVER])


@pytest.mark.parametrize(
    ("changes", "problem"),
    [
        ({"problems": ("h9s is not running",)}, "h9s is not running"),
        ({"components": (ComponentState("proxy", problem="it has exited"),)}, "proxy: it has exited"),
        ({"cluster": ClusterState(error="no answer")}, "cannot query the cluster: no answer"),
        ({"cluster": replace(CLUSTER, is_healthy=False, summary="writes are blocked")}, "writes are blocked"),
        ({"cluster": replace(CLUSTER, replica="unreachable")}, "this machine's apiserver is not responding"),
        ({"cluster": replace(CLUSTER, nodes=(NodeState("m1", "NotReady"),))}, "node m1 is NotReady"),
    ],
)
def test_what_is_not_well_is_named(changes, problem):
    part = replace(SERVER, **changes)
    assert part.all_problems == [problem]
    assert not is_healthy([part])
    assert f"  problem    {problem}\n" in format_text([part])
    assert to_dict([part])["parts"][0]["problems"] == [problem]


def test_an_empty_machine_learns_how_to_begin():
    assert "h9s server" in format_text([])
    assert not is_healthy([])


def process(proc, pid, *words):
    (proc / str(pid)).mkdir(parents=True)
    (proc / str(pid) / "cmdline").write_bytes("\0".join([*map(str, words), ""]).encode())


@pytest.mark.parametrize(("zeros", "last"), [(0, ()), (1, ("",)), (40, ())])
def test_an_empty_last_argument_is_told_from_the_launchers_padding(tmp_path, zeros, last):
    process(tmp_path, 9, "/opt/howbelet", "--external-address", *[""] * zeros)
    (found,) = find_processes(proc=tmp_path)
    assert found.arguments == ("--external-address", *last)


def test_processes_that_somebody_started_are_found(tmp_path):
    proc, state = tmp_path / "proc", tmp_path / "state"
    (state / "r1").mkdir(parents=True)
    (state / "cluster.yaml").touch()
    process(proc, 12, "/usr/bin/python3", "/opt/howbe-apiserver", "serve", "--config", state / "r1/a.yaml")
    process(proc, 9, "/opt/howbelet", "--join", "10.0.0.1:7403")
    process(proc, 10, "vi", "notes", "howbelet")
    process(proc, 11, "h9s:", "howbelet")
    first, second = find_processes(proc=proc)
    assert (first.program, first.pid, first.local_cluster) == ("howbelet", 9, None)
    assert (second.program, second.pid, second.local_cluster) == ("howbe-apiserver", 12, state)


def test_components_are_found_without_the_file_of_the_supervisor(tmp_path):
    process(tmp_path, 5, "/opt/h9s/bin/python", "/opt/h9s/bin/h9s", "server")
    process(tmp_path, 6, "h9s:", "apiserver", "", "", "")
    process(tmp_path, 7, "h9s:", "scheduler", "controller-manager", "")
    process(tmp_path, 8, "/opt/h9s/bin/python", "/opt/h9s/bin/h9s", "status")
    assert find_supervised(proc=tmp_path) == {"apiserver": 6, "scheduler": 7, "controller-manager": 7}


def test_a_supervisor_is_found_before_it_writes_its_file(tmp_path):
    process(tmp_path, 8, "/opt/h9s/bin/python", "/opt/h9s/bin/h9s", "status")
    assert not runs_supervisor(proc=tmp_path)
    process(tmp_path, 5, "/opt/h9s/bin/python", "/opt/h9s/bin/h9s", "agent")
    assert runs_supervisor(proc=tmp_path)


@pytest.fixture
def layout(tmp_path, monkeypatch):
    monkeypatch.setenv("HOME", str(tmp_path / "home"))
    found = Layout(etc=tmp_path / "etc", state=tmp_path / "state", run=tmp_path / "run")
    found.state.mkdir()
    (tmp_path / "proc").mkdir()
    return found


def test_a_worker_that_does_not_run(layout, tmp_path):
    layout.identity.write_text("role: worker\nnodeName: m4\nclusterId: c1\n")
    (part,) = describe(layout, clock=SystemClock(), proc=tmp_path / "proc")
    assert part.title == "worker m4 of cluster c1"
    assert "systemctl start h9s" in part.all_problems[0]
    assert "no client configuration" in part.all_problems[1]


def test_processes_by_hand_are_a_part_of_their_own(layout, tmp_path):
    process(tmp_path / "proc", 9, "/opt/howbelet", "--join", "10.0.0.1:7403")
    (part,) = describe(layout, clock=SystemClock(), proc=tmp_path / "proc")
    assert (part.kind, part.components) == ("processes", (ComponentState("howbelet", 9),))


@pytest.mark.skipif(os.geteuid() == 0, reason="root may read everything")
def test_other_users_are_told_what_they_cannot_read(layout, tmp_path):
    layout.state.chmod(0)
    (part,) = describe(layout, clock=SystemClock(), proc=tmp_path / "proc")
    assert "sudo h9s status" in part.problems[0]


def lease(name, holder):
    found = coordination_pb2.Lease()
    found.metadata.name, found.metadata.namespace = name, "h9s-system"
    found.metadata.labels[VIRTUAL_IP_LABEL] = ""
    found.spec.holder_identity = holder
    return found


def pod_on(on, name, *, phase="Running"):
    return pod(name, node=on, containers=[container("c", "i")], phase=phase)


async def test_the_cluster_is_asked_about_this_machine_only():
    cluster = FakeCluster()
    status = cluster_pb2.ClusterStatusResponse(replica_id="m1", role="leader", term=1, revision=9)
    status.replicas.add(id="m1", api_address="m1:7400", voter=True)
    cluster.statuses["m1:7400"] = status
    for each in (
        ready_node("m1"),
        ready_node("m2"),
        pod_on("m1", "a"),
        pod_on("m1", "b", phase="Pending"),
        pod_on("m1", "done", phase="Succeeded"),
        pod_on("m2", "c"),
        lease(holder_lease("m1"), "m1"),
        lease(address_lease("10.0.0.9"), "m1"),
        lease(address_lease("10.0.0.8"), "m2"),
    ):
        cluster.put(each)
    config = ClientConfig(("m1:7400",), b"", b"", b"")
    async with cluster.open(
        config, clock=SystemClock(), rng=random.Random(1), deadline=TIMEOUT_SECONDS
    ) as client:
        found = await ask_through(client, MachineIdentity("server", "m1", "c1"))
    assert found.replica == "leader"
    assert found.nodes == (NodeState("m1", "Ready", pods=2, running_pods=1),)
    assert found.addresses == ("10.0.0.9",)
    assert found.is_healthy


async def test_a_cluster_that_is_off_is_named():
    cluster = FakeCluster()
    cluster.down.add("m1:7400")
    config = ClientConfig(("m1:7400",), b"", b"", b"")
    async with cluster.open(
        config, clock=SystemClock(), rng=random.Random(1), deadline=expiring(0.1)
    ) as client:
        found = await ask_through(client, None)
    assert found.error == "no server responds at m1:7400"


def test_the_answer_for_programs_is_json():
    found = json.loads(json.dumps(to_dict([SERVER])))
    assert found["healthy"] is True
    assert found["parts"][0]["cluster"]["nodes"] == [
        {"name": "m1", "status": "Ready", "pods": 3, "runningPods": 3}
    ]
