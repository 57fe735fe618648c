"""Finds who else uses the data of a stack, before that data goes back to an earlier time. Pure.

A workload outside the stack counts in these cases:

1. It mounts one of the claims.
2. It is on a shared network with one of the stack's services. Many stacks join a proxy's network only to be
   reached, so on such a network it must also name one of those services.
3. It names one of the stack's services as SERVICE.NAMESPACE.

Names are looked for in commands and variables. Values that come from Secrets are not seen, and neither are
clients that call a published port.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable, Sequence

from h9s._pb.core_pb2 import Pod, PodSpec
from h9s.api.kinds import ApiObject
from h9s.api.objects import controller_of, object_name
from h9s.api.stacks import stack_names
from h9s.api.stacks.shared_networks import joined_networks
from h9s.api.stacks.stack_labels import SERVICE_LABEL, STACK_LABEL, is_proxy
from h9s.api.stacks.stack_volumes import is_helper
from h9s.api.volumes import storage
from h9s.api.workloads import pods
from h9s.api.workloads.pod_templates import template_of


def other_users(
    namespace: str, stack: str, claims: Collection[str], objects: Iterable[ApiObject]
) -> list[str]:
    """Return the other users of a stack's claims, each with how it uses them.

    `objects` are the cluster's workloads and pods, also the stack's own.
    """
    own: list[ApiObject] = []
    others: list[ApiObject] = []
    for each in filter(_stands_alone, objects):
        is_own = (each.metadata.namespace, each.metadata.labels.get(STACK_LABEL)) == (namespace, stack)
        (own if is_own else others).append(each)
    proxies = [each for each in (*own, *others) if is_proxy(each.metadata)]
    of_proxies = {name for each in proxies for name in joined_networks(each)}
    found = set()
    for other in others:
        if not is_proxy(other.metadata) and (how := _use_by(other, namespace, claims, own, of_proxies)):
            found.add(f"{_title(other)} {how}")
    return sorted(found)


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
    of_proxies: Collection[str],
) -> str:
    spec = _spec_of(other)
    is_neighbour = other.metadata.namespace == namespace
    if is_neighbour and (mounted := sorted(set(storage.claim_names(Pod(spec=spec))).intersection(claims))):
        return f"mounts volume {mounted[0]}"
    texts = "\n".join(_texts(spec))
    for workload in own:
        service = stack_names.object_name(workload.metadata.labels.get(SERVICE_LABEL, ""))
        shared = sorted(joined_networks(workload) & joined_networks(other))
        if private := [name for name in shared if name not in of_proxies]:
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
