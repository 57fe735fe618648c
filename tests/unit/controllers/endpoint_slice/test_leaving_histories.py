"""No pod is told to stop while somebody leads traffic to it, and nobody is led to it afterwards: the slices'
controller on old views, proxies that lag, and the leader that asks them, on generated histories."""

from __future__ import annotations

from hypothesis import given, settings
from hypothesis import strategies as st

from h9s._pb import core_pb2, services_pb2
from h9s.apiserver.nodes.endpoint_withdrawals import EndpointWithdrawals
from h9s.controllers.endpoint_slice import packing
from h9s.controllers.endpoint_slice.decide import decide_slices
from tests.unit.controllers.endpoint_slice.endpoint_slice_world import SliceWorld, service, serving_pod

NAME = st.sampled_from(["p0", "p1", "p2"])
PROXY = st.integers(0, 1)
STEPS = st.lists(
    st.one_of(
        st.tuples(st.just("decide"), st.integers(0, 5)),
        st.tuples(st.just("decide"), st.just(0)),
        st.tuples(st.just("come"), NAME),
        st.tuples(st.just("ready"), NAME),
        st.tuples(st.just("unready"), NAME),
        st.tuples(st.just("leave"), NAME),
        st.tuples(st.just("ask"), NAME),
        st.tuples(st.just("apply"), PROXY),
        st.tuples(st.just("apply"), PROXY),
        st.tuples(st.just("lose"), st.none()),
    ),
    max_size=60,
)


class Traffic:
    """Performs steps, and checks after each that no slice leads traffic to a pod that was asked to stop."""

    def __init__(self, *, guarded: bool = True) -> None:
        self.world = SliceWorld()
        self.world.put(service())
        self.tracker = EndpointWithdrawals(silence_seconds=1.0)
        self.guarded = guarded
        #: Up to where each proxy has applied all slices.
        self.applied = [0, 0]
        self.told_to_stop: set[str] = set()
        self._seen = 0
        for number in (0, 1):
            self.apply(number)

    def play(self, steps) -> None:
        for name, argument in steps:
            getattr(self, name)(argument)
            self.follow()
            for revision in self.applied:
                assert not self.led_to(revision) & self.told_to_stop

    def follow(self) -> None:
        """The leader sees every change of a slice, in order."""
        while self._seen < self.world.revision:
            self._seen += 1
            before, now = self.slices(self._seen - 1), self.slices(self._seen)
            for name in before.keys() | now.keys():
                if before.get(name) != now.get(name):
                    self.tracker.update_slice(name, now.get(name), self._seen)

    def slices(self, revision: int) -> dict[str, services_pb2.EndpointSlice]:
        found = self.world.all(services_pb2.EndpointSlice, at=revision)
        return {each.metadata.name: each for each in found}

    def led_to(self, revision: int) -> set[str]:
        """The uids of the pods that a proxy leads to that has applied so much."""
        return {
            endpoint.target_ref.uid
            for each in self.slices(revision).values()
            for endpoint in each.endpoints
            if endpoint.conditions.ready and not endpoint.conditions.terminating
        }

    def find(self, name: str) -> core_pb2.Pod | None:
        return self.world.get(core_pb2.Pod, name)

    # -- steps

    def decide(self, age: int) -> None:
        world = self.world
        decision = decide_slices(world.observe(at=max(1, world.revision - age)))
        operations = decision.operations
        if not self.guarded:
            operations = tuple(op for op in operations if not (op.verb == op.CHECK and op.key.kind == "Pod"))
        world.try_commit(type(decision)(operations))

    def come(self, name: str) -> None:
        if self.find(name) is None:
            self.world.put(serving_pod(name, ready=False))

    def ready(self, name: str) -> None:
        if self.find(name) is not None:
            self.world.make_ready(name)

    def unready(self, name: str) -> None:
        if self.find(name) is not None:
            self.world.make_ready(name, ready=False)

    def leave(self, name: str) -> None:
        if self.find(name) is not None:
            self.world.begin_deletion(name)

    def ask(self, name: str) -> None:
        """Its howbelet asks, and tells it to stop once it may; then it soon is gone."""
        found = self.find(name)
        if found is None or not found.metadata.HasField("deletion_timestamp"):
            return
        uid = found.metadata.uid
        if uid in self.tracker.withdrawn([uid], now=0.5):
            self.told_to_stop.add(uid)
            self.world.remove(found)

    def apply(self, proxy: int) -> None:
        self.applied[proxy] = self.world.revision
        self.tracker.report(str(proxy), self.world.revision, now=0.5)

    def lose(self, _: None) -> None:
        """Another replica leads: it knows the slices as they are, and proxies report to it anew."""
        now = self.slices(self._seen)
        self.tracker = EndpointWithdrawals(silence_seconds=1.0)
        self.tracker.replace_slices(
            (name, each, int(each.metadata.resource_version)) for name, each in now.items()
        )
        for proxy, revision in enumerate(self.applied):
            self.tracker.report(str(proxy), revision, now=0.5)


@settings(max_examples=400, deadline=None)
@given(STEPS)
def test_no_slice_lists_a_terminating_pod_as_ready(steps):
    most, packing.MAX_ENDPOINTS = packing.MAX_ENDPOINTS, 2
    try:
        Traffic().play(steps)
    finally:
        packing.MAX_ENDPOINTS = most


def test_without_checks_a_stale_decision_lists_a_terminating_pod_as_ready():
    steps = [("come", "p0"), ("ready", "p0"), ("leave", "p0"), ("ask", "p0"), ("decide", 2), ("apply", 0)]
    Traffic().play(steps)
    traffic = Traffic(guarded=False)
    try:
        traffic.play(steps)
    except AssertionError:
        return
    raise AssertionError("this history would not show a missing guard")
