"""Rules for Services.

`check.recent` marks the errors of rules that released versions lacked. Such an error does not refuse an
update if the stored object has it too.
"""

from __future__ import annotations

import ipaddress

from h9s._pb import services_pb2
from h9s.api import rules
from h9s.api.network.replacements import HOLD_CONNECTIONS
from h9s.api.network.services import (
    HEADLESS,
    accepts_external_traffic,
    may_have_node_ports,
    needs_health_check_port,
)
from h9s.api.rules import check, set_missing
from h9s.api.rules.check import FieldErrors
from h9s.api.rules.containers import PROTOCOLS
from h9s.api.stacks.stack_labels import CLIENT_ADDRESS, KEEP
from h9s.errors import FieldCode
from h9s.syntax import names

SERVICE_TYPES = ("ClusterIP", "NodePort", "LoadBalancer", "ExternalName")
_MAX_AFFINITY_SECONDS = 86400
_DEFAULT_AFFINITY_SECONDS = 10800
_EXPOSED = ("NodePort", "LoadBalancer")


@rules.defaults
def _service_defaults(service: services_pb2.Service) -> None:
    spec = service.spec
    spec.type = spec.type or "ClusterIP"
    spec.session_affinity = spec.session_affinity or "None"
    if spec.session_affinity == "None":
        spec.ClearField("session_affinity_config")
    elif spec.session_affinity == "ClientIP":
        affinity = spec.session_affinity_config.client_ip
        set_missing(affinity, timeout_seconds=_DEFAULT_AFFINITY_SECONDS)
    for port in spec.ports:
        port.protocol = port.protocol or "TCP"
        if port.target_port.int_value == 0 and not port.target_port.string_value:
            port.target_port.int_value = port.port
    if accepts_external_traffic(spec):
        spec.external_traffic_policy = spec.external_traffic_policy or "Cluster"
    if spec.type in (*_EXPOSED, "ClusterIP"):
        spec.internal_traffic_policy = spec.internal_traffic_policy or "Cluster"
        spec.ip_family_policy = spec.ip_family_policy or "SingleStack"
        if not spec.ip_families:
            spec.ip_families.append("IPv4")
        if spec.cluster_ip and not spec.cluster_ips:
            spec.cluster_ips.append(spec.cluster_ip)
    if spec.type == "LoadBalancer" and not spec.HasField("allocate_load_balancer_node_ports"):
        spec.allocate_load_balancer_node_ports = True


@rules.spec
def service_errors(service: services_pb2.Service) -> FieldErrors:
    spec = service.spec
    errors = check.enum("spec.type", spec.type, SERVICE_TYPES)
    if spec.selector:
        errors += check.labels(spec.selector, "spec.selector")
    errors += check.enum("spec.sessionAffinity", spec.session_affinity, ("None", "ClientIP"))
    if spec.session_affinity == "ClientIP":
        seconds = spec.session_affinity_config.client_ip.timeout_seconds
        place = "spec.sessionAffinityConfig.clientIP.timeoutSeconds"
        errors += check.between(place, seconds, 1, _MAX_AFFINITY_SECONDS)
    policies = ("", "Cluster", "Local")
    errors += check.enum("spec.externalTrafficPolicy", spec.external_traffic_policy, policies)
    if spec.external_traffic_policy and not accepts_external_traffic(spec):
        message = f"may not be set with type {spec.type}, unless it has externalIPs"
        errors += check.error("spec.externalTrafficPolicy", message)
    errors += check.enum("spec.internalTrafficPolicy", spec.internal_traffic_policy, policies)
    for index, address in enumerate(spec.external_ips):
        path = f"spec.externalIPs[{index}]"
        errors += (
            check.required(path, address)
            or check.ip_address(path, address)
            or _special_address_errors(path, address)
        )
    for index, block in enumerate(spec.load_balancer_source_ranges):
        errors += check.cidr(f"spec.loadBalancerSourceRanges[{index}]", block)
    errors += check.recent(_choice_errors(spec))
    wanted = service.metadata.annotations.get(CLIENT_ADDRESS, KEEP)
    errors += check.recent(check.enum(f"metadata.annotations[{CLIENT_ADDRESS}]", wanted, (KEEP,)))
    holds = service.metadata.annotations.get(HOLD_CONNECTIONS, "true")
    errors += check.recent(check.enum(f"metadata.annotations[{HOLD_CONNECTIONS}]", holds, ("true", "false")))
    return errors + _address_errors(spec) + _load_balancer_errors(spec) + _service_port_errors(spec)


def _choice_errors(spec: services_pb2.ServiceSpec) -> FieldErrors:
    errors = check.enums("spec.ipFamilies", spec.ip_families, ("IPv4", "IPv6"))
    errors += check.unique("spec.ipFamilies", "", spec.ip_families)
    policies = ("", "SingleStack", "PreferDualStack", "RequireDualStack")
    errors += check.enum("spec.ipFamilyPolicy", spec.ip_family_policy, policies)
    preferences = ("", "PreferClose", "PreferSameZone", "PreferSameNode")
    errors += check.enum("spec.trafficDistribution", spec.traffic_distribution, preferences)
    errors += check.if_set(check.qualified, "spec.loadBalancerClass", spec.load_balancer_class)
    for index, port in enumerate(spec.ports):
        errors += check.if_set(check.qualified, f"spec.ports[{index}].appProtocol", port.app_protocol)
    return errors


