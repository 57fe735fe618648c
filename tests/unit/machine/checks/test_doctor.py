"""Each verdict of `h9s doctor`: wrong values in, the right advice out."""

import socket
from dataclasses import replace
from pathlib import Path
from unittest.mock import AsyncMock, Mock

import pytest

from h9s._pb import cluster_pb2
from h9s.clock import SystemClock
from h9s.config import ClientConfig
from h9s.diagnosis.verdict import fault, warning
from h9s.machine.checks import control_plane, examination
from h9s.machine.checks.certificates import HeldCertificate, authority_findings, certificate_findings
from h9s.machine.checks.connections import (
    OPEN,
    REFUSED,
    SILENT,
    PortAnswer,
    port_findings,
    tls_error,
    try_port,
)
from h9s.machine.checks.disks import DiskFacts, disk_findings, measure_disk
from h9s.machine.checks.examination import examine
from h9s.machine.checks.finding import Check
from h9s.machine.checks.machine_files import read_machine_files
from h9s.machine.checks.supervised import last_lines, restarting, supervised_findings
from h9s.machine.commands.doctor import has_failed, lines_of
from h9s.machine.server_calls import ServerAnswer, cluster_view, load_client_config
from h9s.machine.supervisor.state import ComponentState, SupervisorState
from h9s.machine_parts.layout import Layout
from h9s.pki import ROLE_NODE, create_ca, issue
from tests.stream_server import StreamServer
from tests.unit.machine.machine_facts import FakeEngine
from tests.waiting import TIMEOUT_SECONDS, expiring

DAY = 86_400.0
DISK = DiskFacts(Path("/var/lib/h9s"), free_bytes=20 << 30, file_system="ext4", sync_seconds=0.002)
REPLICAS = ("m1", "m2", "m3")


def answer(name, *, role="follower", version="0.2.0", ahead=0.0, **own):
    """What a server answers; `own`: what the leader knows of m1."""
    status = cluster_pb2.ClusterStatusResponse(replica_id=name, role=role, term=2, version=version)
    for each in REPLICAS:
        known = {"voter": True, "caught_up": True, "lag_entries": 0} | (own if each == "m1" else {})
        status.replicas.add(id=each, api_address=f"{each}:7400", **known)
    return ServerAnswer(f"{name}:7400", status, clock_ahead=ahead)


def silent(name):
    return ServerAnswer(f"{name}:7400", error="no answer")


# --- servers ---------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("answers", "levels", "words"),
    [
        ([answer("m1", role="leader"), answer("m2"), silent("m3")], ["warning"], "m3: it is not responding"),
        ([answer("m1"), silent("m2"), silent("m3")], ["error"] * 2, "With 1 of 3 servers"),
        (list(map(answer, REPLICAS)), ["error"], "cannot reach a leader"),
        (list(map(silent, REPLICAS)), ["error"], "start the servers"),
    ],
)
def test_silent_servers_are_a_fault_only_without_a_majority_or_a_leader(answers, levels, words):
    findings = list(control_plane.server_findings(cluster_view(answers), {}))
    assert [each.level for each in findings] == levels
    assert all(words in str(each) for each in findings)


@pytest.mark.parametrize(
    ("port", "tls", "what", "remedy"),
    [
        (SILENT, "", "at m2:7400 (m2), nothing responds", "firewalls"),
        (REFUSED, "", "the machine is running, but its apiserver is not", "systemctl start h9s"),
        (OPEN, "certificate has expired", "certificate has expired", "clock may be wrong"),
        (OPEN, "", "calls fail: no answer", "journalctl -u h9s"),
    ],
)
def test_a_silent_server_is_silent_for_a_reason(port, tls, what, remedy):
    view = cluster_view([answer("m1", role="leader"), silent("m2"), answer("m3")])
    why = control_plane.connection_finding("no answer", port=port, tls=tls)
    _, finding = control_plane.server_findings(view, {"m2:7400": why, "old:7400": why})
    assert what in finding.cause
    assert remedy in finding.next_step


