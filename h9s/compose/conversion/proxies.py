"""Marks a stack's proxy for the nodes, records it for later deploys, and warns about the routing.

A stack's Traefik labels either become Ingresses, or are left to a Traefik that runs (`routing.by_proxy`).
`routing.own` is the Traefik that the stack itself defines, if any.

`peek` reads a key of the Compose file. `note` warns about a key, and `lose` warns of a lost function.
"""

from __future__ import annotations

from collections.abc import Mapping

from h9s._pb.docker_view_pb2 import FindProxiesResponse, StackProxy, StackRecord
from h9s.api.stacks import docker_view
from h9s.compose.conversion.context import Service, Stack
from h9s.compose.conversion.host_folder_claims import Deployed
from h9s.compose.conversion.hosts import has_routes
from h9s.compose.conversion.networks import docker_name
from h9s.compose.conversion.routing import RUN_TRAEFIK
from h9s.compose.conversion.shared_network import host_of
from h9s.compose.conversion.traefik.labels import labels_of, named
from h9s.compose.conversion.traefik.routers import entry_point_protections
from h9s.compose.project import Project


def mark_proxies(services: Mapping[str, Service]) -> None:
    """Mark the services whose ports lead to a proxy.

    Besides Traefik and Caddy, any service that reads the cluster's view of Docker and publishes port 80 or
    443 counts as a proxy.
    """
    for name, service in services.items():
        routing, host = service.stack.routing, host_of(service, services)
        # `host` is the service whose pod this one runs in. That is the service itself unless it has
        # `network_mode: service:NAME`.
        # A service "is proxied" if it has labels for a Traefik that runs.
        host.is_proxied |= service.is_proxied
        has_web_ports = any(each.get("published") in ("80", "443") for each in host.keys.peek("ports") or ())
        is_caddy = name in routing.caddy_services and service.is_like_docker
        is_known_proxy = name in routing.proxy_services or is_caddy
        host.has_proxy_ports |= is_known_proxy or (name in routing.readers and has_web_ports)
        host.has_traefik |= name in routing.proxy_services
        if host.keys.peek("network_mode") == "host" and routing.proxy_services == [name]:
            # The scheduler, and the check against the ports of the Ingress, see only declared ports.
            host.container["ports"] = [{"containerPort": it, "hostPort": it} for it in routing.own.tcp_ports]
        if (
            host.has_proxy_ports
            and host.keys.peek("network_mode") == "host"
            and host.deploy.peek("mode") != "global"
        ):
            text = (
                "the proxy is reachable only on the machine where it runs, not at the virtual address: "
                "publish its ports, which also preserves the client's address"
            )
            host.keys.lose("network_mode", text)


def proxy_networks(stack: Stack) -> list[str]:
    """Return the networks of the stack's own Traefik, if that runs."""
    found: set[str] = set()
    for name in stack.routing.proxy_services:
        keys = stack.entry("services", name)
        if (mode := keys.peek("network_mode") or "").startswith("service:"):
            keys = stack.entry("services", mode.removeprefix("service:"))
        found.update(docker_name(stack, each) for each in keys.peek("networks") or ())
    return sorted(found)


def add_record(project: Project, stack: Stack, earlier: StackProxy) -> StackRecord:
    """Return the stack's record: its options and its proxy, which later deploys read.

    The record is also added as a ConfigMap, unless it is empty. `earlier` is the proxy in the last record.
    """
    routing = stack.routing
    record = StackRecord(namespace=stack.namespace, options=routing.options)
    if routing.proxy_services:
        record.proxy.CopyFrom(routing.own.running())
        record.proxy.networks.extend(proxy_networks(stack))
    if protections := entry_point_protections(project, routing):
        record.proxy.guards.extend(protections)
    if record.HasField("proxy"):
        record.proxy.services.extend(routing.own.names)
    elif set(earlier.services) & set(project.inactive):
        # The proxy belongs to a profile that is not active. This deploy leaves it alone, so its record
        # stays.
        record.proxy.CopyFrom(earlier)
    if record.HasField("proxy") or record.options.ListFields():
        if len(text := docker_view.to_text(record)) > docker_view.MAX_BYTES:
            raise stack.top.error(
                "", f"the allow-lists of entry points can be at most {docker_view.MAX_BYTES // 1024} KiB"
            )
        stack.add(
            "v1/ConfigMap",
            docker_view.record_name(stack.name),
            {"data": {docker_view.RECORD_KEY: text}},
            stack.top,
        )
    return record


def note_routing(project: Project, stack: Stack, deployed: Deployed) -> None:
    """Warn of options without effect, and of labels that do not reach the Traefik that one would expect."""
    routing, surroundings = stack.routing, deployed.surroundings
    has_readers = routing.readers or routing.proxy_services or routing.caddy_services
    if routing.options.docker_socket == "cluster" and not has_readers:
        stack.top.note("", "--docker-socket has no effect: no service of this deploy mounts docker.sock")
    if not has_routes(project):
        return
    if routing.by_proxy:
        _note_handover(project, stack, surroundings)
    if routing.by_proxy and surroundings.has_namesake:
        stack.top.lose(
            "",
            f"another namespace has a stack {stack.name} too, and Traefik sends requests to both: give this"
            " one and its routers other names",
        )
    if deployed.has_workloads and routing.options.routing != surroundings.options.routing:
        stack.top.note(
            "",
            "the stack has no Ingresses, so its labels go to Traefik from now on, which may restart its pods "
            "once; --routing ingress prevents that",
        )
    keeps_ingresses_unasked = not (routing.by_proxy or routing.own.names or routing.options.routing)
    if routing.by_proxy and not routing.running:
        stack.top.lose(
            "",
            f"its labels are left to Traefik, but none is known to be running: {RUN_TRAEFIK}, or this one "
            "with --routing ingress",
        )
    elif routing.running and keeps_ingresses_unasked:
        kept = (
            "the stack keeps its Ingresses until --routing proxy hands it over to the Traefik of stack"
            f" {routing.running[0].stack}"
        )
        stack.top.note(
            "",
            "its labels become Ingresses, since no Traefik sees a confined namespace"
            if surroundings.confined
            else kept,
        )


def _note_handover(project: Project, stack: Stack, surroundings: FindProxiesResponse) -> None:
    """Warn of what the stack's Ingresses did for it, and a running Traefik may not do."""
    for other in surroundings.proxies:
        # `guards` are the protections of a Traefik's entry points. If Ingresses replace that Traefik, only
        # Ingresses get them.
        if other.guards and not other.runs and not stack.routing.own.names:
            stack.top.lose(
                "",
                f"the entry points of stack {other.stack} protect only Ingresses: give their protection to "
                "the running Traefik, or deploy with --routing ingress",
            )
    if surroundings.has_ingresses:
        for name, service in project.services.items():
            labels = labels_of(service)
            has_port = service.get("ports") or service.get("expose") or named(labels, "services")
            if not has_port and any("service" not in each for each in named(labels, "routers").values()):
                text = "Traefik does not assume port 80: unless the image exposes a port, set one in `expose`"
                stack.entry("services", name).note("labels", text)
