"""The contents of the nftables table for NetworkPolicies, and the commands that change it. No I/O.

`policy.state` fills in the maps, sets and empty chains of the common part, `_BASE`:

    ingress, egress    a pod's address -> the verdict that applies its policies
    same-pod           the connections of a pod to itself, which no policy blocks
    guarded-pods       the pods whose egress policies also apply to connections to this machine
    known-pods         the addresses on this machine that the proxy has learned of
    unknown-*          for the other addresses in this machine's pod ranges. They drop packets while a pod
                       that a policy selects has no known address yet, and are empty otherwise.
"""

from __future__ import annotations

from collections import defaultdict
from typing import TypeVar

from h9s.network.table_replacement import FAMILY

V = TypeVar("V")
K = TypeVar("K")

_BASE = """
table FAMILY TABLE {
  map ingress { type ipv4_addr : verdict; }
  map egress { type ipv4_addr : verdict; }
  set same-pod { type ipv4_addr . ipv4_addr; }
  set guarded-pods { type ipv4_addr; }
  set known-pods { type ipv4_addr; }
  set own-pod-ranges { type ipv4_addr; flags interval; }

  chain unknown-ingress { }
  chain unknown-egress { }
  chain unknown-to-machine { }

  chain from-pods {
    ct state established,related accept
    ip saddr . ip daddr @same-pod accept
    ip saddr vmap @egress
    ip saddr @own-pod-ranges ip saddr != @known-pods jump unknown-egress
  }
  chain to-pods {
    ct state established,related accept
    ip saddr . ip daddr @same-pod accept
    ip daddr vmap @ingress
    ip daddr @own-pod-ranges ip daddr != @known-pods jump unknown-ingress
  }
  chain to-machine {
    ct state established,related accept
    iif "lo" accept
    udp dport 53 accept
    tcp dport 53 accept
    ip saddr @guarded-pods ip saddr vmap @egress
    ip saddr @own-pod-ranges ip saddr != @known-pods jump unknown-to-machine
  }

  chain check-egress {
    type filter hook forward priority 10; policy accept;
    goto from-pods
  }
  chain check-ingress {
    type filter hook forward priority 11; policy accept;
    goto to-pods
  }
  chain check-machine {
    type filter hook input priority 10; policy accept;
    goto to-machine
  }

  # While a transaction is applied, a packet may pass half of the old rules and half of the new ones, and get
  # through although both forbid it. When it comes here, the new rules are active and check it again.
  chain check-egress-again {
    type filter hook forward priority 12; policy accept;
    goto from-pods
  }
  chain check-ingress-again {
    type filter hook forward priority 13; policy accept;
    goto to-pods
  }
  chain check-machine-again {
    type filter hook input priority 12; policy accept;
    goto to-machine
  }
}
"""


class PolicyTable:
    """The chains, sets and elements beside the common part, and the changes since the last `take_changes`."""

    def __init__(self) -> None:
        self.chains: dict[str, tuple[str, ...]] = {}
        #: Types by name.
        self.sets: dict[str, str] = {}
        #: The elements of sets and maps: verdicts by key, "" in sets.
        self.elements: defaultdict[str, dict[str, str]] = defaultdict(dict)
        # The values at the last `take_changes`, for everything that was set since.
        self._old_chains: dict[str, tuple[str, ...] | None] = {}
        self._old_sets: dict[str, str | None] = {}
        self._old_elements: dict[tuple[str, str], str | None] = {}

    def chain(self, name: str, rules: tuple[str, ...] | None) -> None:
        """Set the rules of a chain; None deletes it."""
        self._old_chains.setdefault(name, self.chains.get(name))
        _set_or_delete(self.chains, name, rules)

    def named_set(self, name: str, kind: str | None) -> None:
        """Create an empty set whose elements have the nftables type `kind`. None deletes the set."""
        self._old_sets.setdefault(name, self.sets.get(name))
        _set_or_delete(self.sets, name, kind)
        for key in [*self.elements.pop(name, ())]:
            self._old_elements.pop((name, key), None)

    def element(self, name: str, key: str, value: str | None) -> None:
        """Add an element to a set (value "") or a map (value: its verdict); None deletes it."""
        self._old_elements.setdefault((name, key), self.elements[name].get(key))
        _set_or_delete(self.elements[name], key, value)

    def take_changes(self, table: str) -> str:
        """Return the commands for the changes since the last call, or "" if there are none."""
        full_name = f"{FAMILY} {table}"
        creations: list[str] = []
        set_deletions: list[str] = []
        flushes: list[str] = []
        for name, old_kind in self._old_sets.items():
            kind = self.sets.get(name)
            if kind is not None and old_kind is None:
                creations.append(f"add set {full_name} {name} {{ type {kind}; }}")
            elif kind is None and old_kind is not None:
                set_deletions.append(f"delete set {full_name} {name}")
        rules: list[str] = []
        chain_deletions: list[str] = []
        for name, old_rules in self._old_chains.items():
            now = self.chains.get(name)
            if now == old_rules:
                continue
            if now is None:
                flushes.append(f"flush chain {full_name} {name}")
                chain_deletions.append(f"delete chain {full_name} {name}")
                continue
            if old_rules is None:
                creations.append(f"add chain {full_name} {name}")
            else:
                rules.append(f"flush chain {full_name} {name}")
            rules += [f"add rule {full_name} {name} {rule}" for rule in now]
        # Create sets and chains before anything refers to them, and delete them when nothing does any more.
        lines = [
            *creations,
            *rules,
            *self._changed_elements(full_name),
            *flushes,
            *chain_deletions,
            *set_deletions,
        ]
        self._old_chains, self._old_sets, self._old_elements = {}, {}, {}
        return _text(lines)

    def full_ruleset(self, table: str) -> str:
        """Return the commands that create the whole table."""
        full_name = f"{FAMILY} {table}"
        base = _BASE.replace("TABLE", table).replace("FAMILY", FAMILY)
        lines = [f"add set {full_name} {name} {{ type {kind}; }}" for name, kind in self.sets.items()]
        lines += [f"add chain {full_name} {name}" for name in self.chains]
        lines += [
            f"add rule {full_name} {name} {rule}" for name, rules in self.chains.items() for rule in rules
        ]
        added = {name: [_entry(*each) for each in held.items()] for name, held in self.elements.items()}
        lines += _commands("add", full_name, added)
        return base + _text(lines)

    def _changed_elements(self, full_name: str) -> list[str]:
        removed: defaultdict[str, list[str]] = defaultdict(list)
        added: defaultdict[str, list[str]] = defaultdict(list)
        for (name, key), old in self._old_elements.items():
            now = self.elements[name].get(key)
            if old is not None and now != old:
                removed[name].append(key)
            if now is not None and now != old:
                added[name].append(_entry(key, now))
        return _commands("delete", full_name, removed) + _commands("add", full_name, added)


def _commands(verb: str, full_name: str, elements: dict[str, list[str]]) -> list[str]:
    return [
        f"{verb} element {full_name} {name} {{ {', '.join(keys)} }}"
        for name, keys in elements.items()
        if keys
    ]


def _entry(key: str, verdict: str) -> str:
    return f"{key} : {verdict}" if verdict else key


def _text(lines: list[str]) -> str:
    return "".join(f"{line}\n" for line in lines)


def _set_or_delete(values: dict[K, V], key: K, value: V | None) -> None:
    if value is None:
        values.pop(key, None)
    else:
        values[key] = value
