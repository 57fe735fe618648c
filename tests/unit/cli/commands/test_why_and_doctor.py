"""What `why` and `doctor` say of servers, of backups, and of an object that no rule can judge."""

from __future__ import annotations

from copy import deepcopy

import pytest

from h9s._pb.cluster_backups_pb2 import BackupTarget
from h9s._pb.cluster_pb2 import ClusterStatusRequest, ClusterStatusResponse, Replica
from h9s._pb.cluster_settings_pb2 import ClusterSettings
from h9s._pb.core_pb2 import Node
from h9s.client.client import Client
from h9s.client.cluster.cluster_view import ClusterView
from h9s.diagnosis import rules
from h9s.diagnosis.servers import of_servers
from h9s.diagnosis.verdict import Subject
from h9s.errors import ForbiddenError, UnavailableError
from h9s.gateway.own_api.raft_state import RaftState
from h9s.machine.checks.cluster_objects import object_checks
from h9s.machine.checks.control_plane import server_findings
from h9s.machine.commands.doctor import has_failed
from h9s.notifier.observer import Observer
from tests.builders.metadata import named
from tests.builders.replicated_volumes import connected_record
from tests.unit.cli.fake_cluster import with_client
from tests.unit.cli.stored_volumes import store
from tests.unit.diagnosis.objects import NOBODY, SERVER, ingress

NAMES = ("m1", "m2", "m3")


def answer(name, *, behind=(), **fields):
    role = "leader" if name == "m1" else "follower"
    members = [Replica(id=each, voter=True, connected=True, caught_up=each not in behind) for each in NAMES]
    return ClusterStatusResponse(replica_id=name, role=role, leader_id="m1", replicas=members, **fields)


def pauses(kind, *seconds):
    return {"recent": {kind: [{"longest_seconds": each} for each in seconds]}}


def notified(cluster, warn=pytest.fail):
    async def look_twice(client):
        observer = Observer(client, namespace="", warn=warn)
        await observer.observe()
        return await observer.observe()

    return with_client(cluster, look_twice)


def doctor(cluster):
    checks = with_client(cluster, lambda client: object_checks(client, [], is_server=True))
    assert not has_failed(checks)
    return {each.name: [finding.cause for finding in each.findings] or each.summary for each in checks}


@pytest.mark.parametrize(
    ("fields", "words"),
    [
        (pauses("stalls", 1.5, *[0.2] * 20), ""),
        (pauses("stalls", 0.9, 1.4), "stalled for 2.3 s in the last 2 minutes, up to 1.4 s at a time"),
        (pauses("syncs", 4), "waited for its disk for 4.0 s"),
        ({"usage": {"disk_is_short": True}}, "disk is nearly full"),
    ],
)
def test_why_doctor_notify_and_the_page_name_the_same_server(cluster, howbectl, fields, words):
    answers = dict(zip(cluster.servers, (answer("m1"), answer("m2", **fields), answer("m3")), strict=True))
    cluster.statuses = answers
    for said in (
        howbectl("why").stdout.split("Server")[1:],
        howbectl("why servers").stdout.split("Server")[1:],
        [each.cause for each in server_findings(ClusterView(answers), {})],
        map(str, notified(cluster).problems.items()),
        [str((it["metadata"], it["diagnosis"])) for it in RaftState(answers).replicas() if "diagnosis" in it],
    ):
        assert ["m2" in each and words in each for each in said] == [True] * bool(words)
    assert "Server" in notified(cluster).kinds
    assert howbectl("why server/m1").lines == ["Server m1: Ready"]
    assert "there are m1, m2, m3" in howbectl("why server/m4").stderr


@pytest.mark.parametrize(
    ("behind", "labels"),
    [((), ["Ready", "Ready"]), (["m2"], ["No answer", "Ready"]), (["m2", "m3"], ["No majority"] * 2)],
)
def test_the_leader_speaks_for_servers_that_the_user_cannot_reach(behind, labels):
    leader = answer("m1", behind=behind)
    verdicts = of_servers([leader])
    assert [each.label for each in verdicts.values()] == ["Ready", *labels]
    doctors = server_findings(ClusterView({"a": leader, "b": None, "c": None}), {})
    assert [(each.level, str(each)) for each in doctors] == [
        (each.level, f"{server}: {each}") for server, each in verdicts.items() if each.is_unwell
    ]


