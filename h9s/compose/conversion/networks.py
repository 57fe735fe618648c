"""Names, ports and networks: Services and NetworkPolicies.

In the comments here, a *service* is an entry of the Compose file, and a *Service* is the cluster's object.
"""

from __future__ import annotations

import ipaddress
import re
from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import NamedTuple, TypeAlias

from h9s._pb.docker_view_pb2 import DescribedPort
from h9s.api.stacks import stack_labels
from h9s.api.stacks.stack_names import OWN_NETWORK, SHARED_NETWORK, object_name
from h9s.api.workloads.container_extras import host_name
from h9s.compose.conversion import extras
from h9s.compose.conversion.context import Service, Stack
from h9s.compose.conversion.docker_ranges import note_docker_ranges
from h9s.compose.conversion.extras import checked
from h9s.compose.conversion.keys import Keys
from h9s.compose.conversion.own_names import convert_own_names
from h9s.compose.project import Model
from h9s.compose.reading.short_syntax import port_range
from h9s.syntax import names

_PROTOCOLS = ("tcp", "udp", "sctp")
_ALIAS = re.compile(r"[\w-]{1,63}(?:\.[\w-]{1,63})*", re.ASCII)
#: The usual names of Docker's networks that are part of the machine's own. A file cannot say what driver an
#: external network has.
_OF_THE_MACHINE = re.compile(r"host|.*(mac|ip)[-_]?vlan.*", re.IGNORECASE)
#: The most ports that the Service with a service's name lists. It forwards all ports anyway.
_MAX_LISTED = 100

#: The ports that services of the stack have published so far. The key is the published port and the protocol.
#: The value is the service's name and the port in its container.
_Published: TypeAlias = dict[tuple[int, str], tuple[str, int]]


class _Network(NamedTuple):
    """A network that a service is on."""

    #: All pods on the network, as the peer of a NetworkPolicy.
    peer: Model
    is_internal: bool


def convert_networking(services: Sequence[Service]) -> None:
    """Add the Services and NetworkPolicies of all services."""
    links: dict[str, list[str]] = {}
    for service in services:
        for link in service.keys.take("links", ()):
            target, _, alias = link.partition(":")
            links.setdefault(target, []).append(alias or target)
    used = {name for service in services for name in service.keys.peek("networks") or ()}
    taken: _Published = {}
    if services:
        _note_merged_networks(services[0].stack, sorted(used))
    for service in services:
        convert_own_names(service)
        _resolver(service)
        note_docker_ranges(service)
        mode = service.keys.peek("network_mode")
        service.keys.accept("network_mode", "host", "none", "bridge", "default")
        if mode == "host":
            service.pod |= {"hostNetwork": True, "dnsPolicy": "ClusterFirstWithHostNet"}
        extras.convert_name_servers(service)
        targets, published = _ports(service, taken)
        # `routed_ports` has the ports that the service's Ingresses or hosts name, each with whether a route
        # to it is open.
        routed = {number: _port(number, "tcp") for number in service.routed_ports}
        targets = [
            *routed.values(),
            *(each for each in targets if each["name"] not in {p["name"] for p in routed.values()}),
        ]
        # Requests through an Ingress come from a machine's address, which no pod selector matches. So the
        # policy opens their ports to everyone, like published ones.
        published += (routed[number] for number, is_open in service.routed_ports.items() if is_open)
        networks = [_network(service, name) for name in service.keys.section("networks")]
        _name(service, targets, links.get(service.name, []))
        if _needs_policy(mode, used, networks):
            _policy(service, networks, published)


def _needs_policy(mode: str | None, used: set[str], networks: Sequence[_Network]) -> bool:
    """Return whether a service with this `network_mode` is isolated by a NetworkPolicy.

    `used` names the networks of the whole stack. A stack with only the default network is not isolated,
    unless that network is internal.
    """
    if mode:
        return mode == "none"
    return used != {"default"} or networks[0].is_internal


