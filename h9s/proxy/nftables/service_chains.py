"""The nftables chains and map elements of one Service. No I/O.

Each port of a Service has a chain for each traffic policy, whose rule picks a random endpoint. Verdict maps
select the chain by address and port, so that a packet passes the same few rules however many Services there
are:

    services, node-ports      address and port -> the chain that picks an endpoint
    other-ports               address -> the same for all ports that a Service with h9s.io/all-ports omits
    refused, refused-ports    the same without an endpoint -> reject or drop
    held, held-ports          sets of the TCP frontends whose new connections wait instead of being refused
    held-addresses            the same for all ports of a Service with h9s.io/all-ports
    after-*                   for a connection that has its endpoint: record the session affinity,
                              masquerade so that answers come back through this machine
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass, field
from typing import TypeAlias

from h9s.proxy.service_rules import EndpointAddress, EndpointGroup, Frontend, ServiceKey, ServiceRules

#: Common chains of the table that a Service's elements and chains use.
REFUSE = "refuse"
REFUSE_INSIDE = "refuse-inside"
MASQUERADE_OUTSIDE = "masquerade-outside"
#: A set of the table: the address ranges of pods.
POD_RANGES = "pod-ranges"
#: The chain of `client_chains` that keeps the addresses of clients from outside.
KEEP_OUTSIDE = "keep-outside"
#: The set of `client_chains` with the addresses from which other nodes send.
NODE_SOURCES = "node-sources"
#: The mark of a connection that has entered the cluster at this machine, and keeps its client's address.
ENTERED_HERE = 0x68000000


@dataclass(frozen=True)
class Pick:
    """A rule that picks a random endpoint."""

    protocol: str
    endpoints: tuple[EndpointAddress, ...]

    def __str__(self) -> str:
        """Return the rule in the syntax of `nft`."""
        prefix = f"meta l4proto {self.protocol} dnat ip to"
        if len(self.endpoints) == 1:
            return f"{prefix} {self.endpoints[0].address}:{self.endpoints[0].port}"
        entries = ", ".join(f"{n} : {each.address} . {each.port}" for n, each in enumerate(self.endpoints))
        return f"{prefix} numgen random mod {len(self.endpoints)} map {{ {entries} }}"


#: A string is a rule in the syntax of `nft`.
Rule: TypeAlias = str | Pick


@dataclass(frozen=True)
class ServiceChains:
    """The part of the table for one Service."""

    #: Rules by the name of the chain.
    chains: dict[str, tuple[Rule, ...]] = field(default_factory=dict)
    #: The duration of session affinity, in seconds, by the name of its map.
    affinities: dict[str, int] = field(default_factory=dict)
    #: Verdicts by map and key. In a set, the verdict is "".
    elements: dict[tuple[str, str], str] = field(default_factory=dict)


NO_CHAINS = ServiceChains()


def chains_of(service: ServiceKey, rules: ServiceRules) -> ServiceChains:
    """Return the part of the table for a Service."""
    chains = ServiceChains()
    for frontend in rules.frontends:
        _ChainBuilder(service, frontend, chains).build()
    if rules.other_ports is not None:
        address, endpoints = rules.other_ports
        name = "/".join(("other-ports", *service))
        entries = ", ".join(f"{n} : {endpoint}" for n, endpoint in enumerate(endpoints))
        chains.chains[name] = (f"dnat ip to numgen random mod {len(endpoints)} map {{ {entries} }}",)
        chains.elements["other-ports", address] = f"goto {name}"
    if rules.held_address:
        chains.elements["held-addresses", rules.held_address] = ""
    return chains


def affinity_endpoints(service: ServiceKey, rules: ServiceRules) -> dict[str, set[str]]:
    """Return the valid endpoints in each session affinity map, in the syntax of nft.

    Without endpoints, there is no map.
    """
    found: dict[str, set[str]] = {}
    for frontend in rules.frontends:
        if frontend.affinity_seconds:
            builder = _ChainBuilder(service, frontend, ServiceChains())
            for group in (frontend.internal, frontend.external):
                for endpoint in group.endpoints:
                    found.setdefault(builder.affinity(group), set()).add(
                        f"{endpoint.address} . {endpoint.port}"
                    )
    return found


class _ChainBuilder:
    """A builder that adds the chains and elements of one frontend to those of its Service."""

    def __init__(self, service: ServiceKey, frontend: Frontend, result: ServiceChains) -> None:
        self._frontend = frontend
        self._result = result
        self._protocol = frontend.key.protocol.lower()
        self._name = "/".join((*service, self._protocol, frontend.port_name or "-"))
        #: Whether keeping the client's address needs extra rules. With the policy Local, it is kept
        #: anyway.
        self._keeps_address = frontend.keeps_client_address and frontend.masquerades

    def build(self) -> None:
        frontend = self._frontend
        if frontend.holds_connections:
            self._held_element()
        if not frontend.internal.endpoints and not frontend.external.endpoints:
            self._element("refused", self._without_endpoint())
            return
        entry = self._pick_from(frontend.internal)
        if self._keeps_address or frontend.external != frontend.internal:
            mark = f"ct mark set {ENTERED_HERE} " if self._keeps_address else ""
            entry = self._by_origin("from", entry, mark + (self._pick_from(frontend.external) or "drop"))
        if frontend.source_ranges:
            ranges = ", ".join(frontend.source_ranges)
            name = f"only/{self._name}"
            self._result.chains[name] = (f"ip saddr != {{ {ranges} }} drop", entry)
            entry = f"goto {name}"
        self._element("services", entry)
        afterwards = self._afterwards()
        if afterwards:
            self._after_element(afterwards)

    def affinity(self, group: EndpointGroup) -> str:
        """Return the name of the session affinity map."""
        return f"affinity/{self._frontend.affinity_seconds}/{self._scope(group)}/{self._name}"

    def _without_endpoint(self) -> str:
        """Return the verdict for a new connection that has nowhere to go."""
        if self._frontend.holds_connections:
            # The client repeats its first packet.
            return "drop"
        return f"goto {REFUSE_INSIDE}" if self._frontend.drops_without_endpoint else f"goto {REFUSE}"

    def _pick_from(self, group: EndpointGroup) -> str:
        """Return a verdict that picks one of the endpoints, or "" if there are none."""
        if not group.endpoints:
            return ""
        rules: list[Rule] = [Pick(self._protocol, group.endpoints)]
        if self._frontend.affinity_seconds:
            affinity = self.affinity(group)
            self._result.affinities[affinity] = self._frontend.affinity_seconds
            rules.insert(0, f"meta l4proto {self._protocol} dnat ip to ip saddr map @{affinity}")
        name = f"{self._scope(group)}/{self._name}"
        self._result.chains[name] = tuple(rules)
        return f"goto {name}"

    def _by_origin(self, prefix: str, internal: str, external: str) -> str:
        """Return a verdict that depends on the client: `internal` for pods and this machine, else
        `external`."""
        name = f"{prefix}/{self._name}"
        # Other nodes count as internal clients, and are masqueraded. Otherwise, if the pod were on the
        # client's own machine, the answer would be delivered there and never come back through this one.
        nodes = f"ip saddr @{NODE_SOURCES} {internal}" if self._keeps_address else ""
        rules = (f"ip saddr @{POD_RANGES} {internal}", f"fib saddr type local {internal}", nodes, external)
        self._result.chains[name] = tuple(rule for rule in rules if rule)
        return f"goto {name}"

    def _afterwards(self) -> str:
        """Return the verdict that records the session affinity and masquerades, or "" if neither is
        needed.

        The helpers return `goto` verdicts. They are turned into `jump` where the packet must come back to the
        calling chain for its further rules.
        """
        frontend = self._frontend
        outside = ""
        if frontend.masquerades:
            outside = f"goto {KEEP_OUTSIDE if self._keeps_address else MASQUERADE_OUTSIDE}"
        if not frontend.affinity_seconds:
            return outside.replace("goto", "jump")
        learn = self._learn(frontend.internal)
        if frontend.external != frontend.internal:
            learn = self._by_origin("learn-from", learn, self._learn(frontend.external))
        if not outside:
            return learn.replace("goto", "jump")
        name = f"after/{self._name}"
        self._result.chains[name] = (learn.replace("goto", "jump"), outside)
        return f"jump {name}"

    def _learn(self, group: EndpointGroup) -> str:
        """Return a verdict that records the client's endpoint in the session affinity map."""
        if not group.endpoints:
            return ""
        name = f"learn/{self._scope(group)}/{self._name}"
        endpoint = f"ip daddr . {self._protocol} dport"
        self._result.chains[name] = (f"update @{self.affinity(group)} {{ ip saddr : {endpoint} }}",)
        return f"goto {name}"

    def _element(self, name: str, verdict: str) -> None:
        """Add the frontend to the map `services` or `refused`, or for a node port to that map's
        counterpart."""
        address, _, port = self._frontend.key
        if address:
            self._result.elements[name, f"{address} . {self._protocol} . {port}"] = verdict
        else:
            ports = {"services": "node-ports", "refused": "refused-ports"}[name]
            self._result.elements[ports, f"{self._protocol} . {port}"] = verdict

    def _held_element(self) -> None:
        """Add the frontend to the set `held`, or for a node port to `held-ports`."""
        address, _, port = self._frontend.key
        if address:
            self._result.elements["held", f"{address} . {port}"] = ""
        else:
            self._result.elements["held-ports", f"{port}"] = ""

    def _after_element(self, verdict: str) -> None:
        """Add the frontend to the map that is consulted when a connection has its endpoint."""
        address, _, port = self._frontend.key
        if address:
            self._result.elements[f"after-{self._protocol}", f"{address} . {port}"] = verdict
        else:
            self._result.elements[f"after-{self._protocol}-ports", f"{port}"] = verdict

    def _scope(self, group: EndpointGroup) -> str:
        """Return the word that distinguishes the chains and maps of a frontend's endpoint groups.

        "kept" is for a Service that keeps clients' addresses: it names the endpoints that can see such an
        address, if those are not all.
        """
        if group.only_local:
            return "local"
        return "cluster" if group == self._frontend.internal else "kept"


def hairpin(addresses: Iterable[str]) -> set[str]:
    """Return the elements of the set `hairpin` for these addresses. Each matches a pod's connection that a
    Service has sent back to that pod, which must be masqueraded."""
    return {f"{address} . {address}" for address in addresses}
