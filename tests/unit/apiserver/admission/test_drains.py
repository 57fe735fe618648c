"""Evictions from nodes with copies. The volume is current on n1, its primary, and on n2."""

from __future__ import annotations

import pytest

from h9s._pb.core_pb2 import Node, NodeSpec, Pod
from h9s.api.nodes.drain_guards import NAMESPACE, name_for
from h9s.api.volumes import replication_records as records
from h9s.api.volumes.last_copies import ALLOW_LAST_COPY
from h9s.client.operations import create, delete, evict, update, update_status
from h9s.controllers.drain_guards import DrainGuardController
from h9s.errors import TooManyDisruptionsError
from h9s.gateway.status import status_of
from tests.builders.metadata import meta
from tests.builders.nodes import node, ready_node
from tests.builders.pods import pod
from tests.builders.replicated_volumes import NOW, RECORD, VOLUME
from tests.unit.apiserver.support import NODE_1, CommitPath
from tests.unit.controllers.watches import seen_cluster

DEGRADED = update_status(records.fenced(RECORD, NOW))
LOSSES = [
    DEGRADED,
    update_status(node("n2")),
    update(Node(metadata=meta("n2"), spec=NodeSpec(unschedulable=True))),
]


@pytest.fixture
def world():
    world = CommitPath("default", "other", NAMESPACE)
    world.commit(*map(create, (ready_node("n1"), ready_node("n2"), node("n3"), RECORD, VOLUME)))
    world.commit(update_status(RECORD))
    return world


def cordon(world, name="n1", *, on=True):
    """Returns the warnings."""
    found = world.get(Node, name)
    found.spec.unschedulable = on
    decision = world.decide(update(found))
    world.apply(decision.transaction)
    return [each.message for each in decision.warnings]


def guard(world, name="n1"):
    return world.get(Pod, name_for(name), NAMESPACE)


def database(world, owner="StatefulSet"):
    made = pod("db", node="n1")
    made.spec.volumes.add(name="data").persistent_volume_claim.claim_name = "db"
    made.metadata.owner_references.add(api_version="apps/v1", kind=owner, name="db", uid="u", controller=True)
    return world.commit_one(create(made))


def refusal(world, target):
    with pytest.raises(TooManyDisruptionsError) as caught:
        world.commit(evict(target))
    status = status_of(caught.value)
    assert status.code == 429
    return status.document()["message"]


@pytest.mark.parametrize("loss", LOSSES)
def test_the_pod_of_a_last_copy_is_not_evicted_even_if_the_loss_comes_at_the_same_time(world, loss):
    db = database(world)
    at_the_same_time = world.decided(evict(db))
    world.commit(loss)
    assert world.apply(at_the_same_time).failure is not None
    assert "node n1 has the last usable copy of the claims default/db" in refusal(world, db)


def test_other_pods_stay_only_on_a_cordoned_node_and_learn_no_foreign_names(world):
    first, second = world.commit(*(create(pod(name, "other", node="n1")) for name in "ab"))
    world.commit(DEGRADED, evict(first))
    (warning,) = cordon(world)
    assert "default/db" in warning
    assert "of another namespace" in refusal(world, second)


def test_a_node_without_pods_is_held_by_its_guard_and_a_stale_copy_holds_nothing(world):
    world.commit(DEGRADED)
    cordon(world)
    assert "default/db" in refusal(world, guard(world))
    cordon(world, on=False)
    assert cordon(world, "n2") == cordon(world, "n3") == []
    assert guard(world, "n3") is None
    world.commit(evict(guard(world, "n2")))
    assert guard(world, "n2") is None


@pytest.mark.parametrize("is_lost_meanwhile", [False, True])
def test_the_guard_stays_until_the_switchover(world, is_lost_meanwhile):
    db = database(world)
    assert cordon(world) == []
    world.now += 60
    for step in (evict(db), delete(db, grace_period_seconds=0)):
        assert "have yet to switch over" in refusal(world, guard(world))
        world.commit(step)
    assert "have yet to switch over" in refusal(world, guard(world))
    if is_lost_meanwhile:
        world.commit(DEGRADED)
        assert "last usable copy" in refusal(world, guard(world))
    else:
        world.commit(update_status(records.handed_over(RECORD)), caller=NODE_1)
        world.commit(evict(guard(world)))


def test_the_guard_of_a_second_copy_waits_for_the_pods_that_the_drain_evicts(world):
    evicted, _spared = world.commit(*(create(pod(name, node="n2")) for name in "ab"))
    cordon(world, "n2")
    assert "when its pods have stopped" in refusal(world, guard(world, "n2"))
    world.commit(evict(evicted))
    world.now += 60
    assert "when its pods have stopped" in refusal(world, guard(world, "n2"))
    world.commit(delete(evicted, grace_period_seconds=0), evict(guard(world, "n2")))


def test_a_volume_of_a_daemon_set_is_not_waited_for(world):
    database(world, "DaemonSet")
    cordon(world)
    world.commit(evict(guard(world)))


@pytest.mark.parametrize("how", ["annotation", "request", "deletion"])
def test_a_person_can_insist(world, how):
    db = database(world)
    world.commit(DEGRADED)
    if how == "annotation":
        world.commit(update(node("n1", annotations={ALLOW_LAST_COPY: "true"})))
    cordon(world)
    for target in (db, guard(world)):
        operation = delete(target) if how == "deletion" else evict(target)
        operation.allow_last_copy = how == "request"
        world.commit(operation)
    assert guard(world) is None


async def test_the_guard_comes_back_while_the_node_is_needed_and_goes_with_the_cordon(world):
    async def reconcile():
        seen = (*(world.get(Node, name) for name in ("n1", "n2")), world.get(RECORD), guard(world, "n2"))
        decision = await DrainGuardController(seen_cluster(*filter(None, seen))).decide("n2")
        if decision.operations:
            world.commit(*decision.operations)
        return guard(world, "n2")

    cordon(world, "n2")
    world.commit(evict(await reconcile()))
    assert await reconcile() is None
    world.commit(update_status(node("n1")))
    assert "last usable copy" in refusal(world, await reconcile())
    cordon(world, "n2", on=False)
    assert await reconcile() is None
