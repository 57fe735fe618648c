"""A ReplicaSet ends up with as many pods as asked for, whatever happens on the way."""

from __future__ import annotations

import copy
import random

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from h9s._pb import api_pb2, apps_pb2, core_pb2, meta_pb2
from h9s.api.objects import controller_of, is_controlled_by, new_controller_ref, to_any
from h9s.api.workloads import pods
from h9s.client import operations
from h9s.controllers.decision import BATCH_SIZE, Decision
from h9s.controllers.replica_set.decide import ObservedReplicaSet, decide
from h9s.errors import ConflictError, H9sError
from tests.unit.controllers.world import ModelCluster, replica_set, set_ready

Op = api_pb2.Operation


def observed_of(world: ModelCluster, name: str = "web", *, at: int = -1, **kwargs):
    """As a controller sees it whose cache is at that revision."""
    found = world.get(apps_pb2.ReplicaSet, name, at=at)
    assert found is not None
    return ObservedReplicaSet(found, tuple(world.all(core_pb2.Pod, at=at)), now=world.now, **kwargs)


def step(world: ModelCluster, name: str = "web", **kwargs) -> Decision:
    decision = decide(observed_of(world, name, **kwargs))
    world.commit(decision.operations)
    return decision


def settle(world: ModelCluster, name: str = "web", *, limit: int = 20) -> int:
    """Decide and commit until nothing is left to do; how many commits that took."""
    for count in range(limit):
        if not step(world, name).operations:
            return count
    raise AssertionError("it does not settle")


def make_world(replicas: int = 3, **spec) -> ModelCluster:
    world = ModelCluster()
    world.put(replica_set(replicas=replicas, **spec))
    return world


def active(world: ModelCluster, name: str = "web") -> list[core_pb2.Pod]:
    owner = world.get(apps_pb2.ReplicaSet, name)
    assert owner is not None
    return [pod for pod in world.all(core_pb2.Pod) if pods.is_active(pod) and is_controlled_by(pod, owner)]


def scale(world: ModelCluster, replicas: int) -> None:
    found = world.get(apps_pb2.ReplicaSet, "web")
    assert found is not None
    world.change(found, lambda rs: setattr(rs.spec, "replicas", replicas))


def status(world: ModelCluster) -> apps_pb2.ReplicaSetStatus:
    found = world.get(apps_pb2.ReplicaSet, "web")
    assert found is not None
    return found.status


def verbs(decision: Decision) -> list[str]:
    return [Op.Verb.Name(operation.verb) for operation in decision.operations]


# What a decision is.


def test_all_missing_pods_are_created_in_one_commit_with_the_status():
    world = make_world(replicas=30)
    decision = step(world)
    assert verbs(decision) == ["UPDATE_STATUS"] + ["CREATE"] * 30
    assert len(active(world)) == 30
    assert status(world).replicas == status(world).fully_labeled_replicas == 30
    assert not decide(observed_of(world)).operations


def test_a_created_pod_is_the_template_and_belongs_to_the_replica_set():
    world = make_world(replicas=1)
    step(world)
    (pod,) = active(world)
    owner = world.get(apps_pb2.ReplicaSet, "web")
    assert owner is not None
    assert pod.metadata.name.startswith("web-")
    assert pod.metadata.labels == {"app": "web"}
    assert pod.spec == owner.spec.template.spec
    reference = controller_of(pod)
    assert reference is not None
    assert (reference.kind, reference.name, reference.uid) == ("ReplicaSet", "web", owner.metadata.uid)


def test_very_many_pods_are_created_in_several_commits():
    world = make_world(replicas=2 * BATCH_SIZE + 1)
    assert settle(world) == 3
    assert len(active(world)) == 2 * BATCH_SIZE + 1


def test_the_event_names_what_was_created():
    (note,) = decide(observed_of(make_world(replicas=2))).event_notes
    assert (note.reason, note.operations) == ("SuccessfulCreate", range(1, 3))


def test_a_terminating_pod_is_replaced_at_once():
    world = make_world(replicas=1)
    settle(world)
    world.run_pods(random.Random(1), eager=True)
    (pod,) = active(world)
    world.commit(
        [Op(verb=Op.DELETE, key=api_pb2.ObjectKey(kind="Pod", namespace="default", name=pod.metadata.name))]
    )
    settle(world)
    assert [other.metadata.name for other in active(world)] != [pod.metadata.name]
    assert len(world.all(core_pb2.Pod)) == 2


def test_a_failed_pod_is_replaced():
    world = make_world(replicas=1)
    settle(world)
    (pod,) = copy.deepcopy(active(world))
    pod.status.phase = "Failed"
    world.put(pod)
    settle(world)
    assert len(active(world)) == 1
    assert len(world.all(core_pb2.Pod)) == 2


def test_the_status_counts_ready_and_available_pods():
    world = make_world(replicas=3, min_ready_seconds=10)
    settle(world)
    for pod in copy.deepcopy(active(world)[:2]):
        set_ready(pod, now=world.now)
        world.put(pod)
    decision = step(world)
    assert (status(world).ready_replicas, status(world).available_replicas) == (2, 0)
    assert decision.requeue_after == 10
    world.now += 10
    decision = step(world)
    assert status(world).available_replicas == 2
    assert decision.requeue_after is None


