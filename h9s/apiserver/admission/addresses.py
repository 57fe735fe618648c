"""Allocates cluster IPs, node ports, load balancer IPs and pod CIDRs.

That happens in the transaction that stores the Service or Node which owns them. An Allocation object with the
name of an address, port or range says who owns it. Allocating creates that object, so two transactions that
allocate the same address cannot both be applied. Where the owner does not ask for a certain address, free
ones are tried in random order, so the cost does not grow with the number of allocations. An address is
released in the transaction in which its owner gives it up.

Nothing is allocated before the ClusterNetwork exists. The leader creates it first;
`system_objects.address_repair` then allocates for objects that were stored before.
"""

from __future__ import annotations

import random
from collections.abc import Callable, Iterable, Sequence
from math import gcd
from typing import cast

from google.protobuf.timestamp_pb2 import Timestamp

from h9s._pb import core_pb2, network_pb2, services_pb2
from h9s.api.kinds import ApiObject, kind_of
from h9s.api.network import cluster_network
from h9s.api.network.cluster_network import CLUSTER_NETWORK, Ranges, address, number_of, ranges_of
from h9s.api.network.services import (
    CHOSEN_ADDRESS,
    has_chosen_address,
    has_cluster_ip,
    keep_allocated,
    keep_load_balancer_address,
    needs_health_check_port,
    needs_node_ports,
    set_chosen_address,
    uses_builtin_load_balancer,
)
from h9s.api.objects import encode
from h9s.apiserver import errors
from h9s.apiserver.allocations import (
    ALLOCATION,
    CLUSTER_IP,
    LOAD_BALANCER,
    NODE_PORT,
    POD_CIDR,
    allocation_name,
    is_owned_by,
    new_allocation,
    owner_text,
    required_allocations,
)
from h9s.apiserver.commit.object_metadata import new_uid, warning_event
from h9s.apiserver.commit.read_write_set import ReadWriteSet
from h9s.errors import FieldError

#: How many addresses are tried in the search for a free one. The search needs a limit, because the leader
#: does nothing else meanwhile. Most ranges are smaller than this. A larger range is nearly exhausted if none
#: of so many addresses is free.
_MAX_ATTEMPTS = 8192
#: The reason of the event about a node without a pod CIDR.
CIDR_NOT_AVAILABLE = "CIDRNotAvailable"
_EVENT = kind_of(core_pb2.Event)
_Owner = services_pb2.Service | core_pb2.Node


class Addresses:
    """The allocations of one transaction.

    `keys` holds what the transaction reads and writes. Setting a key's `value` writes it, and None deletes
    it. In all methods, `index` is the position in the Commit of the operation that the work is done for.
    """

    def __init__(self, keys: ReadWriteSet, *, now: Timestamp, rng: random.Random) -> None:
        self._keys = keys
        self._now = now
        self._rng = rng

    def keep(self, new: ApiObject, old: ApiObject) -> None:
        """Keep the allocated addresses of `old` where `new` has none, in place."""
        if isinstance(new, services_pb2.Service) and isinstance(old, services_pb2.Service):
            keep_allocated(new.spec, old.spec)
            keep_load_balancer_address(new, old)
        elif isinstance(new, core_pb2.Node) and isinstance(old, core_pb2.Node) and not new.spec.pod_cidr:
            new.spec.pod_cidr = old.spec.pod_cidr
            new.spec.pod_cidrs[:] = old.spec.pod_cidrs

    def allocate(self, new: ApiObject, old: ApiObject | None, index: int) -> None:
        """Allocate what a valid object needs, in place, and release what it gives up.

        Raises InvalidError if it asks for an address that is not available, or if none is free.
        """
        if not isinstance(new, services_pb2.Service | core_pb2.Node):
            return
        if old is not None:
            self._release(old, required_allocations(new), index)
        elif isinstance(new, services_pb2.Service):
            # An address in a new Service is its author's, also if the manifest is an export with this note.
            new.metadata.annotations.pop(CHOSEN_ADDRESS, None)
        key = self._keys.read_object(CLUSTER_NETWORK, "", cluster_network.NAME, index)
        network = cast("network_pb2.ClusterNetwork | None", key.decode(CLUSTER_NETWORK))
        if network is None:
            return
        allocator = _Allocator(self._keys, new, old, ranges_of(network), index, self._now, self._rng)
        if isinstance(new, core_pb2.Node):
            allocator.allocate_for_node(new)
            if not new.spec.pod_cidr:
                self._report_no_pod_cidr(new, index)
        else:
            allocator.allocate_for_service(new)
        if allocator.field_errors:
            raise errors.invalid(kind_of(new), new.metadata.name, allocator.field_errors)

    def _report_no_pod_cidr(self, node: core_pb2.Node, index: int) -> None:
        """Write an event that no pod CIDR is free for the node, unless there is one already."""
        message = "no free range for the node's pods was found in the cluster's podCIDR"
        # A name has at most 253 characters, and must not begin with a dot or a dash.
        name = f"{node.metadata.name}.no-range"[-253:].lstrip(".-")
        event = warning_event(
            node, CIDR_NOT_AVAILABLE, message, name=name, uid=new_uid(self._rng), now=self._now
        )
        key = self._keys.read_object(_EVENT, event.metadata.namespace, name, index)
        if key.value is None:
            key.value = encode(event)

    def release(self, deleted: ApiObject, index: int) -> None:
        """Release everything that a deleted object had."""
        self._release(deleted, {}, index)

    def _release(self, old: ApiObject, kept: Iterable[str], index: int) -> None:
        for name in required_allocations(old):
            if name not in kept:
                key = self._keys.read_object(ALLOCATION, "", name, index)
                found = cast("network_pb2.Allocation | None", key.decode(ALLOCATION))
                if found is not None and is_owned_by(found, old):
                    key.value = None


