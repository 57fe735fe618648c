"""DaemonSets on generated histories, with decisions made on old views of the cluster."""

from __future__ import annotations

import random

from hypothesis import given, settings
from hypothesis import strategies as st

from h9s._pb import api_pb2, core_pb2, meta_pb2
from h9s.controllers.daemon_set.nodes import intended_node_of
from tests.unit.controllers.daemon_set_world import BROKEN, DaemonSetWorld, try_commit

Op = api_pb2.Operation

AGE = st.integers(0, 6)
INDEX = st.integers(0, 9)
EVENTS = st.lists(
    st.one_of(
        st.tuples(st.just("decide"), AGE),
        st.tuples(st.just("run"), st.integers(0, 99)),
        st.tuples(st.just("decide"), AGE),
        st.tuples(st.just("run"), st.integers(0, 99)),
        st.tuples(st.just("image"), st.sampled_from(["v1", "v2", "v3", BROKEN])),
        st.tuples(st.just("crash"), INDEX),
        st.tuples(st.just("fail"), INDEX),
        st.tuples(st.just("kill"), INDEX),
        st.tuples(st.just("taint"), st.tuples(INDEX, st.sampled_from(["NoSchedule", "NoExecute", ""]))),
        st.tuples(st.just("node"), st.booleans()),
        st.tuples(st.just("wait"), st.just(10)),
    ),
    max_size=40,
)

#: What happens while an update is under way.
UPDATE = st.lists(
    st.one_of(
        st.tuples(st.just("decide"), st.integers(0, 3)),
        st.tuples(st.just("decide"), st.just(0)),
        st.tuples(st.just("run"), st.integers(0, 99)),
        st.tuples(st.just("crash"), INDEX),
        st.tuples(st.just("image"), st.sampled_from(["v1", "v2", BROKEN])),
    ),
    min_size=4,
    max_size=40,
)


class Play:
    """Performs one event after the other, and checks every commit of the controller."""

    def __init__(self, world: DaemonSetWorld) -> None:
        self.world = world
        self.serial = 0
        foreign = core_pb2.Pod(metadata=meta_pb2.ObjectMeta(name="theirs", labels={"app": "other"}))
        foreign.spec.node_name = "n0"
        world.put(foreign)
        self.first = world.revision

    def play(self, events) -> None:
        for name, argument in events:
            getattr(self, name)(argument)

    def image(self, image: str) -> None:
        self.world.set_image(image)

    def wait(self, seconds: int) -> None:
        self.world.now += seconds

    def run(self, seed: int) -> None:
        self.world.run_pods(random.Random(seed))

    def pick(self, index: int) -> core_pb2.Pod | None:
        own = self.world.own()
        return own[index % len(own)] if own else None

    def crash(self, index: int) -> None:
        pod = self.pick(index)
        # Only what runs can crash: a pending pod that is marked as not ready would never start.
        if pod is not None and pod.status.phase == "Running":
            self.world.crash(pod)

    def fail(self, index: int) -> None:
        pod = self.pick(index)
        if pod is not None and pod.spec.node_name:
            failed = core_pb2.Pod()
            failed.CopyFrom(pod)
            failed.status.phase = "Failed"
            self.world.put(failed)

    def kill(self, index: int) -> None:
        pod = self.pick(index)
        if pod is not None:
            self.world.remove(pod)

    def taint(self, what: tuple[int, str]) -> None:
        index, effect = what
        nodes = [node.metadata.name for node in self.world.all(core_pb2.Node)]
        if nodes and effect:
            self.world.taint(nodes[index % len(nodes)], effect)
        elif nodes:
            self.world.untaint(nodes[index % len(nodes)])

    def node(self, add: bool) -> None:
        nodes = self.world.all(core_pb2.Node)
        if add:
            self.serial += 1
            self.world.add_node(f"new{self.serial}")
        elif nodes:
            node = nodes[-1]
            self.world.remove(node)
            for pod in self.world.own():
                if pod.spec.node_name == node.metadata.name:
                    self.world.remove(pod)

    def decide(self, age: int) -> None:
        world = self.world
        seen = max(self.first, world.revision - age)
        decision = world.decision(at=seen)
        nodes = [node.metadata.name for node in world.all(core_pb2.Node)]
        before = {node: len(world.on(node)) for node in nodes}
        serving = [node for node in world.wanted() if world.serves(node)]
        # A node that the decision could not know of might as well have come just after its commit.
        known = set(world.wanted()) & set(world.wanted(at=seen))
        unavailable = len(known - set(serving))
        if not try_commit(world, decision):
            return
        assert world.get(core_pb2.Pod, "theirs") is not None
        rolling = world.agent.spec.update_strategy.rolling_update
        doubled = [node for node in nodes if before[node] < len(world.on(node)) == 2 and node in serving]
        if doubled and not age:
            surging = sum(len(world.active_on(node)) > 1 for node in nodes if world.serves(node))
            assert surging <= rolling.max_surge.int_value
        for node in nodes:
            if len(world.on(node)) > before[node]:
                assert len(world.on(node)) <= (2 if rolling.max_surge.int_value else 1)
        taken = [node for node in serving if not world.serves(node)]
        if taken and any(node in world.wanted() for node in taken):
            assert unavailable + len(taken) <= rolling.max_unavailable.int_value


