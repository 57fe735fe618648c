"""cluster status, worker, events, wait, version, api-resources."""

from __future__ import annotations

from pathlib import Path

import pytest
import yaml
from google.protobuf.message import Message

from cluster.slowness import scaled
from h9s._pb import cluster_pb2, core_pb2
from h9s.api.kinds import KINDS
from h9s.cli.commands import cluster as cluster_commands
from h9s.client.cluster.cluster_view import ClusterView
from h9s.client.connection import transport as methods
from h9s.errors import UnavailableError
from tests.builders.events import event
from tests.builders.machines import server_status
from tests.builders.nodes import reported_node
from tests.builders.pods import reported_pod
from tests.builders.workloads import deployment
from tests.unit.cli.conftest import Howbectl, remember_members
from tests.unit.cli.fake_cluster import FakeCluster, interrupt


def test_status_lists_all_replicas(cluster: FakeCluster, howbectl: Howbectl) -> None:
    cluster.statuses = {"a:1": server_status("r1"), "b:1": server_status("r2"), "c:1": server_status("r3")}
    result = howbectl("cluster status")
    assert result.exit_code == 0
    assert [line.split() for line in result.lines] == [
        ["REPLICA", "ROLE", "ADDRESS", "TERM", "COMMIT", "APPLIED", "REVISION", "LAG", "VERSION"],
        ["r1", "leader", "a:1", "4", "120", "119", "77", "0", "0.1.0"],
        ["r2", "follower", "b:1", "4", "120", "119", "77", "2", "0.1.0"],
        ["r3", "follower", "c:1", "4", "120", "119", "77", "3", "0.1.0"],
    ]
    assert result.stderr == (
        "volumes are not backed up: see `howbectl backup target add`\n"
        "3 of 3 replicas answer; r1 leads in term 4, revision 77\n"
    )


def test_a_dead_replica_is_shown_as_unreachable(cluster: FakeCluster, howbectl: Howbectl) -> None:
    cluster.statuses = {"a:1": server_status("r1"), "b:1": server_status("r2")}
    cluster.kill("c:1")
    result = howbectl("cluster status")
    assert result.exit_code == 0
    assert result.lines[3].split() == ["r3", "unreachable", "c:1", "-", "-", "-", "-", "-", "-"]
    assert "2 of 3 replicas answer" in result.stderr


def test_a_hanging_replica_is_unreachable_after_a_second(cluster: FakeCluster, howbectl: Howbectl) -> None:
    cluster.statuses = {"a:1": server_status("r1"), "b:1": server_status("r2")}
    cluster.hang("c:1")
    assert "unreachable" in howbectl("cluster status").lines[3]


def test_members_missing_in_the_configuration_are_listed(cluster: FakeCluster, howbectl: Howbectl) -> None:
    cluster.statuses = {"a:1": server_status("r1"), "b:1": server_status("r2"), "c:1": server_status("r3")}
    assert len(howbectl("cluster status --server b:1").lines) == 4


def test_replicas_are_found_after_all_configured_ones_were_replaced(
    cluster: FakeCluster, howbectl: Howbectl, tmp_path: Path
) -> None:
    remember_members(tmp_path / "howbectl.yaml", ("d:1",))
    for server in cluster.servers:
        cluster.kill(server)
    status = cluster_pb2.ClusterStatusResponse(replica_id="r4", role="leader", leader_id="r4", term=9)
    status.replicas.add(id="r4", api_address="d:1", voter=True)
    cluster.statuses = {"d:1": status}
    result = howbectl("cluster status")
    assert (result.exit_code, len(result.lines)) == (0, 2)
    assert result.lines[1].split()[:3] == ["r4", "leader", "d:1"]
    assert "warning: your configuration has the address a:1, but no replica is there\n" in result.stderr


def test_status_fails_without_a_leader(cluster: FakeCluster, howbectl: Howbectl) -> None:
    cluster.statuses = {"a:1": server_status("r1", leader=""), "b:1": server_status("r2", leader="")}
    cluster.kill("c:1")
    result = howbectl("cluster status")
    assert result.exit_code == 1
    assert len(result.lines) == 4
    assert result.stderr == "error: 2 of 3 replicas answer; there is no leader: writes are blocked\n"


def test_status_fails_without_a_majority(cluster: FakeCluster, howbectl: Howbectl) -> None:
    cluster.statuses = {"a:1": server_status("r1")}
    cluster.kill("b:1")
    cluster.kill("c:1")
    result = howbectl("cluster status")
    assert result.exit_code == 1
    assert "1 of 3 replicas answer" in result.stderr
    assert "without a majority, writes are blocked" in result.stderr


