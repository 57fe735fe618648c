"""Adds the heartbeats of nodes to the answers of reads.

h9s does not store heartbeats, but Kubernetes' clients expect their times in each Node, and a Lease for each
node. `h9s.api.nodes.heartbeats` makes both up from the Node. These Leases appear only in requests that name
their namespace. A stored Lease of the same name has priority.
"""

from __future__ import annotations

from collections.abc import Iterable

from h9s._pb import api_pb2
from h9s._pb.coordination_pb2 import Lease
from h9s._pb.core_pb2 import Node
from h9s.api.fields import FieldSelector
from h9s.api.labels import Selector
from h9s.api.nodes import heartbeats
from h9s.api.objects import to_any
from h9s.errors import NotFoundError
from h9s.gateway.objects.options import ListOptions
from h9s.gateway.objects.rendering import time_sliced
from h9s.gateway.request import ApiRequest
from h9s.gateway.status import not_found


def has_node_leases(request: ApiRequest) -> bool:
    """Return whether the request reads Leases in kube-node-lease, where clients expect those of nodes."""
    is_theirs = request.namespace == heartbeats.LEASE_NAMESPACE and request.resource.built_in_kind == "Lease"
    return is_theirs and request.http.method in ("GET", "HEAD")


def node_leases_in(page: api_pb2.ListResponse) -> dict[str, bytes]:
    """Return the serialized Leases that `add_leases` has added, by name. Only they lack a create_revision."""
    values = (each.value.value for each in page.objects if not each.create_revision)
    return {Lease.FromString(value).metadata.name: value for value in values}


async def add_times(request: ApiRequest, objects: Iterable[api_pb2.Object]) -> None:
    """Give the objects the times of their heartbeats, in place, if they are Nodes."""
    if request.resource.built_in_kind == "Node":
        clock = request.client.clock
        async for found in time_sliced(objects, clock):
            node = Node.FromString(found.value.value)
            heartbeats.show_heartbeats(node, clock.wall())
            found.value.value = node.SerializeToString(deterministic=True)


async def get_lease(request: ApiRequest) -> api_pb2.GetResponse:
    """Return the Lease of the node that the request names. Raises StatusError."""
    key = api_pb2.ObjectKey(kind="Node", name=request.name)
    try:
        answer = await request.client.stored.get(api_pb2.GetRequest(key=key))
    except NotFoundError:
        raise not_found(request.resource, request.name) from None
    lease = heartbeats.lease_of(Node.FromString(answer.object.value.value), request.client.clock.wall())
    return api_pb2.GetResponse(object=_as_object(lease, answer.revision), revision=answer.revision)


async def add_leases(request: ApiRequest, options: ListOptions, page: api_pb2.ListResponse) -> None:
    """Add the selected Leases of nodes to the last page of the stored ones."""
    # These Leases have no labels.
    if not Selector.parse(options.label_selector).matches({}):
        return
    selector, clock = FieldSelector.parse(options.field_selector), request.client.clock
    stored = {Lease.FromString(each.value.value).metadata.name for each in page.objects}
    async for node in time_sliced((await request.client.list(Node)).items, clock):
        lease = heartbeats.lease_of(node, clock.wall())
        if node.metadata.name not in stored and selector.matches(lease):
            page.objects.append(_as_object(lease, page.revision))


def _as_object(lease: Lease, revision: int) -> api_pb2.Object:
    return api_pb2.Object(value=to_any(lease), mod_revision=revision)
