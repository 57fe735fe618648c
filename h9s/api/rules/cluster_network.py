"""Rules for the ClusterNetwork: its ranges must not overlap, and ranges with assigned addresses are
immutable."""

from __future__ import annotations

from ipaddress import IPv4Network, ip_address

from h9s._pb import network_pb2
from h9s.api import rules
from h9s.api.network import cluster_network
from h9s.api.rules import check
from h9s.api.rules.check import FieldErrors
from h9s.syntax import names

#: Only these fields may change. Nodes, Services and pods already have addresses that follow from the others.
_CHANGEABLE = ("node_port_range", "load_balancer_addresses", "upstream_dns", "transport", "trusted_networks")
#: Valid prefix lengths of the service range: from a million addresses to thirty.
_SERVICE_PREFIXES = (12, 27)
_LONGEST_NODE_PREFIX = 30

rules.defaults(cluster_network.set_defaults)


@rules.spec
def cluster_network_errors(network: network_pb2.ClusterNetwork) -> FieldErrors:
    """Return the errors in the ClusterNetwork's spec and name."""
    spec = network.spec
    errors: FieldErrors = []
    if network.metadata.name != cluster_network.NAME:
        message = f"there is one ClusterNetwork, {cluster_network.NAME!r}"
        errors += check.error("metadata.name", message)
    pods = _parse_block(spec.pod_cidr, "spec.podCIDR", errors)
    services = _parse_block(spec.service_cidr, "spec.serviceCIDR", errors)
    if pods is not None:
        shortest = pods.prefixlen
        errors += check.between(
            "spec.nodePrefixLength", spec.node_prefix_length, shortest, _LONGEST_NODE_PREFIX
        )
    if services is not None:
        errors += _service_errors(spec, services)
    if pods is not None and services is not None and pods.overlaps(services):
        errors += check.error("spec.serviceCIDR", f"{services} overlaps with podCIDR, {pods}")
    errors += check.error("spec.clusterDomain", names.dns_subdomain_problem(spec.cluster_domain))
    try:
        cluster_network.port_range(spec.node_port_range)
    except ValueError as error:
        errors += check.error("spec.nodePortRange", str(error))
    errors += _pool_errors(spec, {"podCIDR": pods, "serviceCIDR": services})
    for index, text in enumerate(spec.upstream_dns):
        try:
            cluster_network.name_server(text)
        except ValueError:
            message = f"{text!r} is not of the form address or address:port"
            errors += check.error(f"spec.upstreamDNS[{index}]", message)
    if spec.transport not in ("", *cluster_network.TRANSPORTS):
        message = f"{spec.transport!r} is none of {', '.join(cluster_network.TRANSPORTS)}"
        errors += check.error("spec.transport", message)
    for index, text in enumerate(spec.trusted_networks):
        _parse_block(text, f"spec.trustedNetworks[{index}]", errors)
    return errors


@rules.update
def cluster_network_update_errors(
    new: network_pb2.ClusterNetwork, old: network_pb2.ClusterNetwork
) -> FieldErrors:
    """Return an error for each immutable field that has changed."""
    return check.unchanged(new.spec, old.spec, "spec", but=_CHANGEABLE)


def _parse_block(text: str, path: str, errors: FieldErrors) -> IPv4Network | None:
    """Return the IPv4 range in the text. If the text is invalid, add an error to `errors` and return None."""
    try:
        return IPv4Network(text)
    except ValueError as error:
        errors += check.error(path, f"{text!r} is not a range such as 10.244.0.0/16 (IPv4): {error}")
        return None


def _service_errors(spec: network_pb2.ClusterNetworkSpec, services: IPv4Network) -> FieldErrors:
    least, most = _SERVICE_PREFIXES
    if not least <= services.prefixlen <= most:
        message = f"a range from /{least} to /{most} is needed, not /{services.prefixlen}"
        return check.error("spec.serviceCIDR", message)
    try:
        dns = int(ip_address(spec.dns_address))
    except ValueError:
        return check.error("spec.dnsAddress", f"{spec.dns_address!r} is not an IP address")
    # The address right after the network address belongs to the apiserver's Service.
    if not int(services.network_address) + 1 < dns < int(services.broadcast_address):
        return check.error(
            "spec.dnsAddress", f"{spec.dns_address} is not an assignable address in serviceCIDR"
        )
    return []


def _pool_errors(spec: network_pb2.ClusterNetworkSpec, taken: dict[str, IPv4Network | None]) -> FieldErrors:
    """Check that the ranges for load balancers overlap neither with each other nor with those in `taken`."""
    errors: FieldErrors = []
    seen: list[tuple[str, IPv4Network]] = [(name, block) for name, block in taken.items() if block]
    for index, text in enumerate(spec.load_balancer_addresses):
        path = f"spec.loadBalancerAddresses[{index}]"
        try:
            blocks = list(cluster_network.blocks(cluster_network.address_range(text)))
        except ValueError as error:
            errors += check.error(path, str(error))
            continue
        for name, earlier in seen:
            if any(earlier.overlaps(block) for block in blocks):
                errors += check.error(path, f"{text} overlaps with {name}")
                break
        seen += [(text, block) for block in blocks]
    return errors
