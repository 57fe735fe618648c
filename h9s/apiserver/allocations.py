"""Allocations record who owns a cluster IP, a node port, a load balancer IP or a pod CIDR.

An Allocation is a stored object whose name contains the address, so each address can have only one. The
Service or Node that it refers to owns the address. `admission.addresses` creates and deletes Allocations.
"""

from __future__ import annotations

from google.protobuf.timestamp_pb2 import Timestamp

from h9s._pb import core_pb2, network_pb2, services_pb2
from h9s.api.kinds import ApiObject, kind_of
from h9s.api.network.services import has_cluster_ip, uses_builtin_load_balancer
from h9s.api.objects import object_reference

ALLOCATION = kind_of(network_pb2.Allocation)
#: The prefixes of the names of Allocations, one for each sort of address.
CLUSTER_IP, NODE_PORT, LOAD_BALANCER, POD_CIDR = "service", "node-port", "load-balancer", "pods"


def allocation_name(prefix: str, value: str | int) -> str:
    """Return the name of an Allocation, such as `service-10.96.0.1`, `node-port-30080`, `pods-10.244.3.0-24`
    or `load-balancer-192.0.2.1`."""
    return f"{prefix}-{value}".replace("/", "-")


def required_allocations(message: ApiObject) -> dict[str, str]:
    """Return the address, port or CIDR of each Allocation that the object needs, by the Allocation's name."""
    required: dict[str, str] = {}

    def add(prefix: str, value: str | int) -> None:
        if value:
            required[allocation_name(prefix, value)] = str(value)

    if isinstance(message, core_pb2.Node):
        add(POD_CIDR, message.spec.pod_cidr)
    elif isinstance(message, services_pb2.Service):
        spec = message.spec
        if has_cluster_ip(spec):
            add(CLUSTER_IP, spec.cluster_ip)
        for port in spec.ports:
            add(NODE_PORT, port.node_port)
        add(NODE_PORT, spec.health_check_node_port)
        if uses_builtin_load_balancer(spec):
            add(LOAD_BALANCER, spec.load_balancer_ip)
    return required


def new_allocation(
    name: str, value: str, owner: ApiObject, *, uid: str, now: Timestamp
) -> network_pb2.Allocation:
    """Return the Allocation of the value to the owner."""
    allocation = network_pb2.Allocation()
    metadata = allocation.metadata
    metadata.name, metadata.uid, metadata.generation = name, uid, 1
    metadata.creation_timestamp.CopyFrom(now)
    allocation.spec.value = value
    allocation.spec.owner.CopyFrom(object_reference(owner))
    # The Allocation outlasts updates of its owner, so a resourceVersion in the reference would soon be stale.
    allocation.spec.owner.ClearField("resource_version")
    return allocation


def is_owned_by(allocation: network_pb2.Allocation, owner: ApiObject) -> bool:
    """Return whether the object owns the Allocation; a new object with the same name does not."""
    return allocation.spec.owner.uid == owner.metadata.uid


def owner_text(allocation: network_pb2.Allocation) -> str:
    """Return the owner in words, such as `Service "web" in namespace "default"`."""
    owner = allocation.spec.owner
    place = f' in namespace "{owner.namespace}"' if owner.namespace else ""
    return f'{owner.kind} "{owner.name}"{place}'
