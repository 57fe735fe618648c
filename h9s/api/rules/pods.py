"""Rules for pods and pod templates, and for updates of pods."""

from __future__ import annotations

from collections.abc import Collection

from h9s._pb import core_pb2
from h9s.api import rules
from h9s.api.rules import check, ephemeral_containers, pod_resources, set_missing
from h9s.api.rules.check import FieldErrors
from h9s.api.rules.containers import (
    RESTART_POLICIES,
    container_errors,
    host_port_errors,
    init_container_errors,
)
from h9s.api.rules.metadata import condition_errors, label_and_annotation_errors
from h9s.api.rules.pod_defaults import (
    pod_spec_defaults,
    pod_status_defaults,
    request_what_is_limited,
    use_ports_of_the_host,
)
from h9s.api.rules.pod_volumes import volume_errors
from h9s.api.rules.probes import sleep_errors
from h9s.api.rules.scheduling import (
    affinity_errors,
    narrows,
    scheduling_gate_errors,
    spread_errors,
    toleration_errors,
)
from h9s.api.rules.security import pod_security_errors
from h9s.api.workloads import pods
from h9s.errors import FieldCode, FieldError
from h9s.syntax import names
from h9s.syntax.caches import bounded_cache

DNS_POLICIES = ("ClusterFirst", "ClusterFirstWithHostNet", "Default", "None")
_MAX_NAMESERVERS = 3
_MAX_SEARCHES = 32
_MAX_DEADLINE_SECONDS = 2**31 - 1


@rules.defaults
def _pod_defaults(pod: core_pb2.Pod) -> None:
    spec = pod.spec
    # Replicas only differ in their node, so the defaults of a spec without its node are cached.
    node_name = spec.node_name
    spec.ClearField("node_name")
    complete = _complete_pod_spec(spec.SerializeToString(deterministic=True))
    if complete:
        spec.ParseFromString(complete)
    if node_name:
        spec.node_name = node_name
    pod_status_defaults(pod)


@bounded_cache(1024)
def _complete_pod_spec(serialized: bytes) -> bytes:
    """Return the serialized spec with its defaults; empty if no default is missing."""
    spec = core_pb2.PodSpec.FromString(serialized)
    pod_spec_defaults(spec)
    set_missing(spec, enable_service_links=True)
    if spec.termination_grace_period_seconds < 0:
        spec.termination_grace_period_seconds = 1
    if spec.host_network:
        use_ports_of_the_host(spec)
    request_what_is_limited(spec)
    pod_resources.set_defaults(spec)
    complete = spec.SerializeToString(deterministic=True)
    return b"" if complete == serialized else complete


@rules.spec
def _pod_spec_errors(pod: core_pb2.Pod) -> FieldErrors:
    """Return the errors in a pod's spec.

    They are cached without the node's name, because replicas differ only in that.
    """
    spec = core_pb2.PodSpec()
    spec.CopyFrom(pod.spec)
    errors = check.subdomain("spec.nodeName", spec.node_name)
    # Only an update can add ephemeral containers, so they are checked there: see `_pod_update_errors`.
    spec.ClearField("ephemeral_containers")
    # One rule asks whether the pod has a node, so a placeholder stands in for the name.
    if spec.node_name:
        spec.node_name = "any"
    return [*errors, *_errors_of_pod_spec(spec.SerializeToString(deterministic=True))]


@bounded_cache(1024)
def _errors_of_pod_spec(serialized: bytes) -> tuple[FieldError, ...]:
    return tuple(pod_spec_errors(core_pb2.PodSpec.FromString(serialized), "spec"))


@rules.update
def _pod_update_errors(new: core_pb2.Pod, old: core_pb2.Pod) -> FieldErrors:
    return pod_spec_update_errors(new.spec, old.spec) + ephemeral_containers.update_errors(new.spec, old.spec)


@rules.status
def pod_status_errors(pod: core_pb2.Pod) -> FieldErrors:
    status = pod.status
    errors = condition_errors(status.conditions) if status.conditions else []
    if status.phase not in pods.PHASES:
        errors += check.enum("status.phase", status.phase, pods.PHASES)
    return errors + pod_resources.status_errors(status)


@rules.defaults
def _pod_template_defaults(pod_template: core_pb2.PodTemplate) -> None:
    pod_spec_defaults(pod_template.template.spec)


@rules.spec
def pod_template_errors(pod_template: core_pb2.PodTemplate) -> FieldErrors:
    template = pod_template.template
    errors = label_and_annotation_errors(template.metadata, "template.metadata")
    return errors + pod_spec_errors(template.spec, "template.spec")


