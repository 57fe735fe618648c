"""Creates the claims of a StatefulSet's pods, and applies its persistentVolumeClaimRetentionPolicy.

The garbage collector deletes the claims. A claim to be deleted with the StatefulSet is owned by it; a claim
to be deleted when its pod is scaled down is owned by the pod.
"""

from __future__ import annotations

import copy
from collections.abc import Iterable, Mapping

from h9s._pb import api_pb2, apps_pb2, core_pb2, volumes_pb2
from h9s.api.kinds import ApiObject
from h9s.api.objects import new_owner_ref
from h9s.client import operations
from h9s.controllers.stateful_set import identity

#: Claims by name.
Claims = Mapping[str, volumes_pb2.PersistentVolumeClaim]


def create_missing(
    stateful_set: apps_pb2.StatefulSet, ordinal: int, claims: Claims
) -> list[api_pb2.Operation]:
    """Return the operations that create the missing claims of an ordinal."""
    created = []
    for template in stateful_set.spec.volume_claim_templates:
        if identity.claim_name(template, stateful_set, ordinal) not in claims:
            claim = identity.new_claim(stateful_set, ordinal, template)
            if _deleted_with_set(stateful_set):
                claim.metadata.owner_references.append(new_owner_ref(stateful_set))
            created.append(operations.create(claim))
    return created


def terminating_ordinals(stateful_set: apps_pb2.StatefulSet, claims: Claims) -> frozenset[int]:
    """Return the ordinals with a claim that is being deleted: a new pod could not start with it."""
    terminating = [name for name, claim in claims.items() if claim.metadata.HasField("deletion_timestamp")]
    return frozenset(
        ordinal
        for stem in identity.claim_stems(stateful_set)
        for name in terminating
        if (ordinal := identity.ordinal_in(name, stem)) is not None
    )


def apply_retention_policy(
    stateful_set: apps_pb2.StatefulSet,
    pods: Iterable[tuple[int, core_pb2.Pod]],
    claims: Claims,
) -> list[api_pb2.Operation]:
    """Return the operations that set the owners of these pods' claims as the retention policy requires. Each
    pod comes with its ordinal. A pod whose ordinal is not wanted any more is being scaled down."""
    wanted = identity.ordinals(stateful_set)
    changes = []
    for ordinal, pod in pods:
        for name in identity.claim_names(stateful_set, ordinal):
            claim = claims.get(name)
            if claim is None or claim.metadata.HasField("deletion_timestamp"):
                continue
            changed = _with_owners(claim, stateful_set, pod, is_wanted=ordinal in wanted)
            if changed != claim:
                changes.append(operations.update(changed))
    return changes


def _with_owners(
    claim: volumes_pb2.PersistentVolumeClaim,
    stateful_set: apps_pb2.StatefulSet,
    pod: core_pb2.Pod,
    *,
    is_wanted: bool,
) -> volumes_pb2.PersistentVolumeClaim:
    goes_with_pod = not is_wanted and _policy(stateful_set).when_scaled == "Delete"
    goes_with_set = not goes_with_pod and _deleted_with_set(stateful_set)
    changed = copy.deepcopy(claim)
    _put_owner(changed, stateful_set, is_owner=goes_with_set)
    _put_owner(changed, pod, is_owner=goes_with_pod)
    return changed


def _put_owner(claim: volumes_pb2.PersistentVolumeClaim, owner: ApiObject, *, is_owner: bool) -> None:
    references = claim.metadata.owner_references
    held = [reference for reference in references if reference.uid == owner.metadata.uid]
    if is_owner and not held:
        references.append(new_owner_ref(owner))
    elif held and not is_owner:
        kept = [reference for reference in references if reference.uid != owner.metadata.uid]
        del references[:]
        references.extend(kept)


def _deleted_with_set(stateful_set: apps_pb2.StatefulSet) -> bool:
    return _policy(stateful_set).when_deleted == "Delete"


def _policy(
    stateful_set: apps_pb2.StatefulSet,
) -> apps_pb2.StatefulSetPersistentVolumeClaimRetentionPolicy:
    return stateful_set.spec.persistent_volume_claim_retention_policy