def test_a_wrong_clock_is_all_that_why_says_of_that_machine(cluster, howbectl):
    leader = answer("m1")
    for member in leader.replicas:
        member.clock_ahead_ms = -3_600_000 if member.id == "m2" else 0
    cluster.statuses = dict.fromkeys(cluster.servers, leader)
    for name in ("m2", "worker"):
        cluster.put(named(Node, name, status={"conditions": [{"type": "Ready", "status": "Unknown"}]}))
    said = howbectl("why").stdout
    assert ("Server m2: Wrong clock" in said, "Node m2" in said, "Node worker" in said) == (True, False, True)


def test_a_user_who_may_not_see_the_servers_is_told_so(cluster, howbectl):
    def refuse(_server, _method, request):
        if isinstance(request, ClusterStatusRequest):
            raise ForbiddenError("no")

    cluster.intercept = refuse
    said = howbectl("why")
    assert (said.exit_code, "cannot list them: servers" in said.stderr) == (0, True)
    warnings: list[str] = []
    assert "Server" not in notified(cluster, warnings.append).kinds
    assert warnings == ["servers are not monitored: no"]


@pytest.mark.parametrize("lost", [NAMES[1:], NAMES[2:]])
def test_why_names_a_majority_that_is_lost_while_it_asks(cluster, howbectl, monkeypatch, lost):
    async def fail(*_, **__):
        cluster.statuses = dict.fromkeys(cluster.servers, answer("m1", behind=lost))
        servers = ", ".join(cluster.servers)
        raise UnavailableError(f"no answer to List from {servers}").with_details(servers=servers)

    cluster.statuses = dict.fromkeys(cluster.servers, answer("m1"))
    monkeypatch.setattr(Client, "list", fail)
    said = howbectl("why")
    assert (said.exit_code, said.stderr.count("With 1 of 3 servers")) == (1, 2 if len(lost) == 2 else 0)
    assert "`howbectl why servers`" in howbectl("get pods").stderr


def test_a_risk_to_an_ingress_does_not_silence_its_outage(cluster):
    async def subjects(client):
        seen = await Observer(client, namespace="shop", warn=pytest.fail).observe()
        return [each.name for each in seen.problems if each.kind == "Ingress" and not seen.end_of(each)]

    servers = [{"name": "n2", "shared": {"vip": "192.0.2.9"}}]
    for each in (named(ClusterSettings, "cluster", status={"servers": servers}), deepcopy(SERVER), ingress()):
        cluster.put(each)
    assert with_client(cluster, subjects) == ["front/address"]
    cluster.put(ingress(NOBODY))
    assert with_client(cluster, subjects) == ["front"]


def test_doctor_warns_of_two_servers():
    answers = {name: answer(name) for name in NAMES[:2]}
    for each in answers.values():
        del each.replicas[2]
    (found,) = server_findings(ClusterView(answers), {})
    assert (found.is_warning, "two servers" in found.cause) == (True, True)


def test_doctor_looks_at_backups(cluster, howbectl):
    assert doctor(cluster)["backups"] == "there is no backup target, and no volume that needs one"
    store(cluster, connected_record())
    assert doctor(cluster)["backups"] == ["volumes are not backed up"]
    cluster.put(named(BackupTarget, "away", status={"phase": "Ready"}))
    assert doctor(cluster)["backups"] == "away: last complete never, last proven never"
    cluster.put(named(BackupTarget, "away", status={"phase": "Ready", "complete_due_time": {"seconds": 1}}))
    assert doctor(cluster)["backups"] == ["BackupTarget away: a complete backup is overdue: there is none"]
    assert doctor(cluster)["cluster"] == "no other object is unhealthy"
    assert "A complete backup is overdue: there is none." in howbectl("why").stdout


def test_a_rule_that_fails_on_one_object_hides_no_other(cluster, howbectl, monkeypatch):
    monkeypatch.setitem(rules._RULES, "BackupTarget", lambda *_: int("odd"))
    cluster.put(named(BackupTarget, "away"))
    cluster.put(named(Node, "n1", status={"conditions": [{"type": "Ready", "status": "Unknown"}]}))
    for said in (howbectl("why").stdout, str(doctor(cluster))):
        assert all(
            words in said for words in ("BackupTarget away", "diagnosis failed: ValueError", "Node n1")
        )


@pytest.mark.parametrize(
    ("reason", "words"),
    [
        ("NodeStatusUnknown", "No heartbeat from its howbelet for 45s."),
        ("HowbeletStopped", "down for 45s, but"),
    ],
)
def test_the_silence_of_a_node_does_not_depend_on_its_message(cluster, howbectl, clock, reason, words):
    node = named(Node, "n1")
    ready = node.status.conditions.add(type="Ready", status="Unknown", reason=reason, message="reworded")
    ready.last_heartbeat_time.seconds = int(clock.wall()) - 45
    cluster.put(node)
    assert words in howbectl("why node/n1").stdout