def pod_spec_errors(spec: core_pb2.PodSpec, path: str, *, claims: Collection[str] = ()) -> FieldErrors:
    """Return the errors in the spec of a pod or template.

    `claims` names the volumes that a StatefulSet adds.
    """
    errors = check.enum(f"{path}.restartPolicy", spec.restart_policy, RESTART_POLICIES)
    if spec.HasField("active_deadline_seconds"):
        deadline = spec.active_deadline_seconds
        errors += check.between(f"{path}.activeDeadlineSeconds", deadline, 1, _MAX_DEADLINE_SECONDS)
    if spec.node_selector:
        errors += check.labels(spec.node_selector, f"{path}.nodeSelector")
    if spec.hostname:
        errors += check.error(f"{path}.hostname", names.dns_label_problem(spec.hostname))
    if spec.subdomain:
        errors += check.error(f"{path}.subdomain", names.dns_label_problem(spec.subdomain))
    for name, place in (
        (spec.node_name, "nodeName"),
        (spec.service_account_name, "serviceAccountName"),
        (spec.priority_class_name, "priorityClassName"),
        (spec.runtime_class_name, "runtimeClassName"),
    ):
        errors += check.subdomain(f"{path}.{place}", name)
    if spec.volumes:
        errors += volume_errors(spec.volumes, f"{path}.volumes")
    errors += _container_errors(spec, path, {*claims, *(volume.name for volume in spec.volumes)})
    errors += pod_resources.spec_errors(spec, path)
    return errors + _placement_errors(spec, path) + _network_errors(spec, path) + _machine_errors(spec, path)


def _container_errors(spec: core_pb2.PodSpec, path: str, volumes: Collection[str]) -> FieldErrors:
    errors = ephemeral_containers.absent(spec, path)
    if not spec.containers:
        errors += check.error(
            f"{path}.containers", "required: a pod has at least one container", FieldCode.REQUIRED
        )
    seen_names: set[str] = set()
    seen_host_ports: set[tuple[int, str, str]] = set()
    for field, containers in (("initContainers", spec.init_containers), ("containers", spec.containers)):
        for index, container in enumerate(containers):
            place = f"{path}.{field}[{index}]"
            errors += container_errors(container, place, volumes)
            if container.HasField("lifecycle"):
                errors += sleep_errors(container, place, spec.termination_grace_period_seconds)
            if field == "initContainers":
                errors += init_container_errors(container, place)
            if container.name in seen_names and container.name:
                errors += check.error(
                    f"{place}.name", f"duplicate value: {container.name!r}", FieldCode.DUPLICATE
                )
            seen_names.add(container.name)
            # Init containers terminate before the others start, so their host ports are free again.
            # Sidecars (init containers with the restartPolicy Always) keep running.
            if field == "containers" or container.restart_policy == "Always":
                errors += host_port_errors(container, place, seen_host_ports, host_network=spec.host_network)
    return errors


def _placement_errors(spec: core_pb2.PodSpec, path: str) -> FieldErrors:
    errors: FieldErrors = []
    if spec.HasField("affinity"):
        errors += affinity_errors(spec.affinity, f"{path}.affinity")
    if spec.tolerations:
        errors += check.each(f"{path}.tolerations", spec.tolerations, toleration_errors)
    if spec.topology_spread_constraints:
        place = f"{path}.topologySpreadConstraints"
        errors += spread_errors(spec.topology_spread_constraints, place)
    if spec.scheduling_gates:
        errors += scheduling_gate_errors(spec, path)
    return errors


def _network_errors(spec: core_pb2.PodSpec, path: str) -> FieldErrors:
    errors = check.enum(f"{path}.dnsPolicy", spec.dns_policy, DNS_POLICIES)
    for index, alias in enumerate(spec.host_aliases):
        place = f"{path}.hostAliases[{index}]"
        errors += check.required(f"{place}.ip", alias.ip) or check.ip_address(f"{place}.ip", alias.ip)
        for number, name in enumerate(alias.hostnames):
            errors += check.error(f"{place}.hostnames[{number}]", names.dns_subdomain_problem(name))
    config = spec.dns_config
    if spec.dns_policy == "None" and not config.nameservers:
        errors += check.error(
            f"{path}.dnsConfig.nameservers", "required with dnsPolicy None", FieldCode.REQUIRED
        )
    if not spec.HasField("dns_config"):
        return errors
    for index, server in enumerate(config.nameservers):
        if not check.is_ip_address(server):
            message = f"{server!r} is not an IP address"
            errors += check.error(f"{path}.dnsConfig.nameservers[{index}]", message)
    errors += check.at_most(f"{path}.dnsConfig.nameservers", config.nameservers, _MAX_NAMESERVERS)
    errors += check.at_most(f"{path}.dnsConfig.searches", config.searches, _MAX_SEARCHES)
    for index, search in enumerate(config.searches):
        errors += check.error(f"{path}.dnsConfig.searches[{index}]", names.search_domain_problem(search))
    for index, option in enumerate(config.options):
        errors += check.required(f"{path}.dnsConfig.options[{index}].name", option.name)
    return errors