WORLDS = st.builds(
    lambda nodes, limits: DaemonSetWorld(nodes, surge=limits[0], unavailable=limits[1]),
    st.integers(0, 4),
    st.sampled_from([(0, 1), (0, 2), (1, 0), (2, 0)]),
)


def heal(world: DaemonSetWorld, image: str) -> None:
    world.set_image(image)
    world.settle()
    world.recover()
    world.settle()


@settings(max_examples=300, deadline=None)
@given(WORLDS, EVENTS)
def test_every_history_ends_with_one_good_pod_on_every_node_that_wants_one(world, events):
    Play(world).play(events)
    for node in world.all(core_pb2.Node):
        world.untaint(node.metadata.name)
    heal(world, "final")
    names = [node.metadata.name for node in world.all(core_pb2.Node)]
    assert world.images() == {name: ["final"] for name in names}
    assert world.unavailable() == 0
    status = world.agent.status
    assert status.desired_number_scheduled == status.number_available == len(names)
    assert status.current_number_scheduled == status.updated_number_scheduled == len(names)
    assert status.number_misscheduled == 0
    assert not world.decision().operations


@settings(max_examples=300, deadline=None)
@given(WORLDS, UPDATE)
def test_an_update_stays_within_its_limits_whatever_happens_meanwhile(world, events):
    play = Play(world)
    world.settle()
    world.set_image("v2")
    play.play(events)


def test_a_node_that_joins_during_a_decision_does_not_hold_it_up_but_the_next():
    world = DaemonSetWorld(2)
    play = Play(world)
    world.settle()
    play.play([("image", "v2"), ("node", True), ("decide", 1), ("decide", 0), ("decide", 0)])
    assert [node for node in world.wanted() if world.serves(node)] == ["n1"]


@settings(max_examples=100, deadline=None)
@given(WORLDS, EVENTS, st.integers(0, 99))
def test_without_users_every_node_gets_one_new_pod_and_no_more(world, events, seed):
    """No oscillation: an update makes one pod on every node, and then rests."""
    Play(world).play(events)
    heal(world, "settled")
    world.set_image("final")
    before = {pod.metadata.uid for pod in world.own()}
    seen: dict[str, str] = {}
    rng = random.Random(seed)
    for _ in range(100):
        world.step()
        seen |= {
            pod.metadata.uid: intended_node_of(pod) for pod in world.own() if pod.metadata.uid not in before
        }
        world.run_pods(rng)
    assert sorted(seen.values()) == sorted(world.wanted())
    assert not world.decision().operations