def test_the_list_of_targets_says_what_why_does(cluster, howbectl):
    cluster.put(named(BackupTarget, "away", status={"phase": "Ready", "backup_problem": "it has failed"}))
    listed = howbectl("backup target ls")
    assert listed.lines[1].split()[:2] == ["away", "Problem"]
    assert "away: it has failed" in listed.stderr
    assert "away: Problem" in howbectl("why").stdout


def test_a_howbelet_that_hangs_is_named_instead_of_its_machine(cluster, howbectl, clock):
    node = named(Node, "n1")
    ready = node.status.conditions.add(type="Ready", status="Unknown", reason="HowbeletUnresponsive")
    ready.last_heartbeat_time.seconds = int(clock.wall()) - 45
    cluster.put(node)
    said = " ".join(howbectl("why node/n1").stdout.split())
    assert "Its howbelet hangs" in said
    assert "restart its howbelet" in said


@pytest.mark.parametrize(
    ("status", "reason", "trouble", "step"),
    [
        ("True", "HowbeletReady", "Hung", "journalctl -u h9s"),
        ("True", "HowbeletRestarting", "Hung", "journalctl -u h9s"),
        ("True", "HowbeletReady", "Stalled", "restarts it within a minute"),
        ("Unknown", "HowbeletUnresponsive", "BlockedOnDisk", "the disks"),
    ],
)
def test_why_doctor_and_notify_name_the_process_that_hung(cluster, howbectl, status, reason, trouble, step):
    node = named(Node, "n1")
    node.status.conditions.add(type="Ready", status=status, reason=reason)
    if trouble != "Hung":
        node.status.conditions.add(type="ServiceProxyReady", status="Unknown")
    node.status.conditions.add(type="ProcessHung", status="True", reason=trouble, message="of the process xy")
    cluster.put(node)
    alert = notified(cluster).problems[Subject("Node", "", "n1/processes")]
    assert alert.is_final == (trouble == "Hung")
    for said in (" ".join(howbectl("why").stdout.split()), str(alert)):
        assert "the process xy" in said
        assert step in said
    assert "the process xy" in str(doctor(cluster))


def test_a_restart_that_is_over_hides_no_other_fault(cluster, howbectl):
    node = named(Node, "n1")
    node.status.conditions.add(type="Ready", status="True", reason="HowbeletReady")
    node.status.conditions.add(type="ProcessHung", status="True", reason="Hung", message="of the process xy")
    node.status.conditions.add(type="ContainerRuntimeReady", status="False")
    cluster.put(node)
    assert "Node n1: No Docker" in howbectl("why").stdout
    labels = {subject.name: verdict.label for subject, verdict in notified(cluster).problems.items()}
    assert labels == {"n1": "No Docker", "n1/processes": "Process restarted"}


def test_an_earlier_hang_is_not_blamed_for_a_machine_that_is_gone(cluster, howbectl):
    node = named(Node, "n1")
    node.status.conditions.add(type="Ready", status="Unknown", reason="NodeStatusUnknown")
    node.status.conditions.add(type="ProcessHung", status="True", reason="Hung", message="of the process xy")
    cluster.put(node)
    said = howbectl("why").stdout
    assert "Start the machine" in said
    assert "process xy" not in said


def test_a_server_without_pods_names_its_hung_process_itself(cluster, howbectl):
    hung = {"process_hung": {"reason": "Hung", "message": "of the process xy"}}
    answers = (answer("m1"), answer("m2", **hung), answer("m3"))
    cluster.statuses = dict(zip(cluster.servers, answers, strict=True))
    assert "Server m2: Process restarted" in howbectl("why").stdout
    assert "the process xy" in str(notified(cluster).problems)


@pytest.mark.parametrize(("behind", "label"), [(["m2"], "Process hangs"), (["m2", "m3"], "No majority")])
def test_a_silent_server_that_accepts_connections_hangs_and_is_not_given_up(behind, label):
    verdict = of_servers([answer("m1", behind=behind)], is_connected=lambda _: True)[
        Subject("Server", "", "m2")
    ]
    assert verdict.label == label
    assert "its apiserver hangs" in verdict.cause
    assert "recovery" not in verdict.next_step
