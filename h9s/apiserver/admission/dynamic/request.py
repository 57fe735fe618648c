"""A write, or a connection to a pod, in the terms of Kubernetes' admission. Pure."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any

from h9s._pb import api_pb2, core_pb2
from h9s.api.kinds import ApiObject, Kind
from h9s.pki import Identity

CREATE, UPDATE, DELETE, CONNECT = "CREATE", "UPDATE", "DELETE", "CONNECT"
#: Subresources that a gateway writes as an update of the whole object.
_UPDATED_PARTS = ("scale", "ephemeralcontainers", "resize", "finalize")


@dataclass(frozen=True, kw_only=True, eq=False)
class AdmissionRequest:
    """One request as webhooks and policies see it. Its objects are of the stored kind, also for subresources,
    and must not be changed."""

    #: A custom kind has its definition.
    kind: Kind
    operation: str
    subresource: str = ""
    namespace: str
    name: str
    #: None for deletions, evictions and connections.
    object: ApiObject | None = None
    old_object: ApiObject | None = None
    caller: Identity
    dry_run: bool = False
    #: The fields of Kubernetes' DeleteOptions, or of a connection's options such as PodExecOptions.
    options: Mapping[str, Any] = field(default_factory=dict)
    #: The namespace of a namespaced object. The dispatcher reads it from the store if it is not given.
    namespace_object: core_pb2.Namespace | None = None
    #: What webhooks and policies add for the audit log. Shared with all requests made from this one.
    annotations: dict[str, str] = field(default_factory=dict)
    #: The cache of `Reviews.request_json`, by API version.
    rendered: dict[str, bytes] = field(default_factory=dict, init=False, repr=False)


def operation_of(
    operation: api_pb2.Operation, caller: Identity, new: ApiObject | None, old: ApiObject | None
) -> tuple[str, str]:
    """Return the operation and the subresource with which Kubernetes would make this change. The argument
    `operation` is one of a Commit, and must not be a CHECK."""
    match operation.verb:
        case api_pb2.Operation.CREATE:
            return CREATE, ""
        case api_pb2.Operation.DELETE:
            return DELETE, ""
        case api_pb2.Operation.EVICT:
            return CREATE, "eviction"
        case api_pb2.Operation.UPDATE_STATUS:
            return UPDATE, operation.subresource or "status"
    rest_request = caller.request
    subresource = operation.subresource or (rest_request.subresource if rest_request else "")
    if subresource == "binding" or (
        rest_request is not None and (rest_request.api_group, rest_request.resource) == ("", "bindings")
    ):
        return CREATE, "binding"
    if subresource in _UPDATED_PARTS:
        return UPDATE, subresource
    if isinstance(new, core_pb2.Pod) and isinstance(old, core_pb2.Pod) and _only_binds(new, old):
        return CREATE, "binding"
    return UPDATE, ""


def _only_binds(new: core_pb2.Pod, old: core_pb2.Pod) -> bool:
    """Return whether the update only gives the pod its node. An update that changes more must not get past
    the webhooks for pods."""
    if old.spec.node_name or not new.spec.node_name:
        return False
    bound = core_pb2.PodSpec(node_name=new.spec.node_name)
    bound.MergeFrom(old.spec)
    return bound == new.spec and all(
        getattr(new.metadata, name) == getattr(old.metadata, name)
        for name in ("labels", "annotations", "finalizers", "owner_references")
    )


def options_of(operation: api_pb2.Operation) -> dict[str, Any]:
    """Return the `options` of the operation's AdmissionRequest."""
    options: dict[str, Any] = {}
    if operation.HasField("grace_period_seconds"):
        options["gracePeriodSeconds"] = operation.grace_period_seconds
    if operation.propagation_policy:
        options["propagationPolicy"] = operation.propagation_policy
    if operation.preconditions.uid and operation.verb in (operation.DELETE, operation.EVICT):
        options["preconditions"] = {"uid": operation.preconditions.uid}
    return options
