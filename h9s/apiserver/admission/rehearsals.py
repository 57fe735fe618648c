"""Keeps the names of rehearsals' namespaces for the cluster, and visitors out of these namespaces. Pure."""

from __future__ import annotations

from h9s._pb.core_pb2 import Namespace
from h9s._pb.networking_pb2 import Ingress
from h9s._pb.services_pb2 import Service
from h9s.api.kinds import ApiObject
from h9s.api.stacks.rehearsals import is_rehearsal
from h9s.apiserver.auth.component_permissions import is_controller_manager
from h9s.errors import ForbiddenError
from h9s.pki import Identity


def require_free_name(new: ApiObject, caller: Identity) -> None:
    """Raise ForbiddenError if somebody creates a namespace that would get the roles of another one."""
    name = new.metadata.name
    if isinstance(new, Namespace) and is_rehearsal(name) and not is_controller_manager(caller):
        raise ForbiddenError(f'the name "{name}" is reserved for rehearsals: choose another one')


def require_unpublished(new: ApiObject) -> None:
    """Raise ForbiddenError if the object would let visitors reach a rehearsal."""
    if isinstance(new, Service):
        is_published = new.spec.type in ("NodePort", "LoadBalancer") or bool(new.spec.external_ips)
    else:
        is_published = isinstance(new, Ingress)
    if is_published and is_rehearsal(new.metadata.namespace):
        raise ForbiddenError("a rehearsal serves no visitors, so it has no Ingresses and no published ports")
