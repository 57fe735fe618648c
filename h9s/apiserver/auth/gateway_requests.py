"""Which calls a gateway needs for a REST request. Pure.

A gateway serves a user's REST *request* with one or more gRPC *calls*. For example, a patch is a read and a
write, a watch begins with a list, and a proxy finds its pod before it connects. The user needs only the
permission for the request, and sees only the answer to the request, not those to the calls.
"""

from __future__ import annotations

from h9s.api.kinds import KINDS
from h9s.api.manifests.conversion import CONVERTED
from h9s.api.nodes.heartbeats import LEASE_NAMESPACE
from h9s.apiserver.auth.attributes import METRICS_GROUP, Attributes

_WRITES = frozenset({"update", "patch"})
_READS = frozenset({"get", "list", "watch"})
#: The verbs of the calls that a request without a subresource needs, by the verb of the request.
_CALLS = {
    "get": frozenset({"get"}),
    "list": frozenset({"get", "list"}),
    "watch": _READS,
    "create": frozenset({"create"}),
    "update": frozenset({"get", *_WRITES}),
    "patch": frozenset({"get", *_WRITES}),
    "delete": frozenset({"get", "delete"}),
    "deletecollection": frozenset({"get", "list", "delete"}),
}
#: Subresources that change their object.
_CHANGING = frozenset({"scale", "binding", "ephemeralcontainers", "resize", "finalize"})
#: Subresources that open a connection into a pod.
_CONNECTING = frozenset({"exec", "attach", "portforward"})
#: Group, resource, subresource and namespace of the Leases that a gateway makes from Nodes.
_NODE_LEASES = ("coordination.k8s.io", "leases", "", LEASE_NAMESPACE)
_BY_NAME = {kind.kind: kind for kind in KINDS}
#: For resources that are served in another group than they are stored in: the stored group, by the served
#: group and the resource. "" is the core group.
_STORED_GROUPS = {
    ("events.k8s.io", "events"): "",
    (METRICS_GROUP, "pods"): "",
    (METRICS_GROUP, "nodes"): "",
    **{
        (version.rpartition("/")[0], _BY_NAME[name].plural): _BY_NAME[name].group
        for version, name, _ in CONVERTED
    },
}


def needs(request: Attributes, call: Attributes) -> bool:
    """Return whether a gateway has to make the gRPC call to serve the REST request. If so, the user's
    permission for the request covers the call."""
    # `path` is set only for a URL that names no resource.
    if request.path or call.path:
        return False
    if request.group == METRICS_GROUP and call.group == METRICS_GROUP:
        return request.resource == call.resource and request.namespace == call.namespace
    requested = (request.group, request.resource, request.subresource, request.namespace)
    called = (call.group, call.resource, call.subresource)
    if request.verb in _READS and requested == _NODE_LEASES and called == ("", "nodes", ""):
        return call.verb in ("get", "list")
    # A call must stay in the request's namespace. A Namespace itself is compared by its name, further down.
    if request.namespace != call.namespace and call.resource != "namespaces":
        return False
    # Creating a Binding is another way to write the subresource `binding` of a pod.
    if (request.group, request.resource) == ("", "bindings"):
        request = request._replace(resource="pods", subresource="binding")
    if request.subresource == "proxy" and len(parts := request.name.split(":")) > 1:
        # NAME:PORT or SCHEME:NAME:PORT.
        request = request._replace(name=parts[-2] or request.name)
    # A call must be about the requested resource. Only the proxy of a Service goes on to other resources.
    group = _STORED_GROUPS.get((request.group, request.resource), request.group)
    if (group, request.resource) != (call.group, call.resource):
        return request.full_resource == "services/proxy" and not group and _reaches_pod(request, call)
    if request.name and request.name != call.name:
        return False
    if not request.subresource:
        return not call.subresource and call.verb in _CALLS.get(request.verb, ())
    return _is_for_subresource(request, call)


def _is_for_subresource(request: Attributes, call: Attributes) -> bool:
    """Return whether a request for a subresource needs this call on the same object."""
    subresource = request.subresource
    # The gateway may read the whole object for any subresource.
    if not call.subresource and call.verb == "get":
        return True
    if subresource in ("status", "approval") or subresource in _CHANGING:
        if request.verb in _READS:
            return False
        is_write = call.verb in _WRITES or call.subresource == "binding"
        as_whole_object = not call.subresource and subresource in _CHANGING
        return is_write and (call.subresource == subresource or as_whole_object)
    if subresource in _CONNECTING and request.verb != "create":
        # A WebSocket begins with GET, which must not be enough for a shell.
        return False
    return call.subresource == subresource or (subresource, call.subresource) == ("proxy", "portforward")


def _reaches_pod(request: Attributes, call: Attributes) -> bool:
    """Return whether the call is a step from a Service to one of its pods, as a request for `services/proxy`
    takes them."""
    if call.group:
        return False
    if call.full_resource == "endpoints":
        return call.verb == "get" and call.name == request.name
    return call.full_resource == "pods/portforward" or (call.full_resource, call.verb) == ("pods", "get")
