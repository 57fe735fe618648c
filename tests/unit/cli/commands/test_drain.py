from __future__ import annotations

import asyncio
from functools import partial

import pytest
from google.protobuf.message import Message

from cluster.slowness import scaled
from h9s._pb import api_pb2, core_pb2
from h9s.client.nodes.drain_selection import DrainOptions, select_pods
from h9s.errors import ForbiddenError, TooManyDisruptionsError
from tests.builders.nodes import ready_node, reported_node
from tests.builders.pods import reported_pod
from tests.builders.replicated_volumes import current_record
from tests.unit.cli.conftest import Howbectl
from tests.unit.cli.fake_cluster import FakeCluster


def owned(name: str, kind: str = "ReplicaSet", *, on: str = "n1") -> core_pb2.Pod:
    made = reported_pod(name)
    made.spec.node_name = on
    if kind:
        made.metadata.owner_references.add(kind=kind, name="owner", uid="uid-owner", controller=True)
    return made


def is_cordoned(cluster: FakeCluster) -> bool:
    return bool(cluster.stored(core_pb2.Node, "n1").spec.unschedulable)


def test_the_pods_of_a_node_are_evicted_and_those_of_others_stay(
    cluster: FakeCluster, howbectl: Howbectl
) -> None:
    cluster.put(reported_node("n1"))
    cluster.put(owned("a"))
    cluster.put(owned("b", on="n2"))
    assert howbectl("drain n1").lines == ["node/n1 cordoned", "pod/a evicted", "node/n1 drained"]
    assert is_cordoned(cluster)
    assert cluster.stored(core_pb2.Pod, "a") is None
    assert cluster.stored(core_pb2.Pod, "b") is not None


def test_draining_a_cordoned_node(cluster: FakeCluster, howbectl: Howbectl) -> None:
    cluster.put(reported_node("n1", unschedulable=True))
    assert howbectl("drain n1").lines == ["node/n1 already cordoned", "node/n1 drained"]


def test_pods_without_a_controller_need_force(cluster: FakeCluster, howbectl: Howbectl) -> None:
    cluster.put(reported_node("n1"))
    cluster.put(owned("a", kind=""))
    result = howbectl("drain n1")
    assert result.exit_code == 1
    assert "pods without a controller (--force deletes them): default/a" in result.stderr
    assert cluster.stored(core_pb2.Pod, "a") is not None
    forced = howbectl("drain n1 --force")
    assert forced.lines[1:] == ["pod/a evicted", "node/n1 drained"]
    assert "Warning: deleting pods without a controller: default/a" in forced.stderr


def test_pods_of_daemon_sets_stay(cluster: FakeCluster, howbectl: Howbectl) -> None:
    cluster.put(reported_node("n1"))
    cluster.put(owned("agent", kind="DaemonSet"))
    assert "DaemonSet-managed pods" in howbectl("drain n1").stderr
    assert howbectl("drain n1 --ignore-daemonsets").lines == ["node/n1 already cordoned", "node/n1 drained"]
    assert cluster.stored(core_pb2.Pod, "agent") is not None


def test_pods_with_local_data_need_an_option() -> None:
    keeper = owned("keeper")
    keeper.spec.volumes.add(name="data").empty_dir.SetInParent()
    assert "local storage" in select_pods([keeper], DrainOptions()).errors[0]
    assert select_pods([keeper], DrainOptions(delete_empty_dir_data=True)).pods_to_evict == (keeper,)
    keeper.status.phase = "Succeeded"
    assert not select_pods([keeper], DrainOptions()).errors


