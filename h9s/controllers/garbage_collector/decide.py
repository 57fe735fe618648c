"""What to do about the dependents of a deleted owner, with Kubernetes' propagation policies.

Background: the owner is deleted first, then its dependents. Foreground: the owner keeps the finalizer
`foregroundDeletion` until its dependents are deleted. Orphan: the owner keeps the finalizer `orphan` until no
object refers to it. Every commit that deletes dependents checks again that their owner is gone.
"""

from __future__ import annotations

import copy
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import NamedTuple

from h9s._pb import api_pb2, meta_pb2
from h9s.api.custom_resources.custom_kinds import CustomKinds
from h9s.api.kinds import ApiObject, Kind, kinds_named
from h9s.api.manifests.conversion import CONVERTED
from h9s.client import operations
from h9s.controllers.adoption import without_owners
from h9s.controllers.decision import BATCH_SIZE, NOTHING_TO_DO, Decision, first_batch

ORPHAN_FINALIZER = "orphan"
FOREGROUND_FINALIZER = "foregroundDeletion"
_NO_CUSTOM_KINDS = CustomKinds()


class OwnerKey(NamedTuple):
    """One owner, as its dependents refer to it. `namespace` is "" for cluster-scoped kinds."""

    kind: Kind
    namespace: str
    name: str
    uid: str


@dataclass(frozen=True)
class ObservedOwner:
    """An owner and all objects that refer to its uid.

    `found` has, for each owner of the dependents, the object that has its name now, or None if there is none.
    Owners of kinds that are not watched are missing, and count as existing.
    """

    owner: OwnerKey
    dependents: tuple[ApiObject, ...]
    found: Mapping[OwnerKey, ApiObject | None]
    #: The uids of the dependents that have dependents themselves.
    have_dependents: frozenset[str] = frozenset()
    #: The result of `waiting_owners` for the owner.
    waiting: frozenset[str] = frozenset()
    custom_kinds: CustomKinds = _NO_CUSTOM_KINDS


def owner_key(
    reference: meta_pb2.OwnerReference, namespace: str, custom_kinds: CustomKinds = _NO_CUSTOM_KINDS
) -> OwnerKey | None:
    """Return the owner that an object in `namespace` refers to; None if the owner's kind is unknown, or if
    the owner is namespaced and the object is not."""
    version = reference.api_version
    custom = custom_kinds.by_name(version.rpartition("/")[0], reference.kind)
    kinds = kinds_named(reference.kind) if custom is None else (custom,)
    for kind in kinds:
        # `CONVERTED` lists the old API versions that stand for a current one.
        is_served = version == kind.api_version or (version, kind.kind, kind.api_version) in CONVERTED
        is_in_scope = namespace or not kind.namespaced
        if is_in_scope and (is_served or kind is custom):
            return OwnerKey(kind, namespace if kind.namespaced else "", reference.name, reference.uid)
    return None


def owners_of(dependent: ApiObject, custom_kinds: CustomKinds) -> list[OwnerKey]:
    """Return the owners for which there is an `owner_key`."""
    metadata = dependent.metadata
    keys = (owner_key(reference, metadata.namespace, custom_kinds) for reference in metadata.owner_references)
    return [key for key in keys if key is not None]


def waits_for_dependents(owner: ApiObject) -> bool:
    """Return whether the owner is being deleted, and has a finalizer of the garbage collector."""
    metadata = owner.metadata
    return metadata.HasField("deletion_timestamp") and (
        ORPHAN_FINALIZER in metadata.finalizers or FOREGROUND_FINALIZER in metadata.finalizers
    )


def waiting_owners(
    key: OwnerKey, find: Callable[[OwnerKey], ApiObject | None], custom_kinds: CustomKinds = _NO_CUSTOM_KINDS
) -> frozenset[str]:
    """Return the uids of an object that is deleted in the foreground, and of all owners that wait for it,
    directly or through others."""
    waiting: set[str] = set()
    pending = [key]
    while pending:
        key = pending.pop()
        found = None if key.uid in waiting else find(key)
        if found is None or found.metadata.uid != key.uid:
            continue
        if (
            found.metadata.HasField("deletion_timestamp")
            and FOREGROUND_FINALIZER in found.metadata.finalizers
        ):
            waiting.add(key.uid)
            pending += owners_of(found, custom_kinds)
    return frozenset(waiting)


