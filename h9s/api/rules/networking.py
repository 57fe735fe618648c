"""Rules for Endpoints, EndpointSlices, Ingresses, IngressClasses and NetworkPolicies.

`check.recent` marks the errors of rules that released versions of h9s did not have. Such an error does not
refuse an update if the stored object has it too.
"""

from __future__ import annotations

import ipaddress
from collections.abc import Iterable, Sequence

from h9s._pb import networking_pb2, services_pb2
from h9s.api import rules
from h9s.api.rules import check
from h9s.api.rules.check import FieldErrors
from h9s.api.rules.containers import PROTOCOLS
from h9s.errors import FieldCode

_CLASS_ANNOTATION = "kubernetes.io/ingress.class"


@rules.defaults
def _endpoints_defaults(endpoints: services_pb2.Endpoints) -> None:
    for subset in endpoints.subsets:
        _default_to_tcp(subset.ports)


@rules.spec
def endpoints_errors(endpoints: services_pb2.Endpoints) -> FieldErrors:
    errors: FieldErrors = []
    for index, subset in enumerate(endpoints.subsets):
        place = f"subsets[{index}]"
        for field, addresses in (
            ("addresses", subset.addresses),
            ("notReadyAddresses", subset.not_ready_addresses),
        ):
            for number, address in enumerate(addresses):
                below = f"{place}.{field}[{number}].ip"
                errors += check.required(below, address.ip) or _endpoint_address_errors(below, address.ip)
                errors += _endpoint_name_errors(address, below.removesuffix(".ip"))
        if not subset.addresses and not subset.not_ready_addresses:
            errors += check.recent(
                check.error(place, "required: addresses or notReadyAddresses", FieldCode.REQUIRED)
            )
        errors += _endpoint_port_errors(subset.ports, f"{place}.ports")
    return errors


@rules.defaults
def _endpoint_slice_defaults(endpoint_slice: services_pb2.EndpointSlice) -> None:
    _default_to_tcp(endpoint_slice.ports)


@rules.spec
def endpoint_slice_errors(slice_: services_pb2.EndpointSlice) -> FieldErrors:
    errors = check.enum("addressType", slice_.address_type, ("IPv4", "IPv6", "FQDN"))
    for index, endpoint in enumerate(slice_.endpoints):
        place = f"endpoints[{index}].addresses"
        errors += check.required(place, endpoint.addresses)
        errors += _endpoint_name_errors(endpoint, f"endpoints[{index}]")
        for number, address in enumerate(endpoint.addresses):
            below = f"{place}[{number}]"
            errors += check.required(below, address) or _slice_address_errors(
                below, address, slice_.address_type
            )
    return errors + _endpoint_port_errors(slice_.ports, "ports")


def _endpoint_address_errors(path: str, text: str) -> FieldErrors:
    """Check an endpoint's address.

    Unlike in Kubernetes, it may be a loopback address, because pods that run as plain processes have those.
    """
    if errors := check.ip_address(path, text):
        return errors
    address = ipaddress.ip_address(text)
    if address.is_link_local or address.is_unspecified:
        return check.recent(check.error(path, f"{text!r} must not be link-local or unspecified"))
    return []


def _endpoint_name_errors(
    endpoint: services_pb2.EndpointAddress | services_pb2.Endpoint, path: str
) -> FieldErrors:
    errors = check.if_set(check.dns_label, f"{path}.hostname", endpoint.hostname)
    return check.recent(errors + check.subdomain(f"{path}.nodeName", endpoint.node_name))


def _default_to_tcp(ports: Iterable[services_pb2.EndpointPort | services_pb2.EndpointSlicePort]) -> None:
    for port in ports:
        port.protocol = port.protocol or "TCP"


def _slice_address_errors(path: str, address: str, address_type: str) -> FieldErrors:
    if address_type == "FQDN":
        return check.subdomain(path, address)
    if errors := _endpoint_address_errors(path, address):
        return errors
    # Only IPv6 addresses have colons. An unknown `address_type` is reported by the caller, not here.
    wrong_type = "IPv4" if ":" in address else "IPv6"
    if address_type == wrong_type:
        return check.error(path, f"{address!r} is not of {address_type}")
    return []


