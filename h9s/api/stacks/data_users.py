"""Finds who else uses the data of a stack, before that data goes back to an earlier time. Pure.

A workload outside the stack counts in these cases:

1. It mounts one of the claims.
2. It is on a shared network with one of the stack's services. Many services join a network only so that a
   proxy reaches them. So for a service that has routes, neither a proxy nor another service with routes
   counts, nor anything on a proxy's network, unless it names that service.
3. It names one of the stack's services as SERVICE.NAMESPACE.

Names are looked for in commands and variables. Values that come from Secrets are not seen, and neither are
clients that call a published port.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable, Sequence
from typing import NamedTuple

from h9s._pb.core_pb2 import Pod, PodSpec
from h9s._pb.networking_pb2 import Ingress
from h9s.api.kinds import ApiObject
from h9s.api.objects import controller_of, object_name
from h9s.api.stacks import stack_names
from h9s.api.stacks.shared_networks import joined_networks
from h9s.api.stacks.stack_labels import ROUTING_LABEL, SERVICE_LABEL, STACK_LABEL, is_proxy
from h9s.api.stacks.stack_volumes import is_helper
from h9s.api.volumes import storage
from h9s.api.workloads import pods
from h9s.api.workloads.pod_templates import template_of


def other_users(
    namespace: str, stack: str, claims: Collection[str], objects: Iterable[ApiObject]
) -> list[str]:
    """Return the other users of a stack's claims, each with how it uses them.

    `objects` are the cluster's workloads, pods and Ingresses, also the stack's own.
    """
    objects = list(objects)
    workloads = list(filter(_stands_alone, objects))
    own = [each for each in workloads if _identity(each)[:2] == (namespace, stack)]
    proxies = [each for each in workloads if is_proxy(each.metadata)]
    routes = _Routes(
        {
            _identity(each)
            for each in objects
            if isinstance(each, Ingress) or ROUTING_LABEL in each.metadata.labels
        },
        {name for each in proxies for name in joined_networks(each)},
    )
    found = set()
    for other in workloads:
        if _identity(other)[:2] != (namespace, stack) and (
            how := _use_by(other, namespace, claims, own, routes)
        ):
            found.add(f"{_title(other)} {how}")
    return sorted(found)


class _Routes(NamedTuple):
    """What serves visitors."""

    #: The proxies, and the services that have routes, by `_identity`.
    services: Collection[tuple[str, str, str]]
    proxy_networks: Collection[str]

    def explain(self, network: str, own: ApiObject, other: ApiObject) -> bool:
        """Return whether two workloads may be on a network only for the sake of visitors."""
        is_front = network in self.proxy_networks or _identity(other) in self.services
        return _identity(own) in self.services and is_front


def _identity(obj: ApiObject) -> tuple[str, str, str]:
    """Return the namespace, the stack and the service of an object."""
    labels = obj.metadata.labels
    return obj.metadata.namespace, labels.get(STACK_LABEL, ""), labels.get(SERVICE_LABEL, "")


def _stands_alone(obj: ApiObject) -> bool:
    """A pod with a controller is judged by its workload."""
    if isinstance(obj, Pod):
        return controller_of(obj) is None and pods.is_active(obj) and not is_helper(obj)
    return template_of(obj) is not None


def _use_by(
    other: ApiObject,
    namespace: str,
    claims: Collection[str],
    own: Sequence[ApiObject],
    routes: _Routes,
) -> str:
    spec = _spec_of(other)
    is_neighbour = other.metadata.namespace == namespace
    if is_neighbour and (mounted := sorted(set(storage.claim_names(Pod(spec=spec))).intersection(claims))):
        return f"mounts volume {mounted[0]}"
    if is_proxy(other.metadata):
        return ""
    texts = "\n".join(_texts(spec))
    for workload in own:
        service = stack_names.object_name(workload.metadata.labels.get(SERVICE_LABEL, ""))
        shared = sorted(joined_networks(workload) & joined_networks(other))
        if private := [name for name in shared if not routes.explain(name, workload, other)]:
            return f"shares the network {private[0]} with service {service}"
        if _names(texts, f"{service}.{namespace}") or ((shared or is_neighbour) and _names(texts, service)):
            return f"names service {service}"
    return ""


def _spec_of(obj: ApiObject) -> PodSpec:
    pod = obj if isinstance(obj, Pod) else template_of(obj)
    assert pod is not None
    return pod.spec


def _texts(spec: PodSpec) -> Iterable[str]:
    for container in (*spec.init_containers, *spec.containers):
        yield from (*container.command, *container.args)
        yield from (each.value for each in container.env)


def _names(texts: str, host: str) -> bool:
    """Return whether the host is in a URL, before a port, or a value of its own."""
    name = re.escape(host) + r"(\.svc[\w.]*)?"
    return (
        re.search(rf"(//|@){name}(?![\w.-])|(?<![\w./-]){name}:\d|^{name}$", texts, re.MULTILINE) is not None
    )


def _title(obj: ApiObject) -> str:
    if stack := obj.metadata.labels.get(STACK_LABEL):
        return f"stack {stack}"
    return f"{object_name(obj)} in namespace {obj.metadata.namespace}"
