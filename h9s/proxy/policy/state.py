"""Computes the nftables rules that enforce NetworkPolicies for the pods of this machine. No I/O.

For the first packet of a connection, the kernel looks up the source address in the map `egress` and the
destination address in the map `ingress`. For a pod that policies select, the map leads to a chain that jumps
to the chain of each of these policies, and then drops. Pods that the same policies select share this chain.
So a new or deleted pod changes only elements of maps and sets, and a changed policy only its own chain. The
table has only policies that select a pod on this machine.

A new pod may have its address before the API shows it. While a policy selects a pod without a known address,
the addresses in this machine's pod ranges that belong to no known pod can neither open nor accept
connections.

A pod of a confined namespace is no peer on a shared network that is not listed for its namespace, whatever
its labels say. So taking a network off the list also acts on the pods that are running.
"""

from __future__ import annotations

import hashlib
from collections import Counter, defaultdict
from collections.abc import Iterable
from dataclasses import replace
from ipaddress import IPv4Network
from typing import TypeAlias

from h9s._pb import core_pb2, networking_pb2
from h9s.api.network.path_probe import probe_address
from h9s.api.stacks.shared_networks import allowed_networks, effective_labels
from h9s.client.informer import Key
from h9s.proxy.policy.pods import PodInfo, pod_info
from h9s.proxy.policy.rules import (
    DIRECTIONS,
    Direction,
    NamedSet,
    Policy,
    RuleList,
    compile_policy,
)
from h9s.proxy.policy.table import PolicyTable

#: The policies that select a pod, sorted by key.
PolicySet: TypeAlias = tuple[Key, ...]