@rules.update
def endpoint_slice_update_errors(
    new: services_pb2.EndpointSlice, old: services_pb2.EndpointSlice
) -> FieldErrors:
    """Refuse a change of the address type."""
    if new.address_type == old.address_type:
        return []
    return check.error("addressType", "cannot be changed", FieldCode.IMMUTABLE)


def _endpoint_port_errors(
    ports: Sequence[services_pb2.EndpointPort | services_pb2.EndpointSlicePort], path: str
) -> FieldErrors:
    # `unique` skips empty values, but two ports without a name are duplicates too.
    errors = check.recent(check.unique(path, "name", [port.name or "(none)" for port in ports]))
    for index, port in enumerate(ports):
        errors += check.recent(
            check.if_set(check.dns_label, f"{path}[{index}].name", port.name)
            + check.if_set(check.qualified, f"{path}[{index}].appProtocol", port.app_protocol)
        )
        # The number is required in Endpoints, and optional in an EndpointSlice.
        if port.port or isinstance(port, services_pb2.EndpointPort):
            errors += check.port(f"{path}[{index}].port", port.port)
        errors += check.enum(f"{path}[{index}].protocol", port.protocol, PROTOCOLS)
    return errors


@rules.spec
def ingress_errors(ingress: networking_pb2.Ingress) -> FieldErrors:
    spec = ingress.spec
    errors: FieldErrors = []
    if not spec.rules and not spec.HasField("default_backend"):
        errors += check.error("spec.rules", "required, or else a defaultBackend", FieldCode.REQUIRED)
    if spec.HasField("default_backend"):
        errors += _backend_errors(spec.default_backend, "spec.defaultBackend")
    if spec.HasField("ingress_class_name"):
        errors += check.subdomain("spec.ingressClassName", spec.ingress_class_name)
        annotated = ingress.metadata.annotations.get(_CLASS_ANNOTATION)
        if annotated not in (None, spec.ingress_class_name):
            message = f"must be the same as the annotation {_CLASS_ANNOTATION}"
            errors += check.recent(check.error("spec.ingressClassName", message))
    for index, rule in enumerate(spec.rules):
        place = f"spec.rules[{index}]"
        errors += _host_errors(rule.host, f"{place}.host")
        if rule.HasField("http"):
            errors += check.required(f"{place}.http.paths", rule.http.paths)
        errors += check.each(f"{place}.http.paths", rule.http.paths, _path_errors)
    for index, tls in enumerate(spec.tls):
        place = f"spec.tls[{index}].hosts"
        errors += check.each(place, tls.hosts, _host_errors)
        if "" in tls.hosts:
            errors += check.recent(check.error(place, "a host cannot be empty"))
        errors += check.subdomain(f"spec.tls[{index}].secretName", tls.secret_name)
    return errors


def _host_errors(host: str, path: str) -> FieldErrors:
    if check.is_ip_address(host):
        return check.error(path, f"{host!r} must be a DNS name, not an IP address")
    return check.subdomain(path, host.removeprefix("*."))


def _path_errors(path: networking_pb2.HTTPIngressPath, place: str) -> FieldErrors:
    types = ("Exact", "Prefix", "ImplementationSpecific")
    errors = check.enum(f"{place}.pathType", path.path_type, types)
    if path.path_type in ("Exact", "Prefix"):
        if not path.path.startswith("/"):
            errors += check.error(f"{place}.path", f"{path.path!r} must begin with '/'")
        elif any(part in path.path for part in ("//", "/./", "/../", "%2f", "%2F")):
            errors += check.error(
                f"{place}.path", f"{path.path!r} must not contain '//', '/./', '/../' or an encoded '/'"
            )
        elif path.path.endswith(("/.", "/..")):
            errors += check.recent(
                check.error(f"{place}.path", f"{path.path!r} must not end with '/.' or '/..'")
            )
    elif path.path and not path.path.startswith("/"):
        errors += check.recent(check.error(f"{place}.path", f"{path.path!r} must begin with '/'"))
    return errors + _backend_errors(path.backend, f"{place}.backend")


def _backend_errors(backend: networking_pb2.IngressBackend, path: str) -> FieldErrors:
    errors = check.exactly_one(backend, path, "service", "resource")
    if not backend.HasField("service"):
        return errors
    service = backend.service
    place = f"{path}.service"
    errors += check.required(f"{place}.name", service.name)
    errors += check.recent(check.if_set(check.dns_label, f"{place}.name", service.name))
    if service.port.name:
        errors += check.recent(check.dns_label(f"{place}.port.name", service.port.name))
    if bool(service.port.name) == bool(service.port.number):
        message = "one of name and number is required, and no more"
        errors += check.error(f"{place}.port", message)
    elif service.port.number:
        errors += check.port(f"{place}.port.number", service.port.number)
    return errors


