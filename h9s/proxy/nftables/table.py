"""The common part of the nftables table, and transactions that change the table. No I/O.

Only the first packet of a connection passes the chains of the type `nat`. The `dnat-*` chains choose its
endpoint before routing, and the `after-*` chains then record session affinity and masquerade. From then on,
conntrack rewrites all packets of the connection. The chains of the type `filter`, which refuse or drop, see
every packet. `service_chains` describes the maps that these chains look into.

A change takes the kernel 0.3 ms with ten Services and 2 ms with 4,000, since it checks all jumps for loops.
"""

from __future__ import annotations

import ipaddress
from collections import defaultdict
from collections.abc import Iterable, Mapping

from h9s.network.nftables_batch import Batch
from h9s.network.table_replacement import FAMILY, FAMILY_NUMBER
from h9s.proxy.nftables.service_chains import (
    MASQUERADE_OUTSIDE,
    POD_RANGES,
    REFUSE,
    REFUSE_INSIDE,
    Pick,
    Rule,
    ServiceChains,
)
from h9s.proxy.service_rules import Machine

SERVICE_RANGES = "service-ranges"
#: If node ports are open at loopback addresses, the kernel has to route these addresses, and so would accept
#: them from other hosts too. This chain drops such packets.
LOOPBACK_FILTER = "guard-loopback"

_BASE = f"""
table {FAMILY} TABLE {{
  map services {{ type ipv4_addr . inet_proto . inet_service : verdict; }}
  map node-ports {{ type inet_proto . inet_service : verdict; }}
  map other-ports {{ type ipv4_addr : verdict; }}
  map refused {{ type ipv4_addr . inet_proto . inet_service : verdict; }}
  map refused-ports {{ type inet_proto . inet_service : verdict; }}
  map after-tcp {{ type ipv4_addr . inet_service : verdict; }}
  map after-udp {{ type ipv4_addr . inet_service : verdict; }}
  map after-sctp {{ type ipv4_addr . inet_service : verdict; }}
  map after-tcp-ports {{ type inet_service : verdict; }}
  map after-udp-ports {{ type inet_service : verdict; }}
  map after-sctp-ports {{ type inet_service : verdict; }}
  set held {{ type ipv4_addr . inet_service; }}
  set held-ports {{ type inet_service; }}
  set held-addresses {{ type ipv4_addr; }}
  set hairpin {{ type ipv4_addr . ipv4_addr; }}
  set node-addresses {{ type ipv4_addr; }}
  set own-pod-ranges {{ type ipv4_addr; flags interval; }}
  set {POD_RANGES} {{ type ipv4_addr; flags interval; }}
  set {SERVICE_RANGES} {{ type ipv4_addr; flags interval; }}

  chain {REFUSE} {{
    meta l4proto tcp reject with tcp reset
    reject
  }}
  chain {REFUSE_INSIDE} {{
    ip saddr @{POD_RANGES} goto {REFUSE}
    fib saddr type local goto {REFUSE}
    drop
  }}
  chain {MASQUERADE_OUTSIDE} {{
    ip saddr @own-pod-ranges return
    fib saddr type local return
    masquerade
  }}
  chain dnat-services {{
    ip daddr . meta l4proto . th dport vmap @services
    ip daddr @node-addresses meta l4proto . th dport vmap @node-ports
    ip daddr vmap @other-ports
  }}
  chain reject-services {{
    ip daddr . meta l4proto . th dport vmap @refused
    ip daddr @node-addresses meta l4proto . th dport vmap @refused-ports
  }}
  # A new pod refuses connections until its program listens. A client that does not hear of that tries again.
  chain hide-refusals {{
    ct direction original return
    ct status assured return
    meta l4proto tcp ct original ip daddr . ct original proto-dst @held drop
    meta l4proto tcp ct original ip daddr @node-addresses ct original proto-dst @held-ports drop
    ct original ip daddr @held-addresses drop
  }}
  chain reject-unknown {{
    meta l4proto tcp ip daddr @held-addresses drop
    ip daddr @{SERVICE_RANGES} fib daddr type != local goto {REFUSE}
  }}
  chain after-tcp {{
    meta l4proto tcp ct original ip daddr . ct original proto-dst vmap @after-tcp
    meta l4proto tcp ct original ip daddr @node-addresses ct original proto-dst vmap @after-tcp-ports
  }}
  chain after-udp {{
    meta l4proto udp ct original ip daddr . ct original proto-dst vmap @after-udp
    meta l4proto udp ct original ip daddr @node-addresses ct original proto-dst vmap @after-udp-ports
  }}
  chain after-sctp {{
    meta l4proto sctp ct original ip daddr . ct original proto-dst vmap @after-sctp
    meta l4proto sctp ct original ip daddr @node-addresses ct original proto-dst vmap @after-sctp-ports
  }}
  chain after {{
    meta l4proto tcp jump after-tcp
    meta l4proto udp jump after-udp
    meta l4proto sctp jump after-sctp
    ip saddr . ip daddr @hairpin masquerade
    ct original ip daddr @{SERVICE_RANGES} ip saddr 127.0.0.0/8 oifname != "lo" masquerade
    ct original ip daddr @node-addresses ip saddr 127.0.0.0/8 oifname != "lo" masquerade
    ct original ip daddr @{SERVICE_RANGES} ip saddr @{SERVICE_RANGES} oifname != "lo" masquerade
    ct original ip daddr @{SERVICE_RANGES} ip saddr != @{POD_RANGES} goto {MASQUERADE_OUTSIDE}
  }}

  chain {LOOPBACK_FILTER} {{
    type filter hook prerouting priority -300; policy accept;
  }}
  chain reject-prerouting {{
    type filter hook prerouting priority -110; policy accept;
    ct state new goto reject-services
    tcp flags rst ct status dnat goto hide-refusals
  }}
  chain reject-output {{
    type filter hook output priority -110; policy accept;
    ct state new goto reject-services
    tcp flags rst ct status dnat goto hide-refusals
  }}
  # Before the howbelet's host ports, which are open at all addresses of the machine.
  chain dnat-prerouting {{
    type nat hook prerouting priority -101; policy accept;
    goto dnat-services
  }}
  chain dnat-output {{
    type nat hook output priority -101; policy accept;
    goto dnat-services
  }}

  # While a transaction is applied, a packet may still pass old rules, which find nothing in maps that were
  # replaced. When it comes here, the new rules are active.
  chain dnat-prerouting-again {{
    type nat hook prerouting priority -99; policy accept;
    goto dnat-services
  }}
  chain dnat-output-again {{
    type nat hook output priority -99; policy accept;
    goto dnat-services
  }}
  chain after-postrouting-again {{
    type nat hook postrouting priority 101; policy accept;
    ct status dnat goto after
  }}

  chain reject-forward {{
    type filter hook forward priority 0; policy accept;
    ct state new goto reject-unknown
  }}
  chain reject-unknown-output {{
    type filter hook output priority 0; policy accept;
    ct state new goto reject-unknown
  }}
  chain after-postrouting {{
    type nat hook postrouting priority 100; policy accept;
    ct status dnat goto after
  }}
}}
"""


