"""The history of a StatefulSet's or DaemonSet's pod template, stored in ControllerRevisions.

The name of a revision is derived from the template, so no template is stored twice. The revision with the
highest number is the latest. A rollback to an old template gives its revision a new, highest number.
"""

from __future__ import annotations

import copy
from collections.abc import Collection, Sequence
from dataclasses import dataclass
from typing import TypeAlias

from h9s._pb import api_pb2, apps_pb2, core_pb2, meta_pb2
from h9s.api.objects import is_controlled_by, new_controller_ref
from h9s.api.workloads.pod_templates import (
    HASH_LABEL,
    REVISION_LABEL,
    revision_data,
    same_template,
    template_hash,
    template_of_revision,
)
from h9s.client import operations
from h9s.errors import InvalidError
from h9s.syntax import names

LAST_APPLIED_ANNOTATION = "kubectl.kubernetes.io/last-applied-configuration"

#: How many unused revisions are kept if the owner has no `revisionHistoryLimit`.
DEFAULT_HISTORY_LIMIT = 10

RevisionOwner: TypeAlias = apps_pb2.StatefulSet | apps_pb2.DaemonSet


@dataclass(frozen=True)
class History:
    """The owner's revisions, oldest first. `newest` is the one with the current template. `changes` are the
    operations that are still needed to store this history."""

    revisions: tuple[apps_pb2.ControllerRevision, ...]
    newest: apps_pb2.ControllerRevision
    changes: tuple[api_pb2.Operation, ...]

    def find(self, name: str) -> apps_pb2.ControllerRevision | None:
        """Return the revision with that name, if it has a readable template."""
        found = next((each for each in self.revisions if each.metadata.name == name), None)
        return found if found is not None and _template(found) is not None else None

    def expired(self, in_use: Collection[str], limit: int) -> tuple[api_pb2.Operation, ...]:
        """Return the operations that delete the oldest unused revisions beyond the limit. The revisions named
        in `in_use` stay."""
        idle = [
            each
            for each in self.revisions
            if each is not self.newest and each.metadata.name not in in_use and _is_stored(each)
        ]
        surplus = idle[: max(0, len(idle) - limit)]
        return tuple(operations.delete_unchanged(each) for each in surplus)


def history_of(owner: RevisionOwner, revisions: Sequence[apps_pb2.ControllerRevision]) -> History | None:
    """Return the owner's history, with a revision for its current template.

    `revisions` must include the owner's own, and any other that has the name which a new revision would get.
    The result is None if a new revision is needed and its name is taken. Then `count_collision` leads to a
    different name.
    """
    own = sorted((each for each in revisions if is_controlled_by(each, owner)), key=_order)
    wanted = owner.spec.template
    with_current_template = []
    for revision in own:
        # The pods of a StatefulSet have the name of their revision in a label, so a revision whose name is no
        # valid label value cannot be used.
        if not isinstance(owner, apps_pb2.DaemonSet) and not is_valid_label(revision.metadata.name):
            continue
        template = _template(revision)
        if template is not None and same_template(template, wanted):
            with_current_template.append(revision)
    latest = own[-1].revision if own else 0
    if not with_current_template:
        created = new_revision(owner, latest + 1)
        if any(each.metadata.name == created.metadata.name for each in revisions):
            return None
        return History((*own, created), created, (operations.create(created),))
    newest = with_current_template[-1]
    if newest is own[-1]:
        return History(tuple(own), newest, ())
    # This is a rollback: an older revision has the current template, and becomes the latest.
    renewed = copy.deepcopy(newest)
    renewed.revision = latest + 1
    others = tuple(each for each in own if each is not newest)
    return History((*others, renewed), renewed, (operations.update(renewed),))


def new_revision(owner: RevisionOwner, number: int) -> apps_pb2.ControllerRevision:
    """Return a revision with the owner's current template."""
    template = owner.spec.template
    hashed = template_hash(template, owner.status.collision_count)
    # Clients match the revisions of a DaemonSet with its pods by the label that the pods have.
    hash_labels = [HASH_LABEL, REVISION_LABEL] if isinstance(owner, apps_pb2.DaemonSet) else [HASH_LABEL]
    return apps_pb2.ControllerRevision(
        metadata=meta_pb2.ObjectMeta(
            name=names.joined(owner.metadata.name, hashed),
            namespace=owner.metadata.namespace,
            labels={**template.metadata.labels, **dict.fromkeys(hash_labels, hashed)},
            annotations={
                key: value
                for key, value in owner.metadata.annotations.items()
                if key != LAST_APPLIED_ANNOTATION
            },
            owner_references=[new_controller_ref(owner)],
        ),
        data=revision_data(template),
        revision=number,
    )


def is_valid_label(revision_name: str) -> bool:
    """Return whether the name is a valid label value. Earlier versions of h9s created longer names."""
    return not names.label_value_problem(revision_name)


def count_collision(owner: RevisionOwner | apps_pb2.Deployment) -> api_pb2.Operation:
    """Increase the owner's collision count, because another object has the name of the next revision."""
    changed = copy.deepcopy(owner)
    changed.status.collision_count += 1
    return operations.update_status(changed)


def _template(revision: apps_pb2.ControllerRevision) -> core_pb2.PodTemplateSpec | None:
    """Return the stored template; None if it cannot be read, because a user has created the revision."""
    try:
        return template_of_revision(revision)
    except InvalidError:
        return None


def _order(revision: apps_pb2.ControllerRevision) -> tuple[int, int, str]:
    created = revision.metadata.creation_timestamp.seconds
    return revision.revision, created, revision.metadata.name


def _is_stored(revision: apps_pb2.ControllerRevision) -> bool:
    """Return whether the revision was read from the store, and is not one that is yet to be created."""
    return bool(revision.metadata.resource_version)