def test_an_eviction_refused_by_a_budget_is_retried(
    cluster: FakeCluster, howbectl: Howbectl, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("h9s.cli.commands.drain.DrainOptions", partial(DrainOptions, retry_seconds=0.01))
    cluster.put(reported_node("n1"))
    cluster.put(owned("a"))

    def refuse() -> None:
        raise TooManyDisruptionsError("the budget needs 2 healthy pods and has 2")

    cluster.before_commit = [lambda: None, refuse, refuse]
    result = howbectl("drain n1")
    assert result.lines[1:] == ["pod/a evicted", "node/n1 drained"]
    assert result.stderr.count("pod/a stays for now: the budget needs 2 healthy pods and has 2") == 2


def test_drain_times_out_if_a_budget_always_refuses(
    cluster: FakeCluster, howbectl: Howbectl, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("h9s.cli.commands.drain.DrainOptions", partial(DrainOptions, retry_seconds=0.01))
    cluster.put(reported_node("n1"))
    cluster.put(owned("a"))

    def refuse() -> None:
        raise TooManyDisruptionsError("no")

    cluster.before_commit = [lambda: None, *([refuse] * 1000)]
    result = howbectl("drain n1 --timeout 200ms")
    assert result.exit_code == 1
    assert "timed out waiting for the deletion of pods a" in result.stderr


def test_a_timeout_names_a_remaining_pod_whose_namesake_is_gone(cluster, howbectl, monkeypatch):
    async def wait_until_deleted(_client, pods, *, timeout):
        if pods[0].metadata.namespace == "slow":
            await asyncio.Event().wait()

    monkeypatch.setattr("h9s.cli.commands.drain.wait_until_deleted", wait_until_deleted)
    cluster.put(reported_node("n1"))
    for namespace in ("quick", "slow"):
        namesake = owned("db-0")
        namesake.metadata.namespace = namespace
        cluster.put(namesake)
    result = howbectl(f"drain n1 --timeout {scaled(2)}s")
    assert result.stderr.endswith("timed out waiting for the deletion of pods db-0\n")


def test_a_node_that_was_uncordoned_meanwhile_is_not_reported_as_drained(cluster, howbectl):
    cluster.put(reported_node("n1"))
    cluster.put(owned("a"))
    cluster.before_commit = [lambda: None, lambda: cluster.put(reported_node("n1"))]
    result = howbectl("drain n1")
    assert (result.exit_code, result.lines) == (1, ["node/n1 cordoned", "pod/a evicted"])
    assert "somebody has uncordoned n1 during its drain" in result.stderr


def test_a_dry_run_changes_nothing(cluster: FakeCluster, howbectl: Howbectl) -> None:
    cluster.put(reported_node("n1"))
    cluster.put(owned("a"))
    result = howbectl("drain n1 --dry-run=server")
    assert result.lines == [
        "node/n1 cordoned (dry run)",
        "pod/a evicted (dry run)",
        "node/n1 drained (dry run)",
    ]
    assert not is_cordoned(cluster)
    assert cluster.stored(core_pb2.Pod, "a") is not None


def test_nodes_are_named_or_selected(cluster: FakeCluster, howbectl: Howbectl) -> None:
    assert howbectl("drain").exit_code == 2
    assert howbectl("drain n9").exit_code == 1
    cluster.put(reported_node("n1"))
    assert "no node matches" in howbectl("drain -l disk=ssd").stderr


def test_one_refused_eviction_does_not_stop_the_others(cluster: FakeCluster, howbectl: Howbectl) -> None:
    cluster.put(reported_node("n1"))
    for name in ("a", "b", "c"):
        cluster.put(owned(name))
    carry_out = cluster.intercept

    def refuse(server: str, method: str, request: Message) -> None:
        if isinstance(request, api_pb2.CommitRequest) and request.operations[0].key.name == "a":
            raise ForbiddenError("not this one")
        assert carry_out is not None
        carry_out(server, method, request)

    cluster.intercept = refuse
    result = howbectl("drain n1 --force")
    assert result.exit_code == 1
    assert "default/a: not this one" in result.stderr
    assert cluster.stored(core_pb2.Pod, "a") is not None
    assert cluster.stored(core_pb2.Pod, "b") is None
    assert cluster.stored(core_pb2.Pod, "c") is None


def test_volumes_switch_over_before_the_node_counts_as_drained(
    cluster: FakeCluster, howbectl: Howbectl
) -> None:
    for each in (ready_node("n1"), ready_node("n2"), current_record()):
        cluster.put(each)
    assert "timed out waiting for replicated volumes" in howbectl("drain n1 --timeout 50ms").stderr
    cluster.put(current_record(primary="n2"))
    result = howbectl("drain n1")
    assert result.lines == ["node/n1 already cordoned", "node/n1 drained"]
    assert "while n1 is off, these claims have one copy: default/db" in result.stderr


def test_the_volume_of_a_pod_whose_end_is_not_awaited_still_has_to_switch_over(cluster, howbectl):
    sick = core_pb2.Node()
    sick.metadata.name = "n1"
    sick.status.conditions.add(type="Ready", status="False", reason="BadNetwork")
    sick.status.conditions.add(type="NetworkPathsImpaired", status="True", reason="LargePacketsLost")
    database = owned("db")
    database.metadata.deletion_timestamp.seconds = 1
    database.spec.volumes.add(name="data").persistent_volume_claim.claim_name = "db"
    for each in (sick, ready_node("n2"), current_record(), database):
        cluster.put(each)
    assert "timed out waiting for replicated volumes" in howbectl("drain n1 --timeout 500ms").stderr
    cluster.put(current_record(primary="n2"))
    assert howbectl("drain n1").lines[-1] == "node/n1 drained"


def test_the_volume_of_a_pod_that_stays_is_not_awaited(cluster: FakeCluster, howbectl: Howbectl) -> None:
    agent = owned("agent", kind="DaemonSet")
    agent.spec.volumes.add(name="data").persistent_volume_claim.claim_name = "db"
    for each in (ready_node("n1"), ready_node("n2"), current_record(), agent):
        cluster.put(each)
    assert howbectl("drain n1 --ignore-daemonsets --timeout 30s").exit_code == 0


def test_the_last_usable_copy_needs_an_option(cluster: FakeCluster, howbectl: Howbectl) -> None:
    for each in (ready_node("n1"), ready_node("n2"), current_record(), owned("a")):
        cluster.put(each)
    assert "a current copy of the claims default/db" in howbectl("drain n2 n1 --force").stderr
    assert cluster.stored(core_pb2.Pod, "a") is not None
    assert "cannot be used: default/db" in howbectl("drain n1 --allow-last-copy").stderr
    assert cluster.stored(core_pb2.Pod, "a") is None


@pytest.mark.parametrize(
    ("is_person", "more", "answer", "drains"),
    [(False, "", "n", True), (True, "", "n", False), (True, "", "y", True), (True, "--yes", "n", True)],
)
def test_trouble_in_the_plan_is_a_warning_and_for_a_person_a_question(
    cluster, howbectl, monkeypatch, is_person, more, answer, drains
):
    monkeypatch.setattr("h9s.programs.command_line._is_at_terminal", lambda: is_person)
    cluster.put(reported_node("n1"))
    cluster.plan.change.findings.add(severity="Outage", message="web stops")
    result = howbectl(f"drain n1 {more}", stdin=f"{answer}\n")
    assert "after the drain, web stops" in result.stderr
    assert (is_cordoned(cluster), result.exit_code) == (drains, int(not drains))


def test_a_cluster_without_plans_is_drained_with_a_warning(cluster, howbectl):
    cluster.put(reported_node("n1"))
    cluster.plan = None
    assert "the effects of the drain could not be predicted" in howbectl("drain n1").stderr
    assert is_cordoned(cluster)


def test_the_drain_of_a_node_that_is_lost_for_its_paths_ends_without_a_word_from_it(
    cluster, howbectl, monkeypatch
):
    async def wait_for_ever(*_, **__):
        await asyncio.Event().wait()

    monkeypatch.setattr("h9s.cli.commands.drain.wait_until_deleted", wait_for_ever)
    sick = core_pb2.Node()
    sick.metadata.name = "n1"
    sick.status.conditions.add(type="Ready", status="False", reason="BadNetwork")
    sick.status.conditions.add(type="NetworkPathsImpaired", status="True", reason="LargePacketsLost")
    replaced = owned("replaced")
    replaced.metadata.deletion_timestamp.seconds = 1
    for each in (sick, replaced, owned("a")):
        cluster.put(each)
    result = howbectl(f"drain n1 --timeout {scaled(10)}s")
    assert result.lines == ["node/n1 cordoned", "pod/a evicted", "node/n1 drained"]
    assert "does not wait for its pods to stop" in result.stderr


@pytest.mark.parametrize(
    ("tmpfs", "medium", "is_data"),
    [
        ("/run\n/cache/:size=64m", "Memory", False),
        ("/run", "Memory", True),
        ("", "Memory", True),
        ("/cache", "", True),
    ],
)
def test_the_tmpfs_of_a_stack_is_no_data(tmpfs: str, medium: str, is_data: bool) -> None:
    pod = owned("a")
    pod.metadata.annotations["h9s.io/tmpfs"] = tmpfs
    pod.spec.volumes.add(name="volume-0", empty_dir={"medium": medium})
    pod.spec.containers[0].volume_mounts.add(name="volume-0", mount_path="/cache")
    assert bool(select_pods([pod], DrainOptions()).errors) == is_data
