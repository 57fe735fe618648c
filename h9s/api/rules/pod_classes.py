"""Rules for PriorityClasses and RuntimeClasses."""

from __future__ import annotations

from h9s._pb import pod_classes_pb2
from h9s.api import rules
from h9s.api.rules import check, set_missing
from h9s.api.rules.check import FieldErrors
from h9s.api.rules.scheduling import toleration_errors
from h9s.api.scheduling.priorities import NEVER, PREEMPT_LOWER, SYSTEM_CLASSES
from h9s.syntax.quantity import make_canonical

_HIGHEST_PRIORITY = 1_000_000_000


@rules.defaults
def _priority_class_defaults(priority: pod_classes_pb2.PriorityClass) -> None:
    set_missing(priority, value=0)
    priority.preemption_policy = priority.preemption_policy or PREEMPT_LOWER


@rules.spec
def priority_class_errors(priority: pod_classes_pb2.PriorityClass) -> FieldErrors:
    name = priority.metadata.name
    errors = check.enum("preemptionPolicy", priority.preemption_policy, (PREEMPT_LOWER, NEVER))
    if name.startswith("system-"):
        # Only a built-in class may have such a name, and only with its built-in value.
        if SYSTEM_CLASSES.get(name) != priority.value:
            errors += check.error("metadata.name", "names that begin with 'system-' are reserved")
    elif priority.value > _HIGHEST_PRIORITY:
        errors += check.error("value", f"must be at most {_HIGHEST_PRIORITY}")
    return errors


@rules.update
def priority_class_update_errors(
    new: pod_classes_pb2.PriorityClass, old: pod_classes_pb2.PriorityClass
) -> FieldErrors:
    """Refuse changes of the value and the preemption policy."""
    return check.unchanged(new, old, "", but=("metadata", "description", "global_default"))


@rules.defaults
def _runtime_class_defaults(runtime: pod_classes_pb2.RuntimeClass) -> None:
    if runtime.HasField("overhead"):
        make_canonical(runtime.overhead.pod_fixed)


@rules.spec
def runtime_class_errors(runtime: pod_classes_pb2.RuntimeClass) -> FieldErrors:
    return [
        *check.dns_label("handler", runtime.handler),
        *check.amounts("overhead.podFixed", runtime.overhead.pod_fixed),
        *check.labels(runtime.scheduling.node_selector, "scheduling.nodeSelector"),
        *check.each("scheduling.tolerations", runtime.scheduling.tolerations, toleration_errors),
    ]


@rules.update
def runtime_class_update_errors(
    new: pod_classes_pb2.RuntimeClass, old: pod_classes_pb2.RuntimeClass
) -> FieldErrors:
    """Refuse a change of the handler."""
    return check.unchanged(new, old, "", but=("metadata", "overhead", "scheduling"))
