"""Describes services for the cluster's view of Docker, and prepares them for a proxy that reads it.

The *view* is a read-only imitation of Docker's API that lists the services of all stacks.
"""

from __future__ import annotations

import base64

from h9s._pb.docker_view_pb2 import ServiceDescription
from h9s.api.stacks import docker_view
from h9s.compose.conversion.context import Service, Stack
from h9s.compose.conversion.networks import docker_name
from h9s.compose.conversion.programs import has_caddy_labels
from h9s.compose.conversion.proxies import proxy_networks
from h9s.compose.conversion.traefik.host_labels import add_host_labels
from h9s.compose.conversion.traefik.labels import is_enabled, labels_of
from h9s.compose.conversion.traefik.proxy import Proxy

#: The view follows the cluster within a second, and Caddy loads a new configuration right after its event.
_CADDY_LAG_SECONDS = 4


def add_description(service: Service, host: Service) -> None:
    """Add the Secret with a service's labels. `host` is the service whose network it uses, usually itself.

    Traefik drops a router that two containers define differently. So the labels belong to the service and
    not to a pod, and old and new replicas show the same labels during an update.
    """
    stack, keys = service.stack, service.keys
    description = ServiceDescription(
        namespace=stack.namespace,
        name=service.name,
        container_name=keys.peek("container_name") or "",
        labels={name: value or "" for name, value in (keys.peek("labels") or {}).items()},
        service_labels={name: value or "" for name, value in (service.deploy.peek("labels") or {}).items()},
        networks=_docker_networks(stack, host),
        ports=service.described_ports,
        for_swarm=service.is_for_swarm,
    )
    traefik_networks = {
        *proxy_networks(stack),
        *(name for each in stack.routing.running for name in each.networks),
    }
    shares_network = not traefik_networks.isdisjoint(description.networks)
    asks_for_traefik = is_enabled(labels_of({key: keys.peek(key) or {} for key in ("labels", "deploy")}))
    is_cut_off = ("NetworkPolicy", host.object_name) in stack.manifests and not shares_network
    if service.is_proxied and traefik_networks and is_cut_off and not service.host_labels:
        listed = ", ".join(sorted(traefik_networks))
        keys.note("networks", f"Traefik is on none of its networks, only on {listed}")
    # Traefik exposes every container by default. In Docker it reaches only those on its own networks, but
    # here it could reach more. So services that are not meant for it are hidden from it.
    is_meant_for_traefik = stack.routing.by_proxy and (asks_for_traefik or shares_network)
    if not is_meant_for_traefik:
        docker_view.hide_from_traefik(description)
    if service.host_labels:
        # Traefik's provider for Docker reads the first of these, and its provider for Swarm the second.
        add_host_labels(description.labels, service.host_labels)
        add_host_labels(description.service_labels, service.host_labels)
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


def _docker_networks(stack: Stack, host: Service) -> list[str]:
    """Return the names of the networks that Docker would list for a service."""
    if networks := host.keys.peek("networks"):
        return [docker_name(stack, each) for each in networks]
    return {"host": ["host"], "none": []}.get(host.keys.peek("network_mode"), ["bridge"])


def outlast_proxies(service: Service) -> None:
    """Delay the stop of a deleted pod until Traefik or Caddy has stopped sending it requests.

    There is no delay if the new pod cannot start before the old one has ended.
    """
    routing, lifecycle = service.stack.routing, service.container["lifecycle"]
    # A pod that must be the only writer of its data, or has ports on its machine, must end before the new
    # one starts.
    blocks_successor = service.writes_alone or service.container.get("ports") or "hostNetwork" in service.pod
    is_caddy = service.name in routing.caddy_services and service.is_like_docker
    is_proxy = service.name in routing.proxy_services or is_caddy
    seconds = _proxy_lag_seconds(service)
    if is_proxy or blocks_successor or not seconds:
        return
    if "preStop" in lifecycle:
        service.keys.note(
            "pre_stop",
            f"an update can lose requests, unless the service keeps serving for {seconds} s during this hook",
        )
    else:
        lifecycle["preStop"] = {"sleep": {"seconds": seconds}}
        service.pod["terminationGracePeriodSeconds"] += seconds


def _proxy_lag_seconds(service: Service) -> int:
    """Return how long the service's proxies can take to notice that a pod ends, or 0 if it has none."""
    lags = [0]
    if has_caddy_labels(service.keys.peek_all()) and service.is_like_docker:
        lags.append(_CADDY_LAG_SECONDS)
    if service.is_proxied:
        # Traefik learns of labels under `deploy` by polling, which takes longer.
        is_polled = any(map(docker_view.is_for_traefik, service.deploy.peek("labels") or ()))
        # If no Traefik is known to run, the delays of one with default options count.
        traefiks = service.stack.routing.running or [Proxy().running()]
        lags += (it.task_lag_seconds if is_polled else it.container_lag_seconds for it in traefiks)
    return max(lags)
