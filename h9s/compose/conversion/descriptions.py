"""What a service needs in the cluster's view of Docker, and behind a Traefik that reads it."""

from __future__ import annotations

import base64

from h9s._pb.docker_view_pb2 import ServiceDescription
from h9s.api.stacks import docker_view
from h9s.compose.conversion.context import Service
from h9s.compose.conversion.networks import docker_name
from h9s.compose.conversion.proxies import proxy_networks
from h9s.compose.conversion.traefik.labels import is_enabled, labels_of
from h9s.compose.conversion.traefik.proxy import Proxy


def add_description(service: Service, host: Service) -> None:
    """Add the Secret with a service's labels. `host` is the service whose network it uses.

    Pods do not name the Secret, so all replicas have the same labels during an update. Traefik drops a router
    that two containers define differently.
    """
    stack, keys = service.stack, service.keys
    networks = list(host.keys.peek("networks") or ())
    mode = host.keys.peek("network_mode")
    description = ServiceDescription(
        namespace=stack.namespace,
        name=service.name,
        container_name=keys.peek("container_name") or "",
        labels={name: value or "" for name, value in (keys.peek("labels") or {}).items()},
        service_labels={name: value or "" for name, value in (service.deploy.peek("labels") or {}).items()},
        networks=[docker_name(stack, each) for each in networks]
        or {"host": ["host"], "none": []}.get(mode, ["bridge"]),
        ports=service.described_ports,
        for_swarm=service.is_for_swarm,
    )
    # Traefik exposes every container by default. In Docker it reaches only those on its own networks, but
    # here it could reach more.
    reached = {*proxy_networks(stack), *(name for each in stack.routing.running for name in each.networks)}
    is_meant = is_enabled(
        labels_of({key: keys.peek(key) or {} for key in ("labels", "deploy")})
    ) or not reached.isdisjoint(description.networks)
    is_cut_off = ("NetworkPolicy", host.object_name) in stack.manifests and reached.isdisjoint(
        description.networks
    )
    if service.is_proxied and reached and is_cut_off:
        keys.note("networks", f"Traefik is on none of its networks, only on {', '.join(sorted(reached))}")
    if not (stack.routing.by_proxy and is_meant):
        docker_view.hide_from_traefik(description)
    text = docker_view.to_text(description).encode()
    if len(text) > docker_view.MAX_BYTES:
        raise keys.error(
            "labels", f"the labels of a service can be at most {docker_view.MAX_BYTES // 1024} KiB"
        )
    body = {
        "type": docker_view.DESCRIPTION_TYPE,
        "data": {docker_view.DESCRIPTION_KEY: base64.b64encode(text).decode()},
    }
    stack.add("v1/Secret", docker_view.description_name(service.object_name), body, keys)


def outlast_proxies(service: Service) -> None:
    """Let a deleted pod answer until Traefik has dropped it, unless its successor has to wait for its end."""
    routing, lifecycle = service.stack.routing, service.container["lifecycle"]
    blocks_successor = service.writes_alone or service.container.get("ports") or "hostNetwork" in service.pod
    if not service.is_proxied or service.name in routing.proxy_services or blocks_successor:
        return
    is_polled = any(map(docker_view.is_for_traefik, service.deploy.peek("labels") or ()))
    seconds = max(
        it.task_lag_seconds if is_polled else it.container_lag_seconds
        for it in routing.running or [Proxy().running()]
    )
    if "preStop" in lifecycle:
        service.keys.note(
            "pre_stop",
            f"an update can lose requests, unless the service keeps serving for {seconds} s during this hook",
        )
    else:
        lifecycle["preStop"] = {"sleep": {"seconds": seconds}}
        service.pod["terminationGracePeriodSeconds"] += seconds