def _special_address_errors(path: str, address: str) -> FieldErrors:
    """Refuse an external IP that has a special meaning on every machine, such as loopback."""
    parsed = ipaddress.ip_address(address)
    kinds = {
        "a loopback address": parsed.is_loopback,
        "a link-local address": parsed.is_link_local,
        "a multicast address": parsed.is_multicast,
        "the unspecified address": parsed.is_unspecified,
    }
    for kind, applies in kinds.items():
        if applies:
            return check.error(path, f"{address!r} is {kind}")
    return []


def _address_errors(spec: services_pb2.ServiceSpec) -> FieldErrors:
    if spec.type == "ExternalName":
        if spec.cluster_ip or spec.cluster_ips:
            return check.error("spec.clusterIP", "may not be set with type ExternalName")
        name = spec.external_name.removesuffix(".")
        return check.reference("spec.externalName", name)
    address = spec.cluster_ip
    if address not in ("", HEADLESS) and not check.is_ip_address(address):
        return check.error("spec.clusterIP", f"{address!r} is not an IP address, nor None")
    if address == HEADLESS and may_have_node_ports(spec):
        return check.error("spec.clusterIP", f"cannot be None with type {spec.type}")
    if spec.cluster_ips and spec.cluster_ips[0] != address:
        return check.error("spec.clusterIPs[0]", f"{spec.cluster_ips[0]!r} is not clusterIP, {address!r}")
    return check.error("spec.clusterIPs", "a service has one address" if len(spec.cluster_ips) > 1 else "")


def _load_balancer_errors(spec: services_pb2.ServiceSpec) -> FieldErrors:
    errors: FieldErrors = []
    if spec.type != "LoadBalancer":
        for field, name in (
            ("allocate_load_balancer_node_ports", "allocateLoadBalancerNodePorts"),
            ("load_balancer_class", "loadBalancerClass"),
        ):
            if getattr(spec, field):
                errors += check.error(f"spec.{name}", f"may not be set with type {spec.type}")
    if spec.health_check_node_port:
        path = "spec.healthCheckNodePort"
        errors += check.port(path, spec.health_check_node_port)
        if not needs_health_check_port(spec):
            errors += check.error(
                path, "can be used only with type LoadBalancer and externalTrafficPolicy Local"
            )
        elif any(each.node_port == spec.health_check_node_port for each in spec.ports):
            errors += check.error(path, f"{spec.health_check_node_port} is a port's nodePort too")
    return errors


@rules.update
def service_update_errors(new: services_pb2.Service, old: services_pb2.Service) -> FieldErrors:
    """Refuse changes of assigned addresses and ports, as long as the Service's type needs them."""
    after = new.spec
    before = old.spec
    errors: FieldErrors = []
    is_external_name = "ExternalName" in (after.type, before.type)
    if before.cluster_ip and not is_external_name and after.cluster_ip != before.cluster_ip:
        errors += check.error(
            "spec.clusterIP", f"cannot be changed from {before.cluster_ip}", FieldCode.IMMUTABLE
        )
    health_port = before.health_check_node_port if needs_health_check_port(before) else 0
    if health_port and needs_health_check_port(after) and after.health_check_node_port != health_port:
        errors += check.error(
            "spec.healthCheckNodePort", f"cannot be changed from {health_port}", FieldCode.IMMUTABLE
        )
    stays_load_balancer = after.type == before.type == "LoadBalancer"
    if stays_load_balancer and after.load_balancer_class != before.load_balancer_class:
        errors += check.error("spec.loadBalancerClass", "cannot be changed", FieldCode.IMMUTABLE)
    return errors


def _service_port_errors(spec: services_pb2.ServiceSpec) -> FieldErrors:
    ports = spec.ports
    errors: FieldErrors = []
    if not ports and spec.type != "ExternalName" and spec.cluster_ip != HEADLESS:
        errors += check.error("spec.ports", check.REQUIRED, FieldCode.REQUIRED)
    seen_names: set[str] = set()
    seen_ports: set[tuple[int, str]] = set()
    seen_node_ports: set[tuple[int, str]] = set()
    for index, port in enumerate(ports):
        place = f"spec.ports[{index}]"
        errors += check.port(f"{place}.port", port.port)
        errors += check.enum(f"{place}.protocol", port.protocol, PROTOCOLS)
        errors += check.port_or_name(f"{place}.targetPort", port.target_port)
        if port.name:
            errors += check.error(f"{place}.name", names.dns_label_problem(port.name))
            if port.name in seen_names:
                errors += check.error(f"{place}.name", f"duplicate value: {port.name!r}", FieldCode.DUPLICATE)
            seen_names.add(port.name)
        elif len(ports) > 1:
            errors += check.error(
                f"{place}.name", "required where there is more than one port", FieldCode.REQUIRED
            )
        if (port.port, port.protocol) in seen_ports:
            errors += check.error(
                f"{place}.port", f"duplicate value: {port.port}/{port.protocol}", FieldCode.DUPLICATE
            )
        seen_ports.add((port.port, port.protocol))
        if port.node_port:
            errors += check.port(f"{place}.nodePort", port.node_port)
            if not may_have_node_ports(spec):
                errors += check.error(f"{place}.nodePort", f"may not be set with type {spec.type}")
            elif (port.node_port, port.protocol) in seen_node_ports:
                message = f"duplicate value: {port.node_port}/{port.protocol}"
                errors += check.error(f"{place}.nodePort", message, FieldCode.DUPLICATE)
            seen_node_ports.add((port.node_port, port.protocol))
    return errors
