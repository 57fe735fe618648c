"""Answers access reviews for the fixed roles, which are all roles but that of users. Pure.

A review asks in the terms of Kubernetes' REST API. This module has no rules of its own: it asks
`authorization` about the gRPC calls that such a request would become.
"""

from __future__ import annotations

from h9s._pb import api_pb2, core_pb2
from h9s._pb.rbac_pb2 import PolicyRule
from h9s.api.kinds import KINDS, ApiObject, Kind, kind_of
from h9s.apiserver.auth import authorization
from h9s.apiserver.auth.attributes import ANY, METRICS_GROUP, OWN_GROUP, Attributes
from h9s.apiserver.definitions import Definitions
from h9s.apiserver.stored_objects import find
from h9s.errors import ForbiddenError
from h9s.pki import ROLE_ADMIN, ROLE_NODE, Identity
from h9s.store.protocol import View

_Op = api_pb2.Operation
_READS = ("get", "list", "watch")
_WRITES = {
    "create": _Op.CREATE,
    "update": _Op.UPDATE,
    "patch": _Op.UPDATE,
    "delete": _Op.DELETE,
    "deletecollection": _Op.DELETE,
}
_VERBS = (*_READS, *_WRITES)
#: Writes to all other subresources update the object.
_SUBRESOURCE_WRITES = {"status": _Op.UPDATE_STATUS, "approval": _Op.UPDATE_STATUS, "eviction": _Op.EVICT}
#: The action that `authorization.authorize_pod_access` checks for each subresource of a pod.
POD_ACTIONS = {
    "log": "read the logs of",
    "exec": "run commands in",
    "attach": "attach to",
    "portforward": "forward ports of",
    "proxy": "forward ports of",
}
#: The built-in kinds by group and plural. Events are served in two groups.
_KINDS = {(kind.group, kind.plural): kind for kind in KINDS} | {
    ("events.k8s.io", "events"): kind_of(core_pb2.Event)
}


def denial_of(caller: Identity, access: Attributes, view: View, definitions: Definitions) -> str:
    """Return why the caller does not have this access; "" if it has. If the group, resource or verb is "*",
    the caller needs access to everything that the "*" stands for."""
    # An administrator may do everything, except with some of h9s' own kinds, such as Allocations.
    if caller.role == ROLE_ADMIN and access.group != OWN_GROUP:
        return ""
    kinds: list[Kind] = []
    for (group, plural), kind in _KINDS.items():
        # The group "*" does not stand for h9s' own kinds.
        is_in_group = access.group == group or (access.group == ANY and group != OWN_GROUP)
        if is_in_group and access.resource in (plural, ANY):
            kinds.append(kind)
    if custom := definitions.custom_kinds(view).by_plural(access.group, access.resource):
        kinds.append(custom)
    try:
        if access.group == METRICS_GROUP:
            authorization.authorize_pod_access(caller, "measure")
        elif not kinds or access.verb not in (*_VERBS, ANY):
            authorization.authorize_unknown(caller, access.verb, access.resource or access.path)
        else:
            verbs = _VERBS if access.verb == ANY else (access.verb,)
            for kind in kinds:
                for verb in verbs:
                    _authorize(caller, verb, kind, access, view)
    except ForbiddenError as error:
        return error.message
    return ""


def rules_of(caller: Identity, namespace: str, view: View) -> list[PolicyRule]:
    """Return what the caller may do with all objects of each built-in kind."""
    rules = []
    for kind in KINDS:
        subresources = ("", "status") if kind.has_status else ("",)
        for subresource in subresources:
            access = Attributes.of_kind(ANY, kind, namespace, "", subresource)
            verbs = ("get", "update", "patch") if subresource else _VERBS
            if allowed := [verb for verb in verbs if _is_allowed(caller, verb, kind, access, view)]:
                rules.append(
                    PolicyRule(verbs=allowed, api_groups=[kind.group], resources=[access.full_resource])
                )
    return rules


def _is_allowed(caller: Identity, verb: str, kind: Kind, access: Attributes, view: View) -> bool:
    try:
        _authorize(caller, verb, kind, access, view)
    except ForbiddenError:
        return False
    return True


def _authorize(caller: Identity, verb: str, kind: Kind, access: Attributes, view: View) -> None:
    """Raise ForbiddenError if the call that this verb on the kind would become is refused."""
    if access.subresource in POD_ACTIONS:
        authorization.authorize_pod_access(caller, POD_ACTIONS[access.subresource])
    elif verb in _READS:
        authorization.authorize_read(caller, kind)
        if authorization.sees_only_metadata(caller, kind):
            raise authorization.forbidden(caller, f"read more than the metadata of {kind.plural}")
        # A `get` or `watch` without a name is for all objects of the kind, as a list is.
        if verb == "list" or not access.name:
            authorization.authorize_collection(caller, kind)
        elif authorization.needs_reference(caller, kind):
            authorization.authorize_reference(caller, kind, access.namespace, access.name, view)
    else:
        operation = (
            _SUBRESOURCE_WRITES.get(access.subresource, _Op.UPDATE) if access.subresource else _WRITES[verb]
        )
        authorization.authorize_any_operation(caller, kind)
        # Only the rights of nodes depend on the stored object. It is never a Secret, which would have to be
        # decrypted, because the check above has refused those to nodes.
        current = _current(kind, access, view) if caller.role == ROLE_NODE else None
        authorization.authorize_write(caller, operation, kind, access.name or ANY, current)


def _current(kind: Kind, access: Attributes, view: View) -> ApiObject:
    """Return the named object, or an empty one if it does not exist. An empty object is bound to no node, so
    a node's right to write its own objects does not apply to it."""
    return find(view, kind, access.namespace if kind.namespaced else "", access.name) or kind.message()