def base(table: str) -> str:
    """Return the commands that create the table without any Service."""
    return _BASE.replace("TABLE", table)


class Transaction:
    """A collection of changes to the table. `change` has them in an order that the kernel accepts."""

    def __init__(self, table: str) -> None:
        self._table = table
        #: The name and the timeout of each new session affinity map.
        self._new_maps: list[tuple[str, int]] = []
        self._new_chains: list[str] = []
        self._changed_chains: list[str] = []
        self._rules: list[tuple[str, tuple[Rule, ...]]] = []
        #: The keys to delete, by the name of their set or map.
        self._removed: defaultdict[str, list[str]] = defaultdict(list)
        #: Keys and verdicts; a verdict is "" in sets.
        self._added: defaultdict[str, list[tuple[str, str]]] = defaultdict(list)
        #: The commands of nft that add elements to session affinity maps.
        self._affinities: list[str] = []
        self._old_chains: list[str] = []
        self._old_maps: list[str] = []
        #: Whether a set of address ranges changes, which a netlink batch cannot express.
        self._has_ranges = False

    def service(self, old: ServiceChains, new: ServiceChains) -> None:
        """Add the changes between the old and the new chains of a Service."""
        self._new_maps += [each for each in new.affinities.items() if each[0] not in old.affinities]
        self._old_maps += [name for name in old.affinities if name not in new.affinities]
        self._old_chains += [name for name in old.chains if name not in new.chains]
        for name, rules in new.chains.items():
            if name not in old.chains:
                self._new_chains.append(name)
            elif rules == old.chains[name]:
                continue
            else:
                self._changed_chains.append(name)
            self._rules.append((name, rules))
        for (name, key), verdict in old.elements.items():
            if new.elements.get((name, key)) != verdict:
                self._removed[name].append(key)
        for (name, key), verdict in new.elements.items():
            if old.elements.get((name, key)) != verdict:
                self._added[name].append((key, verdict))

    def machine(self, old: Machine, new: Machine) -> None:
        """Add the changes between the old and the new addresses of the machine and the cluster."""
        self.members("node-addresses", old.node_addresses, new.node_addresses)
        self._ranges("own-pod-ranges", old.own_pod_ranges, new.own_pod_ranges)
        self._ranges(POD_RANGES, _some(old.pod_range), _some(new.pod_range))
        self._ranges(SERVICE_RANGES, _some(old.service_range), _some(new.service_range))
        if needs_loopback_filter(old) != needs_loopback_filter(new):
            self._changed_chains.append(LOOPBACK_FILTER)
            sides = ("saddr", "daddr") if needs_loopback_filter(new) else ()
            rules = tuple(f'iifname != "lo" ip {side} 127.0.0.0/8 drop' for side in sides)
            self._rules.append((LOOPBACK_FILTER, rules))

    def members(self, name: str, old: Iterable[str], new: Iterable[str]) -> None:
        """Add the changes between the old and the new members of a set."""
        self._removed[name].extend(sorted(set(old) - set(new)))
        self._added[name].extend((key, "") for key in sorted(set(new) - set(old)))

    def affinity(self, name: str, elements: Mapping[str, tuple[str, int]]) -> None:
        """Add elements to a session affinity map: the endpoint and the remaining seconds of each client."""
        if elements:
            listed = ", ".join(
                f"{client} expires {seconds}s : {endpoint}"
                for client, (endpoint, seconds) in elements.items()
            )
            self._affinities.append(f"add element {FAMILY} {self._table} {name} {{ {listed} }}")

    @property
    def change(self) -> str | Batch:
        """The changes as a netlink batch if possible, which is faster, and otherwise as commands of nft."""
        batch = self.batch
        return self.text if batch is None else batch

    @property
    def text(self) -> str:
        """The changes as commands of nft; "" if nothing changes."""
        kind = "type ipv4_addr : ipv4_addr . inet_service; flags dynamic,timeout; size 262144"
        lines = [
            *(f"add map TABLE {name} {{ {kind}; timeout {seconds}s; }}" for name, seconds in self._new_maps),
            *(f"add chain TABLE {name}" for name in self._new_chains),
            *(f"flush chain TABLE {name}" for name in self._changed_chains),
            *(f"add rule TABLE {name} {rule}" for name, rules in self._rules for rule in rules),
            *(f"delete element TABLE {name} {{ {', '.join(k)} }}" for name, k in self._removed.items() if k),
            *(
                f"add element TABLE {name} {{ {', '.join(map(_element, elements))} }}"
                for name, elements in self._added.items()
                if elements
            ),
            *(f"flush chain TABLE {name}" for name in self._old_chains),
            *(f"delete chain TABLE {name}" for name in self._old_chains),
            *(f"delete map TABLE {name}" for name in self._old_maps),
        ]
        own = f"{FAMILY} {self._table}"
        commands = [line.replace("TABLE", own, 1) for line in lines]
        return "".join(f"{line}\n" for line in (*commands, *self._affinities))

    @property
    def batch(self) -> Batch | None:
        """The changes as a netlink batch, or None if a batch cannot express them. It cannot add a rule other
        than a `Pick`, add or delete a map, or change a set of address ranges."""
        rules = [(name, rule) for name, found in self._rules for rule in found]
        picks = [(name, rule) for name, rule in rules if isinstance(rule, Pick)]
        if len(picks) < len(rules) or self._new_maps or self._old_maps or self._has_ranges:
            return None
        batch = Batch(FAMILY_NUMBER, self._table)
        for name in self._new_chains:
            batch.add_chain(name)
        for name in self._changed_chains:
            batch.flush_chain(name)
        for name, pick in picks:
            batch.add_pick(name, pick.protocol, pick.endpoints)
        for name, keys in self._removed.items():
            batch.delete_elements(name, keys)
        for name, elements in self._added.items():
            batch.add_elements(name, elements)
        for name in self._old_chains:
            batch.flush_chain(name)
        for name in self._old_chains:
            batch.delete_chain(name)
        return batch

    def _ranges(self, name: str, old: Iterable[str], new: Iterable[str]) -> None:
        self._has_ranges = self._has_ranges or set(old) != set(new)
        self.members(name, old, new)


def _element(element: tuple[str, str]) -> str:
    key, verdict = element
    return f"{key} : {verdict}" if verdict else key


def needs_loopback_filter(machine: Machine) -> bool:
    """Return whether node ports are open at loopback addresses: then the kernel must route these."""
    return any(ipaddress.IPv4Address(address).is_loopback for address in machine.node_addresses)


def _some(text: str) -> set[str]:
    """Return a set with the text as its only member, or an empty set for ""."""
    return {text} if text else set()