def test_the_status_follows_the_generation():
    world = make_world()
    settle(world)
    scale(world, 4)
    settle(world)
    found = world.get(apps_pb2.ReplicaSet, "web")
    assert found is not None
    assert found.status.observed_generation == found.metadata.generation == 2


def test_nothing_is_created_in_a_namespace_that_is_being_deleted():
    world = make_world()
    decision = decide(observed_of(world, namespace_active=False))
    assert "CREATE" not in verbs(decision)


def test_a_replica_set_that_is_being_deleted_creates_nothing():
    world = make_world()
    found = copy.deepcopy(world.all(apps_pb2.ReplicaSet)[0])
    found.metadata.deletion_timestamp.seconds = world.now
    world.put(found)
    assert "CREATE" not in verbs(decide(observed_of(world)))


def test_very_many_orphans_are_adopted_in_several_commits():
    world = ModelCluster()
    orphans = [
        core_pb2.Pod(metadata=meta_pb2.ObjectMeta(name=f"p{n}", labels={"app": "web"})) for n in range(250)
    ]
    world.put(replica_set(replicas=250), *orphans)
    assert len(step(world).operations) == 1 + BATCH_SIZE
    settle(world)
    assert all(controller_of(pod) is not None for pod in world.all(core_pb2.Pod))
    assert len(world.all(core_pb2.Pod)) == 250


def test_a_matching_orphan_is_adopted_instead_of_a_new_pod():
    world = make_world(replicas=1)
    world.put(core_pb2.Pod(metadata=meta_pb2.ObjectMeta(name="lonely", labels={"app": "web"})))
    settle(world)
    assert [pod.metadata.name for pod in active(world)] == ["lonely"]


def test_a_pod_that_no_longer_matches_is_released_and_replaced():
    world = make_world(replicas=2)
    settle(world)
    pod = active(world)[0]
    world.change(pod, lambda changed: changed.metadata.labels.update({"app": "debug"}))
    settle(world)
    released = world.get(core_pb2.Pod, pod.metadata.name)
    assert released is not None
    assert controller_of(released) is None
    assert len(active(world)) == 2


def test_a_matching_pod_of_another_owner_is_left_alone():
    world = make_world(replicas=0)
    other = replica_set("other")
    other.metadata.uid = "uid-other"
    world.put(other)
    world.put(
        core_pb2.Pod(
            metadata=meta_pb2.ObjectMeta(
                name="theirs", labels={"app": "web"}, owner_references=[new_controller_ref(other)]
            )
        )
    )
    assert settle(world) <= 1
    assert [pod.metadata.name for pod in world.all(core_pb2.Pod)] == ["theirs"]


def test_a_pod_whose_labels_changed_meanwhile_is_not_deleted():
    world = make_world(replicas=1)
    settle(world)
    (pod,) = active(world)
    scale(world, 0)
    decision = decide(observed_of(world))
    world.change(pod, lambda changed: changed.metadata.labels.update({"app": "debug"}))
    with pytest.raises(ConflictError):
        world.commit(decision.operations)
    settle(world)
    assert [kept.metadata.name for kept in world.all(core_pb2.Pod)] == [pod.metadata.name]


def test_an_outdated_status_is_corrected_before_pods_are_created():
    world = make_world(replicas=1)
    settle(world)
    world.remove(active(world)[0])
    first, second = step(world), step(world)
    assert verbs(first) == ["UPDATE_STATUS"]
    assert verbs(second) == ["UPDATE_STATUS", "CREATE"]


def test_of_two_decisions_on_one_state_only_one_succeeds():
    world = make_world(replicas=3)
    observed = observed_of(world)
    world.commit(decide(observed).operations)
    with pytest.raises(ConflictError):
        world.commit(decide(observed).operations)
    assert len(active(world)) == 3


# Thousands of histories.

EVENTS = st.lists(
    st.one_of(
        st.tuples(st.just("scale"), st.integers(0, 6)),
        st.tuples(st.just("kill"), st.integers(0, 9)),
        st.tuples(st.just("delete"), st.integers(0, 9)),
        st.tuples(st.just("relabel"), st.integers(0, 9)),
        st.tuples(st.just("orphan"), st.integers(0, 1)),
        st.tuples(st.just("run"), st.integers(0, 99)),
        # A decision on a view that is so many revisions old.
        st.tuples(st.just("decide"), st.integers(0, 6)),
    ),
    max_size=30,
)


