"""Warnings about Ingresses that nobody will serve, or that will refuse all requests. Pure.

They are no errors, as in Kubernetes: a controller may come after its Ingresses.
"""

from __future__ import annotations

from h9s._pb.core_pb2 import Node
from h9s._pb.networking_pb2 import Ingress, IngressClass
from h9s._pb.services_pb2 import Service
from h9s.api.ingress.ingress_backends import service_keys_of
from h9s.api.ingress.ingress_classes import (
    NODE_CLASSES_PREFIX,
    announced_classes,
    class_of,
    our_classes,
    why_unserved,
)
from h9s.api.ingress.routing import protections
from h9s.api.ingress.routing.annotations import annotations_of
from h9s.api.kinds import kind_of
from h9s.api.manifests.unsupported_fields import IgnoredField
from h9s.api.objects import key_of
from h9s.apiserver.commit.read_write_set import ReadWriteSet

_MAX_LENGTH = 2000


def ingress_warnings(new: Ingress, old: Ingress | None, keys: ReadWriteSet) -> list[IgnoredField]:
    """Return the reasons why `new` gets no requests, without those that `old` had."""
    classes, names = _classes(keys)
    known = [] if old is None else list(why_unserved(old, classes, names))
    return [
        IgnoredField(one.path, one.message) for one in why_unserved(new, classes, names) if one not in known
    ]


def closed_warning(new: Ingress, old: Ingress | None, keys: ReadWriteSet) -> str:
    """Return why howbe-ingress refuses all requests of `new`, unless `old` had the same reason; or ""."""
    reason = _why_closed(new, keys)
    if reason and old is not None and reason == _why_closed(old, keys):
        return ""
    return reason


def _why_closed(ingress: Ingress, keys: ReadWriteSet) -> str:
    """Return why howbe-ingress refuses all requests of the Ingress, which is then called closed, or ""."""
    stored = (keys.peek(kind_of(Service), *key) for key in service_keys_of(ingress))
    asked = annotations_of(ingress, map(Service.FromString, filter(None, stored)))
    if not asked.closed_because or class_of(ingress) not in our_classes(*_classes(keys)):
        return ""
    others = "other Ingresses of its hosts are closed too" if asked.host_protection else ""
    return "; ".join(each[:_MAX_LENGTH] for each in (asked.closed_because, others, asked.way_out) if each)


def service_warning(new: Service, old: Service | None, keys: ReadWriteSet) -> str:
    """Return a warning if a change of the Service's annotations closes Ingresses that lead to it; or ""."""
    asked = protections.protections_of_service(new)
    if not asked or (old is not None and asked == protections.protections_of_service(old)):
        return ""
    ours = our_classes(*_classes(keys))
    for _, value in keys.scan_unguarded(kind_of(Ingress), new.metadata.namespace):
        ingress = Ingress.FromString(value)
        is_routed = class_of(ingress) in ours and key_of(new) in service_keys_of(ingress)
        if is_routed and protections.in_force(ingress, asked):
            cause = protections.explain(ingress, asked)[0][:_MAX_LENGTH]
            why = f"`howbectl why ingress/{ingress.metadata.name} -n {new.metadata.namespace}`"
            return f"at its Ingresses, {cause}; {why} shows what to do"
    return ""


def _classes(keys: ReadWriteSet) -> tuple[list[IngressClass], set[str]]:
    """Return the IngressClasses, and the class names that machines serve without an IngressClass."""
    classes = [IngressClass.FromString(value) for _, value in keys.scan_unguarded(kind_of(IngressClass), "")]
    # Only the Nodes whose stored bytes contain the prefix can announce a class, so no others are decoded.
    mention = NODE_CLASSES_PREFIX.encode()
    nodes = (
        Node.FromString(value) for _, value in keys.scan_unguarded(kind_of(Node), "") if mention in value
    )
    return classes, announced_classes(nodes)
