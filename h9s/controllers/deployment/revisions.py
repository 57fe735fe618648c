"""The rollout history of a Deployment: its ReplicaSets, with their revisions and annotations.

Annotations and labels are the same as in Kubernetes, so that its tools can read them. Also as in Kubernetes,
the ReplicaSet with the Deployment's current template is called new, whatever its age, and the others old.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence

from h9s._pb import apps_pb2, meta_pb2
from h9s.api.objects import new_controller_ref
from h9s.api.workloads.config_changes import CONFIG_VERSIONS
from h9s.api.workloads.pod_templates import TEMPLATE_HASH_LABEL, same_template, template_hash
from h9s.syntax import names

REVISION_ANNOTATION = "deployment.kubernetes.io/revision"
REVISION_HISTORY_ANNOTATION = "deployment.kubernetes.io/revision-history"
DESIRED_REPLICAS_ANNOTATION = "deployment.kubernetes.io/desired-replicas"
MAX_REPLICAS_ANNOTATION = "deployment.kubernetes.io/max-replicas"
LAST_APPLIED_ANNOTATION = "kubectl.kubernetes.io/last-applied-configuration"

#: A number with more digits than this is ignored, because it does not fit into Kubernetes' 64 bits.
_LONGEST_NUMBER = 19
#: A Deployment's annotations that are not copied to its ReplicaSets.
_NOT_INHERITED = frozenset(
    {
        CONFIG_VERSIONS,
        LAST_APPLIED_ANNOTATION,
        REVISION_ANNOTATION,
        REVISION_HISTORY_ANNOTATION,
        DESIRED_REPLICAS_ANNOTATION,
        MAX_REPLICAS_ANNOTATION,
    }
)


def by_age(replica_sets: Iterable[apps_pb2.ReplicaSet]) -> list[apps_pb2.ReplicaSet]:
    """Return the ReplicaSets sorted by their age, the oldest first."""
    return sorted(
        replica_sets,
        key=lambda rs: (rs.metadata.creation_timestamp.seconds, revision_of(rs), rs.metadata.name),
    )


def find_new(
    deployment: apps_pb2.Deployment, replica_sets: Iterable[apps_pb2.ReplicaSet]
) -> apps_pb2.ReplicaSet | None:
    """Return the oldest ReplicaSet with the Deployment's current template."""
    for replica_set in by_age(replica_sets):
        if same_template(replica_set.spec.template, deployment.spec.template):
            return replica_set
    return None


def is_pending(deployment: apps_pb2.Deployment, replica_sets: Sequence[apps_pb2.ReplicaSet]) -> bool:
    """Return whether the rollout of the Deployment's current template has yet to begin."""
    new = find_new(deployment, replica_sets)
    return new is None or revision_of(new) < max(map(revision_of, replica_sets))


def revision_of(replica_set: apps_pb2.ReplicaSet) -> int:
    """Return the ReplicaSet's revision number; 0 if it has none."""
    return _number(replica_set.metadata.annotations, REVISION_ANNOTATION) or 0


def desired_annotated(replica_set: apps_pb2.ReplicaSet) -> int | None:
    """Return the Deployment's `spec.replicas` when it last scaled this ReplicaSet."""
    return _number(replica_set.metadata.annotations, DESIRED_REPLICAS_ANNOTATION)


def maximum_annotated(replica_set: apps_pb2.ReplicaSet) -> int | None:
    """Return the Deployment's `spec.replicas` plus surge when it last scaled this ReplicaSet."""
    return _number(replica_set.metadata.annotations, MAX_REPLICAS_ANNOTATION)


def new_replica_set(deployment: apps_pb2.Deployment) -> apps_pb2.ReplicaSet:
    """Return a ReplicaSet with the current template and no replicas. Its name is derived from the
    template."""
    metadata, spec = deployment.metadata, deployment.spec
    hashed = template_hash(spec.template, deployment.status.collision_count)
    replica_set = apps_pb2.ReplicaSet(
        metadata=meta_pb2.ObjectMeta(
            name=names.joined(metadata.name, hashed, limit=names.MAX_SUBDOMAIN),
            namespace=metadata.namespace,
            labels=spec.template.metadata.labels,
            owner_references=[new_controller_ref(deployment)],
        ),
        spec=apps_pb2.ReplicaSetSpec(
            replicas=0,
            min_ready_seconds=spec.min_ready_seconds,
            selector=spec.selector,
            template=spec.template,
        ),
    )
    for labels in (
        replica_set.metadata.labels,
        replica_set.spec.selector.match_labels,
        replica_set.spec.template.metadata.labels,
    ):
        labels[TEMPLATE_HASH_LABEL] = hashed
    return replica_set


def annotate_new(
    replica_set: apps_pb2.ReplicaSet,
    deployment: apps_pb2.Deployment,
    old: Sequence[apps_pb2.ReplicaSet],
) -> None:
    """Give the ReplicaSet, in place, the highest revision number and the Deployment's annotations. Its
    earlier revision numbers are kept in an annotation."""
    annotations = replica_set.metadata.annotations
    for key in [key for key in annotations if key not in _NOT_INHERITED]:
        if key not in deployment.metadata.annotations:
            del annotations[key]
    for key, value in deployment.metadata.annotations.items():
        if key not in _NOT_INHERITED:
            annotations[key] = value
    current = revision_of(replica_set)
    newest = max(map(revision_of, old), default=0) + 1
    if current < newest:
        if current:
            history = annotations.get(REVISION_HISTORY_ANNOTATION)
            annotations[REVISION_HISTORY_ANNOTATION] = f"{history},{current}" if history else str(current)
        annotations[REVISION_ANNOTATION] = str(newest)


def annotate_size(replica_set: apps_pb2.ReplicaSet, *, desired: int, maximum: int) -> None:
    """Annotate the ReplicaSet, in place, with the size of the Deployment that it was scaled for."""
    replica_set.metadata.annotations[DESIRED_REPLICAS_ANNOTATION] = str(desired)
    replica_set.metadata.annotations[MAX_REPLICAS_ANNOTATION] = str(maximum)


def _number(annotations: Mapping[str, str], key: str) -> int | None:
    text = annotations.get(key) or ""
    return int(text) if text.isdecimal() and len(text) <= _LONGEST_NUMBER else None
