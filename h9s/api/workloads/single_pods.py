"""Which pods must never run twice. Pure.

Such a pod is replaced only after its node has confirmed that it has ended.
"""

from __future__ import annotations

from collections.abc import Mapping

from h9s._pb import core_pb2

#: Each pod of a StatefulSet has this label, also after the set was deleted without its pods.
POD_NAME_LABEL = "statefulset.kubernetes.io/pod-name"
#: If a stack's service has one replica and writes to some data, its pod is that data's only writer. The pod
#: then has a label whose key is this prefix followed by the name of the data.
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

    A writer has an anti-affinity for each of its writer labels. The labels are compared because a later
    revision of the service may have other ones.
    """
    own = pod.metadata.labels.items()
    return any(key.startswith(WRITER_LABEL) and labels.get(key) == value for key, value in own)


def may_be_replaced(pod: core_pb2.Pod) -> bool:
    """Return whether a controller may start another pod as soon as this one is gone."""
    return bool(pod.metadata.owner_references) or runs_once(pod)
