"""Holds back the Ingresses of stacks that lack the protection of another stack's entry point. Pure.

A deploy gives an Ingress the protections that Traefik's entry points have at that time. If an entry point
gains one later, the Ingress is *held*: it answers all requests with 403 until its stack is deployed again, or
the protection is taken back. An Ingress is held if all of this is true:

1. A deploy has made it from a router, and has not closed it.
2. A new deploy would give it the protection of an entry point.
3. It lets in a client that the protection keeps out.
4. Points 2 and 3 also hold for the *trusted* protection of that entry point.

Point 4 keeps the editor of one namespace from closing the sites of others. A protection is trusted if
somebody has deployed it who could have closed every Ingress by hand. The apiserver notes these protections on
the record of the proxy's stack (`apiserver/admission/proxy_records.py`).

A hold consists of two annotations. One denies all clients, which howbe-ingress of every release obeys. The
other names the protections, so that `why` need not read the proxy's namespace.
"""

from __future__ import annotations

import copy
from collections.abc import Iterable, Sequence
from ipaddress import IPv4Network, IPv6Network, collapse_addresses, ip_network

from h9s._pb.config_pb2 import ConfigMap
from h9s._pb.docker_view_pb2 import StackProxy, StackRecord
from h9s._pb.networking_pb2 import Ingress
from h9s.api.ingress.ingress_secrets import CLOSED_BECAUSE, NGINX_PREFIX
from h9s.api.stacks import docker_view
from h9s.api.stacks.entry_points import (
    ENTRY_POINTS,
    Workload,
    entry_points_of,
    protections_for_router,
    split_list,
)
from h9s.api.stacks.stack_labels import STACK_LABEL

#: On the Ingress of a stack: the entry points whose protection it lacks, such as `web@edge`. It refuses all
#: requests until the stack is deployed again. h9s writes it.
HELD_FOR = "h9s.io/held-for"
#: On the record of a stack: the protections of its Traefik for which h9s closes the Ingresses of other
#: stacks. Only h9s writes it.
TRUSTED_PROTECTIONS = "h9s.io/trusted-protections"

_ALLOW_LIST = f"{NGINX_PREFIX}allowlist-source-range"
_DENY_LIST = f"{NGINX_PREFIX}denylist-source-range"
_EVERYBODY = "0.0.0.0/0,::/0"
#: The longest value of `HELD_FOR`.
_MAX_LENGTH = 1000


def stated_protections(record: ConfigMap) -> StackProxy:
    """Return the stack and the protections that deploys of other stacks find in a record. The result is empty
    for any other ConfigMap, and for the copy of a record in another namespace."""
    if not record.metadata.name.endswith(docker_view.RECORD_SUFFIX):
        return StackProxy()
    content = _content_of(record)
    if content.namespace != record.metadata.namespace:
        return StackProxy()
    return StackProxy(stack=record.metadata.labels.get(STACK_LABEL, ""), guards=content.proxy.guards)


def missing_protections(
    ingress: Ingress, own_record: ConfigMap, workloads: Iterable[Workload], other_records: Sequence[ConfigMap]
) -> list[str]:
    """Return the names of the protections for which the Ingress of a stack must be held.

    `own_record` and `workloads` belong to its stack. The record is empty if the stack has none.
    `other_records` are those of other stacks, outside of confined namespaces.
    """
    if not other_records or CLOSED_BECAUSE in ingress.metadata.annotations:
        return []
    own = _content_of(own_record)
    entry_points = entry_points_of(ingress, workloads)
    if entry_points is None or _shows_own_traefik(own, ingress):
        return []
    waived = split_list(own.options.harmless_middlewares)

    def missing_from(proxy: StackProxy) -> set[str]:
        applying = protections_for_router([proxy], entry_points, waived)
        return {each.name for each in applying if not _lets_in_only(ingress, each.source_ranges)}

    missing: set[str] = set()
    for record in other_records:
        trusted = docker_view.from_text(StackProxy, record.metadata.annotations.get(TRUSTED_PROTECTIONS, ""))
        missing |= missing_from(stated_protections(record)) & missing_from(trusted)
    return sorted(missing)


def held(ingress: Ingress, protections: Sequence[str]) -> Ingress:
    """Return a copy of the Ingress that is held for these protections."""
    result = copy.deepcopy(released(ingress))
    annotations = result.metadata.annotations
    # Somebody may have denied some clients by hand. Their ranges stay in front, and are back after a release.
    denied = annotations.get(_DENY_LIST, "")
    annotations[_DENY_LIST] = f"{denied},{_EVERYBODY}" if denied else _EVERYBODY
    annotations[HELD_FOR] = ",".join(protections)[:_MAX_LENGTH]
    return result


def released(ingress: Ingress) -> Ingress:
    """Return the Ingress as it is without a hold. That is the same object if it is not held."""
    if HELD_FOR not in ingress.metadata.annotations:
        return ingress
    result = copy.deepcopy(ingress)
    annotations = result.metadata.annotations
    del annotations[HELD_FOR]
    if CLOSED_BECAUSE in annotations:
        # A deploy has closed the Ingress meanwhile, so the deny-list is now that deploy's.
        return result
    denied = annotations.pop(_DENY_LIST, "").removesuffix(_EVERYBODY).removesuffix(",")
    if denied:
        annotations[_DENY_LIST] = denied
    return result


def _content_of(record: ConfigMap) -> StackRecord:
    return docker_view.from_text(StackRecord, record.data.get(docker_view.RECORD_KEY, ""))


def _shows_own_traefik(record: StackRecord, ingress: Ingress) -> bool:
    """Return whether the stack's record has a Traefik, and no deploy has said more about the Ingress.

    The record alone does not decide, because it also keeps a Traefik whose profile is not active.
    """
    return record.HasField("proxy") and ENTRY_POINTS not in ingress.metadata.annotations


def _lets_in_only(ingress: Ingress, source_ranges: str) -> bool:
    """Return whether all clients that the Ingress lets in are within these ranges. That is never so for "",
    which stands for a protection that no Ingress can apply."""
    if not source_ranges:
        return False
    allowed = ingress.metadata.annotations.get(_ALLOW_LIST) or _EVERYBODY
    if allowed == source_ranges:
        return True
    try:
        # The allowed ranges are within the others if they add nothing to them.
        return _merged(f"{source_ranges},{allowed}") == _merged(source_ranges)
    except ValueError:
        return False


def _merged(ranges: str) -> list[IPv4Network | IPv6Network]:
    """Return the fewest networks that have the same addresses as the ranges. Raises ValueError."""
    networks = [ip_network(each, strict=False) for each in split_list(ranges)]
    return [
        *collapse_addresses(each for each in networks if isinstance(each, IPv4Network)),
        *collapse_addresses(each for each in networks if isinstance(each, IPv6Network)),
    ]
