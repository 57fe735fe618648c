"""Small worlds of pods, namespaces and policies, and who may talk to whom in them: the bare definition."""

from __future__ import annotations

import ipaddress
from collections.abc import Iterable
from dataclasses import dataclass
from typing import Any

from hypothesis import strategies as st

from h9s._pb import core_pb2, meta_pb2, networking_pb2
from h9s.proxy.policy.state import PolicyState

NODE, OTHER_NODE = "n1", "n2"
OWN_RANGE = ipaddress.IPv4Network("10.0.1.0/24")
OUTSIDE = ("192.168.0.2", "8.8.8.8")
PORTS = (80, 81, 90)
PROTOCOLS = ("TCP", "UDP")
NAMESPACES = ("a", "b", "c")


@dataclass(frozen=True)
class Packet:
    """The first of a connection, on its way through this machine."""

    source: str
    destination: str
    protocol: str
    port: int


# -- what there may be

labels = st.fixed_dictionaries({}, optional={"x": st.sampled_from("12"), "y": st.sampled_from("12")})


def _selector(match: dict[str, str], expressions: list[meta_pb2.LabelSelectorRequirement]) -> Any:
    return meta_pb2.LabelSelector(match_labels=match, match_expressions=expressions)


requirements = st.one_of(
    st.builds(
        lambda key, operator, values: meta_pb2.LabelSelectorRequirement(
            key=key, operator=operator, values=sorted(values)
        ),
        st.sampled_from("xy"),
        st.sampled_from(["In", "NotIn"]),
        st.sets(st.sampled_from("12"), min_size=1),
    ),
    st.builds(
        lambda key, operator: meta_pb2.LabelSelectorRequirement(key=key, operator=operator),
        st.sampled_from("xy"),
        st.sampled_from(["Exists", "DoesNotExist"]),
    ),
)
selectors = st.just(meta_pb2.LabelSelector()) | st.builds(
    _selector, labels, st.lists(requirements, max_size=1)
)

blocks = st.sampled_from(
    [
        ("0.0.0.0/0", ()),
        ("0.0.0.0/0", ("10.0.0.0/8",)),
        ("10.0.0.0/16", ("10.0.1.2/32", "10.0.2.0/24")),
        ("10.0.1.7/30", ()),
        ("10.0.1.0/24", ("10.0.0.0/8",)),
        ("8.8.8.0/24", ("9.0.0.0/8",)),
        ("fd00::/8", ()),
    ]
)


@st.composite
def peers(draw: Any) -> networking_pb2.NetworkPolicyPeer:
    kind = draw(st.sampled_from(["pods", "namespaces", "both", "block"]))
    if kind == "block":
        cidr, but = draw(blocks)
        return networking_pb2.NetworkPolicyPeer(ip_block=networking_pb2.IPBlock(cidr=cidr, **{"except": but}))
    peer = networking_pb2.NetworkPolicyPeer()
    if kind != "namespaces":
        peer.pod_selector.CopyFrom(draw(selectors))
        peer.pod_selector.SetInParent()
    if kind != "pods":
        peer.namespace_selector.CopyFrom(draw(selectors))
        peer.namespace_selector.SetInParent()
    return peer


@st.composite
def policy_ports(draw: Any) -> networking_pb2.NetworkPolicyPort:
    port = networking_pb2.NetworkPolicyPort(protocol=draw(st.sampled_from(["", *PROTOCOLS])))
    kind = draw(st.sampled_from(["all", "number", "range", "name"]))
    if kind in ("number", "range"):
        port.port.int_value = draw(st.sampled_from(PORTS))
    if kind == "range":
        port.end_port = draw(st.integers(port.port.int_value, 91))
    if kind == "name":
        port.port.string_value = draw(st.sampled_from(["http", "dns"]))
    return port


some_peers = st.lists(peers(), max_size=2)
some_ports = st.lists(policy_ports(), max_size=2)
ingress_rules = st.builds(
    lambda found, ports: networking_pb2.NetworkPolicyIngressRule(ports=ports, **{"from": found}),
    some_peers,
    some_ports,
)
egress_rules = st.builds(
    lambda found, ports: networking_pb2.NetworkPolicyEgressRule(ports=ports, to=found), some_peers, some_ports
)


