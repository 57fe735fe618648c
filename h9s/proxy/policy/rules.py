"""Compiles a single NetworkPolicy to nftables rules. No I/O.

Each rule accepts packets; `PolicyState` combines the rules of a pod's policies and drops everything else.
Rules refer to sets of addresses, so that they do not change when pods do:

    AddressSet  the addresses of the pods, on any machine, that a peer's selectors match
    PortSet     address and port of the pods that have a port with a given name
"""

from __future__ import annotations

import hashlib
import ipaddress
from collections import defaultdict
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from typing import Literal, TypeAlias

from h9s._pb import meta_pb2, networking_pb2
from h9s.api.backups.backups import GUARD_MACHINE
from h9s.api.labels import Selector
from h9s.client.informer import Key
from h9s.errors import InvalidError
from h9s.proxy.policy.pods import PodInfo
from h9s.syntax.completion_indexes import merged_runs

Direction: TypeAlias = Literal["ingress", "egress"]
DIRECTIONS: tuple[Direction, ...] = ("ingress", "egress")

_EVERYWHERE = ipaddress.IPv4Network("0.0.0.0/0")
_ALL_PORTS = (0, 65535)


@dataclass(frozen=True, slots=True)
class AddressSet:
    """The addresses of the pods that match `pods`, in the namespaces that match `namespaces`.

    If `namespaces` is None, only the pods in `namespace` count.
    """

    namespace: str
    namespaces: Selector | None
    pods: Selector

    kind = "ipv4_addr"

    @property
    def name(self) -> str:
        """The set's name in the table."""
        return _short("pods", f"{self.namespace}|{self.namespaces}|{self.pods}")

    def keys(self, pod: PodInfo, namespace_labels: Mapping[str, str] | None) -> tuple[str, ...]:
        """Return the set's elements for a pod. `namespace_labels` is None if the namespace does not exist."""
        if self.namespaces is None:
            matches = pod.namespace == self.namespace
        else:
            matches = namespace_labels is not None and self.namespaces.matches(namespace_labels)
        return (pod.address,) if matches and self.pods.matches(pod.labels) else ()


@dataclass(frozen=True, slots=True)
class PortSet:
    """The addresses and numbers of a named port. `protocol` is written as in manifests."""

    protocol: str
    port_name: str

    kind = "ipv4_addr . inet_service"

    @property
    def name(self) -> str:
        """The set's name in the table."""
        return f"named/{self.protocol.lower()}/{self.port_name}"

    def keys(self, pod: PodInfo, _: Mapping[str, str] | None) -> tuple[str, ...]:
        """Return the set's elements for a pod, such as `10.0.0.5 . 8080`. Its namespace does not matter."""
        return tuple(
            f"{pod.address} . {port.number}"
            for port in pod.ports
            if (port.protocol, port.name) == (self.protocol, self.port_name)
        )


NamedSet: TypeAlias = AddressSet | PortSet


@dataclass(frozen=True, slots=True)
class RuleList:
    """A policy's rules for one direction, and the sets that they refer to."""

    rules: tuple[str, ...]
    sets: frozenset[NamedSet]


@dataclass(frozen=True, slots=True)
class Policy:
    """A compiled policy. A direction is None if the policy does not apply to it."""

    key: Key
    pods: Selector
    ingress: RuleList | None
    egress: RuleList | None
    #: Whether the egress rules also apply to connections from its pods to their own machine.
    protects_machine: bool = False

    def rules(self, direction: Direction) -> RuleList | None:
        """Return the rules for a direction."""
        return self.ingress if direction == "ingress" else self.egress

    def chain(self, direction: Direction) -> str:
        """Return the name of the chain with the rules for a direction."""
        name = f"{direction}/{'/'.join(self.key)}"
        return name if len(name) <= 100 else f"{name[:80]}-{_short('', name)}"


def compile_policy(policy: networking_pb2.NetworkPolicy) -> Policy | None:
    """Compile a NetworkPolicy. Return None for an invalid one, which the apiserver would refuse."""
    spec = policy.spec
    namespace = policy.metadata.namespace
    pods = _selector(spec.pod_selector)
    if pods is None:
        return None
    # Without `policyTypes`, Kubernetes' default applies.
    types = set(spec.policy_types) or ({"Ingress", "Egress"} if spec.egress else {"Ingress"})
    ingress = [(getattr(rule, "from"), rule.ports) for rule in spec.ingress]
    egress = [(rule.to, rule.ports) for rule in spec.egress]
    return Policy(
        key=(namespace, policy.metadata.name),
        pods=pods,
        ingress=_rule_list("saddr", namespace, ingress) if "Ingress" in types else None,
        egress=_rule_list("daddr", namespace, egress) if "Egress" in types else None,
        protects_machine=policy.metadata.annotations.get(GUARD_MACHINE) == "true",
    )