def _machine_errors(spec: core_pb2.PodSpec, path: str) -> FieldErrors:
    errors: FieldErrors = []
    if spec.HasField("security_context"):
        errors += pod_security_errors(spec.security_context, f"{path}.securityContext")
    if spec.host_pid and spec.share_process_namespace:
        message = "may not be set together with hostPID"
        errors += check.error(f"{path}.shareProcessNamespace", message)
    if spec.HasField("host_users") and not spec.host_users:
        for used, place in (
            (spec.host_network, "hostNetwork"),
            (spec.host_pid, "hostPID"),
            (spec.host_ipc, "hostIPC"),
        ):
            if used:
                errors += check.error(f"{path}.{place}", "cannot be true where hostUsers is false")
    if spec.HasField("os"):
        errors += check.enum(f"{path}.os.name", spec.os.name, ("linux", "windows"))
    policies = ("", "PreemptLowerPriority", "Never")
    errors += check.enum(f"{path}.preemptionPolicy", spec.preemption_policy, policies)
    for index, gate in enumerate(spec.readiness_gates):
        errors += check.qualified(f"{path}.readinessGates[{index}].conditionType", gate.condition_type)
    for index, secret in enumerate(spec.image_pull_secrets):
        errors += check.subdomain(f"{path}.imagePullSecrets[{index}].name", secret.name)
    return errors


def pod_spec_update_errors(new: core_pb2.PodSpec, old: core_pb2.PodSpec) -> FieldErrors:
    """Refuse changes of a pod's spec, except those that Kubernetes allows.

    An update may change container images, bind an unscheduled pod to a node, make activeDeadlineSeconds
    earlier, add tolerations, change the tolerationSeconds of any toleration, narrow a gated pod's choice of
    nodes, and remove scheduling gates. Ephemeral containers have rules of their own.
    """
    if new == old:
        return []
    errors: FieldErrors = []
    # `expected` is the old spec with the allowed changes. Any other difference is an error.
    expected = core_pb2.PodSpec()
    expected.CopyFrom(old)
    if not old.dns_policy:
        # An older version of h9s stored this pod, without some of the current defaults.
        pod_spec_defaults(expected)
        expected.enable_service_links = new.enable_service_links
    if new.node_name != old.node_name:
        if old.node_name:
            message = f"cannot be changed: the pod is bound to {old.node_name!r}"
            errors += check.error("spec.nodeName", message, FieldCode.IMMUTABLE)
        expected.node_name = new.node_name
    # A change of resources is not allowed here. It is noted only to add a hint to the error.
    resized = set()
    for name in ("containers", "init_containers"):
        for container, changed in zip(getattr(expected, name), getattr(new, name), strict=False):
            container.image = changed.image
            if container.resources != changed.resources:
                resized.add(name)
    del expected.ephemeral_containers[:]
    expected.ephemeral_containers.extend(new.ephemeral_containers)
    _allow_earlier_deadline(expected, new)
    _allow_added_tolerations(expected, new)
    if old.scheduling_gates:
        # Entries may be added to the node selector, but the old ones must keep their values.
        expected.node_selector.update({**new.node_selector, **old.node_selector})
        _allow_narrower_affinity(expected, new)
    _allow_removed_gates(expected, new)
    if new == expected:
        return errors
    for field in new.DESCRIPTOR.fields:
        if getattr(new, field.name) != getattr(expected, field.name):
            message = "cannot be changed in an existing pod (only its containers' images can)"
            if field.name in resized:
                message += "; cpu and memory are changed with --subresource resize"
            errors += check.error(f"spec.{field.json_name}", message, FieldCode.IMMUTABLE)
    return errors


def _allow_earlier_deadline(expected: core_pb2.PodSpec, new: core_pb2.PodSpec) -> None:
    if not new.HasField("active_deadline_seconds"):
        return
    had_deadline = expected.HasField("active_deadline_seconds")
    if not had_deadline or new.active_deadline_seconds < expected.active_deadline_seconds:
        expected.active_deadline_seconds = new.active_deadline_seconds


def _allow_added_tolerations(expected: core_pb2.PodSpec, new: core_pb2.PodSpec) -> None:
    if _tolerations_without_seconds(expected) <= _tolerations_without_seconds(new):
        del expected.tolerations[:]
        expected.tolerations.extend(new.tolerations)


def _tolerations_without_seconds(spec: core_pb2.PodSpec) -> set[tuple[str, str, str, str]]:
    return {(each.key, each.operator, each.value, each.effect) for each in spec.tolerations}


def _allow_narrower_affinity(expected: core_pb2.PodSpec, new: core_pb2.PodSpec) -> None:
    after = new.affinity.node_affinity
    before = expected.affinity.node_affinity
    if after != before and narrows(after, before):
        before.CopyFrom(after)


def _allow_removed_gates(expected: core_pb2.PodSpec, new: core_pb2.PodSpec) -> None:
    if all(gate in expected.scheduling_gates for gate in new.scheduling_gates):
        del expected.scheduling_gates[:]
        expected.scheduling_gates.extend(new.scheduling_gates)
