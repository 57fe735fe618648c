"""Workloads that roll out when their ConfigMaps or Secrets change: the annotations, and where they act."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any, TypeAlias

from h9s._pb.apps_pb2 import DaemonSet, Deployment, StatefulSet
from h9s.api.kinds import ApiObject

#: On a Deployment, StatefulSet or DaemonSet: with `"true"` it rolls out when the data changes of a ConfigMap
#: or Secret that its variables or volumes use.
ROLLOUT_ON_CHANGE = "h9s.io/rollout-on-change"
#: On a workload with `rollout-on-change`, written only by h9s: the versions that it has last seen.
CONFIG_VERSIONS = "h9s.io/config-versions"
#: On a pod template, written by h9s: the last change for which `rollout-on-change` has replaced the pods.
CONFIG_CHANGE = "h9s.io/config-change"

Workload: TypeAlias = Deployment | StatefulSet | DaemonSet

_PLACE = "it takes effect only in the metadata of a Deployment, StatefulSet or DaemonSet itself"


def follows_changes(workload: Workload) -> bool:
    """Return whether the workload asks for rollouts on changes, and can have them."""
    return workload.metadata.annotations.get(ROLLOUT_ON_CHANGE) == "true" and (
        isinstance(workload, Deployment) or workload.spec.update_strategy.type != "OnDelete"
    )


def without_effect(obj: ApiObject) -> Iterator[tuple[str, str]]:
    """Yield the paths at which the object has the annotation in vain, each with the reason."""
    path = f"metadata.annotations[{ROLLOUT_ON_CHANGE}]"
    if (value := obj.metadata.annotations.get(ROLLOUT_ON_CHANGE, "false")) != "false":
        if not isinstance(obj, Workload):
            yield path, _PLACE
        elif value != "true":
            yield path, 'its value is neither "true" nor "false"'
        elif not follows_changes(obj):
            yield path, "the update strategy OnDelete replaces no pods"
    inner: Any = obj
    prefix = ""
    for field, name in (("job_template", "jobTemplate"), ("template", "template")):
        if (template := getattr(getattr(inner, "spec", None), field, None)) is not None:
            inner, prefix = template, f"{prefix}spec.{name}."
            if ROLLOUT_ON_CHANGE in template.metadata.annotations:
                yield prefix + path, _PLACE
