"""No passing condition leads to advice that can lose data: not a wrong clock, a bad network, a restart, a
full disk or a boot.

Each module that gives such advice is listed with the lasting condition that leads to it. The other tests put
the diagnoses into passing conditions.
"""

from __future__ import annotations

import ast
import re
from pathlib import Path

import pytest

from h9s._pb.cluster_pb2 import ClusterStatusResponse, Replica
from h9s._pb.core_pb2 import Node, Pod
from h9s.api.cluster import components
from h9s.api.details import Fault
from h9s.client.cluster.cluster_view import ClusterView
from h9s.clock import SystemClock
from h9s.diagnosis.reading import Reader
from h9s.diagnosis.rules import diagnose
from h9s.machine.checks.certificates import HeldCertificate, authority_findings, certificate_findings
from h9s.machine.checks.connections import OPEN, REFUSED, SILENT
from h9s.machine.checks.control_plane import connection_finding, server_findings
from h9s.machine.checks.wrong_clocks import own_clock_fault
from h9s.machine.server_calls import ServerAnswer
from h9s.pki import ROLE_NODE, create_ca, issue
from tests.builders.metadata import START
from tests.unit.cli.fake_cluster import FakeCluster, with_client
from tests.unit.diagnosis.cases import with_local_volume
from tests.unit.diagnosis.objects import sized_node, snapshot_of

PACKAGE = Path(__file__).resolve().parents[2] / "h9s"
LOSES_DATA = re.compile(
    r"h9s uninstall|uninstall` resets|delete (node|pvc|pv|namespace)\b|delete (the|its) claim"
    r"|volume promote|stack rm --volumes|\brm -r |recovery\.md|howbe-apiserver (repair|recover)"
    r"|--force --grace|cluster remove|(backup|volume) restore [^-]|volume restore -n"
)
ASKED = "the user has asked for a removal, or for a change that needs one"
DAMAGED = "a checksum of the stored data is wrong"
GONE = "a machine has not answered for ten minutes, and the advice is only for one that is lost for good"
#: Add a module only if no passing condition can lead to its advice, and say why.
LASTING_CONDITIONS = {
    "api/volumes/replication_records.py": "it only words a command for the diagnosis",
    "apiserver/admission/pod_ends.py": ASKED,
    "apiserver/admission/replicated_volumes.py": ASKED,
    "apiserver/commands/verify.py": DAMAGED,
    "apiserver/data/replica_repair.py": DAMAGED,
    "apiserver/succession.py": "the cluster was restored elsewhere, and the user wants to keep that one",
    "backups/restore_plan/data.py": ASKED,
    "cli/commands/stack/controls.py": ASKED,
    "cli/commands/volume/__init__.py": ASKED,
    "cli/commands/volume/replication_commit.py": ASKED,
    "cli/stacks/checkpoints.py": ASKED,
    "compose/conversion/volume_drivers.py": ASKED,
    "controllers/replication/summary.py": f"{GONE}; at once only for a copy that is recorded as current",
    "diagnosis/deletion.py": ASKED,
    "diagnosis/servers.py": GONE,
    "diagnosis/volumes.py": GONE,
    "kubelet/backups/transfers.py": "the claim holds no data itself",
    "local_cluster/manager.py": ASKED,
    "machine/backups/restore.py": ASKED,
    "machine/checks/certificates.py": "a key or a signature is wrong, whatever the time is",
    "machine/checks/clones.py": "the data was set aside, and the user does not need it",
    "machine/checks/control_plane.py": "an administrator has removed this server from the cluster",
    "machine/checks/replica_data.py": DAMAGED,
    "machine/commands/down.py": ASKED,
    "machine/commands/uninstall.py": ASKED,
    "machine/joining/server.py": "a machine without data joins under the name of a member",
    "machine/joining/server_files.py": "an installation was interrupted before it had any data",
    "machine/service.py": ASKED,
    "machine/uninstall.py": ASKED,
    "machine/upgrade/skipped_releases.py": "a node is two releases old, and gone for good",
    "stacks/deploying/volumes.py": "an import was given up, and Docker still has the data",
    "sync/unprivileged/deploying/pruning.py": ASKED,
}
NAMES = ("m1", "m2", "m3")
HOUR, YEAR = 3600, 365 * 86_400