def _note_merged_networks(stack: Stack, networks: Sequence[str]) -> None:
    """Warn of networks whose names become the same label, so that the cluster treats them as one."""
    first: dict[str, str] = {}
    for network in networks:
        name = docker_name(stack, network)
        if (other := first.setdefault(object_name(name), name)) != name:
            text = f"it is not isolated from {other}, whose name is too similar: rename one"
            stack.entry("networks", network).lose("", text)


def _port(number: int, protocol: str, target: int = 0) -> Model:
    return {
        "name": f"{protocol}-{number}",
        "port": number,
        "targetPort": target or number,
        "protocol": protocol.upper(),
    }


@dataclass
class _Ports:
    """The ports of one service while they are read, each by its number and protocol."""

    #: The ports in the container.
    targets: dict[tuple[int, str], Model] = field(default_factory=dict)
    #: The ports that every node publishes under the number that the file gives.
    everywhere: dict[tuple[int, str], Model] = field(default_factory=dict)
    #: The ports that are published under a number that the cluster chooses.
    any_number: dict[tuple[int, str], Model] = field(default_factory=dict)


def _ports(service: Service, taken: _Published) -> tuple[list[Model], list[Model]]:
    """Publish the ports. Returns all of the container's ports that the file names, and the published ones."""
    keys = service.keys
    if "hostNetwork" in service.pod and keys.peek("ports"):
        # Docker ignores both keys too.
        keys.note("ports", "ignored: with network_mode host, the container uses the ports of its machine")
        keys.take("expose")
        return [], []
    ports = _Ports()
    for entry in keys.entries("ports"):
        _publish(service, entry, ports, taken)
    published = list(ports.targets.values())
    for text in keys.take("expose", ()):
        span, _, protocol = text.lower().partition("/")
        for number in checked(keys, "expose", port_range, span)[:_MAX_LISTED]:
            ports.targets.setdefault((number, protocol or "tcp"), _port(number, protocol or "tcp"))
            service.described_ports.append(DescribedPort(target=number, protocol=protocol or "tcp"))
    # As in Docker, a container sees the addresses of its clients. Where a node cannot keep them, only a proxy
    # goes without those clients, because it may protect other stacks by their addresses.
    if service.has_proxy_ports:
        metadata = {"annotations": {stack_labels.CLIENT_ADDRESS: stack_labels.KEEP}}
    else:
        metadata = {"annotations": {stack_labels.CLIENT_ADDRESS_OPTIONAL: "true"}}
    if ports.everywhere:
        spec = {
            "type": "LoadBalancer",
            "allocateLoadBalancerNodePorts": False,
            "ports": [*ports.everywhere.values()],
        }
        _add_service(service, "-published", spec, metadata)
    if ports.any_number:
        spec = {"type": "NodePort", "ports": [*ports.any_number.values()]}
        _add_service(service, "-node-ports", spec, metadata)
    return list(ports.targets.values()), published