@st.composite
def policies(draw: Any) -> networking_pb2.NetworkPolicy:
    policy = networking_pb2.NetworkPolicy()
    policy.metadata.namespace = draw(st.sampled_from(NAMESPACES[:2]))
    policy.metadata.name = draw(st.sampled_from(["p", "q"]))
    policy.spec.pod_selector.CopyFrom(draw(selectors))
    policy.spec.ingress.extend(draw(st.lists(ingress_rules, max_size=2)))
    policy.spec.egress.extend(draw(st.lists(egress_rules, max_size=2)))
    policy.spec.policy_types.extend(
        draw(st.sampled_from([(), ("Ingress",), ("Egress",), ("Ingress", "Egress")]))
    )
    return policy


@st.composite
def pods(draw: Any) -> core_pb2.Pod:
    """Its name says its address, so that no two have the same; half of them are on this machine."""
    number = draw(st.integers(1, 6))
    pod = core_pb2.Pod()
    pod.metadata.namespace, pod.metadata.name = NAMESPACES[number % 3], f"pod-{number}"
    pod.metadata.labels.update(draw(labels))
    is_local = number > 2
    pod.spec.node_name = NODE if is_local else OTHER_NODE
    container = pod.spec.containers.add(name="main")
    for name, protocol in (("http", "TCP"), ("dns", "UDP"), ("dns", "TCP")):
        if draw(st.booleans()):
            container.ports.add(name=name, protocol=protocol, container_port=draw(st.sampled_from(PORTS)))
    pod.status.phase = draw(st.sampled_from(["Running", "Running", "Pending", "Succeeded"]))
    state = draw(st.sampled_from(["own", "own", "own", "host", "none"]))
    pod.spec.host_network = state == "host"
    if state != "none":
        pod.status.pod_ip = OUTSIDE[0] if state == "host" else f"10.0.{1 if is_local else 2}.{number}"
    return pod


namespaces = st.builds(
    lambda name, found: core_pb2.Namespace(metadata=meta_pb2.ObjectMeta(name=name, labels=found)),
    st.sampled_from(NAMESPACES),
    labels,
)
objects = st.one_of(pods(), pods(), policies(), namespaces)
packets = st.builds(
    Packet,
    *[st.sampled_from([*(f"10.0.1.{n}" for n in range(3, 8)), "10.0.2.1", "10.0.2.2", *OUTSIDE])] * 2,
    st.sampled_from(PROTOCOLS),
    st.sampled_from(PORTS),
)


