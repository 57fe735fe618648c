"""The desired contents of the nftables table, and the transactions that create them. No I/O."""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping

from h9s.proxy.nftables.client_chains import client_chains
from h9s.proxy.nftables.service_chains import NO_CHAINS, ServiceChains, affinity_endpoints, chains_of, hairpin
from h9s.proxy.nftables.table import Transaction, base
from h9s.proxy.service_rules import NO_RULES, Changes, Machine, ServiceKey, ServiceRules

#: The elements of a session affinity map: endpoint and remaining seconds, by client.
AffinityMap = Mapping[str, tuple[str, int]]


class DesiredTable:
    """The contents that the table should have after all changes so far."""

    def __init__(self, table: str) -> None:
        self.table = table
        self.machine = Machine()
        self.rules: dict[ServiceKey, ServiceRules] = {}
        self._chains: dict[ServiceKey, ServiceChains] = {}
        #: For each address of an endpoint on this machine: how many Services have it. These addresses are
        #: in the set `hairpin`, which masquerades a connection that a Service sends back to the same pod.
        self._local_addresses: Counter[str] = Counter()
        #: Addresses that the last changes removed from there. A connection that was sent to one just before
        #: still needs the masquerading rule, so the set `hairpin` keeps these addresses until the next
        #: changes.
        self._removed_addresses: set[str] = set()

    def update(self, changes: Changes) -> Transaction:
        """Add changes. Returns the transaction that applies them to an intact table."""
        transaction = Transaction(self.table)
        if changes.machine is not None:
            transaction.machine(self.machine, changes.machine)
            self.machine = changes.machine
        new_addresses: set[str] = set()
        old_addresses: set[str] = set()
        for service, rules in changes.services.items():
            old_rules = self.rules.pop(service, NO_RULES)
            old_chains = self._chains.pop(service, NO_CHAINS)
            for address in rules.local_addresses - old_rules.local_addresses:
                self._local_addresses[address] += 1
                if self._local_addresses[address] == 1:
                    new_addresses.add(address)
            for address in old_rules.local_addresses - rules.local_addresses:
                self._local_addresses[address] -= 1
                if not self._local_addresses[address]:
                    del self._local_addresses[address]
                    old_addresses.add(address)
            chains = NO_CHAINS
            if rules != NO_RULES:
                chains = chains_of(service, rules)
                self.rules[service], self._chains[service] = rules, chains
            transaction.service(old_chains, chains)
        # An address leaves `hairpin` one update late, and only if it has not come back. A new address is
        # added unless it is still in the set.
        removed = self._removed_addresses - self._local_addresses.keys()
        added = new_addresses - old_addresses - self._removed_addresses
        transaction.members("hairpin", hairpin(removed), hairpin(added))
        self._removed_addresses = old_addresses - new_addresses
        return transaction

    def full_ruleset(self, affinities: Mapping[str, AffinityMap]) -> str:
        """Return the commands that create the whole table.

        `affinities` has the session affinity to keep, by the name of the map.
        """
        transaction = Transaction(self.table)
        transaction.machine(Machine(), self.machine)
        for chains in self._chains.values():
            transaction.service(NO_CHAINS, chains)
        transaction.members("hairpin", (), hairpin(self._local_addresses.keys() | self._removed_addresses))
        endpoints = self.affinity_endpoints()
        for name, elements in affinities.items():
            kept = {client: each for client, each in elements.items() if each[0] in endpoints.get(name, ())}
            transaction.affinity(name, kept)
        paths = self.machine.client_paths
        clients = client_chains(self.table, paths, self.machine.pod_range) if paths else ""
        return base(self.table) + clients + transaction.text

    def affinity_endpoints(self, services: set[ServiceKey] | None = None) -> dict[str, set[str]]:
        """Return the valid endpoints in each session affinity map, of all Services or only of `services`."""
        found: dict[str, set[str]] = {}
        chosen = self.rules.keys() if services is None else self.rules.keys() & services
        for service in chosen:
            found.update(affinity_endpoints(service, self.rules[service]))
        return found