@rules.defaults
def _ingress_class_defaults(ingress_class: networking_pb2.IngressClass) -> None:
    spec = ingress_class.spec
    if spec.HasField("parameters"):
        spec.parameters.scope = spec.parameters.scope or "Cluster"


@rules.spec
def ingress_class_errors(ingress_class: networking_pb2.IngressClass) -> FieldErrors:
    spec = ingress_class.spec
    errors = check.required("spec.controller", spec.controller)
    errors += check.recent(check.domain_path("spec.controller", spec.controller))
    if spec.HasField("parameters"):
        errors += check.required("spec.parameters.kind", spec.parameters.kind)
        errors += check.required("spec.parameters.name", spec.parameters.name)
        errors += check.enum("spec.parameters.scope", spec.parameters.scope, ("Cluster", "Namespace"))
    return errors


@rules.defaults
def _network_policy_defaults(policy: networking_pb2.NetworkPolicy) -> None:
    spec = policy.spec
    if not spec.policy_types:
        spec.policy_types.append("Ingress")
        if spec.egress:
            spec.policy_types.append("Egress")
    for direction in (spec.ingress, spec.egress):
        for rule in direction:
            for port in rule.ports:
                port.protocol = port.protocol or "TCP"


@rules.spec
def network_policy_errors(policy: networking_pb2.NetworkPolicy) -> FieldErrors:
    spec = policy.spec
    errors = check.label_selector(spec.pod_selector, "spec.podSelector")
    errors += check.enums("spec.policyTypes", spec.policy_types, ("Ingress", "Egress"))
    for direction, peers in (("ingress", "from"), ("egress", "to")):
        for index, rule in enumerate(getattr(spec, direction)):
            place = f"spec.{direction}[{index}]"
            errors += check.each(f"{place}.ports", rule.ports, _policy_port_errors)
            errors += check.each(f"{place}.{peers}", getattr(rule, peers), _peer_errors)
    return errors


def _policy_port_errors(entry: networking_pb2.NetworkPolicyPort, path: str) -> FieldErrors:
    errors = check.enum(f"{path}.protocol", entry.protocol, PROTOCOLS)
    if entry.HasField("port"):
        errors += check.port_or_name(f"{path}.port", entry.port)
    if entry.HasField("end_port") and not entry.port.int_value:
        errors += check.error(f"{path}.endPort", "can be used only with a port number")
    elif entry.HasField("end_port"):
        errors += check.between(f"{path}.endPort", entry.end_port, entry.port.int_value, check.MAX_PORT)
    return errors


def _peer_errors(peer: networking_pb2.NetworkPolicyPeer, path: str) -> FieldErrors:
    has_selector = peer.HasField("pod_selector") or peer.HasField("namespace_selector")
    if peer.HasField("ip_block") == has_selector:
        return check.error(path, "required: selectors or an ipBlock, not both", FieldCode.REQUIRED)
    errors = check.label_selector(peer.pod_selector, f"{path}.podSelector")
    errors += check.label_selector(peer.namespace_selector, f"{path}.namespaceSelector")
    if peer.HasField("ip_block"):
        errors += _block_errors(peer.ip_block, f"{path}.ipBlock")
    return errors


def _block_errors(block: networking_pb2.IPBlock, path: str) -> FieldErrors:
    errors = check.cidr(f"{path}.cidr", block.cidr)
    for index, text in enumerate(getattr(block, "except")):
        below = f"{path}.except[{index}]"
        if unreadable := check.cidr(below, text):
            errors += unreadable
        elif not errors and not _is_proper_subnet(text, block.cidr):
            errors += check.error(below, f"{text} is not inside {block.cidr}")
    return errors


def _is_proper_subnet(text: str, whole: str) -> bool:
    inner = ipaddress.ip_network(text, strict=False)
    outer = ipaddress.ip_network(whole, strict=False)
    return inner.version == outer.version and inner != outer and inner.subnet_of(outer)  # type: ignore[arg-type]
