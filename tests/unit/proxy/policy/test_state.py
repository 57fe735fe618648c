"""What the kernel is told comes to what policies mean, and to the same whichever way it came about."""

from __future__ import annotations

import ipaddress
import re
from typing import Any

from hypothesis import given, settings
from hypothesis import strategies as st

from h9s._pb import core_pb2, meta_pb2, networking_pb2
from h9s.proxy.policy.rules import compile_policy
from h9s.proxy.policy.state import PolicyState
from h9s.proxy.policy.table import PolicyTable
from tests.unit.proxy.policy.worlds import NODE, OWN_RANGE, Packet, PolicyCluster, objects, packets


class Kernel:
    """Does with a packet what nftables would: for as much of its language as the rules use."""

    def __init__(self, contents: PolicyTable) -> None:
        self._contents = contents

    def passes(self, packet: Packet) -> bool:
        return all(self._check(packet, *each) for each in (("egress", True), ("ingress", False)))

    def _check(self, packet: Packet, direction: str, is_source: bool) -> bool:
        own = packet.source if is_source else packet.destination
        held = self._contents.elements
        if f"{packet.source} . {packet.destination}" in held["same-pod"]:
            return True
        if verdict := held[direction].get(own):
            # A chain that ends without a verdict lets through, as the kernel's hook does.
            return self._run(verdict.removeprefix("goto "), packet) != "drop"
        in_range = any(ipaddress.ip_address(own) in ipaddress.ip_network(r) for r in held["own-pod-ranges"])
        if in_range and own not in held["known-pods"]:
            return self._run(f"unknown-{direction}", packet) != "drop"
        return True

    def _run(self, chain: str, packet: Packet) -> str:
        for rule in self._contents.chains[chain]:
            if rule.startswith("jump "):
                found = self._run(rule.removeprefix("jump "), packet)
            else:
                found = self._rule(rule, packet)
            if found:
                return found
        return ""

    def _rule(self, rule: str, packet: Packet) -> str:
        """A verdict, or "" where it does not fit."""
        fields = {
            "ip saddr": packet.source,
            "ip daddr": packet.destination,
            "meta l4proto": packet.protocol.lower(),
        }
        fields[f"{packet.protocol.lower()} dport"] = str(packet.port)
        *conditions, verdict = re.findall(
            r"(?:ip [sd]addr(?: \. \w+ dport)?|\w+ dport|meta l4proto) (?:\{[^}]*\}|\S+)|accept|drop", rule
        )
        assert " ".join([*conditions, verdict]) == rule
        for condition in conditions:
            parts = re.fullmatch(r"(.*?) (\{.*\}|[^ ]+)", condition)
            assert parts
            keys = parts[1].split(" . ")
            if not fields.keys() >= set(keys) or not self._holds(
                " . ".join(fields[key] for key in keys), parts[2]
            ):
                return ""
        return str(verdict)

    def _holds(self, actual: str, value: str) -> bool:
        if value.startswith("@"):
            assert value[1:] in self._contents.sets
            return actual in self._contents.elements[value[1:]]
        return any(_covers(each.strip(), actual) for each in value.strip("{} ").split(","))


def _covers(written: str, actual: str) -> bool:
    if "/" in written:
        return ipaddress.ip_address(actual) in ipaddress.ip_network(written)
    if "-" in written:
        first, last = written.split("-")
        return int(first) <= int(actual) <= int(last)
    return written == actual


def nothing_empty(contents: PolicyTable) -> Any:
    return contents.chains, contents.sets, {name: held for name, held in contents.elements.items() if held}


@given(st.lists(objects, min_size=4, max_size=14), st.lists(packets, min_size=20, max_size=40))
@settings(max_examples=150, deadline=None)
def test_the_rules_accept_exactly_what_the_policies_allow(found, sent):
    world = PolicyCluster()
    for obj in found:
        world.set(obj)
    state = world.state()
    state.take_changes("t")
    kernel = Kernel(state.table)
    for packet in sent:
        assert kernel.passes(packet) == world.allows(packet), packet


@given(
    st.lists(st.tuples(objects, st.sampled_from(["set", "set", "delete"]), st.booleans()), max_size=25),
)
@settings(max_examples=120, deadline=None)
def test_incremental_changes_lead_to_the_same_table(history):
    world, state = PolicyCluster(), PolicyState([NODE])
    state.ranges_changed(frozenset([str(OWN_RANGE)]))
    for obj, verb, takes in history:
        (world.set if verb == "set" else world.delete)(obj, state)
        if takes:
            state.take_changes("t")
    state.take_changes("t")
    at_once = world.state()
    at_once.take_changes("t")
    assert nothing_empty(state.table) == nothing_empty(at_once.table)
    assert state.take_changes("t") == ""


