"""The revisions of rollouts: of Deployments, StatefulSets and DaemonSets. Pure.

The revisions of a Deployment are ReplicaSets, with the number in an annotation. The other kinds have
ControllerRevisions. The annotations are kubectl's.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass

from h9s._pb import apps_pb2, core_pb2
from h9s.api.objects import is_controlled_by
from h9s.api.workloads.pod_templates import own_replica_sets, template_of_revision
from h9s.diagnosis.rollouts import RolledOut
from h9s.errors import CommandError

CHANGE_CAUSE = "kubernetes.io/change-cause"
RESTARTED_AT = "kubectl.kubernetes.io/restartedAt"
TEMPLATE_HASH = "pod-template-hash"


@dataclass(frozen=True)
class Revision:
    """A pod template that a rollout can return to."""

    number: int
    cause: str
    template: core_pb2.PodTemplateSpec


def newest_replica_set(
    deployment: apps_pb2.Deployment, replica_sets: Sequence[apps_pb2.ReplicaSet]
) -> apps_pb2.ReplicaSet | None:
    """Return the ReplicaSet with the latest revision."""
    revisions = own_replica_sets(deployment, replica_sets)
    return revisions[max(revisions)] if revisions else None


def history(
    rolled_out: RolledOut, revision_objects: Iterable[apps_pb2.ReplicaSet | apps_pb2.ControllerRevision]
) -> dict[int, Revision]:
    """Return all revisions by number, ascending. `revision_objects` are ReplicaSets or ControllerRevisions,
    and may include those of other owners."""
    if isinstance(rolled_out, apps_pb2.Deployment):
        replica_sets = (each for each in revision_objects if isinstance(each, apps_pb2.ReplicaSet))
        revisions = [
            Revision(number, _cause(each), _template_of_replica_set(each))
            for number, each in own_replica_sets(rolled_out, replica_sets).items()
        ]
    else:
        revisions = [
            Revision(each.revision, _cause(each), template_of_revision(each))
            for each in revision_objects
            if isinstance(each, apps_pb2.ControllerRevision) and is_controlled_by(each, rolled_out)
        ]
    return {each.number: each for each in sorted(revisions, key=lambda each: each.number)}


def find_revision(title: str, revisions: Mapping[int, Revision], number: int) -> Revision:
    """Return a revision; number 0 means the one before the latest. `title` names the object in errors.
    Raises CommandError."""
    if not number and len(revisions) < 2:
        raise CommandError(f"{title} has no earlier revision to roll back to")
    wanted = number or sorted(revisions)[-2]
    if wanted not in revisions:
        known = ", ".join(map(str, revisions)) or "none"
        raise CommandError(f"{title} has no revision {wanted}; its revisions are: {known}")
    return revisions[wanted]


def _cause(keeper: apps_pb2.ReplicaSet | apps_pb2.ControllerRevision) -> str:
    return keeper.metadata.annotations.get(CHANGE_CAUSE) or ""


def _template_of_replica_set(replica_set: apps_pb2.ReplicaSet) -> core_pb2.PodTemplateSpec:
    """Return the pod template without the label that the Deployment controller adds."""
    template = core_pb2.PodTemplateSpec()
    template.CopyFrom(replica_set.spec.template)
    if TEMPLATE_HASH in template.metadata.labels:
        del template.metadata.labels[TEMPLATE_HASH]
    return template