def _publish(service: Service, entry: Keys, ports: _Ports, taken: _Published) -> None:
    """Convert one entry of `ports`: add it to `ports`, and to the container if it is a host port."""
    target = entry.take("target")
    protocol = entry.choice("protocol", _PROTOCOLS)
    # The port 0 stands for a number that the cluster chooses.
    numbers = checked(entry, "published", port_range, entry.take("published") or "0")
    address = entry.take("host_ip", "")
    if address in ("0.0.0.0", "::"):
        address = ""
    mode = entry.choice("mode", ("ingress", "host"))
    # People choose `mode: host` to see their clients' addresses. The Service of a proxy (`has_proxy_ports`)
    # preserves these on every node, so its ports need not be limited to its own machine.
    on_own_machine = address or (mode == "host" and not service.has_proxy_ports)
    if mode == "host" and not on_own_machine:
        text = "the proxy's port is open on every node, and preserves the client's address"
        entry.note("mode", text, harmless=True)
    is_address_of_one_machine = "." in address and not address.startswith("127.")
    if is_address_of_one_machine and "placement" not in service.deploy:
        text = (
            "the port is open only while the service runs on the machine with this address: remove the "
            "address, or select that machine in deploy.placement"
        )
        entry.lose("host_ip", text, about=address)
    service.described_ports.append(
        DescribedPort(
            target=target if 0 < target < 2**16 else 0,
            protocol=protocol,
            published=numbers[0],
            host_ip=address,
            mode=mode,
        )
    )
    # The name only describes the port.
    entry.take("name")
    described = {"appProtocol": entry.take("app_protocol")} if "app_protocol" in entry else {}
    ports.targets[target, protocol] = _port(target, protocol) | described
    if len(numbers) > 1:
        entry.note("published", "only the first port of a range is used", about=str(numbers[0]))
    if ":" in address:
        entry.lose("host_ip", "the port is not published: pods have no IPv6; use an IPv4 address")
    elif on_own_machine and numbers[0]:
        port = {"containerPort": target, "hostPort": numbers[0], "hostIP": address}
        service.container.setdefault("ports", []).append(port | {"protocol": protocol.upper()})
    elif address:
        text = "the port is not published: a port with an address also needs a published port number"
        entry.lose("host_ip", text)
    elif not numbers[0]:
        ports.any_number[target, protocol] = _port(target, protocol)
    else:
        publisher = taken.setdefault((numbers[0], protocol), (service.name, target))
        if publisher != (service.name, target):
            raise entry.error("", f"the service {publisher[0]} publishes port {numbers[0]} too")
        ports.everywhere[numbers[0], protocol] = _port(numbers[0], protocol, target)


def _add_service(service: Service, ending: str, spec: Model, metadata: Model | None = None) -> None:
    body = {"spec": {"selector": service.stack.selector(service.name), **spec}}
    service.stack.add("v1/Service", service.object_name + ending, body, service.keys, metadata)


def _name(service: Service, targets: list[Model], links: list[str]) -> None:
    """Add the Service by which others find this one."""
    keys = service.keys
    wanted = [service.name, f"{service.stack.name}_{service.name}", *links, keys.take("container_name", "")]
    if _ALIAS.fullmatch(keys.peek("hostname") or ""):
        wanted.append(keys.peek("hostname"))
    networks = keys.section("networks")
    for network in networks:
        wanted += networks.section(network).take("aliases", ())
    # "" is a `container_name` that is not set. The Service's own name needs no alias.
    aliases = sorted({alias.lower() for alias in wanted} - {"", service.object_name})
    if len(aliases) > stack_labels.MAX_ALIASES:
        raise keys.error("", f"a service can have at most {stack_labels.MAX_ALIASES} names")
    for alias in aliases:
        if not _ALIAS.fullmatch(alias):
            keys.note("", "the name is ignored: it is not a valid DNS name", about=repr(alias))
    annotations = {
        stack_labels.ALL_PORTS: "true",
        stack_labels.ALIASES: ",".join(filter(_ALIAS.fullmatch, aliases)),
    }
    if service.host_urls:
        annotations[stack_labels.PROXIED_URLS] = ",".join(service.host_urls)
    name, number = stack_labels.PLACEHOLDER_PORT
    spec: Model = {"ports": targets[:_MAX_LISTED] or [{"name": name, "port": number}]}
    if service.deploy.choice("endpoint_mode", ("vip", "dnsrr")) == "dnsrr":
        spec |= {"clusterIP": "None", "publishNotReadyAddresses": True}
    shared = {label: "true" for label in service.labels if label.startswith(SHARED_NETWORK)}
    _add_service(service, "", spec, {"annotations": annotations, "labels": shared})