@pytest.mark.parametrize(
    ("own", "what"),
    [
        ({}, ""),
        ({"caught_up": False, "lag_entries": 812}, "is 812 log entries behind"),
        ({"voter": False}, "not a voter yet"),
    ],
)
def test_replication_is_judged_by_the_leader(own, what):
    findings = list(
        control_plane.replication_findings(cluster_view([answer("m2", role="leader", **own)]), "m1")
    )
    assert [what in finding.cause for finding in findings] == [True] * bool(what)


def test_a_removed_server_has_to_join_again():
    view = cluster_view([answer("m2", role="leader")])
    (finding,) = control_plane.replication_findings(view, "m9")
    assert "no replica m9" in finding.cause
    assert "h9s server --join" in finding.next_step


def test_versions_are_compared():
    answers = [answer("m1"), answer("m2", version="0.1.0"), silent("m3")]
    assert not list(control_plane.version_findings(installed="0.2.0", running="0.2.0", answers=answers[:1]))
    (other,) = control_plane.version_findings(installed="0.2.0", running="0.2.0", answers=answers)
    assert "m2:7400 runs h9s 0.1.0" in other.cause
    (old, *_) = control_plane.version_findings(installed="0.3.0", running="0.2.0", answers=answers)
    assert old.next_step == "run `systemctl restart h9s`"


@pytest.mark.parametrize(
    ("own", "other", "advice"),
    [
        ("0.9.0", "0.10.0", "run `h9s upgrade --all 0.10.0` on m2"),
        ("0.5.0", "0.5.0rc1", "run `h9s upgrade --all 0.5.0` on m1"),
    ],
)
def test_an_upgrade_is_finished_on_a_server_that_has_the_later_version(own, other, advice):
    answers = [answer("m1", version=own), answer("m2", version=other)]
    (found,) = control_plane.version_findings(installed=own, running=own, answers=answers)
    assert found.next_step.endswith(advice)


def test_a_worker_with_the_latest_version_has_to_hand_its_wheel_to_a_server():
    (found,) = control_plane.version_findings(installed="0.3.0", running="0.3.0", answers=[answer("m1")])
    assert "copy the wheel in /opt/h9s/current from this machine to a server" in found.next_step


def test_clocks_are_compared_with_each_server():
    answers = [answer("m2", ahead=0.1), answer("m3", ahead=-400.0)]
    (apart,) = control_plane.all_clock_findings(answers, is_synchronized=True)
    assert "7 min behind that of m3:7400" in apart.cause
    (alone,) = control_plane.all_clock_findings([], is_synchronized=False)
    assert alone.is_warning
    assert "chrony" in alone.next_step


# --- ports -----------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("result", "changes", "remedy"),
    [
        (OPEN, {}, ""),
        (SILENT, {}, "firewalls"),
        (REFUSED, {}, "h9s status"),
        (REFUSED, {"is_required": False}, ""),
        (SILENT, {"protocol": "UDP"}, ""),
        (REFUSED, {"protocol": "UDP"}, "firewall"),
    ],
)
def test_a_port_that_cannot_be_reached(result, changes, remedy):
    findings = list(port_findings(replace(PortAnswer("m2", 7401, "other servers", result), **changes)))
    assert [remedy in finding.next_step for finding in findings] == [True] * bool(remedy)


async def test_connections_tell_an_open_port_from_a_closed_one():
    async with StreamServer(FakeEngine().serve) as server:
        port = server.listen()
        assert (await try_port("127.0.0.1", port, "x", timeout=TIMEOUT_SECONDS)).result == OPEN
        assert (
            await tls_error("127.0.0.1", port, authorities=create_ca("a").certificate, timeout=expiring(0.2))
            == ""
        )
    with socket.socket() as closed:
        # Nobody listens at a port that is only bound.
        closed.bind(("127.0.0.1", 0))
        port = closed.getsockname()[1]
        assert (await try_port("127.0.0.1", port, "x", timeout=TIMEOUT_SECONDS)).result == REFUSED


