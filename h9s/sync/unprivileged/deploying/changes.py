"""Reads the steps of a dry run: what they would change, and which pods they would replace. Pure.

A new commit in the annotation `syncs.ORIGIN` is no change.
"""

from __future__ import annotations

import copy
from collections.abc import Sequence

from h9s._pb.config_pb2 import ConfigMap, Secret
from h9s.api.kinds import ApiObject, kind_of
from h9s.api.managed_fields.steps import Action, Step
from h9s.api.objects import object_name
from h9s.api.stacks import syncs
from h9s.api.workloads.config_changes import Workload, follows_changes
from h9s.api.workloads.pods import references_in
from h9s.diagnosis.rules import WORKLOAD_KINDS
from h9s.diagnosis.verdict import listed
from h9s.presentation.field_changes import field_changes
from h9s.stacks.deploying.plan import verb_of

#: A ConfigMap or a Secret: its class, its namespace and its name.
_ConfigKey = tuple[type, str, str]


def describe_changes(steps: Sequence[Step]) -> list[str]:
    """Return a line for each object that would change.

    The lines have no values, since whoever reads a Sync need not have the right to read these objects.
    """
    lines = []
    for step in steps:
        if step.action is Action.UPDATE:
            if paths := _changed_paths(step):
                lines.append(f"{object_name(step.message)} configured: {listed(paths, 5)}")
        elif step.action is not Action.UNCHANGED:
            lines.append(f"{object_name(step.message)} {verb_of(step)}")
    return lines


def interrupted_workloads(steps: Sequence[Step]) -> list[ApiObject]:
    """Return the running workloads whose pods would be replaced or ended."""
    changed_configs: set[_ConfigKey] = set()
    for step in steps:
        obj = step.message
        if isinstance(obj, ConfigMap | Secret) and _changes_any(step, "data", "binaryData"):
            changed_configs.add((type(obj), obj.metadata.namespace, obj.metadata.name))

    interrupted = []
    for step in steps:
        running = step.before
        if running is None or kind_of(running).built_in_name not in WORKLOAD_KINDS:
            continue
        changes_pods = _changes_any(step, "spec.template", "spec.containers", "spec.replicas")
        if changes_pods or changed_configs & _followed_configs(running):
            interrupted.append(running)
    return interrupted


def _followed_configs(workload: ApiObject) -> set[_ConfigKey]:
    """Return the ConfigMaps and Secrets whose changes roll the workload out."""
    if not isinstance(workload, Workload) or not follows_changes(workload):
        return set()
    spec, namespace = workload.spec.template.spec, workload.metadata.namespace
    used = references_in((*spec.init_containers, *spec.containers), spec.volumes)
    followed: set[_ConfigKey] = {(ConfigMap, namespace, name) for name in used.config_maps}
    followed.update((Secret, namespace, name) for name in used.secrets)
    return followed


def _changes_any(step: Step, *fields: str) -> bool:
    """Return whether the step changes one of these fields. Creating or deleting an object changes all."""
    if step.action is Action.UPDATE:
        return any(path.startswith(fields) for path in _changed_paths(step))
    return step.action is not Action.UNCHANGED


def _changed_paths(update: Step) -> list[str]:
    assert update.before is not None
    changes = field_changes(_without_origin(update.before), _without_origin(update.message))
    return [change.path for change in changes]


def _without_origin(obj: ApiObject) -> ApiObject:
    """Return a copy without the commit, and without the generation that a new commit raises."""
    result = copy.deepcopy(obj)
    result.metadata.annotations.pop(syncs.ORIGIN, None)
    result.metadata.generation = 0
    return result