def test_status_lists_replicas_that_have_no_objects_yet(
    cluster: FakeCluster, howbectl: Howbectl, monkeypatch: pytest.MonkeyPatch
) -> None:
    def still_getting_them(server: str, method: str, _request: Message) -> None:
        if method == methods.LIST.name:
            raise UnavailableError(f"{server} is still getting the cluster's state")

    monkeypatch.setattr(cluster_commands, "_COMPONENTS_TIMEOUT", 0.1)
    cluster.statuses = {"a:1": server_status("r1", leader="")}
    cluster.intercept = still_getting_them
    result = howbectl("cluster status")
    assert (result.exit_code, len(result.lines)) == (1, 4)
    assert "warning: the other components are not shown: no replica can list them now\n" in result.stderr


def test_status_fails_if_no_replica_answers(cluster: FakeCluster, howbectl: Howbectl) -> None:
    for server in cluster.servers:
        cluster.kill(server)
    result = howbectl("cluster status")
    assert (result.exit_code, result.stdout) == (1, "")
    assert result.stderr == "error: no replica responds (tried a:1, b:1, c:1); is the cluster running?\n"


def test_of_two_leaders_the_one_with_the_later_term_counts() -> None:
    view = ClusterView(
        {"a:1": server_status("r1"), "b:1": server_status("r2", leader="r2", term=5), "c:1": None}
    )
    assert view.leader is not None
    assert view.leader.replica_id == "r2"


def _moved(name: str, address: str) -> cluster_pb2.ClusterStatusResponse:
    """All know that r3 is reached at `address` now."""
    status = server_status(name)
    status.replicas[2].api_address = address
    return status


@pytest.mark.parametrize("told", [("r1", "r2", "r3"), ("r1", "r3")])
def test_the_old_address_of_a_moved_replica_is_not_listed(
    cluster: FakeCluster, howbectl: Howbectl, told: tuple[str, ...]
) -> None:
    """Also where some have not heard yet that it moved."""
    here = {"r1": "a:1", "r2": "b:1", "r3": "d:1"}
    cluster.statuses = {
        here[name]: _moved(name, "d:1") if name in told else server_status(name)
        for name in ("r1", "r2", "r3")
    }
    cluster.kill("c:1")
    result = howbectl("cluster status")
    assert [line.split()[:3] for line in result.lines[1:]] == [
        ["r1", "leader", "a:1"],
        ["r2", "follower", "b:1"],
        ["r3", "follower", "d:1"],
    ]
    assert "3 of 3 replicas answer" in result.stderr
    assert "your configuration has the address c:1, but no replica is there" in result.stderr
    shown = yaml.safe_load(howbectl("cluster status -o yaml").stdout)["replicas"]
    assert [replica["address"] for replica in shown] == ["a:1", "b:1", "d:1"]


def test_an_address_of_a_possibly_missing_replica_is_listed() -> None:
    view = ClusterView({"a:1": _moved("r1", "d:1"), "b:1": _moved("r2", "d:1"), "c:1": None, "d:1": None})
    assert list(view.without_duplicates().answers) == ["a:1", "b:1", "c:1", "d:1"]


def test_a_replica_with_two_addresses_is_listed_once() -> None:
    view = ClusterView(
        {"localhost:1": server_status("r1"), "b:1": None, "c:1": None, "a:1": server_status("r1")}
    )
    assert list(view.without_duplicates().answers) == ["a:1", "b:1", "c:1"]
    assert not view.without_duplicates().is_healthy


def test_all_addresses_are_listed_if_no_replica_answers() -> None:
    view = ClusterView({"a:1": None, "b:1": None})
    assert view.without_duplicates() == view


def test_workers_are_listed_with_their_requests(cluster: FakeCluster, howbectl: Howbectl) -> None:
    cluster.put(reported_node("n1"))
    cluster.put(reported_node("n2", ready="Unknown"))
    busy = reported_pod("busy", node="n1")
    busy.spec.containers[0].resources.requests.update({"cpu": "500m", "memory": "1Gi"})
    cluster.put(busy)
    cluster.put(reported_pod("done", phase="Succeeded", node="n1"))
    result = howbectl("worker")
    assert [line.split()[:6] for line in result.lines] == [
        ["NAME", "STATUS", "PODS", "CPU", "MEMORY", "RUNTIME"],
        ["n1", "Ready", "1/110", "0.5/2", "1.0Gi/4.0Gi", "docker://20.10"],
        ["n2", "NotReady", "0/110", "0/2", "0/4.0Gi", "docker://20.10"],
    ]
    assert "10.0.0.5:7460" in result.lines[1]
    assert "howbectl worker join" in result.stderr
    assert cluster.token_ttls == [], "looking makes no tokens"


def test_no_workers(howbectl: Howbectl) -> None:
    result = howbectl("worker")
    assert (result.exit_code, result.stdout) == (0, "")
    assert "no workers yet" in result.stderr


