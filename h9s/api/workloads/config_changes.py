"""Workloads that roll out when their ConfigMaps or Secrets change: the annotations, and where they act."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any, TypeAlias

from h9s._pb.apps_pb2 import DaemonSet, Deployment, StatefulSet
from h9s.api.kinds import ApiObject

#: On a Deployment, StatefulSet or DaemonSet: if it is `"true"`, the workload rolls out whenever the data of a
#: ConfigMap or Secret that its variables or volumes use changes.
ROLLOUT_ON_CHANGE = "h9s.io/rollout-on-change"
#: On a workload with `rollout-on-change`: the versions that h9s has last seen. Only h9s writes it.
CONFIG_VERSIONS = "h9s.io/config-versions"
#: On a pod template: the last change for which `rollout-on-change` has replaced the pods. h9s writes it.
CONFIG_CHANGE = "h9s.io/config-change"

Workload: TypeAlias = Deployment | StatefulSet | DaemonSet

_WRONG_PLACE = "it takes effect only in the metadata of a Deployment, StatefulSet or DaemonSet itself"


def follows_changes(workload: Workload) -> bool:
    """Return whether the workload asks for rollouts on changes, and can have them."""
    if workload.metadata.annotations.get(ROLLOUT_ON_CHANGE) != "true":
        return False
    return isinstance(workload, Deployment) or workload.spec.update_strategy.type != "OnDelete"


def without_effect(obj: ApiObject) -> Iterator[tuple[str, str]]:
    """Yield each path at which the annotation `rollout-on-change` has no effect, with the reason."""
    path = f"metadata.annotations[{ROLLOUT_ON_CHANGE}]"
    value = obj.metadata.annotations.get(ROLLOUT_ON_CHANGE, "false")
    if value != "false":
        if not isinstance(obj, Workload):
            yield path, _WRONG_PLACE
        elif value != "true":
            yield path, 'its value is neither "true" nor "false"'
        elif not follows_changes(obj):
            yield path, "the update strategy OnDelete replaces no pods"
    # The annotation has no effect in templates. A CronJob has a Job template, which has a pod template.
    inner: Any = obj
    prefix = ""
    for field, name in (("job_template", "jobTemplate"), ("template", "template")):
        spec = getattr(inner, "spec", None)
        template = getattr(spec, field, None)
        if template is not None:
            inner = template
            prefix = f"{prefix}spec.{name}."
            if ROLLOUT_ON_CHANGE in template.metadata.annotations:
                yield prefix + path, _WRONG_PLACE
