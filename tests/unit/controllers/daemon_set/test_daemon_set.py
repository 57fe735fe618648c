"""A DaemonSet runs one pod on every node that its template allows."""

from __future__ import annotations

import copy
import random

import pytest

from h9s._pb import api_pb2, apps_pb2, core_pb2, meta_pb2, placement_pb2
from h9s.api.objects import controller_of
from h9s.apiserver.commit.transactions import MAX_OPERATIONS
from h9s.controllers.daemon_set.nodes import intended_node_of
from h9s.errors import ConflictError
from h9s.placement import node_affinity
from tests.unit.controllers.daemon_set_world import BROKEN, DaemonSetWorld


def run_all(world: DaemonSetWorld) -> None:
    rng = random.Random(0)
    for _ in range(3):
        world.run_pods(rng, eager=True)


# Where pods are.


def test_every_node_gets_one_pod_in_one_commit():
    world = DaemonSetWorld(4)
    world.step()
    assert sorted(map(intended_node_of, world.own())) == ["n0", "n1", "n2", "n3"]
    status = world.agent.status
    assert (status.desired_number_scheduled, status.current_number_scheduled) == (4, 4)
    assert (status.updated_number_scheduled, status.number_unavailable) == (4, 4)
    run_all(world)
    world.step()
    assert (world.agent.status.number_ready, world.agent.status.number_available) == (4, 4)


def test_a_pod_has_an_affinity_for_its_node_and_tolerates_node_problems():
    world = DaemonSetWorld(1)
    world.step()
    (pod,) = world.own()
    n0, other = core_pb2.Node(), core_pb2.Node()
    n0.metadata.name, other.metadata.name = "n0", "n1"
    assert node_affinity.matches(pod.spec, n0)
    assert not node_affinity.matches(pod.spec, other)
    tolerated = {(each.key, each.effect) for each in pod.spec.tolerations}
    assert ("node.kubernetes.io/not-ready", "NoExecute") in tolerated
    assert ("node.kubernetes.io/unschedulable", "NoSchedule") in tolerated
    assert pod.metadata.name.startswith("agent-")
    reference = controller_of(pod)
    assert reference is not None
    assert (reference.kind, reference.name) == ("DaemonSet", "agent")


def test_a_new_node_gets_a_pod_and_one_that_is_gone_leaves_none_waiting():
    world = DaemonSetWorld(1)
    world.settle()
    world.add_node("n9")
    world.step()
    assert len(world.on("n9")) == 1
    node = world.get(core_pb2.Node, "n9")
    assert node is not None
    world.remove(node)
    world.settle()
    assert not world.on("n9")
    assert world.agent.status.desired_number_scheduled == 1


def test_only_nodes_that_the_selector_matches_get_a_pod():
    world = DaemonSetWorld(3)
    world.edit(lambda agent: agent.spec.template.spec.node_selector.update({"disk": "ssd"}))
    world.settle()
    assert not world.own()
    world.edit_node("n1", lambda node: node.metadata.labels.update({"disk": "ssd"}))
    world.settle()
    assert list(world.images()) == ["n1"]
    world.edit_node("n1", lambda node: node.metadata.labels.clear())
    world.settle()
    assert not world.own()


def test_a_no_schedule_taint_prevents_new_pods_and_a_no_execute_taint_evicts():
    world = DaemonSetWorld(3)
    world.taint("n0", "NoSchedule")
    world.settle()
    assert sorted(world.images()) == ["n1", "n2"]
    world.taint("n1", "NoSchedule")
    world.settle()
    assert sorted(world.images()) == ["n1", "n2"]
    assert world.agent.status.number_misscheduled == 1
    world.taint("n2", "NoExecute")
    world.settle()
    assert list(world.images()) == ["n1"]


def test_a_taint_that_the_template_tolerates_is_ignored():
    world = DaemonSetWorld(1)
    toleration = placement_pb2.Toleration(key="dedicated", operator="Exists")
    world.edit(lambda agent: agent.spec.template.spec.tolerations.append(toleration))
    world.taint("n0", "NoExecute")
    world.settle()
    assert list(world.images()) == ["n0"]


def test_pods_stay_on_nodes_with_problems():
    world = DaemonSetWorld(1)
    world.settle()

    def trouble(node: core_pb2.Node) -> None:
        node.spec.unschedulable = True
        node.spec.taints.add(key="node.kubernetes.io/unreachable", effect="NoExecute")
        node.spec.taints.add(key="node.kubernetes.io/unschedulable", effect="NoSchedule")

    world.edit_node("n0", trouble)
    world.settle()
    assert list(world.images()) == ["n0"]


def test_a_terminating_pod_is_replaced_when_it_is_deleted():
    world = DaemonSetWorld(1)
    world.settle()
    going = copy.deepcopy(world.own()[0])
    going.metadata.deletion_timestamp.seconds = world.now
    world.put(going)
    world.step()
    assert [pod.metadata.uid for pod in world.own()] == [going.metadata.uid]
    world.settle()
    assert [pod.metadata.uid for pod in world.own()] != [going.metadata.uid]
    assert len(world.own()) == 1


def test_a_pod_that_has_failed_is_replaced_after_a_while():
    world = DaemonSetWorld(1)
    world.step()
    failed = copy.deepcopy(world.own()[0])
    failed.status.phase = "Failed"
    world.put(failed)
    decision = world.decision()
    assert not decision.operations
    assert decision.requeue_after == 5
    world.settle()
    assert [pod.status.phase for pod in world.own()] == ["Running"]


