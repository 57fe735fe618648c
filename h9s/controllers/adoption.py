"""Adoption and release of objects by selector, as Kubernetes' ControllerRefManager does it.

An owner adopts objects that its selector matches and that have no controller, releases those that it
controls and that no longer match, and never changes objects with another controller.
"""

from __future__ import annotations

import copy
from collections.abc import Container, Iterable
from dataclasses import dataclass
from typing import Generic

from h9s._pb import api_pb2, core_pb2, meta_pb2
from h9s.api.kinds import ApiObject, M
from h9s.api.labels import Selector
from h9s.api.objects import controller_of, new_controller_ref
from h9s.client import operations
from h9s.controllers.decision import first_batch
from h9s.syntax import names


@dataclass(frozen=True)
class ClaimedObjects(Generic[M]):
    """The candidates of an owner, in three groups. `held` are the objects that it controls and that match.
    `adopt` and `release` are the objects to change."""

    held: tuple[M, ...]
    adopt: tuple[M, ...]
    release: tuple[M, ...]


def claim_objects(owner: ApiObject, selector: Selector, candidates: Iterable[M]) -> ClaimedObjects[M]:
    """Find out which candidates the owner controls, and which to adopt or release.

    Objects that are being deleted are neither adopted nor released, and an owner that is being deleted does
    neither. An empty selector matches nothing. `adopt` and `release` are each cut to one batch
    (`first_batch`); the rest is left to the next decision.
    """
    held, adopt, release = [], [], []
    is_owner_deleted = owner.metadata.HasField("deletion_timestamp")
    for candidate in candidates:
        controller = controller_of(candidate)
        matches = bool(selector) and selector.matches(candidate.metadata.labels)
        must_not_change = is_owner_deleted or candidate.metadata.HasField("deletion_timestamp")
        if controller is None:
            if matches and not must_not_change:
                adopt.append(candidate)
        elif controller.uid == owner.metadata.uid:
            if matches:
                held.append(candidate)
            elif not must_not_change:
                release.append(candidate)
    return ClaimedObjects(tuple(held), tuple(first_batch(adopt)), tuple(first_batch(release)))


def adopt_and_release(owner: ApiObject, claimed: ClaimedObjects[M]) -> tuple[api_pb2.Operation, ...]:
    """Return the updates that adopt and release; each fails if its object has changed."""
    adoptions = (operations.update(with_controller(owner, candidate)) for candidate in claimed.adopt)
    releases = (operations.update(without_owners(each, {owner.metadata.uid})) for each in claimed.release)
    return (*adoptions, *releases)


def with_controller(owner: ApiObject, candidate: M) -> M:
    """Return the candidate with `owner` as its controller."""
    changed = without_owners(candidate, {owner.metadata.uid})
    changed.metadata.owner_references.append(new_controller_ref(owner))
    return changed


def without_owners(obj: M, uids: Container[str]) -> M:
    """Return a copy of the object without the owners that have these uids."""
    changed = copy.deepcopy(obj)
    changed.metadata.ClearField("owner_references")
    changed.metadata.owner_references.extend(
        ref for ref in obj.metadata.owner_references if ref.uid not in uids
    )
    return changed


def metadata_for(owner: ApiObject, template: meta_pb2.ObjectMeta, *, name: str = "") -> meta_pb2.ObjectMeta:
    """Return the metadata for a new object of `owner`: in its namespace, with the template's labels and
    annotations."""
    return meta_pb2.ObjectMeta(
        name=name,
        namespace=owner.metadata.namespace,
        labels=template.labels,
        annotations=template.annotations,
        owner_references=[new_controller_ref(owner)],
    )


def pod_for(
    owner: ApiObject, template: core_pb2.PodTemplateSpec, *, name: str = "", stem: str = ""
) -> core_pb2.Pod:
    """Return a pod of the template that `owner` controls. Without a `name`, the apiserver generates one that
    begins with `stem`, by default the owner's name."""
    pod = core_pb2.Pod(metadata=metadata_for(owner, template.metadata, name=name), spec=template.spec)
    pod.metadata.finalizers.extend(template.metadata.finalizers)
    if not name:
        pod.metadata.generate_name = names.generated_name_prefix(stem or owner.metadata.name)
    return pod
