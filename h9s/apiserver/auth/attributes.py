"""What a caller wants to do, in Kubernetes' terms, and the words of a refusal. Pure."""

from __future__ import annotations

import json
from typing import NamedTuple

from h9s._pb.access_pb2 import RequestInfo
from h9s.api.kinds import Kind
from h9s.errors import ForbiddenError

#: The group of what only h9s has: some kinds, and resources that stand for methods.
OWN_GROUP = "h9s.io"
METRICS_GROUP = "metrics.k8s.io"
ANY = "*"

_ON_ONE_OBJECT = frozenset({"get", "update", "patch", "delete"})


class Attributes(NamedTuple):
    """A verb and a resource, or a verb and a `path`. An empty namespace means all namespaces, or none."""

    verb: str
    group: str = ""
    resource: str = ""
    subresource: str = ""
    namespace: str = ""
    name: str = ""
    #: Only if there is no resource.
    path: str = ""

    @classmethod
    def of_kind(
        cls, verb: str, kind: Kind, namespace: str = "", name: str = "", subresource: str = ""
    ) -> Attributes:
        """Return the attributes of a verb on the objects of a kind."""
        if not kind.namespaced:
            namespace = _own_namespace(verb, kind.group, kind.plural, name)
        return cls(verb, kind.group, kind.plural, subresource, namespace, name)

    @classmethod
    def of_request(cls, request: RequestInfo) -> Attributes:
        """Return the attributes of a REST request."""
        verb, group, resource, name = request.verb, request.api_group, request.resource, request.name
        if not resource:
            return cls(verb, path=request.path)
        namespace = request.namespace or _own_namespace(verb, group, resource, name)
        return cls(verb, group, resource, request.subresource, namespace, name)

    @property
    def full_resource(self) -> str:
        """The resource as rules name it, such as `pods` or `pods/log`."""
        return f"{self.resource}/{self.subresource}" if self.subresource else self.resource


class MissingPermissionError(ForbiddenError):
    """A refusal that knows what was refused, for the audit log."""

    def __init__(self, message: str, attributes: Attributes) -> None:
        super().__init__(message)
        self.attributes = attributes


def _own_namespace(verb: str, group: str, resource: str, name: str) -> str:
    """Return the name of a Namespace that is accessed as one object, and otherwise "". A Namespace counts as
    being in itself, so that a RoleBinding can grant access to it."""
    return name if resource == "namespaces" and not group and verb in _ON_ONE_OBJECT else ""


def refusal(user: str, attributes: Attributes) -> str:
    """Return the message that names the missing permission."""
    cannot = f"User {quoted(user)} cannot {attributes.verb}"
    if attributes.path:
        return f"forbidden: {cannot} path {quoted(attributes.path)}"
    namespace = attributes.namespace
    where = f"in the namespace {quoted(namespace)}" if namespace else "at the cluster scope"
    what = f"resource {quoted(attributes.full_resource)} in API group {quoted(attributes.group)}"
    return forbidden(attributes, f"{cannot} {what} {where}")


def forbidden(attributes: Attributes, reason: str) -> str:
    """Return the message of a refusal, such as `deployments.apps "web" is forbidden: <reason>`."""
    return f"{subject_of(attributes)} is forbidden: {reason}"


def forbidden_error(attributes: Attributes, reason: str) -> ForbiddenError:
    """Return the refusal with the message of `forbidden`. The detail `subject` tells a gateway that the
    message names the object already."""
    return ForbiddenError(forbidden(attributes, reason)).with_details(subject=subject_of(attributes))


def subject_of(attributes: Attributes) -> str:
    """Return the resource and the object as a refusal names them, such as `deployments.apps "web"`."""
    resource = f"{attributes.resource}.{attributes.group}" if attributes.group else attributes.resource
    name = f" {quoted(attributes.name)}" if attributes.name else ""
    return f"{resource}{name}"


def quoted(text: str) -> str:
    """Return the text in double quotes, with control characters escaped."""
    return json.dumps(text, ensure_ascii=False)
