"""Whatever happens, in whatever order: no resource is given to two pods, and no pod is forgotten."""

from __future__ import annotations

from hypothesis import given, settings
from hypothesis import strategies as st

from h9s._pb import core_pb2
from h9s.placement.filters import rejections
from h9s.placement.node import observed_node
from h9s.placement.pod_requirements import requirements_of
from h9s.placement.state import Binding, SchedulingState
from tests.unit.scheduler.builders import (
    changed,
    node_offering,
    pod_requesting,
    related,
)

NAMES = st.sampled_from("abcdef")
NODES = st.sampled_from(["n1", "n2"])
EVENTS = st.lists(
    st.one_of(
        st.tuples(st.just("create"), NAMES, st.sampled_from(["0", "1", "2"])),
        st.tuples(st.just("remove"), NAMES, st.none()),
        st.tuples(st.just("end"), NAMES, st.none()),
        st.tuples(st.just("node"), NODES, st.tuples(st.sampled_from(["1", "3"]), st.booleans())),
        st.tuples(st.just("remove_node"), NODES, st.none()),
        st.tuples(st.just("round"), st.none(), st.none()),
        st.tuples(st.just("answer"), st.integers(0, 9), st.booleans()),
    ),
    max_size=40,
)


class History:
    """The true cluster, and the state that follows it."""

    def __init__(self) -> None:
        self.state = SchedulingState()
        self.pods: dict[str, core_pb2.Pod] = {}
        self.nodes: dict[str, core_pb2.Node] = {}
        self.under_way: list[Binding] = []
        self.serial = 0

    def play(self, events) -> None:
        for name, *arguments in events:
            getattr(self, name)(*arguments)

    def set_pod(self, name: str, pod: core_pb2.Pod | None) -> None:
        old = self.pods.pop(name, None)
        if pod is not None:
            self.pods[name] = pod
        if old is not None or pod is not None:
            self.state.observe_pod(old, pod)

    def create(self, name: str, cpu: str) -> None:
        if name not in self.pods:
            self.serial += 1
            pod = pod_requesting(name, cpu=cpu)
            pod.metadata.uid = str(self.serial)
            self.set_pod(name, pod)

    def remove(self, name: str, _: None) -> None:
        self.set_pod(name, None)

    def end(self, name: str, _: None) -> None:
        if name in self.pods:
            self.set_pod(name, changed(self.pods[name], lambda pod: setattr(pod.status, "phase", "Failed")))

    def node(self, name: str, what: tuple[str, bool]) -> None:
        cpu, ready = what
        node = node_offering(name, cpu=cpu, ready=ready)
        self.state.observe_node(self.nodes.get(name), node)
        self.nodes[name] = node

    def remove_node(self, name: str, _: None) -> None:
        if name in self.nodes:
            self.state.observe_node(self.nodes.pop(name), None)

    def round(self, *_: None) -> None:
        decided = self.state.schedule()
        for binding in decided.bindings:
            assert self.fits(binding.pod, binding.node)
            self.under_way.append(binding)
        for pod, failure in decided.unschedulable:
            assert [refusal.node for refusal in failure.rejections] == sorted(self.nodes)
            assert pod.metadata.name in self.pods

    def fits(self, pod: core_pb2.Pod, node: core_pb2.Node) -> bool:
        """On the node as it is, beside what is bound and what is under way."""
        name = node.metadata.name
        on_it = [
            other
            for other in self.pods.values()
            if other.spec.node_name == name and other.status.phase != "Failed"
        ]
        on_it += [b.pod for b in self.under_way if b.node.metadata.name == name and self.waits(b.pod)]
        return not rejections(
            requirements_of(pod), observed_node(self.nodes[name], map(requirements_of, on_it))
        )

    def waits(self, pod: core_pb2.Pod) -> bool:
        now = self.pods.get(pod.metadata.name)
        return (
            now is not None
            and now.metadata.uid == pod.metadata.uid
            and not now.spec.node_name
            and now.status.phase != "Failed"
        )

    def answer(self, index: int, succeeds: bool) -> None:
        if not self.under_way:
            return
        pod, node, _ = self.under_way.pop(index % len(self.under_way))
        if not self.waits(pod) or not succeeds:
            self.state.forget_assumed(pod)
            return
        name = pod.metadata.name
        self.set_pod(
            name, changed(self.pods[name], lambda p: setattr(p.spec, "node_name", node.metadata.name))
        )


@settings(max_examples=1000, deadline=None)
@given(EVENTS)
def test_room_is_given_out_once_and_no_pod_is_forgotten(events):
    history = History()
    history.play(events)
    for _ in range(50):
        history.round()
        while history.under_way:
            history.answer(0, True)
        if not history.state.waiting_count:
            break
    for pod in history.pods.values():
        if history.waits(pod):
            assert not any(history.fits(pod, node) for node in history.nodes.values())
    assert history.state.binding_count == 0
    assert history.state.unschedulable_count == sum(map(history.waits, history.pods.values()))


class RelatedHistory(History):
    """Pods that keep apart from those of some app, in a history of the same kind."""

    def create(self, name: str, cpu: str) -> None:
        if name not in self.pods:
            self.serial += 1
            # What it keeps apart from follows from the amount of cpu; it asks for none.
            pod = related(name, apart={"0": "", "1": name, "2": "abcdef"[self.serial % 6]}[cpu])
            pod.spec.containers[0].resources.requests["cpu"] = "0"
            pod.metadata.labels["app"] = "abcdef"[self.serial % 6] if cpu == "0" else name
            pod.metadata.uid = str(self.serial)
            self.set_pod(name, pod)

    def node(self, name: str, what: tuple[str, bool]) -> None:
        cpu, ready = what
        node = node_offering(name, cpu=cpu, ready=ready)
        node.metadata.labels["kubernetes.io/hostname"] = name
        self.state.observe_node(self.nodes.get(name), node)
        self.nodes[name] = node

    def fits(self, pod: core_pb2.Pod, node: core_pb2.Node) -> bool:
        others = [
            other
            for other in [*self.pods.values(), *(b.pod for b in self.under_way if self.waits(b.pod))]
            if other.metadata.uid != pod.metadata.uid
            and node.metadata.name == (other.spec.node_name or self.place_of(other))
            and other.status.phase != "Failed"
        ]
        apart = any(keeps_apart(pod, other) or keeps_apart(other, pod) for other in others)
        return not apart and super().fits(pod, node)

    def place_of(self, pod: core_pb2.Pod) -> str:
        uid = pod.metadata.uid
        under_way = (b.node.metadata.name for b in self.under_way if b.pod.metadata.uid == uid)
        return next(under_way, "")


def keeps_apart(pod: core_pb2.Pod, other: core_pb2.Pod) -> bool:
    terms = pod.spec.affinity.pod_anti_affinity.required_during_scheduling_ignored_during_execution
    return any(term.label_selector.match_labels["app"] == other.metadata.labels["app"] for term in terms)


@settings(max_examples=500, deadline=None)
@given(EVENTS)
def test_pods_that_keep_apart_do_so_whatever_happens_and_wait_no_longer_than_they_must(events):
    history = RelatedHistory()
    history.play(events)
    for _ in range(50):
        history.round()
        while history.under_way:
            history.answer(0, True)
        if not history.state.waiting_count:
            break
    for pod in history.pods.values():
        if history.waits(pod):
            assert not any(history.fits(pod, node) for node in history.nodes.values())
    assert history.state.binding_count == 0
