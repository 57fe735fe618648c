"""Checks changes that would move a Service's external address, or have no effect on it. Pure.

A pool is a range of the ClusterNetwork's `loadBalancerAddresses`. Without an address from a pool, a load
balancer answers at the nodes' addresses.

Services are read through `keys` without guards, so a commit is not checked again if a Service changes
meanwhile.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from h9s._pb.core_pb2 import Namespace
from h9s._pb.network_pb2 import ClusterNetwork
from h9s._pb.services_pb2 import Service
from h9s.api.kinds import ApiObject, kind_of
from h9s.api.network.services import (
    accepts_external_traffic,
    load_balancer_address,
    uses_builtin_load_balancer,
)
from h9s.api.stacks.stack_labels import (
    CLIENT_ADDRESS,
    CLIENT_ADDRESS_OPTIONAL,
    keeps_client_address,
    requires_client_address,
)
from h9s.apiserver.commit.read_write_set import ReadWriteSet
from h9s.errors import RefusedError

_MAX_NAMES = 20


def require_possible(new: ApiObject, old: ApiObject | None, keys: ReadWriteSet) -> None:
    """Raise RefusedError if a Service would lose its address from a pool."""
    if isinstance(new, ClusterNetwork) and isinstance(old, ClusterNetwork):
        losing = [
            f"{name} ({address})"
            for name, service in _load_balancers(keys)
            if (address := load_balancer_address(service, old)) and not load_balancer_address(service, new)
        ]
        if losing:
            raise RefusedError(
                f"these Services would lose their addresses: {_listed(losing)}. Keep those in "
                "loadBalancerAddresses, or first give each Service another spec.loadBalancerIP or type"
            )


def warnings(new: ApiObject, old: ApiObject | None, keys: ReadWriteSet) -> Iterator[str]:
    """Yield warnings about what happens to the existing load balancers when the cluster gets its first pool,
    and about a Service on which the annotation `CLIENT_ADDRESS` has no effect."""
    if isinstance(new, Service) and keeps_client_address(new) and not _annotation_has_effect(new):
        annotation = CLIENT_ADDRESS if requires_client_address(new) else CLIENT_ADDRESS_OPTIONAL
        yield f"{annotation} applies only to node ports, load balancers and externalIPs"
    if not isinstance(new, ClusterNetwork) or not isinstance(old, ClusterNetwork):
        return
    if old.spec.load_balancer_addresses or not new.spec.load_balancer_addresses:
        return
    services = _load_balancers(keys)
    if moving := [name for name, service in services if service.spec.load_balancer_ip]:
        yield (
            "these Services have a spec.loadBalancerIP, so they move to an address of the pool and stop "
            f"responding at the nodes' addresses: {_listed(moving)}"
        )
    if staying := [name for name, service in services if not service.spec.load_balancer_ip]:
        yield (
            f"these Services stay at the nodes' addresses: {_listed(staying)}. To move one to the pool, set "
            "its spec.loadBalancerIP"
        )


def _annotation_has_effect(obj: ApiObject | None) -> bool:
    return isinstance(obj, Service) and keeps_client_address(obj) and accepts_external_traffic(obj.spec)


def _load_balancers(keys: ReadWriteSet) -> list[tuple[str, Service]]:
    namespaces = (key.rpartition("/")[2] for key, _ in keys.scan_unguarded(kind_of(Namespace), ""))
    stored = sorted(each for name in namespaces for each in keys.scan_unguarded(kind_of(Service), name))
    services = (Service.FromString(value) for _, value in stored)
    own = (each for each in services if uses_builtin_load_balancer(each.spec))
    return [(f"{each.metadata.namespace}/{each.metadata.name}", each) for each in own]


def _listed(names: Sequence[str]) -> str:
    more = f" and {len(names) - _MAX_NAMES} more" if len(names) > _MAX_NAMES else ""
    return ", ".join(names[:_MAX_NAMES]) + more
