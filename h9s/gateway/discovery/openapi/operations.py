"""The paths of a resource, and what each method on them takes and returns. Pure."""

from __future__ import annotations

from collections.abc import Iterator
from typing import NamedTuple

from h9s.gateway.discovery.groups import version_path
from h9s.gateway.resources import OWN_RESOURCES, Resource, Subresource

#: Query parameter -> its type and description.
Parameters = dict[str, tuple[str, str]]

_DRY_RUN = {"dryRun": ("string", "All: check the request, but store nothing.")}
_WRITE = {
    **_DRY_RUN,
    "fieldManager": ("string", "The name under which the written fields are recorded."),
    "fieldValidation": ("string", "What unknown fields lead to: Ignore, Warn (the default) or Strict."),
}
_PATCH = {**_WRITE, "force": ("boolean", "Apply takes conflicting fields from their managers.")}
_DELETE = {
    **_DRY_RUN,
    "gracePeriodSeconds": ("integer", "How long a pod may take to stop."),
    "propagationPolicy": ("string", "What becomes of dependents: Background, Foreground or Orphan."),
}
_SELECT = {
    "fieldSelector": ("string", "Only objects with these field values."),
    "labelSelector": ("string", "Only objects with these labels."),
}
_CHANGES = {
    "resources": ("string", "The resources, with commas, such as pods,deployments.apps."),
    "after": ("integer", "Go on after this revision, without lists."),
    "at": ("integer", "Only the lists, as they were at this revision."),
}
_LIST = {
    **_SELECT,
    "allowWatchBookmarks": ("boolean", "The watch may report its progress in BOOKMARK events."),
    "continue": ("string", "The token from the page before."),
    "limit": ("integer", "The most objects on one page."),
    "resourceVersion": ("string", "The version to list at, or to watch from."),
    "resourceVersionMatch": ("string", "Exact or NotOlderThan."),
    "sendInitialEvents": ("boolean", "The watch starts with the existing objects and a bookmark."),
    "timeoutSeconds": ("integer", "When the watch ends."),
    "watch": ("boolean", "Stream changes instead of listing."),
}
_CONTAINER = {"container": ("string", "The container, if the pod has several.")}
_ATTACH = {
    **_CONTAINER,
    **{name: ("boolean", f"Connect {name}.") for name in ("stdin", "stdout", "stderr")},
    "tty": ("boolean", "Use a terminal."),
}
#: Subresources that carry bytes and not objects.
_STREAMS: dict[str, Parameters] = {
    "attach": _ATTACH,
    "exec": {**_ATTACH, "command": ("string", "One word of the command; repeated for each.")},
    "log": {
        **_CONTAINER,
        "follow": ("boolean", "Keep sending new lines."),
        "limitBytes": ("integer", "The most bytes to send."),
        "previous": ("boolean", "The log from before the last restart."),
        "sinceSeconds": ("integer", "Only lines of the last so many seconds."),
        "tailLines": ("integer", "Only the last so many lines."),
        "timestamps": ("boolean", "Start each line with its time."),
    },
    "portforward": {"ports": ("integer", "The ports of the pod to connect to.")},
    "proxy": {},
}


class _Verb(NamedTuple):
    """What a verb looks like in OpenAPI. `word` starts the operation's id. In the types, `{}` stands for the
    kind."""

    method: str
    word: str
    parameters: Parameters
    takes: str
    returns: str


_VERBS = {
    "get": _Verb("get", "read", {}, "", "{}"),
    "list": _Verb("get", "list", _LIST, "", "{}List"),
    # Only the resource `changes` has this operation. For all others, a watch is a parameter of the list.
    "watch": _Verb("get", "watch", _CHANGES, "", "{}"),
    "create": _Verb("post", "create", _WRITE, "{}", "{}"),
    "update": _Verb("put", "replace", _WRITE, "{}", "{}"),
    "patch": _Verb("patch", "patch", _PATCH, "meta.Patch", "{}"),
    "delete": _Verb("delete", "delete", _DELETE, "meta.DeleteOptions", "meta.Status"),
    "deletecollection": _Verb(
        "delete", "delete", {**_SELECT, **_DELETE}, "meta.DeleteOptions", "meta.Status"
    ),
}


class Operation(NamedTuple):
    """One method on one path. `takes` and `returns` are types of the catalog, or "" if there is no body."""

    path: str
    method: str
    id: str
    action: str
    api_version: str
    kind: str
    parameters: Parameters
    takes: str
    returns: str


def operations_of(resource: Resource) -> Iterator[Operation]:
    """Yield all operations on a resource and its subresources."""
    for verb in resource.verbs:
        # Where there is a list, a watch is only a parameter of it.
        if verb != "watch" or "list" not in resource.verbs:
            yield _operation(resource, verb, namespaced=resource.namespaced)
    if resource.absence or (resource in OWN_RESOURCES and "create" in resource.verbs):
        # A resource with an `absence` never has objects. Neither such a resource nor one of `OWN_RESOURCES`
        # can be patched, but kubectl looks at the PATCH operation to learn that the server validates fields.
        # Without one it lists all CustomResourceDefinitions, which most users may not do.
        yield _operation(resource, "patch", namespaced=resource.namespaced)
    if resource.namespaced and "list" in resource.verbs:
        everywhere = _operation(resource, "list", namespaced=False)
        yield everywhere._replace(id=f"{everywhere.id}ForAllNamespaces")
    for subresource in resource.subresources.values():
        for verb in subresource.verbs:
            yield _operation(resource, verb, subresource, namespaced=resource.namespaced)


def _operation(
    resource: Resource, verb: str, subresource: Subresource | None = None, *, namespaced: bool
) -> Operation:
    method, word, parameters, takes, returns = _VERBS[verb]
    api_version, kind = resource.api_version, resource.kind
    action = verb if verb in ("list", "watch", "deletecollection") else method
    path = version_path(resource) + ("/namespaces/{namespace}/" if namespaced else "/") + resource.plural
    name = ("Namespaced" if namespaced else "") + kind
    if subresource is not None:
        path = f"{path}/{{name}}/{subresource.name}"
        name = name + subresource.name.capitalize()
        api_version = subresource.api_version or api_version
        kind = subresource.kind or kind
        if subresource.name in _STREAMS:
            parameters, takes, returns = _STREAMS[subresource.name], "", "string"
            # Of the streams, only `log` has no kind. It is a plain read, and the others are connections.
            if subresource.kind:
                action, word, name = "connect", "connect", method.capitalize() + name
    elif verb == "deletecollection":
        name = f"Collection{name}"
    elif verb not in ("list", "watch", "create"):
        path += "/{name}"
    parts = [*(resource.group.removesuffix(".k8s.io") or "core").split("."), resource.version]
    identifier = word + "".join(map(str.capitalize, parts)) + name
    return Operation(
        path,
        method,
        identifier,
        action,
        api_version,
        kind,
        parameters,
        takes.format(f"{api_version}.{kind}"),
        returns.format(f"{api_version}.{kind}"),
    )