# --- this machine ----------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("changes", "what", "is_warning"),
    [
        ({}, "", False),
        ({"free_bytes": 200 << 20}, "accepts no new data", False),
        ({"free_bytes": 900 << 20}, "only 900 MiB", True),
        ({"file_system": "tmpfs"}, "is in memory", False),
        ({"sync_seconds": 0.2}, "200 ms for each write", True),
        ({"sync_seconds": 1.5}, "1500 ms for each write", False),
    ],
)
def test_a_disk_is_large_quick_and_lasting(changes, what, is_warning):
    findings = list(disk_findings(replace(DISK, **changes), reserve_bytes=256 << 20))
    assert [(what in finding.cause, finding.is_warning) for finding in findings] == [
        (True, is_warning)
    ] * bool(what)


def test_measuring_a_disk_leaves_nothing_behind(tmp_path):
    found = measure_disk(tmp_path, clock=SystemClock())
    assert found.free_bytes > 0
    assert found.sync_seconds > 0
    assert list(tmp_path.iterdir()) == []


def certificate(*, days=365, authority=None):
    authority = authority or create_ca("h9s")
    credential = issue(authority, common_name="m1", organization=ROLE_NODE, days=days)
    return HeldCertificate(Path("howbelet.yaml"), credential, authority.certificate)


@pytest.mark.parametrize(
    ("days_from_now", "what", "is_warning"),
    [
        (0, "", False),
        (350, "not been renewed", True),
        (400, "it ended on", False),
        (-30, "clock correct", False),
    ],
)
def test_a_certificate_ends(days_from_now, what, is_warning):
    now = SystemClock().wall() + days_from_now * DAY
    findings = list(
        certificate_findings(certificate(), now=now, identity=Path("machine.yaml"), is_server=False)
    )
    assert [(what in finding.cause, finding.is_warning) for finding in findings] == [
        (True, is_warning)
    ] * bool(what)


def test_a_certificate_of_another_cluster_is_refused():
    held = replace(certificate(), authorities=create_ca("other").certificate)
    (finding,) = certificate_findings(
        held, now=SystemClock().wall(), identity=Path("/var/lib/h9s/machine.yaml"), is_server=False
    )
    assert "it is not signed by a trusted certificate authority" in finding.cause
    assert "remove /var/lib/h9s/machine.yaml" in finding.next_step


def test_the_authority_ends_too():
    authority, now = create_ca("h9s", days=3650).certificate, SystemClock().wall()
    assert list(authority_findings(authority, now=now)) == []
    (soon,) = authority_findings(authority, now=now + 3600 * DAY)
    assert soon.is_warning


def component(name, **changes):
    return replace(ComponentState(name, pid=7, started_at=1000.0), **changes)


def test_components_that_end_again_and_again_are_shown_with_their_log():
    state = SupervisorState(
        "0.2.0",
        1,
        900.0,
        (
            component("apiserver", restarts=5, last_exit=1),
            component("scheduler", restarts=1, last_exit=-9),
            component("proxy", pid=0, last_exit=2),
        ),
    )
    assert restarting(state, now=1100.0) == ["apiserver", "proxy"]
    # An hour later the first one runs well.
    assert restarting(state, now=4600.0) == ["proxy"]
    log = [f"12:00 ERROR howbe-proxy x: {number}" for number in range(5)] + ["12:01 INFO apiserver m1 x: up"]
    logged = last_lines(log, ["apiserver", "proxy"])
    first, second = supervised_findings(state, now=1100.0, logged=logged)
    assert "apiserver keeps crashing: 5 restarts" in first.cause
    assert "INFO apiserver m1 x: up" in first.next_step
    assert second.next_step.count("\n") == 3


def test_a_supervisor_that_does_not_run_is_a_finding():
    (finding,) = supervised_findings(None, now=0.0, logged={})
    assert "systemctl start h9s" in finding.next_step


# --- all together ----------------------------------------------------------------------------


def test_each_check_has_a_line_and_each_finding_an_advice():
    old = warning("it is old", "mend it:\n  a line of its log")
    assert list(lines_of(Check("clock", "right"))) == ["ok       clock         right"]
    assert list(lines_of(Check("proxy", "", (old,)))) == [
        "warning  proxy         it is old",
        "                       -> mend it:",
        "                          a line of its log",
    ]
    assert not has_failed([Check("proxy", "", (old,))])
    assert has_failed([Check("proxy", "", (old, fault("it is broken", "mend it")))])


