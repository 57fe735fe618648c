"""Gives a new pod the priority and the preemption policy of its PriorityClass. Pure.

Kubernetes refuses a pod whose class is missing, or that gives other values than its class. Earlier versions
of h9s accepted such pods, and stored workloads must go on making them. So these pods only get a warning, but
no right to preempt that a class has not given them. Reading a class adds no guard to the transaction,
because a class's values never change.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import NamedTuple

from h9s._pb import batch_pb2, core_pb2, meta_pb2
from h9s._pb.pod_classes_pb2 import PriorityClass
from h9s.api.access.confinement import is_confined
from h9s.api.kinds import ApiObject, kind_of
from h9s.api.manifests.unsupported_fields import IgnoredField
from h9s.api.scheduling.priorities import NEVER, PREEMPT_LOWER, SYSTEM_CLASSES, default_class
from h9s.api.stacks import rehearsals
from h9s.api.workloads.pod_templates import template_of
from h9s.apiserver.commit.object_metadata import NAMESPACE
from h9s.apiserver.commit.read_write_set import ReadWriteSet

_CLASS = kind_of(PriorityClass)
_SPEC_PATHS: dict[type, str] = {
    core_pb2.Pod: "spec",
    core_pb2.PodTemplate: "template.spec",
    batch_pb2.CronJob: "spec.jobTemplate.spec.template.spec",
}


class _Granted(NamedTuple):
    """The priority that a pod gets. `unmet` says what becomes of the fields of its spec that ask for
    something else."""

    class_name: str
    priority: int
    policy: str
    unmet: dict[str, str]


def system_class(name: str) -> PriorityClass:
    """Return the PriorityClass for one of the names in `SYSTEM_CLASSES`."""
    return PriorityClass(
        metadata=meta_pb2.ObjectMeta(name=name),
        value=SYSTEM_CLASSES[name],
        description=f"For pods without which the {name.split('-')[1]} does not work.",
    )


def set_priority(pod: core_pb2.Pod, keys: ReadWriteSet) -> None:
    """Set the class, the priority and the preemption policy of a new pod, in place. This may be called again
    after a webhook has changed the class."""
    spec = pod.spec
    spec.priority_class_name, spec.priority, spec.preemption_policy, _ = _grant(
        spec, pod.metadata.namespace, keys
    )


def keep_priority(new: core_pb2.Pod, old: core_pb2.Pod, keys: ReadWriteSet) -> None:
    """Keep what admission has set, in place, so that the manifest that made a pod can also replace it."""
    spec, stored = new.spec, _values(old.spec)
    # An unknown policy stays as it is, so that validation refuses it.
    if not old.spec.HasField("priority") or spec.preemption_policy not in ("", NEVER, PREEMPT_LOWER):
        return
    # If admission would turn these values into the stored ones, the update only repeats the first manifest.
    if _values(spec) != stored and _grant(spec, new.metadata.namespace, keys)[:3] == stored:
        spec.priority_class_name, spec.priority, spec.preemption_policy = stored
    elif not spec.HasField("priority"):
        # The classes may have changed since.
        spec.priority_class_name = spec.priority_class_name or old.spec.priority_class_name
        spec.priority = old.spec.priority
    spec.preemption_policy = spec.preemption_policy or old.spec.preemption_policy


def unmet_fields(obj: ApiObject, keys: ReadWriteSet) -> Iterator[IgnoredField]:
    """Yield the fields that will not act as they say, in a class, a workload, or a pod before
    `set_priority`."""
    if isinstance(obj, PriorityClass) and obj.global_default:
        other = _default_class(keys, but=obj.metadata.name).metadata.name
        if obj.metadata.name in SYSTEM_CLASSES:
            yield IgnoredField("globalDefault", "a system class is never the default")
        elif other:
            yield IgnoredField(
                "globalDefault", f'"{other}" is a default too, and only the one with the lowest value is used'
            )
    pod = obj if isinstance(obj, core_pb2.Pod) else template_of(obj)
    if pod is None or not any(_values(pod.spec)):
        return
    unmet = _grant(pod.spec, obj.metadata.namespace, keys).unmet
    for field, text in unmet.items():
        yield IgnoredField(f"{_SPEC_PATHS.get(type(obj), 'spec.template.spec')}.{field}", text)


def _values(spec: core_pb2.PodSpec) -> tuple[str, int, str]:
    return spec.priority_class_name, spec.priority, spec.preemption_policy


def _grant(spec: core_pb2.PodSpec, namespace: str, keys: ReadWriteSet) -> _Granted:
    """Return the priority that a new pod with this spec gets in the namespace."""
    if rehearsals.is_rehearsal(namespace):
        # The name stays, so that the original's quotas for this class count the pod.
        name = spec.priority_class_name or _default_class(keys).metadata.name
        return _Granted(name, rehearsals.PRIORITY, NEVER, {})
    name, unmet, named_class = spec.priority_class_name, {}, None
    if name in SYSTEM_CLASSES and _is_confined(namespace, keys):
        unmet["priorityClassName"] = "a confined namespace cannot use the system's classes"
    elif name in SYSTEM_CLASSES:
        named_class = system_class(name)
    elif name and (stored := keys.peek(_CLASS, "", name)):
        named_class = PriorityClass.FromString(stored)
    elif name:
        unmet["priorityClassName"] = f'there is no PriorityClass "{name}": create it before the pods'
    effective_class = named_class or _default_class(keys)
    if name and named_class is None:
        # The pod keeps the name of a class that it does not get, so the quotas of the default class do not
        # count it. It must not get that class's higher priority either.
        effective_class.value = min(effective_class.value, 0)
    if spec.priority not in (0, effective_class.value):
        if named_class is not None:
            unmet["priority"] = f'the PriorityClass "{name}" gives {effective_class.value}'
        elif spec.priority > effective_class.value and _is_confined(namespace, keys):
            unmet["priority"] = "in a confined namespace, only a PriorityClass raises the priority"
        else:
            unmet["priority"] = "without a PriorityClass the number ranks the pod, but preempts no other"
            return _Granted(name, spec.priority, NEVER, unmet)
    policies = effective_class.preemption_policy, spec.preemption_policy
    if policies == (NEVER, PREEMPT_LOWER):
        unmet["preemptionPolicy"] = f'the PriorityClass "{effective_class.metadata.name}" says {NEVER}'
    return _Granted(
        name or effective_class.metadata.name,
        effective_class.value,
        NEVER if NEVER in policies else PREEMPT_LOWER,
        unmet,
    )


def _default_class(keys: ReadWriteSet, *, but: str = "") -> PriorityClass:
    """Return the default PriorityClass, without regard to the one called `but`. Return an empty class if
    there is none."""
    classes = (PriorityClass.FromString(value) for _, value in keys.scan_unguarded(_CLASS, ""))
    return default_class(one for one in classes if one.metadata.name != but)


def _is_confined(namespace: str, keys: ReadWriteSet) -> bool:
    return is_confined(core_pb2.Namespace.FromString(keys.peek(NAMESPACE, "", namespace) or b"").metadata)