def texts_of(module):
    """Return the strings of a module, except its docstrings."""
    nodes = list(ast.walk(ast.parse(module.read_text())))
    docstrings = {node.value for node in nodes if isinstance(node, ast.Expr)}
    constants = [node for node in nodes if isinstance(node, ast.Constant) and node not in docstrings]
    return [node.value for node in constants if isinstance(node.value, str)]


def loses_data(verdicts):
    return [str(each) for each in verdicts if LOSES_DATA.search(f"{each.cause} {each.next_step}")]


def test_all_advice_that_loses_data_has_a_lasting_condition():
    found = set()
    for module in PACKAGE.rglob("*.py"):
        if LOSES_DATA.search(module.read_text()) and any(map(LOSES_DATA.search, texts_of(module))):
            found.add(str(module.relative_to(PACKAGE)))
    assert found == LASTING_CONDITIONS.keys()


# --- clocks ----------------------------------------------------------------------------------


@pytest.mark.parametrize("is_server", [True, False])
@pytest.mark.parametrize("ahead", [-50 * YEAR, -HOUR, 2 * YEAR, 50 * YEAR])
def test_a_certificate_that_a_wrong_clock_rejects_is_mended_by_setting_the_clock(ahead, is_server):
    authority, now = create_ca("h9s"), SystemClock().wall() + ahead
    credential = issue(authority, common_name="m1", organization=ROLE_NODE, days=365)
    held = HeldCertificate(Path("howbelet.yaml"), credential, authority.certificate)
    (finding,) = certificate_findings(held, now=now, identity=Path("machine.yaml"), is_server=is_server)
    assert finding.next_step.startswith("set this machine's clock")
    assert not loses_data([finding, *authority_findings(authority.certificate, now=now)])


@pytest.mark.parametrize(
    ("ahead", "fault", "clocks", "words"),
    [
        (-HOUR, Fault.CERTIFICATE_NOT_YET_VALID, {}, "valid only from"),
        (-HOUR, Fault.CERTIFICATE_NOT_YET_VALID, {"m2:7400": HOUR}, "60 min behind that of m2:7400"),
        (2 * YEAR, Fault.CERTIFICATE_EXPIRED, {"m2:7400": -2 * YEAR}, "730 days ahead of that of m2:7400"),
        # The clocks agree, so the certificate has really expired.
        (2 * YEAR, Fault.CERTIFICATE_EXPIRED, {}, ""),
        # The server rejects this machine's certificate, so the server's clock is the wrong one.
        (0, Fault.HANDSHAKE_FAILED, {"m2:7400": -HOUR}, ""),
    ],
)
def test_doctor_tells_its_own_wrong_clock_from_that_of_a_server(ahead, fault, clocks, words):
    found = own_clock_fault(
        [ServerAnswer("m2:7400", error="no", fault=fault)],
        clocks,
        authorities=create_ca("h9s").certificate,
        now=SystemClock().wall() + ahead,
    )
    assert (found is not None and words in found.cause and "timedatectl" in found.next_step) == bool(words)


# --- servers ---------------------------------------------------------------------------------


def doctor_on_m1(*, leaderless_seconds, port=SILENT, clocks=None, is_connected=False, **fields):
    """Return what doctor says of the servers if only its own answers."""
    members = [Replica(id=name, api_address=f"{name}:7400", voter=True) for name in NAMES]
    own = ClusterStatusResponse(
        replica_id="m1", role="follower", replicas=members, leaderless_seconds=leaderless_seconds, **fields
    )
    silent = {f"{name}:7400": connection_finding("no answer", port=port, tls="") for name in NAMES[1:]}
    view = ClusterView({"m1:7400": own, **dict.fromkeys(silent)})
    return list(server_findings(view, silent, connected=silent if is_connected else (), clocks=clocks))