def test_of_two_pods_on_a_node_the_one_that_serves_stays():
    world = DaemonSetWorld(1)
    world.settle()
    (serving,) = world.own()
    double = copy.deepcopy(serving)
    double.metadata.uid, double.metadata.name = "", "agent-double"
    double.status.Clear()
    world.put(double)
    world.settle()
    assert [pod.metadata.uid for pod in world.own()] == [serving.metadata.uid]


def test_a_pod_is_adopted_where_it_is():
    world = DaemonSetWorld(1)
    lonely = core_pb2.Pod(metadata=meta_pb2.ObjectMeta(name="lonely", labels={"app": "agent"}))
    lonely.spec.node_name = "n0"
    world.put(lonely)
    world.edit(lambda agent: setattr(agent.spec.update_strategy, "type", "OnDelete"))
    world.settle()
    assert [pod.metadata.name for pod in world.own()] == ["lonely"]


def test_of_two_decisions_on_one_state_only_one_succeeds():
    world = DaemonSetWorld(3)
    decision = world.decision()
    world.commit(decision.operations)
    with pytest.raises(ConflictError):
        world.commit(decision.operations)
    assert len(world.own()) == 3


# Updates.


def test_an_update_stays_within_max_unavailable():
    world = DaemonSetWorld(4, unavailable=2)
    world.settle()
    world.set_image("v2")
    for _ in range(40):
        world.step()
        assert world.unavailable() <= 2
        world.run_pods(random.Random(1))
    world.settle()
    assert world.images() == {f"n{index}": ["v2"] for index in range(4)}
    assert world.agent.status.updated_number_scheduled == 4


def test_an_update_that_is_broken_stops_and_is_undone_by_going_back():
    world = DaemonSetWorld(4)
    world.settle()
    uids = {pod.metadata.uid for pod in world.own()}
    world.set_image(BROKEN)
    world.settle()
    assert sum(images == [BROKEN] for images in world.images().values()) == 1
    world.set_image("v1")
    world.settle()
    assert world.images() == {f"n{index}": ["v1"] for index in range(4)}
    assert world.unavailable() == 0
    # Those that were never touched are as the old template wants them.
    assert len(uids & {pod.metadata.uid for pod in world.own()}) == 3


def test_with_surge_the_new_pod_is_available_before_the_old_one_is_deleted():
    world = DaemonSetWorld(3, surge=1, unavailable=0)
    world.settle()
    world.set_image("v2")
    doubled = set()
    for _ in range(60):
        world.step()
        assert world.unavailable() == 0
        double = {node for node in world.wanted() if len(world.active_on(node)) > 1}
        assert len(double) <= 1
        doubled |= double
        world.run_pods(random.Random(1), eager=True)
    assert doubled == {"n0", "n1", "n2"}
    assert world.images() == {f"n{index}": ["v2"] for index in range(3)}


def test_with_surge_a_broken_update_deletes_no_pod():
    world = DaemonSetWorld(3, surge=1, unavailable=0)
    world.settle()
    world.set_image(BROKEN)
    world.settle()
    assert world.unavailable() == 0
    assert world.agent.status.updated_number_scheduled == 1
    world.set_image("v1")
    world.settle()
    assert world.images() == {f"n{index}": ["v1"] for index in range(3)}


def test_with_on_delete_only_pods_that_users_delete_are_updated():
    world = DaemonSetWorld(2)
    world.edit(lambda agent: setattr(agent.spec.update_strategy, "type", "OnDelete"))
    world.settle()
    world.set_image("v2")
    world.settle()
    assert world.images() == {"n0": ["v1"], "n1": ["v1"]}
    world.remove(world.on("n0")[0])
    world.settle()
    assert world.images() == {"n0": ["v2"], "n1": ["v1"]}


def test_every_pod_names_its_revision_and_old_ones_are_kept_up_to_the_limit():
    world = DaemonSetWorld(1)
    world.edit(lambda agent: setattr(agent.spec, "revision_history_limit", 1))
    world.settle()
    for number in range(2, 6):
        world.set_image(f"v{number}")
        world.settle()
    revisions = world.all(apps_pb2.ControllerRevision)
    assert sorted(each.revision for each in revisions) == [4, 5]
    newest = max(revisions, key=lambda each: each.revision)
    (pod,) = world.own()
    label = pod.metadata.labels["controller-revision-hash"]
    assert newest.metadata.name == f"agent-{label}"
    assert newest.metadata.labels["controller-revision-hash"] == label


def test_an_update_goes_on_where_there_are_more_nodes_than_a_commit_can_check():
    world = DaemonSetWorld(nodes=1)
    world.settle()
    (first,) = world.own()
    others: list[core_pb2.Node | core_pb2.Pod] = []
    for index in range(1, 1100):
        pod = copy.deepcopy(first)
        pod.metadata.name = pod.metadata.uid = f"agent-{index}"
        pod.spec.node_name = f"n{index}"
        others += [core_pb2.Node(metadata=meta_pb2.ObjectMeta(name=f"n{index}")), pod]
    world.put(*others)
    world.set_image("v2")
    operations = world.decision().operations
    assert sum(operation.verb == api_pb2.Operation.DELETE for operation in operations) == 1
    assert len(operations) <= MAX_OPERATIONS