def test_the_servers_of_all_configurations_are_known(tmp_path):
    ca = create_ca("h9s")
    one = issue(ca, common_name="m1", organization=ROLE_NODE)
    for name, servers in (("a", ("m1:7400",)), ("b", ("m1:7400", "m2:7400"))):
        ClientConfig(servers, ca.certificate, one.certificate, one.key).save(tmp_path / name)
    found = load_client_config([tmp_path / "missing", tmp_path / "a", tmp_path / "b"])
    assert found is not None
    assert found.servers == ("m1:7400", "m2:7400")
    assert load_client_config([tmp_path / "missing"]) is None


async def test_a_damaged_file_is_a_finding_and_the_other_checks_go_on(tmp_path, monkeypatch):
    layout = Layout(etc=tmp_path / "etc", state=tmp_path / "state", run=tmp_path / "run")
    layout.etc.mkdir()
    layout.state.mkdir()
    layout.configuration.write_text("runtime: podman\n")
    monkeypatch.setenv("DOCKER_HOST", f"unix://{tmp_path}/none.sock")
    checks = {check.name: check for check in await examine(read_machine_files(layout), clock=SystemClock())}
    (finding,) = checks["files"].findings
    assert "unknown value 'podman'" in finding.cause
    assert "the other checks cannot use it" in finding.next_step
    assert "neither a server nor a worker" in checks["processes"].summary
    assert "no Docker Engine responds" in checks["docker"].findings[0].cause


@pytest.fixture
async def examine_hanging(tmp_path, monkeypatch):
    """Examines m1, whose port accepts connections and stays silent, given the other servers' answers."""

    async def run(*others):
        async def reach(*arguments):
            reached = await reach_own(*arguments)
            return replace(reached, answers=[*reached.answers, *others])

        monkeypatch.setattr(examination, "_reach", reach)
        return {check.name: check for check in await examine(files, clock=SystemClock())}

    async def unready_gateway(*_, path="/readyz", **__):
        return "a gateway (500)" if path == "/readyz" else ""

    reach_own, ca = examination._reach, create_ca("h9s")
    credential = issue(ca, common_name="m1", organization=ROLE_NODE)
    for name in ("_disk", "_kernel", "_docker", "examine_firewalls", "_node_and_network"):
        monkeypatch.setattr(examination, name, AsyncMock(return_value=[]))
    monkeypatch.setattr(examination, "_certificates", Mock(return_value=[]))
    monkeypatch.setattr(examination, "missing_gateway", unready_gateway)
    monkeypatch.setattr(examination, "slowness", lambda: 0.05)
    with socket.create_server(("127.0.0.1", 0)) as listener:
        address = f"127.0.0.1:{listener.getsockname()[1]}"
        files = replace(
            read_machine_files(Layout(etc=tmp_path, state=tmp_path, run=tmp_path)),
            identity=Mock(role="server"),
            supervisor=SupervisorState("0.2.0", 1, 900.0, (component("apiserver"),)),
            apiserver=Mock(api_address=address, replica_id="m1", data_dir=tmp_path),
            client=ClientConfig((address,), ca.certificate, credential.certificate, credential.key),
        )
        yield run


async def test_a_hanging_apiserver_is_a_fault_of_its_own_machine(examine_hanging):
    checks = await examine_hanging(answer("m2", role="leader", caught_up=False), answer("m3"))
    assert has_failed([checks["processes"]])
    assert "systemctl restart h9s" in checks["processes"].findings[0].next_step
    assert ["this machine" in each.next_step for each in checks["servers"].findings] == [True]
    assert "replication" not in checks


@pytest.mark.parametrize("others", [(), (answer("m2", role="leader"), answer("m3"))])
async def test_gateways_need_to_be_ready_only_with_a_majority(examine_hanging, others):
    checks = await examine_hanging(*others)
    assert has_failed([checks["gateways"]]) == bool(others)
    assert ("kubectl needs a gateway" in str(checks["gateways"].findings)) == bool(others)