def decide(observed: ObservedOwner) -> Decision:
    """Return one commit that changes at most `BATCH_SIZE` dependents. The controller sees those changes and
    decides about the owner again, which handles the next batch."""
    owner = observed.found.get(observed.owner)
    # The owner's kind is not watched, so the owner counts as existing.
    if observed.owner not in observed.found:
        return NOTHING_TO_DO
    if owner is None or owner.metadata.uid != observed.owner.uid:
        return _delete_dependents(observed)
    if not owner.metadata.HasField("deletion_timestamp"):
        return NOTHING_TO_DO
    if ORPHAN_FINALIZER in owner.metadata.finalizers:
        return _orphan(observed, owner)
    if FOREGROUND_FINALIZER in owner.metadata.finalizers:
        return _delete_first(observed, owner)
    return NOTHING_TO_DO


def _delete_dependents(observed: ObservedOwner) -> Decision:
    """Delete those dependents of a deleted owner that have no other owners, and remove the reference from the
    others."""
    guards: dict[OwnerKey, api_pb2.Operation] = {}
    changes: list[api_pb2.Operation] = []
    for dependent in observed.dependents:
        leaving = [key for key in owners_of(dependent, observed.custom_kinds) if _is_gone(observed, key)]
        change = _release_or_delete(dependent, leaving, observed)
        if change is not None and len(changes) < BATCH_SIZE:
            changes.append(change)
            guards |= {key: _still_gone(observed, key) for key in leaving}
    return Decision((*guards.values(), *changes))


def _orphan(observed: ObservedOwner, owner: ApiObject) -> Decision:
    """Remove the references to the owner from its dependents, then the owner's finalizer."""
    if observed.dependents:
        batch = first_batch(observed.dependents)
        return Decision(
            tuple(operations.update_owners(without_owners(each, {owner.metadata.uid})) for each in batch)
        )
    return _remove_finalizer(owner, ORPHAN_FINALIZER)


def _delete_first(observed: ObservedOwner, owner: ApiObject) -> Decision:
    """Carry out a deletion in the foreground. Dependents without other owners are deleted, in the foreground
    too. When they are gone, the owner's finalizer is removed."""
    # Dependents that themselves wait for this owner do not hold it up. They form a cycle of owners, in which
    # each would wait for the next one forever.
    if all(dependent.metadata.uid in observed.waiting for dependent in observed.dependents):
        return _remove_finalizer(owner, FOREGROUND_FINALIZER)
    guard = operations.check(owner, uid=owner.metadata.uid)
    changes = []
    for dependent in observed.dependents:
        change = _release_or_delete(dependent, _leaving_with(observed, dependent), observed, "Foreground")
        if change is not None:
            changes.append(change)
    return Decision((guard, *changes[:BATCH_SIZE])) if changes else NOTHING_TO_DO


def _leaving_with(observed: ObservedOwner, dependent: ApiObject) -> list[OwnerKey]:
    """Return the owners of the dependent that are deleted, or wait for its deletion."""
    return [
        key
        for key in owners_of(dependent, observed.custom_kinds)
        if key == observed.owner or _is_gone(observed, key)
    ]


def _release_or_delete(
    dependent: ApiObject, leaving: list[OwnerKey], observed: ObservedOwner, policy: str = ""
) -> api_pb2.Operation | None:
    """Return the operation that removes the references to `leaving` if the dependent has other owners, or
    else deletes it. Return None if it would be deleted, but is being deleted already. The operation fails if
    the dependent has changed.

    `policy` is the propagation policy of the deletion, and is used only if the dependent has dependents
    itself.
    """
    if len(leaving) < len(dependent.metadata.owner_references):
        return operations.update_owners(without_owners(dependent, {key.uid for key in leaving}))
    if dependent.metadata.HasField("deletion_timestamp"):
        return None
    has_dependents = dependent.metadata.uid in observed.have_dependents
    return operations.delete_unchanged(dependent, propagation_policy=policy if has_dependents else "")


def _remove_finalizer(owner: ApiObject, finalizer: str) -> Decision:
    changed = copy.deepcopy(owner)
    changed.metadata.finalizers.remove(finalizer)
    return Decision((operations.update_owners(changed),))


def _is_gone(observed: ObservedOwner, key: OwnerKey) -> bool:
    if key not in observed.found:
        return False
    found = observed.found[key]
    return found is None or found.metadata.uid != key.uid


def _still_gone(observed: ObservedOwner, key: OwnerKey) -> api_pb2.Operation:
    """Return a check that the owner is still gone: its name is still free, or still belongs to another
    object."""
    found = observed.found[key]
    # A check for revision 0 means that no object may have the name.
    revision = 0 if found is None else int(found.metadata.resource_version)
    return operations.check(key.kind, key.name, key.namespace, mod_revision=revision)
