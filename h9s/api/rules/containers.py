"""Rules for one container: image, ports, environment, resources and restarts.

`check.recent` marks the errors of rules that released versions lacked. Such an error does not refuse an
update if the stored object has it too.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable, Mapping

from h9s._pb import core_pb2, meta_pb2
from h9s.api.nodes import devices
from h9s.api.rules import check
from h9s.api.rules.check import FieldErrors
from h9s.api.rules.pod_volumes import RESOURCE_FIELDS, divisor_errors, mount_errors
from h9s.api.rules.probes import probe_and_hook_errors
from h9s.api.rules.security import security_errors
from h9s.api.workloads import pods
from h9s.errors import FieldCode, FieldError
from h9s.syntax import names, quantity
from h9s.syntax.image_names import MAX_NAME_LENGTH
from h9s.syntax.suggestions import suggestion

RESTART_POLICIES = ("Always", "OnFailure", "Never")
PULL_POLICIES = ("Always", "IfNotPresent", "Never")
PROTOCOLS = ("TCP", "UDP", "SCTP")
#: Resources of containers, besides huge pages and extended resources such as `example.com/gpu`.
CONTAINER_RESOURCES = ("cpu", "memory", "ephemeral-storage")
_HUGE_PAGES = "hugepages-"
_SOURCES = ("field_ref", "resource_field_ref", "config_map_key_ref", "secret_key_ref")
_KEY = re.compile(r"[-._a-zA-Z0-9]+")
_MAX_RESTART_RULES = 20


def container_errors(container: core_pb2.Container, path: str, volumes: Collection[str]) -> FieldErrors:
    """Return the errors of one container in a pod whose volumes have these names."""
    errors = check.dns_label(f"{path}.name", container.name)
    image = container.image
    errors += check.required(f"{path}.image", image.strip())
    if image.strip() and image != image.strip():
        errors += check.error(f"{path}.image", "must not have leading or trailing whitespace")
    if len(image) > MAX_NAME_LENGTH:
        too_long = f"too long: must have at most {MAX_NAME_LENGTH:,} characters"
        errors += check.recent(check.error(f"{path}.image", too_long, FieldCode.TOO_LONG))
    errors += check.enum(f"{path}.imagePullPolicy", container.image_pull_policy, PULL_POLICIES)
    policies = ("", "File", "FallbackToLogsOnError")
    errors += check.enum(f"{path}.terminationMessagePolicy", container.termination_message_policy, policies)
    if container.ports:
        errors += _port_errors(container.ports, f"{path}.ports")
    errors += check.each(f"{path}.env", container.env, _env_errors)
    errors += check.each(f"{path}.envFrom", container.env_from, _env_from_errors)
    if container.HasField("resources"):
        errors += _resource_errors(container.resources, f"{path}.resources")
    if container.volume_mounts or container.volume_devices:
        errors += mount_errors(container, path, volumes)
    if container.HasField("security_context"):
        errors += security_errors(container.security_context, f"{path}.securityContext")
    for index, resize in enumerate(container.resize_policy):
        place = f"{path}.resizePolicy[{index}]"
        errors += check.enum(f"{place}.resourceName", resize.resource_name, ("cpu", "memory"))
        errors += check.enum(
            f"{place}.restartPolicy", resize.restart_policy, ("NotRequired", "RestartContainer")
        )
    return errors + _restart_errors(container, path) + probe_and_hook_errors(container, path)


def init_container_errors(container: core_pb2.Container, path: str) -> FieldErrors:
    """Return the errors that only init containers can have.

    Sidecars (restartPolicy Always) have the rules of other containers.
    """
    if container.restart_policy == "Always":
        return []
    errors: FieldErrors = []
    for name, json_name in (
        ("lifecycle", "lifecycle"),
        ("liveness_probe", "livenessProbe"),
        ("readiness_probe", "readinessProbe"),
        ("startup_probe", "startupProbe"),
    ):
        if check.has(container, name):
            message = "may only be set for init containers with restartPolicy Always"
            errors += check.error(f"{path}.{json_name}", message)
    return errors


def _restart_errors(container: core_pb2.Container, path: str) -> FieldErrors:
    rules = container.restart_policy_rules
    if not container.restart_policy and not rules:
        return []
    errors = check.enum(f"{path}.restartPolicy", container.restart_policy, ("", *RESTART_POLICIES))
    if rules and not container.restart_policy:
        errors += check.error(f"{path}.restartPolicy", "required with restartPolicyRules", FieldCode.REQUIRED)
    errors += check.at_most(f"{path}.restartPolicyRules", rules, _MAX_RESTART_RULES)
    for index, rule in enumerate(rules):
        place = f"{path}.restartPolicyRules[{index}]"
        errors += check.enum(f"{place}.action", rule.action, ("Restart", "RestartAllContainers"))
        if not rule.HasField("exit_codes"):
            errors += check.error(f"{place}.exitCodes", check.REQUIRED, FieldCode.REQUIRED)
            continue
        errors += check.enum(f"{place}.exitCodes.operator", rule.exit_codes.operator, ("In", "NotIn"))
        errors += check.required(f"{place}.exitCodes.values", rule.exit_codes.values)
    return errors


def _port_errors(ports: Iterable[core_pb2.ContainerPort], path: str) -> FieldErrors:
    errors: FieldErrors = []
    seen_names: set[str] = set()
    for index, port in enumerate(ports):
        place = f"{path}[{index}]"
        errors += check.port(f"{place}.containerPort", port.container_port)
        if port.host_port:
            errors += check.port(f"{place}.hostPort", port.host_port)
        errors += check.ip_address(f"{place}.hostIP", port.host_ip)
        errors += check.enum(f"{place}.protocol", port.protocol, PROTOCOLS)
        if port.name:
            errors += check.error(f"{place}.name", names.port_name_problem(port.name))
            if port.name in seen_names:
                errors += check.error(f"{place}.name", f"duplicate value: {port.name!r}", FieldCode.DUPLICATE)
            seen_names.add(port.name)
    return errors


def host_port_errors(
    container: core_pb2.Container, path: str, seen: set[tuple[int, str, str]], *, host_network: bool
) -> FieldErrors:
    """Return an error for each host port that is already in `seen`, and add the container's ports to it.

    `seen` holds the ports of the pod's earlier containers. With hostNetwork, host ports must be equal to the
    container's ports.
    """
    errors: FieldErrors = []
    for index, port in enumerate(container.ports):
        if not port.host_port:
            continue
        place = f"{path}.ports[{index}].hostPort"
        identity = (port.host_port, port.protocol, port.host_ip)
        if identity in seen:
            message = f"duplicate value in this pod: {port.host_port}/{port.protocol}"
            errors += check.error(place, message, FieldCode.DUPLICATE)
        seen.add(identity)
        if host_network and port.host_port != port.container_port:
            errors += check.error(place, "must be the containerPort in the host's network")
    return errors


def _env_errors(variable: core_pb2.EnvVar, path: str) -> FieldErrors:
    errors = check.required(f"{path}.name", variable.name)
    if variable.name:
        errors += check.error(f"{path}.name", names.env_name_problem(variable.name))
    if not variable.HasField("value_from"):
        return errors
    if variable.value:
        errors += check.error(f"{path}.valueFrom", "may not be set together with a value")
    source = variable.value_from
    place = f"{path}.valueFrom"
    errors += check.exactly_one(source, place, *_SOURCES)
    if source.HasField("field_ref"):
        errors += _field_ref_errors(source.field_ref, f"{place}.fieldRef")
    if source.HasField("config_map_key_ref"):
        reference = source.config_map_key_ref
        errors += _key_ref_errors(reference.name, reference.key, f"{place}.configMapKeyRef")
    if source.HasField("secret_key_ref"):
        errors += _key_ref_errors(
            source.secret_key_ref.name, source.secret_key_ref.key, f"{place}.secretKeyRef"
        )
    if source.HasField("resource_field_ref"):
        below = f"{place}.resourceFieldRef"
        errors += check.enum(f"{below}.resource", source.resource_field_ref.resource, RESOURCE_FIELDS)
        selector = source.resource_field_ref
        if selector.divisor:
            errors += check.amount(f"{below}.divisor", selector.divisor) or divisor_errors(selector, below)
    return errors


def _field_ref_errors(reference: meta_pb2.ObjectFieldSelector, path: str) -> FieldErrors:
    errors = check.enum(f"{path}.apiVersion", reference.api_version, ("v1",))
    if not pods.is_field_path(reference.field_path):
        hint = suggestion(reference.field_path, pods.FIELD_PATHS)
        errors += check.none_of(f"{path}.fieldPath", reference.field_path, pods.FIELD_PATHS, hint)
    return errors


def _key_ref_errors(name: str, key: str, path: str) -> FieldErrors:
    errors = check.required(f"{path}.name", name) + check.recent(check.subdomain(f"{path}.name", name))
    if len(key) > names.MAX_SUBDOMAIN:
        errors += check.recent(
            check.error(f"{path}.key", f"must have at most {names.MAX_SUBDOMAIN} characters")
        )
    if not key:
        errors += check.required(f"{path}.key", key)
    elif not _KEY.fullmatch(key):
        errors += check.error(f"{path}.key", f"{key!r} is not a key: letters, digits, '-', '_' and '.'")
    return errors


def _env_from_errors(source: core_pb2.EnvFromSource, path: str) -> FieldErrors:
    errors = check.exactly_one(source, path, "config_map_ref", "secret_ref")
    if source.prefix:
        errors += check.error(f"{path}.prefix", names.env_name_problem(source.prefix))
    for name, json_name in (("config_map_ref", "configMapRef"), ("secret_ref", "secretRef")):
        if check.has(source, name):
            below = f"{path}.{json_name}.name"
            object_name = getattr(source, name).name
            errors += check.required(below, object_name) + check.recent(check.subdomain(below, object_name))
    return errors


def _resource_errors(resources: core_pb2.ResourceRequirements, path: str) -> FieldErrors:
    limits = resources.limits
    requests = resources.requests
    errors = quantity_errors(limits, f"{path}.limits", CONTAINER_RESOURCES)
    errors += quantity_errors(requests, f"{path}.requests", CONTAINER_RESOURCES, but=limits)
    if errors:
        return errors
    for name, request in requests.items():
        limit = limits.get(name)
        place = f"{path}.requests[{name}]"
        if limit is not None and limit != request and quantity.parse(request) > quantity.parse(limit):
            errors += check.error(place, f"{request} is more than the limit, {limit}")
        # Huge pages and extended resources, such as GPUs, must be requested exactly as they are limited.
        elif limit != request and name not in CONTAINER_RESOURCES:
            errors += check.error(place, f"must be equal to the limit: {name} cannot be overcommitted")
    for name in limits:
        # A name with "/" is an extended resource, such as `example.com/gpu`.
        if "/" in name and quantity.parse(limits[name]).denominator != 1:
            errors += check.error(f"{path}.limits[{name}]", "must be a whole number")
        elif name not in CONTAINER_RESOURCES:
            errors += check.recent(check.error(f"{path}.limits[{name}]", limit_problem(name, limits[name])))
    return errors


def limit_problem(name: str, limit: str) -> str:
    """Return what is wrong with the limit of huge pages or of a resource with a domain; "" if nothing."""
    if name.startswith(_HUGE_PAGES):
        size = name.removeprefix(_HUGE_PAGES)
        is_valid_size = not check.amount("", size)
        page = quantity.parse(size) if is_valid_size else 0
        is_whole = page > 0 and quantity.parse(limit) % page == 0
        return "" if is_whole else f"{limit} is not a whole number of pages of {size}"
    return "only the names in a quota begin with 'requests.'" if name.startswith("requests.") else ""


def is_container_resource(name: str) -> bool:
    """Return whether containers can ask for a resource of this name."""
    if "/" in name:
        return not name.startswith("requests.") and not names.label_key_problem(name)
    return name in CONTAINER_RESOURCES or name.startswith(_HUGE_PAGES)


def resource_name_errors(path: str, resources: Iterable[str]) -> FieldErrors:
    """Check that the keys of a map are resources of containers."""
    message = "is not a resource of containers"
    return [FieldError(f"{path}[{name}]", message) for name in resources if not is_container_resource(name)]


def _resource_advice(name: str, known: tuple[str, ...]) -> str:
    if name.lower() in ("gpu", "gpus"):
        return f"; a GPU is {devices.GPU}"
    return suggestion(name, known) or f"; a device of `--device {name}=...` is {devices.resource_name(name)}"


def quantity_errors(
    amounts: Mapping[str, str],
    path: str,
    known: tuple[str, ...] = (),
    *,
    but: Mapping[str, str] | None = None,
) -> FieldErrors:
    """Check that each quantity in a map of resources is at least 0.

    If `known` is given, every other resource must be huge pages or have a domain. `but` is the map that this
    one gets its defaults from. An entry that is the same in `but` is skipped, so that it is reported once.
    """
    errors: FieldErrors = []
    for name, text in amounts.items():
        if but is not None and but.get(name) == text:
            continue
        message = names.label_key_problem(name)
        is_known = name in known or "/" in name or name.startswith(_HUGE_PAGES)
        if known and not is_known:
            message = f"unknown resource: h9s knows {', '.join(known)}, and those with a domain"
            message += _resource_advice(name, known)
        errors += check.error(f"{path}[{name}]", message) or check.amount(f"{path}[{name}]", text)
    return errors
