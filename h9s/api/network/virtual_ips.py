"""The Leases that say which machine holds which virtual address.

Each address has one, and so has each machine that holds any.
"""

from __future__ import annotations

from collections.abc import Iterable

from h9s._pb import coordination_pb2

#: The label of these Leases.
VIRTUAL_IP_LABEL = "h9s.io/virtual-ip"
#: How their names begin. Every node may write the Leases with this prefix.
LEASE_PREFIX = "virtual-ip-"
#: Label of nodes whose addresses are not used by load balancers.
EXCLUDED_LABEL = "node.kubernetes.io/exclude-from-external-load-balancers"


def address_lease(address: str) -> str:
    """Return the name of an address's Lease. Its holder is a machine."""
    return f"{LEASE_PREFIX}{address}"


def holder_lease(machine: str) -> str:
    """Return the name of the Lease that a machine renews while it holds addresses."""
    return f"{LEASE_PREFIX}holder-{machine}"


def held_addresses(leases: Iterable[coordination_pb2.Lease]) -> dict[str, str]:
    """Return the machine that holds each address, sorted. A machine without a Lease of its own holds none."""
    holders = {lease.metadata.name: lease.spec.holder_identity for lease in leases}
    return {
        name.removeprefix(LEASE_PREFIX): machine
        for name, machine in sorted(holders.items())
        if name != holder_lease(machine) and holders.get(holder_lease(machine)) == machine
    }
