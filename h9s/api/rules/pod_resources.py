"""Rules for the resources of a pod as a whole, and for resizing its containers."""

from __future__ import annotations

from h9s._pb import core_pb2
from h9s.api.rules import check, rules_of
from h9s.api.rules.check import FieldErrors
from h9s.api.rules.containers import limit_problem
from h9s.api.workloads import pods, resize
from h9s.errors import FieldCode
from h9s.syntax import quantity

_HUGE_PAGES = "hugepages-"


def set_defaults(spec: core_pb2.PodSpec) -> None:
    """Complete the resources of a pod, in place.

    A missing limit for huge pages becomes the sum of the containers' limits, unless the pod requests these
    pages itself. If the pod has limits, a missing request becomes what its containers request together, or
    else the pod's limit. Call this after the defaults of the containers have been set.
    """
    if not pods.has_own_resources(spec) or _has_invalid_amounts(spec):
        return
    own = spec.resources
    requests = pods.containers_requests(spec)
    limits = pods.containers_limits(spec)
    for name, amount in limits.items():
        if name.startswith(_HUGE_PAGES) and name not in own.limits and name not in own.requests:
            own.limits[name] = quantity.format_amount(name, amount)
    if own.limits:
        for name in resize.RESOURCES:
            if name in requests and name not in own.requests:
                own.requests[name] = quantity.format_amount(name, requests[name])
    for name, limit in own.limits.items():
        if name not in own.requests and _is_supported(name):
            own.requests[name] = limit


def spec_errors(spec: core_pb2.PodSpec, path: str) -> FieldErrors:
    """Return the errors in the pod's own resources, and in its containers' resize policies."""
    errors = _pod_level_errors(spec, path) if pods.has_own_resources(spec) else []
    for field, containers in (("initContainers", spec.init_containers), ("containers", spec.containers)):
        for index, container in enumerate(containers):
            if container.resize_policy:
                place = f"{path}.{field}[{index}].resizePolicy"
                # Released versions lacked these rules, so a stored object that breaks them can be updated.
                errors += check.recent(_policy_errors(container, spec, place))
    return errors


def status_errors(status: core_pb2.PodStatus) -> FieldErrors:
    """Return the errors in the quantities that the scheduler and quotas read from the containers'
    statuses."""
    errors: FieldErrors = []
    for field, statuses in (
        ("initContainerStatuses", status.init_container_statuses),
        ("containerStatuses", status.container_statuses),
    ):
        for index, each in enumerate(statuses):
            if each.allocated_resources or each.resources.ByteSize():
                path = f"status.{field}[{index}]"
                errors += check.amounts(f"{path}.allocatedResources", each.allocated_resources)
                errors += check.amounts(f"{path}.resources.requests", each.resources.requests)
                errors += check.amounts(f"{path}.resources.limits", each.resources.limits)
    return errors


def _policy_errors(container: core_pb2.Container, spec: core_pb2.PodSpec, path: str) -> FieldErrors:
    errors: FieldErrors = []
    seen: set[str] = set()
    for index, policy in enumerate(container.resize_policy):
        if policy.resource_name in seen:
            errors += check.error(
                f"{path}[{index}]", f"duplicate value: {policy.resource_name!r}", FieldCode.DUPLICATE
            )
        seen.add(policy.resource_name)
        if spec.restart_policy == "Never" and policy.restart_policy == "RestartContainer":
            errors += check.error(path, "must be NotRequired where the pod's restartPolicy is Never")
    return errors


def _pod_level_errors(spec: core_pb2.PodSpec, path: str) -> FieldErrors:
    own = spec.resources
    place = f"{path}.resources"
    if spec.os.name == "windows":
        return check.error(place, "may not be set for a Windows pod")
    errors: FieldErrors = []
    for part, amounts in (("limits", own.limits), ("requests", own.requests)):
        for name, text in amounts.items():
            problem = "" if _is_supported(name) else "a pod as a whole has only cpu, memory and huge pages"
            below = f"{place}.{part}[{name}]"
            errors += check.error(below, problem) or check.amount(below, text)
    # The remaining checks calculate with the quantities, so these must be valid.
    if errors or _has_invalid_amounts(spec):
        return errors
    if not any(name in own.limits or name in own.requests for name in resize.RESOURCES):
        errors += check.error(place, "huge pages need cpu or memory")
    for name, text in own.limits.items():
        errors += check.error(f"{place}.limits[{name}]", limit_problem(name, text))
    return errors + _request_errors(spec, f"{place}.requests") + _limit_errors(spec, path)