def _resolver(service: Service) -> None:
    """Set the pod's entries in /etc/hosts, and the options of its resolver."""
    keys, pod = service.keys, service.pod
    for entry in keys.take("extra_hosts", ()):
        name, _, address = entry.partition("=")
        if address == "host-gateway":
            extras.annotate(service, stack_labels.HOST_GATEWAY, checked(keys, "extra_hosts", host_name, name))
            continue
        if names.dns_subdomain_problem((name := name.removesuffix(".")).lower()):
            keys.lose(
                "extra_hosts",
                "ignored: use a name with only letters, digits, hyphens and dots",
                about=repr(name),
            )
            continue
        try:
            pod.setdefault("hostAliases", []).append(
                {"ip": str(ipaddress.ip_address(address)), "hostnames": [name.lower()]}
            )
        except ValueError:
            keys.lose("extra_hosts", f"{name} is ignored: {address} is not an address")
    options = [
        dict(zip(("name", "value"), text.split(":", 1), strict=False)) for text in keys.take("dns_opt", ())
    ]
    pod["dnsConfig"] = {
        "searches": [each for each in keys.take("dns_search", ()) if each != "."],
        "options": options,
    }


def is_shared(stack: Stack, network: str) -> bool:
    """Return whether other stacks can be on the network."""
    keys = stack.entry("networks", network)
    return keys.boolean("external") or "name" in keys or network in stack.routing.shared_networks


def docker_name(stack: Stack, network: str) -> str:
    """Return the name that Docker gives the network."""
    keys = stack.entry("networks", network)
    return str(keys.take("name", network if keys.boolean("external") else f"{stack.name}_{network}"))


def _network(service: Service, name: str) -> _Network:
    """Label the pod as a member of the network, and return the network."""
    stack = service.stack
    keys = stack.entry("networks", name)
    keys.accept("driver", "bridge", "overlay", "default")
    for option in (options := keys.section("driver_opts")):
        if option == "encrypted":
            options.lose(
                option, "traffic is encrypted only if the cluster's network uses the wireguard transport"
            )
        elif option.endswith(".mtu"):
            options.note(option, "ignored: the cluster's network sets the MTU of all pods", harmless=True)
        elif option == "com.docker.network.bridge.name":
            options.note(option, "ignored: there is no such interface, so firewall rules cannot name it")
    if keys.boolean("external") and _OF_THE_MACHINE.fullmatch(docker_name(stack, name)):
        keys.lose(
            "external",
            "to judge by its name, it has addresses in your own network, but here it is a network of pods:"
            " publish the ports, or use network_mode: host",
        )
    # Every network is attachable here: any pod with its label is a member.
    keys.take("attachable")
    if is_shared(stack, name):
        label = SHARED_NETWORK + object_name(docker_name(stack, name))
        peer: Model = {"namespaceSelector": {}, "podSelector": {"matchLabels": {label: "true"}}}
    else:
        label = OWN_NETWORK + object_name(name)
        peer = {"podSelector": {"matchLabels": stack.selector() | {label: "true"}}}
    service.labels[label] = "true"
    return _Network(peer, keys.boolean("internal"))


def _policy(service: Service, networks: list[_Network], published: list[Model]) -> None:
    """Add the NetworkPolicy that admits the pods on the service's networks, and anybody at its published
    ports.
    """
    peers = [peer for peer, _ in networks]
    spec: Model = {
        "podSelector": {"matchLabels": service.stack.selector(service.name)},
        "policyTypes": ["Ingress"],
        "ingress": [{"from": peers}] if peers else [],
    }
    if published:
        spec["ingress"].append({"ports": [{"port": p["port"], "protocol": p["protocol"]} for p in published]})
    if service.is_proxied and any(each.host_network for each in service.stack.routing.running):
        # Traefik's requests come from a machine's address, and the port may be known only to the image. So
        # the policy has to admit everything.
        spec["ingress"] = [{}]
        service.keys.note("networks", "all pods can reach it, since Traefik has network_mode: host")
    # A service on internal networks only, or on none, cannot connect to anything else either.
    if all(is_internal for _, is_internal in networks):
        spec |= {"policyTypes": ["Ingress", "Egress"], "egress": [{"to": peers}] if peers else []}
    service.stack.add("networking.k8s.io/v1/NetworkPolicy", service.object_name, {"spec": spec}, service.keys)