class PolicyState:
    """The objects that policies depend on, and the desired rules, which are in `table`."""

    def __init__(self, nodes: Iterable[str]) -> None:
        """Start without objects, for the `nodes` on this machine."""
        self.table = PolicyTable()
        self._nodes = frozenset(nodes)
        self._pods: dict[Key, PodInfo] = {}
        #: The pods on this machine.
        self._local: dict[Key, PodInfo] = {}
        #: The pods of all machines by address. A new pod may have the address of one that is still listed.
        self._by_address: defaultdict[str, set[Key]] = defaultdict(set)
        #: The labels of each namespace.
        self._namespaces: dict[str, dict[str, str]] = {}
        #: The shared networks that a namespace may join; None, or no entry, if it may join all.
        self._allowed_networks: dict[str, frozenset[str] | None] = {}
        #: The compiled policies, by namespace and key.
        self._policies: dict[str, dict[Key, Policy]] = {}
        #: The address ranges of this machine's pods.
        self._ranges: frozenset[str] = frozenset()
        #: The addresses from which howbelets test the pod network. No pod gets them, and they are never
        #: blocked.
        self._probes: set[str] = set()
        # Reference counts: an address uses a set of policies, which uses its policies, which use named
        # sets. A chain or set is in the table while something uses it.
        self._policies_of: dict[tuple[Direction, str], PolicySet] = {}
        self._policy_set_uses: Counter[tuple[Direction, PolicySet]] = Counter()
        self._policy_uses: Counter[tuple[Direction, Key]] = Counter()
        self._policy_chains: dict[tuple[Direction, Key], tuple[str, RuleList]] = {}
        self._set_uses: Counter[NamedSet] = Counter()
        #: The elements of each named set, by the address of their pod.
        self._members: dict[NamedSet, dict[str, frozenset[str]]] = {}
        # Changes since the table was last updated.
        self._dirty_addresses: set[str] = set()
        self._dirty_policies: set[Key] = set()

    def policy_changed(
        self, old: networking_pb2.NetworkPolicy | None, new: networking_pb2.NetworkPolicy | None
    ) -> None:
        """Note that a NetworkPolicy was created, changed or deleted."""
        obj = old if new is None else new
        if obj is None:
            return
        key = (obj.metadata.namespace, obj.metadata.name)
        policy = None if new is None else compile_policy(new)
        of_namespace = self._policies.setdefault(key[0], {})
        if policy is None:
            of_namespace.pop(key, None)
        else:
            of_namespace[key] = policy
        if not of_namespace:
            del self._policies[key[0]]
        self._dirty_policies.add(key)

    def pod_changed(self, old: core_pb2.Pod | None, new: core_pb2.Pod | None) -> bool:
        """Note that a Pod was created, changed or deleted, and return whether the change matters for
        policies."""
        obj = old if new is None else new
        if obj is None:
            return False
        key = (obj.metadata.namespace, obj.metadata.name)
        before = self._pods.pop(key, None)
        after = None if new is None else pod_info(new)
        if after is not None:
            self._pods[key] = after
        if before == after:
            return False
        self._local.pop(key, None)
        if after is not None and after.node in self._nodes:
            self._local[key] = after
        if before is not None and before.address:
            self._by_address[before.address].discard(key)
            self._dirty_addresses.add(before.address)
        if after is not None and after.address:
            self._by_address[after.address].add(key)
            self._dirty_addresses.add(after.address)
        return True

    def namespace_changed(self, old: core_pb2.Namespace | None, new: core_pb2.Namespace | None) -> None:
        """Note that a Namespace was created, changed or deleted."""
        obj = old if new is None else new
        if obj is None:
            return
        name = obj.metadata.name
        before = self._namespaces.pop(name, None), self._allowed_networks.pop(name, None)
        if new is not None:
            self._namespaces[name] = dict(new.metadata.labels)
            self._allowed_networks[name] = allowed_networks(new.metadata)
        if before != (self._namespaces.get(name), self._allowed_networks.get(name)):
            self._dirty_addresses |= {
                pod.address for pod in self._pods.values() if pod.namespace == name and pod.address
            }

    def ranges_changed(self, ranges: frozenset[str]) -> None:
        """Note the new address ranges of this machine's pods, which must not overlap."""
        for gone in self._ranges - ranges:
            self.table.element("own-pod-ranges", gone, None)
        for new in ranges - self._ranges:
            self.table.element("own-pod-ranges", new, "")
        probes = {str(probe) for one in ranges if (probe := probe_address(IPv4Network(one)))}
        self._dirty_addresses |= probes ^ self._probes
        self._probes = probes
        self._ranges = ranges

    def take_changes(self, table: str) -> str:
        """Return nft's commands for the changes since the last call, or "" if there are none."""
        namespaces = {namespace for namespace, _ in self._dirty_policies}
        affected = {
            pod.address for pod in self._local.values() if pod.namespace in namespaces and pod.address
        }
        for address in sorted(self._dirty_addresses | affected):
            self._update_address(address)
        for key in sorted(self._dirty_policies):
            for direction in DIRECTIONS:
                if self._policy_uses[direction, key]:
                    self._update_policy(direction, key)
        self._update_sets()
        self._block_unknown_addresses()
        for address in self._dirty_addresses:
            if not self._by_address[address]:
                del self._by_address[address]
        self._dirty_addresses = set()
        self._dirty_policies = set()
        return self.table.take_changes(table)

    def selected_policies(self) -> set[Key]:
        """Return the policies that select a pod of this machine, as of the last `take_changes`."""
        return {key for policies in self._policies_of.values() for key in policies}

    def _update_address(self, address: str) -> None:
        """Apply the policies of the pod with this address."""
        # For `table.element`, the value "" puts an element into a set, and None takes it out.
        pods = [self._local[key] for key in self._by_address[address] if key in self._local]
        self.table.element("known-pods", address, "" if pods or address in self._probes else None)
        is_selected = False
        for direction in DIRECTIONS:
            policies = self._selecting(direction, pods)
            is_selected = is_selected or bool(policies)
            before = self._policies_of.pop((direction, address), ())
            if policies:
                self._policies_of[direction, address] = policies
            if before != policies:
                self._use(direction, policies)
                verdict = f"goto {_chain(direction, policies)}" if policies else None
                self.table.element(direction, address, verdict)
                self._release(direction, before)
        # Policies never block a pod's connections to itself.
        self.table.element("same-pod", f"{address} . {address}", "" if is_selected else None)
        self.table.element("guarded-pods", address, "" if self._protects_machine(pods) else None)

    def _protects_machine(self, pods: Iterable[PodInfo]) -> bool:
        """Return whether an egress policy of these pods also limits their connections to this machine."""
        return any(self._policies[key[0]][key].protects_machine for key in self._selecting("egress", pods))

    def _selecting(self, direction: Direction, pods: Iterable[PodInfo]) -> PolicySet:
        """Return the policies that select any of these pods in this direction."""
        found = {
            policy.key
            for pod in pods
            for policy in self._policies.get(pod.namespace, {}).values()
            if policy.rules(direction) is not None and policy.pods.matches(pod.labels)
        }
        return tuple(sorted(found))

    def _use(self, direction: Direction, policies: PolicySet) -> None:
        """Count one more address that these policies select, and add their chains if it is the first."""
        if not policies:
            return
        self._policy_set_uses[direction, policies] += 1
        if self._policy_set_uses[direction, policies] > 1:
            return
        jumps = []
        for key in policies:
            self._policy_uses[direction, key] += 1
            if self._policy_uses[direction, key] == 1:
                self._update_policy(direction, key)
            chain, _ = self._policy_chains[direction, key]
            jumps.append(f"jump {chain}")
        self.table.chain(_chain(direction, policies), (*jumps, "drop"))

    def _release(self, direction: Direction, policies: PolicySet) -> None:
        """Count one address less that these policies select, and remove the chains that are no longer
        used.
        """
        if not policies:
            return
        self._policy_set_uses[direction, policies] -= 1
        if self._policy_set_uses[direction, policies]:
            return
        del self._policy_set_uses[direction, policies]
        self.table.chain(_chain(direction, policies), None)
        for key in policies:
            self._policy_uses[direction, key] -= 1
            if not self._policy_uses[direction, key]:
                del self._policy_uses[direction, key]
                self._update_policy(direction, key)

    def _update_policy(self, direction: Direction, key: Key) -> None:
        """Update a policy's chain; there is none if the policy selects no pod here."""
        old = self._policy_chains.pop((direction, key), None)
        if old is not None:
            self._set_uses.subtract(old[1].sets)
        policy = self._policies.get(key[0], {}).get(key)
        rules = policy.rules(direction) if policy is not None else None
        if policy is None or rules is None or not self._policy_uses[direction, key]:
            if old is not None:
                self.table.chain(old[0], None)
            return
        self._policy_chains[direction, key] = (policy.chain(direction), rules)
        self._set_uses.update(rules.sets)
        self.table.chain(policy.chain(direction), rules.rules)

    def _update_sets(self) -> None:
        # The unary plus removes the sets whose count is 0.
        self._set_uses = +self._set_uses
        for gone in self._members.keys() - self._set_uses.keys():
            del self._members[gone]
            self.table.named_set(gone.name, None)
        for each in self._set_uses:
            if each in self._members:
                self._update_members(each, self._dirty_addresses)
            else:
                self._members[each] = {}
                self.table.named_set(each.name, each.kind)
                self._update_members(each, list(self._by_address))

    def _update_members(self, named_set: NamedSet, addresses: Iterable[str]) -> None:
        members = self._members[named_set]
        for address in addresses:
            now = frozenset(
                member
                for key in self._by_address[address]
                for member in named_set.keys(self._as_peer(key), self._namespaces.get(key[0]))
            )
            before = members.pop(address, frozenset())
            if now:
                members[address] = now
            for gone in before - now:
                self.table.element(named_set.name, gone, None)
            for new in now - before:
                self.table.element(named_set.name, new, "")

    def _as_peer(self, key: Key) -> PodInfo:
        """Return the pod with the labels by which the rules of policies can select it."""
        pod = self._pods[key]
        allowed = self._allowed_networks.get(pod.namespace)
        if allowed is None:
            return pod
        return replace(pod, labels=dict(effective_labels(pod.labels, allowed)))

    def _block_unknown_addresses(self) -> None:
        """Block the unknown addresses of this machine's pod ranges while a policy selects a pod without an
        address."""
        waiting = [pod for pod in self._local.values() if not pod.address]
        for direction in DIRECTIONS:
            must_block = bool(self._selecting(direction, waiting))
            self.table.chain(f"unknown-{direction}", ("drop",) if must_block else ())
        self.table.chain("unknown-to-machine", ("drop",) if self._protects_machine(waiting) else ())


def _chain(direction: Direction, policies: PolicySet) -> str:
    """Return the name of the chain for the pods that these policies select."""
    text = " ".join("/".join(key) for key in policies)
    return f"{direction}-pods-{hashlib.sha256(text.encode()).hexdigest()[:16]}"