class PolicyCluster:
    """Objects by kind and name, which a state is told of as well."""

    def __init__(self) -> None:
        self.objects: dict[tuple[type[Any], str, str], Any] = {}

    def set(self, obj: Any, state: PolicyState | None = None) -> None:
        key = (type(obj), obj.metadata.namespace, obj.metadata.name)
        old, self.objects[key] = self.objects.get(key), obj
        if state is not None:
            tell(state, old, obj)

    def delete(self, obj: Any, state: PolicyState | None = None) -> None:
        old = self.objects.pop((type(obj), obj.metadata.namespace, obj.metadata.name), None)
        if state is not None and old is not None:
            tell(state, old, None)

    def all(self, kind: type[Any]) -> list[Any]:
        return [obj for (cls, *_), obj in self.objects.items() if cls is kind]

    def state(self) -> PolicyState:
        """One that learns everything at once."""
        made = PolicyState([NODE])
        made.ranges_changed(frozenset([str(OWN_RANGE)]))
        for obj in self.objects.values():
            tell(made, None, obj)
        return made

    # -- the definition

    def allows(self, packet: Packet) -> bool:
        """Whether this machine has to let it through."""
        source, destination = self.pod_at(packet.source), self.pod_at(packet.destination)
        if source is not None and packet.source == packet.destination:
            return True
        return self._allows(packet, "Egress", source) and self._allows(packet, "Ingress", destination)

    def pod_at(self, address: str) -> core_pb2.Pod | None:
        return next((pod for pod in self._subjects() if pod.status.pod_ip == address), None)

    def _subjects(self) -> Iterable[core_pb2.Pod]:
        """Pods that policies are about: neither ended nor with their host's address."""
        for pod in self.all(core_pb2.Pod):
            if pod.status.phase != "Succeeded" and not pod.spec.host_network:
                yield pod

    def _allows(self, packet: Packet, policy_type: str, pod: core_pb2.Pod | None) -> bool:
        own = packet.source if policy_type == "Egress" else packet.destination
        if pod is None:
            waiting = [p for p in self._subjects() if p.spec.node_name == NODE and not p.status.pod_ip]
            barred = any(self._selecting(p, policy_type) for p in waiting)
            return not (barred and ipaddress.IPv4Address(own) in OWN_RANGE)
        if pod.spec.node_name != NODE:
            return True
        chosen = self._selecting(pod, policy_type)
        return not chosen or any(self._policy_allows(policy, packet, policy_type) for policy in chosen)

    def _selecting(self, pod: core_pb2.Pod, policy_type: str) -> list[networking_pb2.NetworkPolicy]:
        return [
            policy
            for policy in self.all(networking_pb2.NetworkPolicy)
            if policy.metadata.namespace == pod.metadata.namespace
            and policy_type in _types(policy)
            and fits(policy.spec.pod_selector, pod.metadata.labels)
        ]

    def _policy_allows(self, policy: networking_pb2.NetworkPolicy, packet: Packet, policy_type: str) -> bool:
        ingress = policy_type == "Ingress"
        rules: Any = policy.spec.ingress if ingress else policy.spec.egress
        for rule in rules:
            found = getattr(rule, "from") if ingress else rule.to
            other = packet.source if ingress else packet.destination
            if (not found or any(self._is_meant(peer, other, policy) for peer in found)) and (
                not rule.ports or any(self._has_port(port, packet) for port in rule.ports)
            ):
                return True
        return False

    def _is_meant(
        self, peer: networking_pb2.NetworkPolicyPeer, address: str, policy: networking_pb2.NetworkPolicy
    ) -> bool:
        if peer.HasField("ip_block"):
            return _inside(address, peer.ip_block.cidr) and not any(
                _inside(address, hole) for hole in getattr(peer.ip_block, "except")
            )
        pod = self.pod_at(address)
        if pod is None:
            return False
        namespace = pod.metadata.namespace
        if peer.HasField("namespace_selector"):
            known = self.objects.get((core_pb2.Namespace, "", namespace))
            if known is None or not fits(peer.namespace_selector, known.metadata.labels):
                return False
        elif namespace != policy.metadata.namespace:
            return False
        return not peer.HasField("pod_selector") or fits(peer.pod_selector, pod.metadata.labels)

    def _has_port(self, port: networking_pb2.NetworkPolicyPort, packet: Packet) -> bool:
        if (port.protocol or "TCP") != packet.protocol:
            return False
        if not port.HasField("port"):
            return True
        if name := port.port.string_value:
            pod = self.pod_at(packet.destination)
            return pod is not None and any(
                (each.name, each.protocol, each.container_port) == (name, packet.protocol, packet.port)
                for each in pod.spec.containers[0].ports
            )
        last = port.end_port if port.HasField("end_port") else port.port.int_value
        return bool(port.port.int_value <= packet.port <= last)


def tell(state: PolicyState, old: Any, new: Any) -> None:
    """Of a change."""
    obj = old if new is None else new
    if isinstance(obj, core_pb2.Pod):
        state.pod_changed(old, new)
    elif isinstance(obj, core_pb2.Namespace):
        state.namespace_changed(old, new)
    else:
        state.policy_changed(old, new)


def fits(selector: meta_pb2.LabelSelector, has: Any) -> bool:
    """Whether labels meet a selector."""
    for requirement in selector.match_expressions:
        present = requirement.key in has
        among = present and has[requirement.key] in requirement.values
        met = {"In": among, "NotIn": not among, "Exists": present, "DoesNotExist": not present}
        if not met[requirement.operator]:
            return False
    return all(has.get(key) == value for key, value in selector.match_labels.items())


def _types(policy: networking_pb2.NetworkPolicy) -> list[str]:
    if policy.spec.policy_types:
        return list(policy.spec.policy_types)
    return ["Ingress", "Egress"] if policy.spec.egress else ["Ingress"]


def _inside(address: str, cidr: str) -> bool:
    return ipaddress.ip_address(address) in ipaddress.ip_network(cidr, strict=False)
