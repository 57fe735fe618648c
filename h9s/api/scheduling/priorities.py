"""The priorities that every cluster has, and the policies of preemption."""

from collections.abc import Iterable

from h9s._pb.pod_classes_pb2 import PriorityClass

PREEMPT_LOWER, NEVER = "PreemptLowerPriority", "Never"
#: Pods of this priority and above are critical.
CRITICAL = 2_000_000_000
SYSTEM_CLASSES = {"system-cluster-critical": CRITICAL, "system-node-critical": CRITICAL + 1000}


def default_class(classes: Iterable[PriorityClass]) -> PriorityClass:
    """Return the class of pods that name none: the lowest that is marked so, or else an empty one."""
    defaults = (one for one in classes if one.global_default and one.metadata.name not in SYSTEM_CLASSES)
    return min(defaults, key=lambda one: (one.value, one.metadata.name), default=PriorityClass())
