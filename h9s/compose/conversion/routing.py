"""Decides what happens to a stack's Traefik labels, and which services get the cluster's view of Docker.

The *view* is a read-only imitation of Docker's API that lists the services of all stacks. Either a Traefik
runs in some stack and reads the labels from the view, or h9s converts the labels to Ingresses.
"""

from __future__ import annotations

import copy
import re
from collections.abc import Sequence
from dataclasses import dataclass

from h9s._pb.docker_view_pb2 import FindProxiesResponse, StackOptions, StackProxy
from h9s.api.stacks.stack_names import object_name
from h9s.compose.conversion.programs import has_caddy_labels, is_caddy_proxy
from h9s.compose.conversion.traefik.labels import labels_of, named
from h9s.compose.conversion.traefik.middlewares import items
from h9s.compose.conversion.traefik.proxy import Proxy, find_proxy, has_socket
from h9s.compose.project import Project
from h9s.errors import InvalidError
from h9s.syntax.suggestions import suggestion

RUN_TRAEFIK = "deploy Traefik's stack with --docker-socket cluster"


@dataclass(frozen=True)
class Routing:
    """The decision who routes by a stack's labels. `options` are what the stack remembers from now on."""

    options: StackOptions
    #: The stack's own Traefik; it has no names if there is none.
    own: Proxy
    #: The services whose docker.sock is the cluster's view.
    readers: frozenset[str]
    #: The labels are left to a Traefik that runs, in this stack or another.
    by_proxy: bool
    #: The proxies of other stacks.
    others: Sequence[StackProxy]
    #: Whether a program in this stack or another reads the view. The stack then describes its services there.
    is_viewed: bool
    #: The stack's networks that other stacks can join although the Compose file gives them no `name`.
    shared_networks: frozenset[str]
    #: The stack's caddy-docker-proxy services that run on the view.
    caddy_services: Sequence[str]

    @property
    def proxy_services(self) -> list[str]:
        """The stack's Traefik services that run on the view."""
        return self.own.names if self.by_proxy else []

    @property
    def running(self) -> list[StackProxy]:
        """All proxies that route by the view."""
        return [
            *([self.own.running()] if self.proxy_services else []),
            *(it for it in self.others if it.runs),
        ]


def choose_routing(project: Project, surroundings: FindProxiesResponse, spared: Sequence[str]) -> Routing:
    """Decide who routes by the project's labels.

    Raises InvalidError for options that contradict each other or the project.

    `surroundings` has the options of this deploy, and what the cluster knows about proxies and this stack.
    """
    options = copy.deepcopy(surroundings.options)
    readers = _readers(project, options.docker_socket)
    wants_view = options.docker_socket.startswith("cluster")
    has_routers = any(named(labels_of(each), "routers") for each in project.services.values())
    own = find_proxy(project, has_routers=has_routers, is_assumed=wants_view)
    # A Traefik that mounts no socket reads the view through another service.
    own_runs = (
        wants_view
        and bool(own.names)
        and all(it in readers or not has_socket(project.services[it]) for it in own.names)
    )
    if own_runs:
        _require_access_to_view(own, readers)
    _check_options(options, own, own_runs=own_runs, is_confined=surroundings.confined)
    # If nothing else decides the routing, the labels go to the running Traefik of another stack.
    is_undecided = not (own.names or options.routing or surroundings.has_ingresses or surroundings.confined)
    if is_undecided and any(each.runs for each in surroundings.proxies):
        options.routing = "proxy"
    by_proxy = own_runs or options.routing == "proxy"
    caddies = _caddy_services(project, readers) if wants_view else []
    # Labels for Caddy are described even before it runs, so that the order of the deploys does not matter.
    has_other_readers = surroundings.has_readers or any(map(has_caddy_labels, project.services.values()))
    is_viewed = by_proxy or bool(readers or caddies) or (has_other_readers and not surroundings.confined)
    shared = _shared_networks(project, items(options.shared_networks), own.names if own_runs else [])
    # Sharing a network changes the labels of its pods, which the `spared` services must keep.
    with_spared = {network for name in spared for network in project.services[name].get("networks", ())}
    shared |= _shared_networks(project, (), caddies) - with_spared
    return Routing(options, own, readers, by_proxy, surroundings.proxies, is_viewed, shared, caddies)


def _caddy_services(project: Project, readers: frozenset[str]) -> list[str]:
    """Return the caddy-docker-proxy services that read the view, themselves or through a socket proxy."""
    found = []
    for name, service in project.services.items():
        if is_caddy_proxy(name, service) and (name in readers or not has_socket(service)):
            found.append(name)
    return found


def _check_options(options: StackOptions, own: Proxy, *, own_runs: bool, is_confined: bool) -> None:
    """Raise InvalidError if the options do not fit the namespace, or the stack's own Traefik."""
    if is_confined and (options.docker_socket.startswith("cluster") or options.routing == "proxy"):
        raise InvalidError(
            "the cluster's docker.sock does not show confined namespaces, and cannot be used in one: deploy "
            "with --docker-socket machine --routing ingress"
        )
    if own.names and options.routing not in ("", "proxy" if own_runs else "ingress"):
        raise InvalidError(
            f"the stack has a Traefik of its own ({own.names[0]}): run it with --docker-socket cluster"
            " --routing proxy, or replace it with --docker-socket machine --routing ingress"
        )


def _require_access_to_view(own: Proxy, readers: frozenset[str]) -> None:
    """Raise InvalidError if the stack's Traefik has neither the socket nor the endpoint of a socket proxy."""
    if own.providers and not own.has_endpoint and readers.isdisjoint(own.names):
        raise InvalidError(
            f"service {own.names[0]} would not get the cluster's view: it has to mount a file named "
            "docker.sock, or use a socket proxy as the endpoint of its provider"
        )


def _readers(project: Project, choice: str) -> frozenset[str]:
    """Return the services that get the view. `choice` is the value of `--docker-socket`."""
    if not re.fullmatch(r"|machine|cluster(=[\w.-]+(,[\w.-]+)*)?", choice):
        raise InvalidError(
            f"--docker-socket must be cluster, cluster=SERVICE,... or machine, not {choice[:80]!r}"
        )
    mounting = [name for name, service in project.services.items() if has_socket(service)]
    chosen = mounting if choice == "cluster" else items(choice.partition("=")[2])
    for name in chosen:
        if name not in (*mounting, *project.inactive):
            raise InvalidError(
                f"--docker-socket {choice}: no service {name!r} mounts"
                f" docker.sock{suggestion(name, mounting)}"
            )
    return frozenset(chosen)


def _shared_networks(project: Project, chosen: Sequence[str], proxies: Sequence[str]) -> frozenset[str]:
    """Return the networks that other stacks can join, by Docker's names such as `traefik_default`.

    These are the networks in `chosen`, and those of the services in `proxies` that are not internal.
    """
    networks = project.model["networks"]
    # Warnings call the network `my_net` by its name in the cluster, `my-net`. So accept that spelling too.
    written = {object_name(name): name for name in networks}
    chosen = [name if name in networks else written.get(name, name) for name in chosen]
    for name in chosen:
        if name not in (*networks, "default"):
            raise InvalidError(
                f"--share-networks: the stack has no network {name!r}{suggestion(name, networks)}"
            )
    joined = (name for each in proxies for name in project.services[each].get("networks") or ())
    return frozenset((*chosen, *(name for name in joined if not (networks.get(name) or {}).get("internal"))))