def _rule_list(
    side: str,
    namespace: str,
    given: Iterable[
        tuple[Iterable[networking_pb2.NetworkPolicyPeer], Iterable[networking_pb2.NetworkPolicyPort]]
    ],
) -> RuleList:
    """Compile the rules of one direction. `side` is `saddr` or `daddr`: the address that is the peer's."""
    rules: list[str] = []
    sets: set[NamedSet] = set()
    for peers, ports in given:
        peer_matches = _peers(side, namespace, peers, sets)
        ports_matches = _ports(ports, sets)
        rules += [
            " ".join(part for part in (peer, port, "accept") if part)
            for peer in peer_matches
            for port in ports_matches
        ]
    return RuleList(tuple(dict.fromkeys(rules)), frozenset(sets))


def _peers(
    side: str, namespace: str, peers: Iterable[networking_pb2.NetworkPolicyPeer], sets: set[NamedSet]
) -> list[str]:
    """Return expressions for the peers, of which one must match. An empty one always matches.

    The sets that the expressions refer to are added to `sets`.
    """
    peers = list(peers)
    if not peers:
        return [""]
    matches: list[str] = []
    networks: list[ipaddress.IPv4Network] = []
    for peer in peers:
        if peer.HasField("ip_block"):
            networks += _networks(peer.ip_block)
            continue
        pods = _selector(peer.pod_selector)
        namespaces = _selector(peer.namespace_selector) if peer.HasField("namespace_selector") else None
        if pods is None or (namespaces is None and peer.HasField("namespace_selector")):
            # An invalid selector allows nobody.
            continue
        own = "" if peer.HasField("namespace_selector") else namespace
        wanted = AddressSet(own, namespaces, pods)
        sets.add(wanted)
        matches.append(f"ip {side} @{wanted.name}")
    joined = list(ipaddress.collapse_addresses(networks))
    if joined == [_EVERYWHERE]:
        return [""]
    if joined:
        matches.append(f"ip {side} {{ {', '.join(map(str, joined))} }}")
    return matches


def _networks(block: networking_pb2.IPBlock) -> list[ipaddress.IPv4Network]:
    """Return a block without its exceptions. IPv6 is left out: pods do not have it."""
    left = _parse(block.cidr)
    for text in getattr(block, "except"):
        for hole in _parse(text):
            left = [part for network in left for part in _without(network, hole)]
    return left


def _without(network: ipaddress.IPv4Network, hole: ipaddress.IPv4Network) -> list[ipaddress.IPv4Network]:
    if network.subnet_of(hole):
        return []
    return list(network.address_exclude(hole)) if hole.subnet_of(network) else [network]


def _parse(text: str) -> list[ipaddress.IPv4Network]:
    """Return a list with the IPv4 network, which is empty if the text is none."""
    try:
        return [ipaddress.IPv4Network(text, strict=False)]
    except ValueError:
        return []


def _ports(ports: Iterable[networking_pb2.NetworkPolicyPort], sets: set[NamedSet]) -> list[str]:
    """Return expressions for the ports, of which one must match. An empty one always matches.

    The sets that the expressions refer to are added to `sets`.
    """
    ranges: defaultdict[str, list[tuple[int, int]]] = defaultdict(list)
    matches: list[str] = []
    ports = list(ports)
    if not ports:
        return [""]
    for each in ports:
        protocol = each.protocol or "TCP"
        if each.port.WhichOneof("value") == "string_value":
            named = PortSet(protocol, each.port.string_value)
            sets.add(named)
            matches.append(f"ip daddr . {protocol.lower()} dport @{named.name}")
        elif each.HasField("port"):
            first = each.port.int_value
            ranges[protocol].append((first, max(first, each.end_port)))
        else:
            ranges[protocol].append(_ALL_PORTS)
    for protocol, found in ranges.items():
        if _ALL_PORTS in found:
            matches.append(f"meta l4proto {protocol.lower()}")
        else:
            listed = ", ".join(str(a) if a == b else f"{a}-{b}" for a, b in merged_runs(found))
            matches.append(f"{protocol.lower()} dport {{ {listed} }}")
    return matches


def _selector(selector: meta_pb2.LabelSelector) -> Selector | None:
    """Return the selector, or None if it is invalid."""
    try:
        return Selector.from_label_selector(selector)
    except InvalidError:
        return None


def _short(prefix: str, text: str) -> str:
    return f"{prefix}-{hashlib.sha256(text.encode()).hexdigest()[:16]}".lstrip("-")
