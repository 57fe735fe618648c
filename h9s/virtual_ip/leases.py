"""Decides, by the Leases of the cluster, which virtual addresses a machine may take. No I/O.

There are two kinds of Leases. An address's Lease names the machine that holds it, and changes only when
the holder does. A machine's Lease shows that the machine is alive. It renews only this one, however many
addresses it holds.

A machine that takes an address from one that has stopped renewing ends that machine's Lease in the same
transaction. Each transaction names the revisions that it is based on. So if the old holder renews at the
same time, only one of the two succeeds. If the renewal fails, the old holder gives its addresses up.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection
from dataclasses import dataclass

from google.protobuf.timestamp_pb2 import Timestamp

from h9s._pb import coordination_pb2, meta_pb2
from h9s.api.network.virtual_ips import VIRTUAL_IP_LABEL, address_lease, holder_lease
from h9s.client import operations
from h9s.client.election import NAMESPACE
from h9s.client.operations import Operation

#: How long a machine keeps its addresses after it began its last successful renewal, in seconds.
HOLD_SECONDS = 4.25
#: After how long without a renewal another machine may take the addresses. This is over a second more than
#: HOLD_SECONDS, because the kernel removes an address up to a second after the end of its lifetime.
EXPIRY_SECONDS = 5.5


@dataclass(frozen=True)
class _Record:
    """A Lease as it was last seen. `revision` is 0 if it was deleted. `seen_at` is the monotonic time at
    which it changed."""

    revision: int
    holder: str
    seen_at: float


class AddressLeases:
    """What one machine knows of the Leases, and its transactions."""

    def __init__(self, machine: str) -> None:
        self._machine = machine
        #: The Leases of addresses and of machines, by name.
        self._records: dict[str, _Record] = {}

    # -- what the cluster says

    def observe(self, lease: coordination_pb2.Lease, *, now: float) -> bool:
        """Record a changed Lease, and return whether it has another holder. Versions older than the known one
        are ignored."""
        name, holder = lease.metadata.name, lease.spec.holder_identity
        known = self._records.get(name)
        revision = int(lease.metadata.resource_version)
        if known is not None and revision <= known.revision:
            return False
        self._records[name] = _Record(revision, holder, now)
        return known is None or known.holder != holder

    def observe_deletion(self, lease: coordination_pb2.Lease, *, now: float) -> None:
        """Record that a Lease was deleted. `lease` is its last version."""
        known = self._records.get(lease.metadata.name)
        if known is None or known.revision <= int(lease.metadata.resource_version):
            self._records[lease.metadata.name] = _Record(0, "", now)

    # -- what follows from it

    def is_mine(self, address: str) -> bool:
        """Return whether the Leases name this machine as the holder, and it has not lost its own Lease."""
        return self._holder(address_lease(address)) == self._machine == self._holder(self._own)

    def assigned(self) -> set[str]:
        """Return the addresses whose Leases name this machine, whether or not it still holds them."""
        return {address for address, record in self._addresses().items() if record.holder == self._machine}

    def free_at(self, address: str) -> float:
        """Return the monotonic time from which this machine may take the address."""
        record = self._records.get(address_lease(address))
        # Nobody has held the address, or this machine does: it is free at once.
        if record is None or record.holder == self._machine:
            return 0.0
        if not record.revision:
            # The Lease was deleted, and whoever held the address may not know that yet.
            return record.seen_at + EXPIRY_SECONDS
        if not record.holder:
            # The holder has given the address up.
            return record.seen_at
        machine_lease = self._records.get(holder_lease(record.holder))
        if machine_lease is None:
            # The holder's own Lease was never seen, so the time counts from when the address's Lease changed.
            return record.seen_at + EXPIRY_SECONDS
        if machine_lease.revision and not machine_lease.holder:
            # The holder's own Lease was ended.
            return max(record.seen_at, machine_lease.seen_at)
        return machine_lease.seen_at + EXPIRY_SECONDS

    def former_holder(self, address: str) -> str:
        """Return the other machine that a free address's Lease still names, or "" if there is none."""
        holder = self._holder(address_lease(address))
        return "" if holder == self._machine else holder

    def counts(self) -> Counter[str]:
        """Return the number of addresses that each machine holds."""
        return Counter(
            record.holder
            for record in self._addresses().values()
            if record.holder and self._holder(holder_lease(record.holder))
        )

    # -- transactions

    def renew(
        self, *, wall: float, take: Collection[str] = (), give_up: Collection[str] = ()
    ) -> list[Operation]:
        """Return the operations that keep the addresses of this machine, take the free ones in `take`, and
        release those in `give_up`."""
        former = {self.former_holder(address) for address in take} - {""}
        own = self._write(self._own, self._machine, wall=wall)
        # The leader may batch a plain renewal with those of other machines, but only if it is alone in its
        # commit.
        own.renewal = not take and not give_up
        return [
            own,
            *(self._end(holder_lease(machine), wall=wall) for machine in sorted(former)),
            *(self._write(address_lease(address), self._machine, wall=wall) for address in sorted(take)),
            *(self._write(address_lease(address), "", wall=wall) for address in sorted(give_up)),
        ]

    def stop(self, *, wall: float) -> list[Operation]:
        """Return the operations that leave all addresses to others at once. There are none if this machine's
        Lease has ended already."""
        return [self._write(self._own, "", wall=wall)] if self._holder(self._own) else []

    @property
    def _own(self) -> str:
        return holder_lease(self._machine)

    def _holder(self, name: str) -> str:
        record = self._records.get(name)
        return record.holder if record is not None else ""

    def _addresses(self) -> dict[str, _Record]:
        """Return the Leases of addresses, without those of machines, by address."""
        prefix = address_lease("")
        machine_prefix = holder_lease("")
        return {
            name.removeprefix(prefix): record
            for name, record in self._records.items()
            if not name.startswith(machine_prefix)
        }

    def _end(self, name: str, *, wall: float) -> Operation:
        """Return the operation that ends the Lease of a machine, or makes sure that the Lease has not come
        back."""
        if self._holder(name):
            return self._write(name, "", wall=wall)
        record = self._records.get(name)
        revision = record.revision if record is not None else 0
        return operations.check(coordination_pb2.Lease, name, NAMESPACE, mod_revision=revision)

    def _write(self, name: str, holder: str, *, wall: float) -> Operation:
        """Return the operation that gives a Lease this holder, or "" for none. It fails if the Lease has
        changed since it was last seen."""
        # With nanoseconds, each renewal changes the Lease: other machines have to notice it.
        renewed = Timestamp()
        renewed.FromNanoseconds(int(wall * 1e9))
        lease = coordination_pb2.Lease(
            metadata=meta_pb2.ObjectMeta(name=name, namespace=NAMESPACE, labels={VIRTUAL_IP_LABEL: ""}),
            spec=coordination_pb2.LeaseSpec(
                holder_identity=holder, lease_duration_seconds=int(EXPIRY_SECONDS) + 1, renew_time=renewed
            ),
        )
        record = self._records.get(name)
        if record is None or not record.revision:
            return operations.create(lease)
        return operations.update(lease, mod_revision=record.revision)
