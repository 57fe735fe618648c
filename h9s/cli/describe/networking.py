"""Describes Ingresses and NetworkPolicies."""

from __future__ import annotations

from collections.abc import Iterable

from h9s._pb import networking_pb2
from h9s.api.ingress.ingress_backends import endpoint_port, find_port
from h9s.api.network.services import SERVICE_NAME_LABEL
from h9s.cli.describe.description import Description, Section
from h9s.cli.describe.endpoints import ready_text
from h9s.cli.describe.related import Related
from h9s.presentation.columns.column import NONE, UNKNOWN, joined, selector_text
from h9s.presentation.columns.networking import ingress_addresses, shortened
from h9s.syntax import int_or_string


def describe_ingress(description: Description, ingress: networking_pb2.Ingress) -> None:
    """Add the rules: which requests go to which Service."""
    spec = ingress.spec
    description.add("Ingress Class", spec.ingress_class_name or NONE)
    description.add("Address", joined(ingress_addresses(ingress)))
    if spec.HasField("default_backend"):
        backend = spec.default_backend
        description.add(
            "Default backend", f"{backend_text(backend)} ({_backend_endpoints(backend, description.related)})"
        )
    else:
        description.add("Default backend", "<default>")
    if spec.tls:
        description.add_lines("TLS", (_tls_text(each, description.related) for each in spec.tls))
    rows = [
        [
            rule.host or "*",
            path.path or "/",
            path.path_type or NONE,
            backend_text(path.backend),
            _backend_endpoints(path.backend, description.related),
        ]
        for rule in spec.rules
        for path in rule.http.paths
    ]
    description.add_table("Rules", ["Host", "Path", "PathType", "Backend", "Endpoints"], rows)


def backend_text(backend: networking_pb2.IngressBackend) -> str:
    """Return `web:80`, or the kind and name of another resource."""
    if backend.HasField("resource"):
        return f"{backend.resource.kind.lower()}/{backend.resource.name}"
    port = backend.service.port
    return f"{backend.service.name}:{port.name or port.number}"


def _tls_text(tls: networking_pb2.IngressTLS, related: Related) -> str:
    # This is None if the user may not list the Secrets.
    names = related.secret_names
    missing = tls.secret_name and names is not None and tls.secret_name not in names
    remark = " (there is no such Secret)" if missing else ""
    return f"{tls.secret_name or NONE}{remark} terminates {joined(tls.hosts)}"


def _backend_endpoints(backend: networking_pb2.IngressBackend, related: Related) -> str:
    """Return the ready endpoints of a backend, or why there are none."""
    if backend.HasField("resource"):
        return NONE
    # The user may not list the Services or the EndpointSlices.
    if related.forbidden - {"events"}:
        return UNKNOWN
    wanted = backend.service
    service = next((each for each in related.services if each.metadata.name == wanted.name), None)
    if service is None:
        return "there is no such Service"
    if service.spec.type == "ExternalName":
        return "the Service is only an alias for another name"
    port = find_port(service, wanted.port)
    if port is None:
        return "the Service has no such port"
    addresses: list[str] = []
    for endpoint_slice in related.endpoint_slices:
        if endpoint_slice.metadata.labels.get(SERVICE_NAME_LABEL) != wanted.name:
            continue
        ready = [
            each
            for each in endpoint_slice.endpoints
            if each.addresses and ready_text(each.conditions) == "yes"
        ]
        if number := endpoint_port(service, port, endpoint_slice):
            addresses += [f"{endpoint.addresses[0]}:{number}" for endpoint in ready]
    return shortened(addresses) if addresses else "no ready endpoints"


def describe_network_policy(description: Description, policy: networking_pb2.NetworkPolicy) -> None:
    """Add the selected pods, and who may connect to them and to whom they may connect."""
    spec = policy.spec
    pods = selector_text(spec.pod_selector)
    description.add("PodSelector", f"{NONE} (all pods of the namespace)" if pods == NONE else pods)
    description.add(
        "Selected Pods", shortened([pod.metadata.name for pod in description.related.pods], most=10) or NONE
    )
    description.add("Policy Types", joined(spec.policy_types))
    if "Ingress" in spec.policy_types:
        rows = [[_ports(rule.ports), _peers(getattr(rule, "from"))] for rule in spec.ingress]
        _add_rules(description, "Allowing ingress", "From", rows)
    if "Egress" in spec.policy_types:
        rows = [[_ports(rule.ports), _peers(rule.to)] for rule in spec.egress]
        _add_rules(description, "Allowing egress", "To", rows)


def _add_rules(section: Section, title: str, direction: str, rows: list[list[str]]) -> None:
    if rows:
        section.add_table(title, ["Ports", direction], rows)
    else:
        section.add(title, f"{NONE} (the selected pods are isolated)")


def _ports(ports: Iterable[networking_pb2.NetworkPolicyPort]) -> str:
    texts = []
    for port in ports:
        text = int_or_string.text(port.port) if port.HasField("port") else "any"
        end = f"-{port.end_port}" if port.HasField("end_port") else ""
        texts.append(f"{text}{end}/{port.protocol or 'TCP'}")
    return ", ".join(texts) or "any"


def _peers(peers: Iterable[networking_pb2.NetworkPolicyPeer]) -> str:
    texts = []
    for peer in peers:
        parts = []
        if peer.HasField("ip_block"):
            excluded = f" but {', '.join(getattr(peer.ip_block, 'except'))}"
            parts.append(peer.ip_block.cidr + (excluded if getattr(peer.ip_block, "except") else ""))
        if peer.HasField("namespace_selector"):
            parts.append(f"namespaces {selector_text(peer.namespace_selector)}")
        if peer.HasField("pod_selector"):
            parts.append(f"pods {selector_text(peer.pod_selector)}")
        texts.append(" and ".join(parts))
    return "; ".join(texts) or "anybody"