def _request_errors(spec: core_pb2.PodSpec, path: str) -> FieldErrors:
    errors: FieldErrors = []
    together = pods.containers_requests(spec)
    for name, text in spec.resources.requests.items():
        place = f"{path}[{name}]"
        request = quantity.parse(text)
        limit = spec.resources.limits.get(name)
        if limit is not None and request > quantity.parse(limit):
            errors += check.error(place, f"{text} is more than the limit, {limit}")
        elif name.startswith(_HUGE_PAGES) and (limit is None or request != quantity.parse(limit)):
            errors += check.error(place, f"must be equal to the limit: {name} cannot be overcommitted")
        if request < together.get(name, 0):
            total = quantity.format_amount(name, together[name])
            errors += check.error(place, f"{text} is less than the containers request together, {total}")
    return errors


def _limit_errors(spec: core_pb2.PodSpec, path: str) -> FieldErrors:
    errors: FieldErrors = []
    for index, container in enumerate(spec.containers):
        for name, text in container.resources.limits.items():
            limit = spec.resources.limits.get(name)
            if limit is not None and quantity.parse(text) > quantity.parse(limit):
                place = f"{path}.containers[{index}].resources.limits[{name}]"
                errors += check.error(place, f"{text} is more than the pod's limit, {limit}")
    return errors


def _is_supported(name: str) -> bool:
    return name in resize.RESOURCES or name.startswith(_HUGE_PAGES)


def _has_invalid_amounts(spec: core_pb2.PodSpec) -> bool:
    """Return whether a container has an invalid quantity, so that the resources cannot be added up.

    The rules for containers report such quantities.
    """
    return any(
        check.amounts("", each.resources.requests) or check.amounts("", each.resources.limits)
        for each in (*spec.init_containers, *spec.containers)
    )


def resize_errors(new: core_pb2.Pod, old: core_pb2.Pod) -> FieldErrors:
    """Return why the containers of `old` cannot get the resources of `new`.

    Errors that the old pod has too are left out.
    """
    errors_of = rules_of(core_pb2.Pod).spec
    old_errors = errors_of(old)
    return _forbidden_resize_errors(new, old) or [
        error for error in errors_of(new) if error not in old_errors
    ]


def _forbidden_resize_errors(new: core_pb2.Pod, old: core_pb2.Pod) -> FieldErrors:
    if pods.has_own_resources(old.spec):
        return check.error("spec.resources", "pods with pod-level resources cannot be resized")
    if old.spec.os.name == "windows":
        return check.error("spec.os.name", "Windows pods cannot be resized")
    for status in resize.statuses(old):
        # A node that supports resize reports the resources of each running container.
        if status.state.HasField("running") and not status.HasField("resources"):
            return check.error("spec", f"node {old.spec.node_name!r} has no support for resize: upgrade it")
    errors: FieldErrors = []
    for field, after, before in (
        ("initContainers", new.spec.init_containers, old.spec.init_containers),
        ("containers", new.spec.containers, old.spec.containers),
    ):
        if [each.name for each in after] != [each.name for each in before]:
            return check.error(f"spec.{field}", "a resize cannot add, remove, rename or reorder containers")
        for index, (container, former) in enumerate(zip(after, before, strict=True)):
            path = f"spec.{field}[{index}]"
            if container.resize_policy != former.resize_policy:
                errors += check.error(
                    f"{path}.resizePolicy", "cannot be changed in an existing pod", FieldCode.IMMUTABLE
                )
            if container.resources == former.resources:
                continue
            if field == "initContainers" and container.restart_policy != "Always":
                errors += check.error(f"{path}.resources", "of init containers, only sidecars can be resized")
            elif not _has_invalid_amounts(new.spec):
                errors += _change_errors(container.resources, former.resources, f"{path}.resources")
    if not _has_invalid_amounts(new.spec):
        new_class = pods.qos_class(new)
        old_class = pods.qos_class(old)
        if new_class != old_class:
            message = f"a resize cannot change the pod's QoS class, from {old_class} to {new_class}"
            errors += check.error("spec", message)
    return errors


def _change_errors(
    new: core_pb2.ResourceRequirements, old: core_pb2.ResourceRequirements, path: str
) -> FieldErrors:
    errors: FieldErrors = []
    for part, after, before in (("limits", new.limits, old.limits), ("requests", new.requests, old.requests)):
        for name in sorted({*after, *before}):
            place = f"{path}.{part}[{name}]"
            text = after.get(name)
            former = before.get(name)
            if text is None:
                errors += check.error(place, "cannot be removed")
            elif former is not None and quantity.parse(text) == quantity.parse(former):
                continue
            elif name not in resize.RESOURCES:
                errors += check.error(place, "only cpu and memory can be resized")
            elif part == "limits" and former is not None and not quantity.parse(text):
                errors += check.error(place, "cannot be removed, and 0 means no limit")
    return errors
