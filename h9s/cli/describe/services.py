"""Describes Services, EndpointSlices and Endpoints."""

from __future__ import annotations

from h9s._pb import services_pb2
from h9s.api.network.services import selects_pods
from h9s.cli.describe.description import Description
from h9s.cli.describe.endpoints import endpoint_rows, missing_pods, ready_text, target_text
from h9s.diagnosis.readiness import no_match_hint
from h9s.presentation.columns.column import NONE, joined
from h9s.presentation.columns.networking import external_address, service_address
from h9s.syntax import int_or_string


def describe_service(description: Description, service: services_pb2.Service) -> None:
    """Add the addresses and ports, the endpoints, and the pods that should be endpoints but are not."""
    spec = service.spec
    description.add_map("Selector", spec.selector)
    description.add("Type", spec.type)
    description.add("IP Family Policy", spec.ip_family_policy or NONE)
    description.add("IP Families", joined(spec.ip_families))
    description.add("IP", service_address(service))
    description.add_if_set("IPs", ",".join(spec.cluster_ips))
    description.add("External", external_address(service))
    description.add_if_set("Desired LoadBalancer IP", spec.load_balancer_ip)
    rows = [
        [
            port.name or "<unset>",
            f"{port.port}/{port.protocol or 'TCP'}",
            int_or_string.text(port.target_port) if port.HasField("target_port") else str(port.port),
            str(port.node_port) if port.node_port else "-",
        ]
        for port in spec.ports
    ]
    description.add_table("Ports", ["Name", "Port", "TargetPort", "NodePort"], rows)
    _add_endpoints(description, service)
    if description.related.silent_proxies:
        rows = [[node, message] for node, message in description.related.silent_proxies.items()]
        description.add_table("Nodes Whose Proxy Is Silent", ["Node", "Message"], rows)
    description.add("Session Affinity", _affinity(spec))
    description.add_if_set("External Traffic Policy", spec.external_traffic_policy)
    description.add_if_set("Internal Traffic Policy", spec.internal_traffic_policy)
    if spec.health_check_node_port:
        description.add("HealthCheck NodePort", spec.health_check_node_port)
    description.add_if_set("LoadBalancer Source Ranges", ",".join(spec.load_balancer_source_ranges))
    if spec.publish_not_ready_addresses:
        description.add("Publish Not Ready Addresses", "true")


def _affinity(spec: services_pb2.ServiceSpec) -> str:
    text = spec.session_affinity or "None"
    seconds = spec.session_affinity_config.client_ip.timeout_seconds
    return f"{text} (for {seconds}s)" if text == "ClientIP" and seconds else text


def _add_endpoints(description: Description, service: services_pb2.Service) -> None:
    related = description.related
    if service.spec.type == "ExternalName" or "endpointslices.discovery.k8s.io" in related.forbidden:
        return
    rows = endpoint_rows(service, related.endpoint_slices, related.pods, related.pod_events)
    description.add_table(
        f"Endpoints ({sum(row.ready == 'yes' for row in rows)} of {len(rows)} ready)",
        ["Address", "Ports", "Target", "Node", "Ready", "Why"],
        rows,
    )
    if not selects_pods(service):
        if related.is_dns:
            description.add(
                "Why", "it is the cluster's DNS: every machine's howbe-proxy answers there directly"
            )
        elif not rows:
            description.add(
                "Why", "it has no selector: you must create its Endpoints or EndpointSlices yourself"
            )
        return
    missing = missing_pods(related.endpoint_slices, related.pods, related.pod_events)
    if missing:
        description.add_table("Missing Pods", ["Pod", "Node", "Why"], missing)
    elif not related.pods and "pods" not in related.forbidden:
        hint = no_match_hint(service, related.namespace_pods, related.other_namespaces)
        description.add("Why", f"the selector matches no pod; {hint}")


def describe_endpoint_slice(description: Description, endpoint_slice: services_pb2.EndpointSlice) -> None:
    """Add the ports and the endpoints."""
    description.add("AddressType", endpoint_slice.address_type)
    ports = [
        [port.name or "<unset>", str(port.port), port.protocol or "TCP"] for port in endpoint_slice.ports
    ]
    description.add_table("Ports", ["Name", "Port", "Protocol"], ports)
    rows = [
        [
            joined(endpoint.addresses),
            ready_text(endpoint.conditions),
            target_text(endpoint),
            endpoint.node_name or NONE,
            endpoint.hostname or NONE,
            endpoint.zone or NONE,
        ]
        for endpoint in endpoint_slice.endpoints
    ]
    description.add_table("Endpoints", ["Addresses", "Ready", "Target", "Node", "Hostname", "Zone"], rows)


def describe_endpoints(description: Description, endpoints: services_pb2.Endpoints) -> None:
    """Add the subsets."""
    for number, subset in enumerate(endpoints.subsets, start=1):
        section = description.add_section(f"Subset {number}")
        section.add("Addresses", joined(address.ip for address in subset.addresses))
        section.add("NotReadyAddresses", joined(address.ip for address in subset.not_ready_addresses))
        ports = [[port.name or "<unset>", str(port.port), port.protocol or "TCP"] for port in subset.ports]
        section.add_table("Ports", ["Name", "Port", "Protocol"], ports)
    if not endpoints.subsets:
        description.add("Subsets", NONE)
