"""Rules for PriorityClasses and RuntimeClasses."""

from __future__ import annotations

from h9s._pb import pod_classes_pb2
from h9s.api.validation.fields import amounts, dns_label, enum, fault, unchanged
from h9s.api.validation.metadata import Faults, label_faults
from h9s.api.validation.scheduling import toleration_faults

_HIGHEST_PRIORITY = 1_000_000_000
#: Kubernetes' own classes. A copy of another cluster's objects has them.
_SYSTEM_PRIORITIES = {"system-cluster-critical": 2_000_000_000, "system-node-critical": 2_000_001_000}


def priority_class_faults(priority: pod_classes_pb2.PriorityClass) -> Faults:
    """Faults of a PriorityClass."""
    name = priority.metadata.name
    faults = enum("preemptionPolicy", priority.preemption_policy, ("PreemptLowerPriority", "Never"))
    if name.startswith("system-"):
        if _SYSTEM_PRIORITIES.get(name) != priority.value:
            faults += fault("metadata.name", "names that begin with 'system-' are reserved")
    elif priority.value > _HIGHEST_PRIORITY:
        faults += fault("value", f"must be at most {_HIGHEST_PRIORITY}")
    return faults


def priority_class_update_faults(
    new: pod_classes_pb2.PriorityClass, old: pod_classes_pb2.PriorityClass
) -> Faults:
    """The value and the preemption policy are immutable."""
    return unchanged(new, old, "", but=("metadata", "description", "global_default"))


def runtime_class_faults(runtime: pod_classes_pb2.RuntimeClass) -> Faults:
    """Faults of a RuntimeClass."""
    return [
        *dns_label("handler", runtime.handler),
        *amounts("overhead.podFixed", runtime.overhead.pod_fixed),
        *label_faults(runtime.scheduling.node_selector, "scheduling.nodeSelector"),
        *toleration_faults(runtime.scheduling.tolerations, "scheduling.tolerations"),
    ]


def runtime_class_update_faults(
    new: pod_classes_pb2.RuntimeClass, old: pod_classes_pb2.RuntimeClass
) -> Faults:
    """The handler is immutable."""
    return unchanged(new, old, "", but=("metadata", "overhead", "scheduling"))
