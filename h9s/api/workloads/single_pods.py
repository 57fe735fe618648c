"""Which pods must never run twice, and so are replaced only when their node has confirmed their end. Pure."""

from __future__ import annotations

from collections.abc import Mapping

from h9s._pb import core_pb2

#: On each pod of a StatefulSet, also after the set was deleted without its pods.
POD_NAME_LABEL = "statefulset.kubernetes.io/pod-name"
#: With the name of its data, on the pod of a stack's service that has one replica and writes there.
WRITER_LABEL = "writer.h9s.io/"


def runs_once(pod: core_pb2.Pod) -> bool:
    """Return whether the pod is a member of a StatefulSet, or a stack's only writer."""
    return any(key == POD_NAME_LABEL or key.startswith(WRITER_LABEL) for key in pod.metadata.labels)


def has_writer_label(labels: Mapping[str, str]) -> bool:
    """Return whether these are the labels of a stack's only writer, or of its template."""
    return any(key.startswith(WRITER_LABEL) for key in labels)


def is_kept_apart(pod: core_pb2.Pod, labels: Mapping[str, str]) -> bool:
    """Return whether the pod is a stack's only writer, and a pod with these labels cannot start on its
    machine.

    A writer has an anti-affinity for each of its writer labels, which can change from version to version.
    """
    own = pod.metadata.labels.items()
    return any(key.startswith(WRITER_LABEL) and labels.get(key) == value for key, value in own)


def may_be_replaced(pod: core_pb2.Pod) -> bool:
    """Return whether a controller may start another pod as soon as this one is gone."""
    return bool(pod.metadata.owner_references) or runs_once(pod)