class History:
    """Plays events, and checks that the controller never does what it must not."""

    def __init__(self) -> None:
        self.world = make_world(replicas=3)
        self.foreign = {"theirs"}
        self.world.put(core_pb2.Pod(metadata=meta_pb2.ObjectMeta(name="theirs", labels={"app": "other"})))
        self.serial = 0

    def play(self, events) -> None:
        for name, argument in events:
            getattr(self, name)(argument)

    def scale(self, replicas: int) -> None:
        scale(self.world, replicas)

    def pick(self, index: int) -> core_pb2.Pod | None:
        own = [pod for pod in self.world.all(core_pb2.Pod) if pod.metadata.name not in self.foreign]
        return own[index % len(own)] if own else None

    def kill(self, index: int) -> None:
        if pod := self.pick(index):
            self.world.remove(pod)

    def delete(self, index: int) -> None:
        if pod := self.pick(index):
            self.world.commit([operations.delete(pod)])

    def relabel(self, index: int) -> None:
        pod = self.pick(index)
        if pod is not None and not pod.metadata.HasField("deletion_timestamp"):
            self.world.change(pod, lambda changed: changed.metadata.labels.update({"app": "debug"}))
            self.foreign.add(pod.metadata.name)

    def orphan(self, match: int) -> None:
        self.serial += 1
        name = f"orphan-{self.serial}"
        labels = {"app": "web" if match else "other"}
        self.world.put(core_pb2.Pod(metadata=meta_pb2.ObjectMeta(name=name, labels=labels)))
        if not match:
            self.foreign.add(name)

    def run(self, seed: int) -> None:
        self.world.run_pods(random.Random(seed))

    def decide(self, age: int) -> None:
        world = self.world
        decision = decide(observed_of(world, at=max(1, world.revision - age)))
        before = {pod.metadata.uid: pod for pod in active(world)}
        try:
            world.commit(decision.operations)
        except H9sError:
            return
        self.check(decision, before)

    def check(self, decision: Decision, before) -> None:
        world = self.world
        now = active(world)
        found = world.get(apps_pb2.ReplicaSet, "web")
        assert found is not None
        created = [pod for pod in now if pod.metadata.uid not in before]
        if any(op.verb == Op.CREATE for op in decision.operations):
            assert len(now) <= found.spec.replicas, "created more than were asked for"
            assert created
        for operation in decision.operations:
            if operation.verb == Op.DELETE:
                assert operation.key.name not in self.foreign, "deleted what it does not own"
        assert all(world.get(core_pb2.Pod, name) is not None for name in self.foreign)


@settings(max_examples=600, deadline=None)
@given(EVENTS)
def test_every_history_ends_with_as_many_pods_as_asked_for(events):
    history = History()
    history.play(events)
    settle(history.world)
    found = history.world.get(apps_pb2.ReplicaSet, "web")
    assert found is not None
    assert len(active(history.world)) == found.spec.replicas == found.status.replicas
    assert not decide(observed_of(history.world)).operations


@settings(max_examples=300, deadline=None)
@given(EVENTS, st.integers(0, 2**32))
def test_a_settled_replica_set_never_deletes_what_it_has_just_created(events, seed):
    """No oscillation: once users stop, pods are either created or deleted, not both."""
    history = History()
    history.play(events)
    world, rng = history.world, random.Random(seed)
    seen = set()
    for _ in range(30):
        decision = step(world)
        seen |= {verb for verb in verbs(decision) if verb in ("CREATE", "DELETE")}
        world.run_pods(rng, eager=True)
    assert len(seen) <= 1
    assert len(active(world)) == status(world).ready_replicas == status(world).replicas


def test_a_pod_that_has_done_its_work_is_not_replaced_even_when_it_is_deleted() -> None:
    world, wanted = ModelCluster(), replica_set(replicas=1)
    wanted.spec.template.metadata.annotations["h9s.io/restart"] = "on-failure"
    world.put(wanted)

    def end(phase: str) -> core_pb2.Pod:
        settle(world)
        (pod,) = map(copy.deepcopy, filter(pods.is_active, world.all(core_pb2.Pod)))
        pod.status.phase = phase
        world.commit([operations.update_status(pod)])
        settle(world)
        return pod

    end("Failed")
    world.commit([operations.delete(end("Succeeded"), grace_period_seconds=0)])
    settle(world)
    assert not any(map(pods.is_active, world.all(core_pb2.Pod)))
    assert observed_of(world).replica_set.status.available_replicas == 1
    for replicas in (0, 1):
        scaled = copy.deepcopy(observed_of(world).replica_set)
        scaled.spec.replicas = replicas
        world.commit([operations.update(scaled)])
        settle(world)
        assert sum(map(pods.is_active, world.all(core_pb2.Pod))) == replicas


def test_a_large_set_grows_by_further_batches_that_each_succeed_only_once():
    world = make_world(2 * BATCH_SIZE)
    settle(world)
    scale(world, 4 * BATCH_SIZE + 1)
    first = step(world)
    assert first.then is not None
    second = first.then(
        [api_pb2.Object(value=to_any(observed_of(world).replica_set), mod_revision=world.revision)]
    )
    assert second.operations == decide(observed_of(world)).operations
    assert second.then is None
    world.commit(second.operations)
    with pytest.raises(ConflictError):
        world.commit(second.operations)
    assert (settle(world), len(active(world))) == (1, 4 * BATCH_SIZE + 1)
