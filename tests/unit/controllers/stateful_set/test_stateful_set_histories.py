"""StatefulSets on generated histories, with decisions made on old views of the cluster."""

from __future__ import annotations

import random

from hypothesis import given, settings
from hypothesis import strategies as st

from h9s._pb import api_pb2, core_pb2, meta_pb2, volumes_pb2
from h9s.api.objects import controller_of
from h9s.controllers.stateful_set.identity import ordinals
from tests.unit.controllers.stateful_set_world import BROKEN, StatefulSetWorld

Op = api_pb2.Operation

AGE = st.integers(0, 6)
EVENTS = st.lists(
    st.one_of(
        st.tuples(st.just("decide"), AGE),
        st.tuples(st.just("run"), st.integers(0, 99)),
        st.tuples(st.just("decide"), AGE),
        st.tuples(st.just("run"), st.integers(0, 99)),
        st.tuples(st.just("image"), st.sampled_from(["v1", "v2", "v3", BROKEN])),
        st.tuples(st.just("scale"), st.integers(0, 5)),
        st.tuples(st.just("partition"), st.integers(0, 4)),
        st.tuples(st.just("crash"), st.integers(0, 9)),
        st.tuples(st.just("fail"), st.integers(0, 9)),
        st.tuples(st.just("kill"), st.integers(0, 9)),
        st.tuples(st.just("start"), st.integers(0, 2)),
        st.tuples(st.just("drop_claim"), st.integers(0, 9)),
    ),
    max_size=40,
)

#: What happens while an update is under way.
UPDATE = st.lists(
    st.one_of(
        st.tuples(st.just("decide"), st.integers(0, 3)),
        st.tuples(st.just("decide"), st.just(0)),
        st.tuples(st.just("run"), st.integers(0, 99)),
        st.tuples(st.just("crash"), st.integers(0, 9)),
        st.tuples(st.just("image"), st.sampled_from(["v1", "v2", BROKEN])),
    ),
    min_size=4,
    max_size=40,
)


class Play:
    """Performs one event after the other, and checks every commit of the controller."""

    def __init__(self, world: StatefulSetWorld) -> None:
        self.world = world
        foreign = meta_pb2.ObjectMeta(name="db-theirs", labels={"app": "db"})
        world.put(core_pb2.Pod(metadata=foreign))
        world.put(volumes_pb2.PersistentVolumeClaim(metadata=meta_pb2.ObjectMeta(name="data-theirs-0")))

    def play(self, events) -> None:
        for name, argument in events:
            getattr(self, name)(argument)

    def image(self, image: str) -> None:
        self.world.set_image(image)

    def scale(self, replicas: int) -> None:
        self.world.scale(replicas)

    def partition(self, partition: int) -> None:
        self.world.set_partition(partition)

    def start(self, start: int) -> None:
        self.world.edit(lambda db: setattr(db.spec.ordinals, "start", start))

    def pick(self, index: int) -> core_pb2.Pod | None:
        own = list(self.world.own().values())
        return own[index % len(own)] if own else None

    def crash(self, index: int) -> None:
        pod = self.pick(index)
        # Only what runs can crash: a pending pod that is marked as not ready would never start.
        if pod is not None and pod.status.phase == "Running":
            self.world.crash(pod)

    def fail(self, index: int) -> None:
        pod = self.pick(index)
        if pod is not None:
            failed = core_pb2.Pod()
            failed.CopyFrom(pod)
            failed.status.phase = "Failed"
            self.world.put(failed)

    def kill(self, index: int) -> None:
        pod = self.pick(index)
        if pod is not None:
            self.world.remove(pod)

    def drop_claim(self, index: int) -> None:
        claims = self.world.all(volumes_pb2.PersistentVolumeClaim)
        claim = claims[index % len(claims)]
        if claim.metadata.name != "data-theirs-0":
            self.world.remove(claim)

    def run(self, seed: int) -> None:
        self.world.run_pods(random.Random(seed))

    def decide(self, age: int) -> None:
        world = self.world
        decision = world.decision(at=max(1, world.revision - age))
        before, available = world.own(), {n for n in world.own() if world.is_available(n)}
        unavailable = world.unavailable()
        if not world.try_step(age):
            return
        wanted = ordinals(world.db)
        parallel = world.db.spec.pod_management_policy == "Parallel"
        created = [n for n in world.own() if n not in before]
        gone = {
            n
            for n in before
            if not before[n].metadata.HasField("deletion_timestamp")
            and (n not in world.own() or world.own()[n].metadata.HasField("deletion_timestamp"))
        }
        assert all(n in wanted for n in created)
        if not parallel:
            assert len(created) <= 1
            assert all(n in available for each in created for n in wanted if n < each)
            scaled = [n for n in gone if n not in wanted]
            assert len(scaled) <= 1
            assert all(n < each for each in scaled for n in before if n not in wanted and n != each)
        taken = {n for n in gone if n in wanted and n in available}
        if taken:
            assert unavailable + len(taken) <= max(1, unavailable_allowed(world))
        for operation in decision.operations:
            if operation.verb == Op.DELETE and operation.key.kind == "Pod":
                assert operation.key.name != "db-theirs"
            assert operation.key.kind != "PersistentVolumeClaim", "claims are never deleted"
        theirs = world.get(core_pb2.Pod, "db-theirs")
        assert theirs is not None
        assert controller_of(theirs) is None


def unavailable_allowed(world: StatefulSetWorld) -> int:
    return world.db.spec.update_strategy.rolling_update.max_unavailable.int_value


WORLDS = st.builds(
    StatefulSetWorld,
    st.integers(0, 5),
    parallel=st.booleans(),
    max_unavailable=st.sampled_from([None, 1, 2]),
    claims=st.sampled_from([(), ("data",)]),
)


@settings(max_examples=300, deadline=None)
@given(WORLDS, EVENTS)
def test_every_history_ends_in_the_desired_state(world, events):
    """Whatever has happened, broken rollouts included: a good template is enough to get well again."""
    Play(world).play(events)
    world.set_image("final")
    world.set_partition(0)
    world.settle()
    world.recover()
    world.settle()
    assert list(world.images().items()) == [(n, "final") for n in ordinals(world.db)]
    assert world.unavailable() == 0
    status = world.db.status
    assert status.replicas == status.ready_replicas == status.updated_replicas == world.db.spec.replicas
    assert status.current_revision == status.update_revision
    assert not world.decision().operations


@settings(max_examples=300, deadline=None)
@given(WORLDS, UPDATE)
def test_an_update_keeps_the_order_and_stays_within_its_limits_whatever_happens_meanwhile(world, events):
    play = Play(world)
    world.settle()
    world.set_image("v2")
    play.play(events)


@settings(max_examples=100, deadline=None)
@given(WORLDS, EVENTS, st.integers(0, 99))
def test_without_users_every_pod_is_replaced_at_most_once(world, events, seed):
    """No oscillation: an update makes every pod anew at most once, and then rests."""
    Play(world).play(events)
    world.set_image("settled")
    world.set_partition(0)
    world.settle()
    world.recover()
    world.settle()
    world.set_image("final")
    made: list[str] = []
    rng = random.Random(seed)
    for _ in range(100):
        decision = world.step()
        made += [op.object.type_url for op in decision.operations if op.verb == Op.CREATE]
        world.run_pods(rng)
    assert sum(url.endswith(".Pod") for url in made) == world.db.spec.replicas
    assert not world.decision().operations
