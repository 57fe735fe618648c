"""Keeps a deploy from asking for less room than a claim has. Pure.

A claim keeps a request that is larger than the manifest's, whether an earlier file or a person has set it.
Of a replicated volume's request, only as much is kept as the volume has really got. So a deploy takes back a
request that could never be met.
"""

from __future__ import annotations

import copy

from h9s._pb.volumes_pb2 import PersistentVolumeClaim
from h9s.api import conditions
from h9s.api.kinds import ApiObject
from h9s.api.volumes import replication
from h9s.syntax.quantity import byte_count


def without_shrinking(manifest: ApiObject, current: ApiObject | None) -> ApiObject:
    """Return the manifest, or for a claim that would shrink, a copy with the size that it must keep."""
    if not isinstance(manifest, PersistentVolumeClaim) or not isinstance(current, PersistentVolumeClaim):
        return manifest
    size_to_keep = _size_to_keep(current)
    if byte_count(_request_of(manifest)) >= byte_count(size_to_keep):
        return manifest
    enlarged = copy.deepcopy(manifest)
    enlarged.spec.resources.requests["storage"] = size_to_keep
    return enlarged


def _size_to_keep(claim: PersistentVolumeClaim) -> str:
    request = _request_of(claim)
    capacity = claim.status.capacity.get("storage")
    is_replicated = conditions.get(claim.status.conditions, replication.CONDITION) is not None
    if is_replicated and capacity and byte_count(capacity) < byte_count(request):
        return capacity
    return request


def _request_of(claim: PersistentVolumeClaim) -> str:
    return claim.spec.resources.requests.get("storage") or "0"
