"""EndpointSlices on generated histories, with decisions made on old views of the cluster."""

from __future__ import annotations

import copy

from hypothesis import given, settings
from hypothesis import strategies as st

from h9s._pb import core_pb2, services_pb2
from h9s.controllers.endpoint_slice import packing
from h9s.controllers.endpoint_slice.decide import decide_slices
from tests.unit.controllers.endpoint_slice.endpoint_slice_world import SliceWorld, service, serving_pod

NAMES = [f"p{number}" for number in range(8)]
NAME = st.sampled_from(NAMES)
EVENTS = st.lists(
    st.one_of(
        st.tuples(st.just("decide"), st.integers(0, 6)),
        st.tuples(st.just("decide"), st.just(0)),
        st.tuples(st.just("come"), st.tuples(NAME, st.booleans(), st.sampled_from([80, 81, None]))),
        st.tuples(st.just("ready"), st.tuples(NAME, st.booleans())),
        st.tuples(st.just("leave"), NAME),
        st.tuples(st.just("go"), NAME),
        st.tuples(st.just("end"), NAME),
        st.tuples(st.just("relabel"), st.tuples(NAME, st.sampled_from(["web", "other"]))),
        st.tuples(st.just("ports"), st.lists(st.sampled_from(["http", 8080, 9090]), max_size=2)),
        st.tuples(st.just("selector"), st.sampled_from([{"app": "web"}, {"app": "other"}, {}])),
        st.tuples(st.just("publish"), st.booleans()),
        st.tuples(st.just("renew"), st.none()),
    ),
    max_size=40,
)


class Play:
    """Performs one event after the other."""

    def __init__(self) -> None:
        self.world = SliceWorld()
        self.world.put(service(ports=("http",)))
        self.newly_ready: set[str] = set()

    def play(self, events) -> None:
        for name, argument in events:
            getattr(self, name)(argument)

    def edit(self, name, edit) -> None:
        found = self.world.get(core_pb2.Pod, name)
        if found is not None:
            changed = copy.deepcopy(found)
            edit(changed)
            self.world.put(changed)

    def come(self, argument) -> None:
        name, ready, number = argument
        if self.world.get(core_pb2.Pod, name) is None:
            self.world.put(serving_pod(name, ready=ready, ports={"http": number} if number else None))

    def ready(self, argument) -> None:
        name, ready = argument
        if self.world.get(core_pb2.Pod, name) is not None:
            self.world.make_ready(name, ready)

    def leave(self, name) -> None:
        self.edit(name, lambda found: setattr(found.metadata.deletion_timestamp, "seconds", 1))

    def go(self, name) -> None:
        found = self.world.get(core_pb2.Pod, name)
        if found is not None:
            self.world.remove(found)

    def end(self, name) -> None:
        self.edit(name, lambda found: setattr(found.status, "phase", "Failed"))

    def relabel(self, argument) -> None:
        name, app = argument
        self.edit(name, lambda found: found.metadata.labels.update(app=app))

    def change_service(self, edit) -> None:
        changed = copy.deepcopy(self.world.service())
        edit(changed.spec)
        self.world.put(changed)

    def ports(self, ports) -> None:
        other = service(ports=tuple(ports))

        def edit(spec) -> None:
            del spec.ports[:]
            spec.ports.extend(other.spec.ports)

        self.change_service(edit)

    def selector(self, selector) -> None:
        def edit(spec) -> None:
            spec.selector.clear()
            spec.selector.update(selector)

        self.change_service(edit)

    def publish(self, publish) -> None:
        self.change_service(lambda spec: setattr(spec, "publish_not_ready_addresses", publish))

    def renew(self, _) -> None:
        self.world.remove(self.world.service())
        self.world.put(service(ports=("http",)))

    def decide(self, age) -> None:
        world = self.world
        at = max(1, world.revision - age)
        before = self.ready_pods()
        decision = decide_slices(world.observe(at=at))
        was = {each.metadata.name: each for each in world.kept()}
        if not world.try_commit(decision):
            return
        names = [each.metadata.name for each in world.kept()]
        assert len(names) == len(set(names))
        if age == 0:
            assert self.is_minimal(was)
        publish = world.service().spec.publish_not_ready_addresses
        for uid in self.ready_pods() - before:
            found = next(each for each in world.all(core_pb2.Pod) if each.metadata.uid == uid)
            assert publish or not found.metadata.HasField("deletion_timestamp")

    def ready_pods(self) -> set[str]:
        return {
            endpoint.target_ref.uid
            for each in self.world.kept()
            for endpoint in each.endpoints
            if endpoint.conditions.ready
        }

    def is_minimal(self, was) -> bool:
        """Nothing was written that says the same as before."""
        return all(
            each.metadata.name not in was
            or each == was[each.metadata.name]
            or each.endpoints != was[each.metadata.name].endpoints
            or each.metadata.labels != was[each.metadata.name].metadata.labels
            for each in self.world.kept()
        )


@settings(max_examples=300, deadline=None)
@given(EVENTS, st.integers(1, 3))
def test_after_any_history_the_slices_match_the_pods(events, size):
    play = Play()
    most, packing.MAX_ENDPOINTS = packing.MAX_ENDPOINTS, size
    try:
        play.play(events)
        play.world.settle()
    finally:
        packing.MAX_ENDPOINTS = most
    assert play.world.said() == play.world.defined()
    names = [e.target_ref.uid for each in play.world.kept() for e in each.endpoints]
    assert len(names) == len(set(names)), "nobody is in two slices"
    assert all(0 < len(each.endpoints) <= size for each in play.world.kept())
    told = play.world.get(services_pb2.Endpoints, "web")
    if play.world.service().spec.selector:
        assert told is not None
        ready = {a.target_ref.name for subset in told.subsets for a in subset.addresses}
        shown = {
            said[0]
            for said in play.world.said()
            if said[2] and (play.world.service().spec.publish_not_ready_addresses or not said[4])
        }
        assert ready == shown