@pytest.mark.parametrize(
    "condition",
    [
        pytest.param({"leaderless_seconds": 599}, id="the others boot, or the network is down"),
        pytest.param({"leaderless_seconds": 30, "port": REFUSED}, id="the others restart"),
        pytest.param({"leaderless_seconds": 30, "usage": {"disk_is_short": True}}, id="full disks"),
        pytest.param({"leaderless_seconds": HOUR, "port": OPEN, "is_connected": True}, id="the others hang"),
        pytest.param({"leaderless_seconds": HOUR, "port": OPEN, "clocks": {"m2:7400": -YEAR}}, id="a clock"),
    ],
)
def test_no_recovery_is_advised_while_the_majority_may_return(condition):
    findings = doctor_on_m1(**condition)
    assert any(each.level == "error" for each in findings)
    assert not loses_data(findings)


def test_a_machine_that_reaches_no_server_advises_no_recovery():
    assert not loses_data(server_findings(ClusterView(dict.fromkeys(NAMES)), {}))


def test_a_recovery_is_advised_for_a_majority_that_stays_away():
    assert loses_data(doctor_on_m1(leaderless_seconds=600))


def test_a_server_with_a_wrong_clock_is_one_finding():
    members = [
        Replica(
            id=name, api_address=f"{name}:7400", voter=True, connected=True, caught_up=True, clock_ahead_ms=0
        )
        for name in NAMES
    ]
    members[2].clock_ahead_ms = -HOUR * 1000
    leader = ClusterStatusResponse(replica_id="m1", role="leader", leader_id="m1", replicas=members)
    follower = ClusterStatusResponse(replica_id="m2", role="follower", leader_id="m1", replicas=members)
    view = ClusterView({"m1:7400": leader, "m2:7400": follower, "m3:7400": None})
    (found,) = server_findings(view, {"m3:7400": connection_finding("closed", port=OPEN, tls="")})
    assert "m3: its clock is 60 min behind" in found.cause
    assert "set the clock on m3" in found.next_step


# --- nodes -----------------------------------------------------------------------------------


def database_on_absent_node(seconds, *, reason=components.NODE_SILENT, others_up_for=YEAR):
    objects = with_local_volume(seconds)
    (node,) = (each for each in objects if isinstance(each, Node))
    node.status.conditions[0].reason = reason
    other = sized_node("n2")
    other.status.conditions[0].last_transition_time.seconds = START - others_up_for
    return [*objects, other]


def diagnoses(objects):
    snapshot = snapshot_of(objects)
    return [diagnose(each, snapshot) for each in objects]


@pytest.mark.parametrize(
    "objects",
    [
        pytest.param(database_on_absent_node(599), id="it boots, or the network is down"),
        pytest.param(database_on_absent_node(HOUR, reason=components.BAD_NETWORK), id="a bad port"),
        pytest.param(database_on_absent_node(HOUR, reason=components.HOWBELET_STOPPED), id="h9s is stopped"),
        pytest.param(database_on_absent_node(HOUR, reason=components.HOWBELET_UNRESPONSIVE), id="overload"),
        pytest.param(database_on_absent_node(HOUR, reason=components.RUNTIME_UNAVAILABLE), id="no Docker"),
        pytest.param(
            database_on_absent_node(HOUR, reason=components.NODE_SHUTDOWN, others_up_for=60),
            id="the whole cluster was off, and it boots last",
        ),
    ],
)
def test_the_data_on_a_node_that_may_return_is_not_given_up(objects):
    verdicts = diagnoses(objects)
    assert any(each.is_unwell for each in verdicts)
    assert not loses_data(verdicts)


def test_the_data_on_a_node_that_stays_away_can_be_given_up():
    assert loses_data(diagnoses(database_on_absent_node(600)))


@pytest.mark.parametrize(("user_is_ahead", "is_advised"), [(HOUR, False), (0, True)])
def test_the_users_own_clock_does_not_make_a_node_seem_lost_for_good(user_is_ahead, is_advised):
    cluster = FakeCluster()
    status = ClusterStatusResponse(wall_time_ms=(START - user_is_ahead) * 1000)
    cluster.statuses = dict.fromkeys(cluster.servers, status)
    objects = database_on_absent_node(HOUR + 60)
    for each in objects:
        cluster.put(each)
    pods = [each for each in objects if isinstance(each, Pod)]
    verdicts = with_client(cluster, lambda client: Reader(client).diagnose(pods))
    assert bool(loses_data(verdicts)) == is_advised
