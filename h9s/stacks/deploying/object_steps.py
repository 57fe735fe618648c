"""What a deploy does to one object. Pure.

A deploy applies the converted object, as `howbectl apply` would, with these exceptions:

- A stopped service is started, as by `docker compose up`.
- A workload that somebody has changed since the last revision, or that the cluster has rolled back,
  gets the spec of the files. An apply would keep the fields that the files say nothing about.
- An object that cannot be updated is replaced.
"""

from __future__ import annotations

import copy
from collections.abc import Mapping
from dataclasses import replace

from h9s._pb.apps_pb2 import DaemonSet, Deployment
from h9s._pb.batch_pb2 import Job
from h9s._pb.core_pb2 import PodTemplateSpec
from h9s._pb.networking_pb2 import Ingress
from h9s._pb.services_pb2 import Service
from h9s.api import conditions
from h9s.api.defaults import set_defaults
from h9s.api.kinds import ApiObject, kind_of
from h9s.api.managed_fields.ownership import ApplyOptions, apply_document
from h9s.api.managed_fields.steps import Action, Step, step_towards
from h9s.api.manifests.codec import to_dict
from h9s.api.network.services import is_headless
from h9s.api.stacks.entry_points import ENTRY_POINTS
from h9s.api.stacks.held_routes import released
from h9s.api.stacks.stack_history import RESTART_MARKS, without_restart_marks
from h9s.api.stacks.stack_labels import HEALTH_CHECK, NEW_IMAGE, ROLLBACK, is_rolled_back
from h9s.api.stacks.stopped_services import started
from h9s.api.workloads.pod_templates import same_template
from h9s.stacks.members import Workload
from h9s.stacks.new_images import mark_of


def step_for(
    manifest: ApiObject, current: ApiObject | None, now: float, *, was_changed: bool = False
) -> Step:
    """Return the step that gives `current` what the manifest says. `was_changed` tells whether it differs
    from the stack's last revision."""
    if (unchecked := _without_first_check(manifest, current)) is not None:
        step = _step(unchecked, current, now, was_changed=False)
        if step.action is Action.UNCHANGED:
            return step
    return _step(manifest, current, now, was_changed=was_changed)


def keeps_pods(step: Step) -> bool:
    """Return whether the step leaves a workload's pods as they are."""
    if (
        step.action is Action.UPDATE
        and isinstance(step.message, Workload)
        and isinstance(step.before, Workload)
    ):
        return same_template(step.message.spec.template, step.before.spec.template)
    return step.action is Action.UNCHANGED


def _step(manifest: ApiObject, current: ApiObject | None, now: float, *, was_changed: bool) -> Step:
    def applied_to(live: ApiObject | None) -> ApiObject:
        return apply_document(live, to_dict(manifest), kind_of(manifest), ApplyOptions(now))

    if current is None or _needs_replacing(current, manifest):
        return Step(Action.CREATE, applied_to(None), before=current)
    live = started(current)
    if isinstance(live, Deployment | DaemonSet) and isinstance(manifest, Deployment | DaemonSet):
        live = _without_leftovers(live, manifest, was_changed=was_changed)
    if isinstance(live, Ingress):
        # The manifest has the protection for which the Ingress was held.
        live = released(live)
    return step_towards(applied_to(live), current)


def with_entry_points(step: Step, entry_points: Mapping[str, str]) -> Step:
    """Return the step with the annotation `ENTRY_POINTS` on its Ingress. `entry_points` has the values.

    The annotation is no part of the manifest, so that a deploy by 0.4.0 and an apply of `--print` leave it
    alone. A step that only adds it is still reported as unchanged.
    """
    name = step.message.metadata.name
    if not isinstance(step.message, Ingress) or name not in entry_points:
        return step
    noted = copy.deepcopy(step.message)
    noted.metadata.annotations[ENTRY_POINTS] = entry_points[name]
    return replace(step, message=noted)


def _without_leftovers(
    current: Deployment | DaemonSet, manifest: Deployment | DaemonSet, *, was_changed: bool
) -> Deployment | DaemonSet:
    """Return a copy of the workload without what must go, and what an apply would keep."""
    live = copy.deepcopy(current)
    if not mark_of(manifest):
        # A rollback takes the mark back, although `stack pull` has set it and not a deploy.
        live.spec.template.metadata.annotations.pop(NEW_IMAGE, None)
    if is_rolled_back(current.metadata):
        del live.metadata.annotations[ROLLBACK]
    if is_rolled_back(current.metadata) or was_changed:
        _clear_template(live.spec.template, manifest.spec.template)
    if was_changed and _update_settings(live) != _update_settings(manifest):
        for name in _update_settings(live):
            live.spec.ClearField(name)  # type: ignore[arg-type]
    return live


def _update_settings(workload: Deployment | DaemonSet) -> dict[str, object]:
    """Return the fields of the spec that say how it is updated, such as `paused`, with their defaults."""
    complete = copy.deepcopy(workload)
    set_defaults(complete)
    fields = {field.name: value for field, value in complete.spec.ListFields()}
    return {name: value for name, value in fields.items() if name not in ("selector", "template", "replicas")}


def _clear_template(template: PodTemplateSpec, wanted: PodTemplateSpec) -> None:
    """Clear a template that is not the wanted one. The marks of restarts stay."""
    if not same_template(without_restart_marks(template), wanted):
        marks = {key: value for key, value in template.metadata.annotations.items() if key in RESTART_MARKS}
        template.Clear()
        template.metadata.annotations.update(marks)


def _without_first_check(manifest: ApiObject, current: ApiObject | None) -> ApiObject | None:
    """Return a service of Swarm as earlier releases made it, or None if `current` is not from one of them.

    They did not run an image's health check. That alone must not replace the service's pods, because its
    unnamed volumes end with them.
    """
    if not isinstance(manifest, Deployment | DaemonSet) or not isinstance(current, Deployment | DaemonSet):
        return None
    is_implied = manifest.spec.template.metadata.annotations.get(HEALTH_CHECK) == "image,restart=1"
    if not is_implied or HEALTH_CHECK in current.spec.template.metadata.annotations:
        return None
    unchecked = copy.deepcopy(manifest)
    del unchecked.spec.template.metadata.annotations[HEALTH_CHECK]
    return unchecked


def _needs_replacing(current: ApiObject, wanted: ApiObject) -> bool:
    """Return whether no update can do it: a Job does not run again, and a Service keeps its address."""
    if isinstance(current, Job) and isinstance(wanted, Job):
        has_failed = conditions.is_true(current.status.conditions, "Failed")
        return has_failed or is_rolled_back(current.metadata) or _image_of(current) != _image_of(wanted)
    if isinstance(current, Service) and isinstance(wanted, Service):
        return is_headless(current) != is_headless(wanted)
    return False


def _image_of(job: Job) -> tuple[str, bool]:
    """Return what tells two versions of a Job's image apart, although the Job's name is the same: its mark,
    and whether a rollback has added a digest."""
    return mark_of(job), "@" in job.spec.template.spec.containers[0].image