class _Allocator:
    """Allocates the addresses of one object: first those that it asks for, then any free ones for the
    rest."""

    def __init__(
        self,
        keys: ReadWriteSet,
        owner: _Owner,
        old: ApiObject | None,
        ranges: Ranges,
        index: int,
        now: Timestamp,
        rng: random.Random,
    ) -> None:
        self._keys = keys
        self._owner = owner
        #: The Allocations that the old version needed. If the object cannot keep one of these addresses, it
        #: gets another one instead of an error.
        self._old_claims = {} if old is None else required_allocations(old)
        #: Whether the old version was already a Service of h9s' own load balancer.
        self._was_balancer = isinstance(old, services_pb2.Service) and uses_builtin_load_balancer(old.spec)
        self._ranges = ranges
        self._index = index
        self._now = now
        self._rng = rng
        self.field_errors: list[FieldError] = []

    def allocate_for_node(self, node: core_pb2.Node) -> None:
        ranges, spec = self._ranges, node.spec
        first, _, length = spec.pod_cidr.partition("/")
        fits = number_of(first) in ranges.node_ranges and length == str(ranges.node_prefix_length)
        why = f"is not a /{ranges.node_prefix_length} of the cluster's podCIDR, {ranges.pods}"
        if not self._claim(POD_CIDR, spec.pod_cidr, "spec.podCIDR", "" if fits else why):
            # Without a pod CIDR, a node still runs pods in the host network.
            spec.pod_cidr = self._pick(POD_CIDR, (ranges.node_ranges,), ranges.node_range)
        spec.pod_cidrs[:] = [spec.pod_cidr] if spec.pod_cidr else []

    def allocate_for_service(self, service: services_pb2.Service) -> None:
        spec = service.spec
        without_node_port = self._claim_node_ports(spec)
        if has_cluster_ip(spec):
            self._cluster_ip(spec)
        if needs_node_ports(spec):
            self._pick_node_ports(without_node_port)
        if needs_health_check_port(spec) and not spec.health_check_node_port:
            spec.health_check_node_port = self._pick_port("spec.healthCheckNodePort")
        # A load balancer that was created before the pools has no address from one. It stays at the nodes'
        # addresses until it asks for an address.
        stays = self._was_balancer and not spec.load_balancer_ip
        if uses_builtin_load_balancer(spec) and self._ranges.load_balancers and not stays:
            self._load_balancer(service)
        elif has_chosen_address(service):
            # The update has removed a `loadBalancerIP`, and without pools there is no address to keep.
            set_chosen_address(service, "")

    def _cluster_ip(self, spec: services_pb2.ServiceSpec) -> None:
        ranges, path = self._ranges, "spec.clusterIP"
        fits = number_of(spec.cluster_ip) in ranges.service_addresses
        why = f"is not in the range of services, {ranges.services}"
        if self._claim(CLUSTER_IP, spec.cluster_ip, path, "" if fits else why):
            return
        spec.cluster_ip = self._pick(
            CLUSTER_IP, (ranges.free_service_addresses,), address, but=ranges.dns_address
        )
        spec.cluster_ips[:] = [spec.cluster_ip] if spec.cluster_ip else []
        self._report_if_none(
            spec.cluster_ip, path, f"no free address was found in the range of services, {ranges.services}"
        )

    def _claim_node_ports(self, spec: services_pb2.ServiceSpec) -> list[tuple[str, services_pb2.ServicePort]]:
        """Claim the node ports that the Service asks for. Return the ports that still need one."""
        without_node_port = []
        for number, port in enumerate(spec.ports):
            path = f"spec.ports[{number}].nodePort"
            if not self._claim_port(port.node_port, path):
                port.ClearField("node_port")
                without_node_port.append((path, port))
        health = spec.health_check_node_port
        if health and not self._claim_port(health, "spec.healthCheckNodePort"):
            spec.ClearField("health_check_node_port")
        return without_node_port

    def _claim_port(self, number: int, path: str) -> bool:
        ports = self._ranges.node_ports
        why = f"is not in the range of node ports, {ports[0]}-{ports[-1]}"
        return self._claim(NODE_PORT, str(number or ""), path, "" if number in ports else why)

    def _pick_node_ports(self, ports: Iterable[tuple[str, services_pb2.ServicePort]]) -> None:
        # The node port for each port number, so that TCP and UDP get the same one.
        picked: dict[int, int] = {}
        for path, port in ports:
            if port.port not in picked:
                picked[port.port] = self._pick_port(path)
            if not picked[port.port]:
                return
            port.node_port = picked[port.port]

    def _pick_port(self, path: str) -> int:
        ports = self._ranges.node_ports
        found = self._pick(NODE_PORT, (ports,), str)
        self._report_if_none(
            found, path, f"no free port was found in the range of node ports, {ports[0]}-{ports[-1]}"
        )
        return int(found or 0)

    def _load_balancer(self, service: services_pb2.Service) -> None:
        spec = service.spec
        pools, path = self._ranges.load_balancers, "spec.loadBalancerIP"
        number = number_of(spec.load_balancer_ip)
        fits = any(number in pool for pool in pools)
        if not self._claim(LOAD_BALANCER, spec.load_balancer_ip, path, "" if fits else "is not in any pool"):
            set_chosen_address(service, self._pick(LOAD_BALANCER, pools, address))
            self._report_if_none(
                spec.load_balancer_ip, path, "no free address was found in the load balancers' pools"
            )

    def _claim(self, prefix: str, value: str, path: str, why_unfit: str) -> bool:
        """Claim the address that the owner asks for in the field at `path`. Return False if an address must
        be picked instead: the owner asks for none, or its old version had this address already and cannot
        keep it.

        Any other address that is not available is reported in `field_errors`. `why_unfit` says why nobody can
        have the address, or is "" if the address is in its range. `prefix` is the sort of address, such as
        `NODE_PORT`.
        """
        if not value:
            return False
        name = allocation_name(prefix, value)
        key = self._keys.read_object(ALLOCATION, "", name, self._index)
        allocation = cast("network_pb2.Allocation | None", key.decode(ALLOCATION))
        if allocation is not None and is_owned_by(allocation, self._owner):
            return True
        if allocation is None and not why_unfit:
            key.value = encode(self._allocation(name, value))
            return True
        if name in self._old_claims:
            return False
        taken = "" if allocation is None else f"is taken by {owner_text(allocation)}"
        self.field_errors.append(FieldError(path, f"{value} {why_unfit or taken}"))
        return True

    def _pick(
        self, prefix: str, choices: Sequence[range], to_text: Callable[[int], str], *, but: str = ""
    ) -> str:
        """Claim any free address in `choices` except `but`, and return it. Return "" if none was found.

        The search starts at a random place and takes steps of a random size, wrapping around at the end. That
        size shares no divisor with the number of addresses, so no address is tried twice.
        """
        count = sum(map(len, choices))
        place = self._rng.randrange(count)
        step = self._rng.randrange(count) + 1
        while gcd(step, count) != 1:
            step = self._rng.randrange(count) + 1
        for _ in range(min(count, _MAX_ATTEMPTS)):
            place = (place + step) % count
            value = to_text(_at(choices, place))
            name = allocation_name(prefix, value)
            if value != but and not self._keys.exists(ALLOCATION, "", name):
                key = self._keys.read_object(ALLOCATION, "", name, self._index)
                key.value = encode(self._allocation(name, value))
                return value
        return ""

    def _report_if_none(self, found: str, path: str, exhausted: str) -> None:
        if not found:
            self.field_errors.append(FieldError(path, exhausted))

    def _allocation(self, name: str, value: str) -> network_pb2.Allocation:
        uid = new_uid(self._rng)
        return new_allocation(name, value, self._owner, uid=uid, now=self._now)


def _at(choices: Sequence[range], place: int) -> int:
    """Return the number at this position, counting through the ranges one after the other."""
    for choice in choices:
        if place < len(choice):
            return choice[place]
        place -= len(choice)
    raise IndexError(place)
