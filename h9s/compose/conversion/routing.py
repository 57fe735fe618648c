"""Decides who gets a stack's labels, a Traefik that runs or Ingresses, and which services get the cluster's
view."""

from __future__ import annotations

import copy
import re
from collections.abc import Sequence
from dataclasses import dataclass

from h9s._pb.docker_view_pb2 import FindProxiesResponse, StackOptions, StackProxy
from h9s.api.stacks.stack_names import object_name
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
    #: Some program reads the view, so the stack describes its services.
    is_viewed: bool
    #: Its networks that other stacks can join although they have no `name`.
    shared_networks: frozenset[str]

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


def choose_routing(project: Project, around: FindProxiesResponse) -> Routing:
    """Decide who routes by the project's labels.

    Raises InvalidError for options that contradict each other or the project.
    """
    options = copy.deepcopy(around.options)
    readers = _readers(project, options.docker_socket)
    wants_view = options.docker_socket.startswith("cluster")
    has_routers = any(named(labels_of(each), "routers") for each in project.services.values())
    own = find_proxy(project, has_routers=has_routers, is_assumed=wants_view)
    # One without a socket reads it through another service.
    runs = (
        wants_view
        and bool(own.names)
        and all(it in readers or not has_socket(project.services[it]) for it in own.names)
    )
    if runs and own.providers and not own.has_endpoint and readers.isdisjoint(own.names):
        raise InvalidError(
            f"service {own.names[0]} would not get the cluster's view: it has to mount a file named "
            "docker.sock, or use a socket proxy as the endpoint of its provider"
        )
    if around.confined and (wants_view or options.routing == "proxy"):
        raise InvalidError(
            "the cluster's docker.sock does not show confined namespaces, and cannot be used in one: deploy "
            "with --docker-socket machine --routing ingress"
        )
    if own.names and options.routing not in ("", "proxy" if runs else "ingress"):
        raise InvalidError(
            f"the stack has a Traefik of its own ({own.names[0]}): run it with --docker-socket cluster"
            " --routing proxy, or replace it with --docker-socket machine --routing ingress"
        )
    has_choice = not (own.names or options.routing or around.has_ingresses or around.confined)
    if has_choice and any(each.runs for each in around.proxies):
        options.routing = "proxy"
    by_proxy = runs or options.routing == "proxy"
    is_viewed = by_proxy or bool(readers) or (around.has_readers and not around.confined)
    shared = _shared_networks(project, items(options.shared_networks), own.names if runs else [])
    return Routing(options, own, readers, by_proxy, around.proxies, is_viewed, shared)


def _readers(project: Project, choice: str) -> frozenset[str]:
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
    """Return the networks that other stacks can join.

    They join the network of a proxy by Docker's name for it, such as `traefik_default`.
    """
    networks = project.model["networks"]
    # The cluster knows `my_net` only as `my-net`, and its warnings call it that.
    written = {object_name(name): name for name in networks}
    chosen = [name if name in networks else written.get(name, name) for name in chosen]
    for name in chosen:
        if name not in (*networks, "default"):
            raise InvalidError(
                f"--share-networks: the stack has no network {name!r}{suggestion(name, networks)}"
            )
    joined = (name for each in proxies for name in project.services[each].get("networks") or ())
    return frozenset((*chosen, *(name for name in joined if not (networks.get(name) or {}).get("internal"))))