def test_worker_join_prints_the_command(cluster: FakeCluster, howbectl: Howbectl) -> None:
    result = howbectl("worker join")
    assert result.stdout == "echo h9s1.id.secret.ca | howbelet --join 127.0.0.1:1 --token-file -\n"
    assert "127.0.0.1:1 can be reached only from this machine" in result.stderr
    assert howbectl("worker token --ttl=10m").stdout == "h9s1.id.secret.ca\n"
    assert cluster.token_ttls == [3600, 600]


def test_events_are_listed_oldest_first(cluster: FakeCluster, howbectl: Howbectl) -> None:
    cluster.put(event("e1", seconds_ago=5, reason="Late"))
    cluster.put(event("e2", seconds_ago=500, reason="Early", type="Warning"))
    cluster.put(event("e3", about="other", seconds_ago=50, reason="Other"))
    assert [line.split()[2] for line in howbectl("events --no-headers").lines] == ["Early", "Other", "Late"]
    assert [line.split()[2] for line in howbectl("events --no-headers --for pod/web").lines] == [
        "Early",
        "Late",
    ]
    assert [line.split()[2] for line in howbectl("events --no-headers --types=warning").lines] == ["Early"]
    assert howbectl("events --for deploy/web").stderr == "No events found in default namespace.\n"


def test_events_are_watched(cluster: FakeCluster, howbectl: Howbectl) -> None:
    cluster.put(event("e1", reason="First"))
    cluster.while_watched(
        lambda: cluster.put(event("e2", reason="Second")),
        lambda: cluster.put(event("e3", about="other", reason="Other")),
        interrupt,
    )
    result = howbectl("events --for=pod/web -w --no-headers")
    assert result.exit_code == 130
    assert [line.split()[2] for line in result.lines] == ["First", "Second"]


def test_waiting_for_a_condition(cluster: FakeCluster, howbectl: Howbectl) -> None:
    cluster.put(reported_pod("web", ready=False))
    cluster.while_watched(
        lambda: cluster.put(reported_pod("web", ready=False)), lambda: cluster.put(reported_pod("web"))
    )
    result = howbectl("wait --for=condition=ready pod/web")
    assert (result.exit_code, result.stdout) == (0, "pod/web condition met\n")
    assert howbectl("wait --for=condition=Ready=False pod/web --timeout=20ms").stderr == (
        "error: timed out waiting for the condition on pod/web\n"
    )


def test_a_condition_of_an_older_spec_does_not_count(cluster: FakeCluster, howbectl: Howbectl) -> None:
    stale = deployment("web")
    stale.metadata.generation = 2
    stale.status.conditions.add(type="Available", status="True")
    cluster.put(stale)
    current = deployment("web")
    current.status.conditions.add(type="Available", status="True")
    assert howbectl("wait --for=condition=Available deploy/web --timeout=20ms").exit_code == 1
    cluster.put(current)
    assert howbectl("wait --for=condition=Available deploy/web").exit_code == 0


def test_waiting_for_selected_objects(cluster: FakeCluster, howbectl: Howbectl) -> None:
    cluster.put(reported_pod("a", labels={"app": "x"}))
    cluster.put(reported_pod("b", labels={"app": "x"}))
    assert howbectl("wait --for=condition=Ready pods -l app=x").lines == [
        "pod/a condition met",
        "pod/b condition met",
    ]
    assert "there are no such objects" in howbectl("wait --for=condition=Ready pods -l app=y").stderr


def test_a_timeout_names_only_the_objects_that_have_not_met_the_condition(cluster, howbectl):
    cluster.put(reported_pod("a"))
    cluster.put(reported_pod("b", ready=False))
    result = howbectl(f"wait --for=condition=Ready pod/a pod/b --timeout={scaled(2)}s")
    assert result.stdout == "pod/a condition met\n"
    assert result.stderr == "error: timed out waiting for the condition on pod/b\n"


def test_waiting_for_a_deletion(cluster: FakeCluster, howbectl: Howbectl) -> None:
    cluster.put(reported_pod("web"))
    cluster.while_watched(lambda: cluster.remove(cluster.stored(core_pb2.Pod, "web")))
    assert howbectl("wait --for=delete pod/web").stdout == "pod/web condition met\n"
    assert howbectl("wait --for=delete pod/web").stdout == "pod/web condition met\n"


def test_a_deletion_while_waiting_for_a_condition_is_an_error(
    cluster: FakeCluster, howbectl: Howbectl
) -> None:
    cluster.put(reported_pod("web", ready=False))
    cluster.while_watched(lambda: cluster.remove(cluster.stored(core_pb2.Pod, "web")))
    result = howbectl("wait --for=condition=Ready pod/web")
    assert result.exit_code == 1
    assert "was deleted before it met the condition" in result.stderr


