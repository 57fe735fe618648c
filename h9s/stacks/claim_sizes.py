"""Keeps a deploy from asking for less room than a claim has. Pure."""

from __future__ import annotations

import copy

from h9s._pb.volumes_pb2 import PersistentVolumeClaim
from h9s.api import conditions
from h9s.api.kinds import ApiObject
from h9s.api.volumes import replication
from h9s.syntax.quantity import byte_count


def without_shrinking(manifest: ApiObject, current: ApiObject | None) -> ApiObject:
    """The manifest, with the request that the claim has if that is larger: an earlier file may have stated
    it, or a person. What a replicated volume could never get is taken back."""
    if not isinstance(manifest, PersistentVolumeClaim) or not isinstance(current, PersistentVolumeClaim):
        return manifest
    wanted, least = (each.spec.resources.requests.get("storage") or "0" for each in (manifest, current))
    if conditions.get(current.status.conditions, replication.CONDITION) is not None:
        least = min(least, current.status.capacity.get("storage") or least, key=byte_count)
    if byte_count(wanted) >= byte_count(least):
        return manifest
    kept = copy.deepcopy(manifest)
    kept.spec.resources.requests["storage"] = least
    return kept