def test_adjacent_port_ranges_are_merged():
    policy = networking_pb2.NetworkPolicy()
    rule = policy.spec.ingress.add()
    for first, last in ((80, 88), (90, 90), (85, 86), (91, 95)):
        port = rule.ports.add(end_port=last)
        port.port.int_value = first
    compiled = compile_policy(policy)
    assert compiled is not None
    assert compiled.ingress is not None
    assert compiled.ingress.rules == ("tcp dport { 80-88, 90-95 } accept",)


def test_a_changed_namespace_label_affects_its_pods():
    world = PolicyCluster()
    for name, number in (("a", 3), ("b", 4)):
        pod = core_pb2.Pod(metadata=meta_pb2.ObjectMeta(namespace=name, name=f"p{number}"))
        pod.spec.node_name, pod.status.phase, pod.status.pod_ip = NODE, "Running", f"10.0.1.{number}"
        world.set(pod)
    policy = networking_pb2.NetworkPolicy(metadata=meta_pb2.ObjectMeta(namespace="a", name="p"))
    peer = getattr(policy.spec.ingress.add(), "from").add()
    peer.namespace_selector.match_labels["x"] = "1"
    world.set(policy)
    state = world.state()
    asked = Packet("10.0.1.4", "10.0.1.3", "TCP", 80)
    for labels, passes in (({"x": "2"}, False), ({"x": "1"}, True), ({}, False)):
        world.set(core_pb2.Namespace(metadata=meta_pb2.ObjectMeta(name="b", labels=labels)), state)
        state.take_changes("t")
        assert Kernel(state.table).passes(asked) is passes


def test_a_running_pod_of_a_confined_namespace_is_on_a_shared_network_only_while_that_is_listed():
    member = {"shared-network.h9s.io/data-backend": "true"}
    world = PolicyCluster()
    for name, number in (("a", 3), ("b", 4)):
        pod = core_pb2.Pod(metadata=meta_pb2.ObjectMeta(namespace=name, name="p", labels=member))
        pod.spec.node_name, pod.status.phase, pod.status.pod_ip = NODE, "Running", f"10.0.1.{number}"
        world.set(pod)
    # This is the policy of a service whose only network is shared and internal.
    policy = networking_pb2.NetworkPolicy(metadata=meta_pb2.ObjectMeta(namespace="a", name="db"))
    for peer in (getattr(policy.spec.ingress.add(), "from").add(), policy.spec.egress.add().to.add()):
        peer.namespace_selector.SetInParent()
        peer.pod_selector.match_labels.update(member)
    world.set(policy)
    state = world.state()
    to_database, from_database = (
        Packet("10.0.1.4", "10.0.1.3", "TCP", 80),
        Packet("10.0.1.3", "10.0.1.4", "TCP", 80),
    )
    for confined, listed, passes in (
        ("false", "", True),
        ("true", "", False),
        ("true", "other,data_backend", True),
        ("true", "other", False),
        # An earlier version has confined it, and the upgrade has not ended.
        ("true", None, True),
    ):
        metadata = meta_pb2.ObjectMeta(name="b", labels={"h9s.io/confined": confined})
        if listed is not None:
            metadata.annotations["h9s.io/shared-networks"] = listed
        world.set(core_pb2.Namespace(metadata=metadata), state)
        state.take_changes("t")
        assert Kernel(state.table).passes(to_database) is passes, listed
        assert Kernel(state.table).passes(from_database) is passes, listed


def test_nothing_is_remembered_of_a_namespace_that_is_empty():
    world, state = PolicyCluster(), PolicyState([NODE])
    metadata = meta_pb2.ObjectMeta(namespace="preview-17", name="p")
    pod = core_pb2.Pod(metadata=metadata)
    pod.spec.node_name, pod.status.phase, pod.status.pod_ip = NODE, "Running", "10.0.1.3"
    for change, is_known in ((world.set, True), (world.delete, False)):
        for obj in (networking_pb2.NetworkPolicy(metadata=metadata), pod):
            change(obj, state)
            state.take_changes("t")
        assert ("preview-17" in repr(vars(state))) is is_known