def test_versions(cluster: FakeCluster, howbectl: Howbectl) -> None:
    for server in cluster.servers:
        cluster.statuses[server] = server_status("r1")
    assert howbectl("version").lines[1] == "Server Version: 0.1.0"
    assert len(howbectl("version --client").lines) == 1


def test_api_resources(howbectl: Howbectl) -> None:
    lines = howbectl("api-resources").lines
    assert lines[0].split() == ["NAME", "SHORTNAMES", "APIVERSION", "NAMESPACED", "KIND"]
    assert ["deployments", "deploy", "apps/v1", "true", "Deployment"] in [line.split() for line in lines]
    listed = howbectl("api-resources --namespaced=false -o name").lines
    assert listed == [kind.resource for kind in KINDS if not kind.namespaced and not kind.internal]
    # A new kind comes after these.
    first = [
        "namespaces",
        "nodes",
        "persistentvolumes",
        "storageclasses.storage.k8s.io",
        "ingressclasses.networking.k8s.io",
        "clusterroles.rbac.authorization.k8s.io",
        "clusterrolebindings.rbac.authorization.k8s.io",
        "priorityclasses.scheduling.k8s.io",
        "runtimeclasses.node.k8s.io",
        "customresourcedefinitions.apiextensions.k8s.io",
        "apiservices.apiregistration.k8s.io",
        "mutatingwebhookconfigurations.admissionregistration.k8s.io",
        "validatingwebhookconfigurations.admissionregistration.k8s.io",
        "mutatingadmissionpolicies.admissionregistration.k8s.io",
        "mutatingadmissionpolicybindings.admissionregistration.k8s.io",
        "validatingadmissionpolicies.admissionregistration.k8s.io",
        "validatingadmissionpolicybindings.admissionregistration.k8s.io",
        "certificatesigningrequests.certificates.k8s.io",
        "users.h9s.io",
        "loadedimages.h9s.io",
        "standbyimagesets.h9s.io",
        "clusternetworks.h9s.io",
        "allocations.h9s.io",
    ]
    assert listed[: len(first)] == first


@pytest.mark.parametrize("option", ["", "--raw"])
def test_config_view_hides_the_private_key(howbectl: Howbectl, option: str) -> None:
    stdout = howbectl(f"config view {option} -n team").stdout
    assert "- a:1" in stdout
    assert "namespace: team" in stdout
    assert ("REDACTED" in stdout) is not bool(option)


# --- what is in use ----------------------------------------------------------------------------


def _with_usage(name: str) -> cluster_pb2.ClusterStatusResponse:
    status = server_status(name)
    status.objects, status.watchers, status.compact_revision = 12, 3, 40
    status.usage.journal_bytes, status.usage.snapshot_bytes = 3 << 20, 1536
    status.usage.remembered_requests, status.usage.disk_free_bytes = 7, 300 << 20
    status.usage.disk_reserve_bytes = 256 << 20
    return status


def test_wide_status_shows_resource_usage(cluster: FakeCluster, howbectl: Howbectl) -> None:
    cluster.statuses = {"a:1": _with_usage("r1"), "b:1": _with_usage("r2"), "c:1": _with_usage("r3")}
    lines = howbectl("cluster status -o wide").lines
    table = lines[lines.index("") + 1 :]
    assert table[0].split()[:4] == ["REPLICA", "OBJECTS", "JOURNAL", "SNAPSHOTS"]
    assert table[1].split() == ["r1", "12", "3MiB", "1.5KiB", "0B", "40", "3", "7", "0", "300MiB"]


@pytest.mark.parametrize(("short", "says"), [("r1", "rejects writes that add data"), ("r2", "in reserve\n")])
def test_a_nearly_full_disk_is_a_warning(
    cluster: FakeCluster, howbectl: Howbectl, short: str, says: str
) -> None:
    statuses = {name: _with_usage(name) for name in ("r1", "r2", "r3")}
    statuses[short].usage.disk_is_short = True
    cluster.statuses = dict(zip(("a:1", "b:1", "c:1"), statuses.values(), strict=True))
    stderr = howbectl("cluster status").stderr
    assert f"warning: the disk of {short} is nearly full: 300MiB free" in stderr
    assert says in stderr


@pytest.mark.parametrize("output", ["yaml", "json"])
def test_status_as_yaml_and_json(cluster: FakeCluster, howbectl: Howbectl, output: str) -> None:
    cluster.statuses = {"a:1": _with_usage("r1"), "b:1": _with_usage("r2")}
    cluster.kill("c:1")
    found = yaml.safe_load(howbectl(f"cluster status -o {output}").stdout)
    replicas = {replica["address"]: replica["status"] for replica in found["replicas"]}
    assert replicas["c:1"] is None
    assert replicas["a:1"]["usage"]["journalBytes"] == 3 << 20
    assert (replicas["b:1"]["role"], replicas["b:1"]["revision"]) == ("follower", 77)
