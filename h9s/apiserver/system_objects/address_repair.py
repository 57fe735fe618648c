"""Allocates missing addresses and releases orphaned ones, like the repair loops of Kubernetes' apiserver.

Addresses are missing only in objects that were written by a version without allocations, or before there was
a network or a pool. So one pass for each leader, and for each change of the network, is enough.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Iterator
from typing import cast

from h9s._pb import api_pb2, core_pb2, network_pb2, services_pb2
from h9s.api.kinds import ApiObject, Kind, kind_by, kind_of
from h9s.api.network import cluster_network
from h9s.api.network.cluster_network import Ranges, ranges_of
from h9s.api.network.services import (
    has_cluster_ip,
    needs_health_check_port,
    needs_node_ports,
    uses_builtin_load_balancer,
)
from h9s.api.objects import decode, object_key, to_any
from h9s.apiserver.allocations import ALLOCATION, LOAD_BALANCER, required_allocations
from h9s.apiserver.commit.committer import Committer
from h9s.client import operations
from h9s.concurrency.periods import sleep_until_next
from h9s.errors import H9sError, InvalidError
from h9s.store.model import KeyValue
from h9s.store.protocol import Store, View

logger = logging.getLogger(__name__)

_KINDS = (kind_of(services_pb2.Service), kind_of(core_pb2.Node))
_LOOK_SECONDS = 1.0
#: After checking this many objects, a pass lets the event loop run other tasks.
_OBJECTS_PER_TURN = 100


def lacks_addresses(message: ApiObject, ranges: Ranges, uid_of: Callable[[str], str]) -> bool:
    """Return whether a Service or Node lacks an address, or has one whose Allocation it does not own.
    `uid_of` takes the name of an Allocation and returns its owner's uid, or "" if it does not exist."""
    required = required_allocations(message)
    if isinstance(message, core_pb2.Node):
        has_empty_field = not message.spec.pod_cidr
    else:
        spec = cast(services_pb2.Service, message).spec
        uses_pools = uses_builtin_load_balancer(spec) and bool(ranges.load_balancers)
        has_empty_field = (
            (has_cluster_ip(spec) and not spec.cluster_ip)
            or (needs_node_ports(spec) and not all(port.node_port for port in spec.ports))
            or (needs_health_check_port(spec) and not spec.health_check_node_port)
        )
        if not uses_pools:
            required = {name: value for name, value in required.items() if not name.startswith(LOAD_BALANCER)}
    return has_empty_field or any(uid_of(name) != message.metadata.uid for name in required)


class AddressRepair:
    """Repairs the allocations while this replica is the leader."""

    def __init__(self, store: Store, committer: Committer) -> None:
        self._store = store
        self._committer = committer
        #: The term and the network's revision of the last complete pass.
        self._done = (0, 0)

    async def run(self) -> None:
        """Run a pass when it is necessary, until cancelled."""
        while True:
            leadership = self._store.leadership()
            network = self._store.view().get(cluster_network.KEY)
            if leadership.ready and network is not None:
                term_and_revision = (leadership.term, network.mod_revision)
                if term_and_revision != self._done and await self.repair():
                    self._done = term_and_revision
            await sleep_until_next(_LOOK_SECONDS)

    async def repair(self) -> bool:
        """Check all objects once. Return False if the pass has to be repeated."""
        view = self._store.view()
        found = view.get(cluster_network.KEY)
        if found is None:
            return False
        ranges = ranges_of(network_pb2.ClusterNetwork.FromString(found.value))

        def uid_of(name: str) -> str:
            found = view.get(object_key(ALLOCATION, "", name))
            return "" if found is None else _allocation(found).spec.owner.uid

        complete = True
        for kind in _KINDS:
            for number, stored in enumerate(view.scan(kind.key_prefix)):
                if number % _OBJECTS_PER_TURN == 0:
                    await asyncio.sleep(0)
                if lacks_addresses(decode(kind, stored.value, 0), ranges, uid_of):
                    complete &= await self._commit(_update_unchanged(kind, stored))
        for number, stored in enumerate(view.scan(ALLOCATION.key_prefix)):
            if number % _OBJECTS_PER_TURN == 0:
                await asyncio.sleep(0)
            if not _is_claimed(_allocation(stored), view):
                complete &= await self._commit(*_release(stored, view))
        return complete

    async def _commit(self, *wanted: api_pb2.Operation) -> bool:
        """Commit the operations, and return whether they need not be tried again."""
        try:
            await self._committer.commit_own(*wanted)
        except InvalidError as error:
            logger.warning("cannot allocate addresses for an object of an earlier version: %s", error.message)
        except H9sError as error:
            logger.info("the addresses are checked again: %s", error.message)
            return False
        return True


def _update_unchanged(kind: Kind, stored: KeyValue) -> api_pb2.Operation:
    """Return an update without a change: admission allocates what is missing."""
    message = decode(kind, stored.value, stored.mod_revision)
    return api_pb2.Operation(verb=api_pb2.Operation.UPDATE, object=to_any(message))


def _allocation(stored: KeyValue) -> network_pb2.Allocation:
    return network_pb2.Allocation.FromString(stored.value)


def _owner(allocation: network_pb2.Allocation, view: View) -> tuple[Kind, KeyValue | None]:
    owner = allocation.spec.owner
    kind = kind_by(owner.api_version.rpartition("/")[0], owner.kind)
    return kind, view.get(object_key(kind, owner.namespace, owner.name))


def _is_claimed(allocation: network_pb2.Allocation, view: View) -> bool:
    kind, stored = _owner(allocation, view)
    if stored is None:
        return False
    owner = decode(kind, stored.value, 0)
    return (
        owner.metadata.uid == allocation.spec.owner.uid
        and allocation.metadata.name in required_allocations(owner)
    )


def _release(stored: KeyValue, view: View) -> Iterator[api_pb2.Operation]:
    """Yield the operations that delete the allocation if it and its owner have not changed."""
    allocation = _allocation(stored)
    kind, owner = _owner(allocation, view)
    yield operations.delete(allocation, mod_revision=stored.mod_revision)
    named = allocation.spec.owner
    revision = 0 if owner is None else owner.mod_revision
    yield operations.check(kind.message, named.name, named.namespace, mod_revision=revision)
