"""The verbs and resources that roles name."""

from __future__ import annotations

from typing import NamedTuple

from h9s.client.objects.discovery import Discovery

URL_VERBS = ("*", "get", "post", "put", "delete", "patch", "head", "options")
#: The API group of each resource that roles can name, but that has no stored objects.
_NOT_STORED = {
    **dict.fromkeys(
        ("backups", "clusterstatus", "containers", "history", "replicas", "secrethistory", "upgrades"),
        "h9s.io",
    ),
    "bindings": "",
    "groups": "",
    "uids": "authentication.k8s.io",
    "userextras": "authentication.k8s.io",
    "tokenreviews": "authentication.k8s.io",
    "selfsubjectreviews": "authentication.k8s.io",
    "subjectaccessreviews": "authorization.k8s.io",
    "localsubjectaccessreviews": "authorization.k8s.io",
    "selfsubjectaccessreviews": "authorization.k8s.io",
    "selfsubjectrulesreviews": "authorization.k8s.io",
}
#: The resources of `_NOT_STORED` that are namespaced.
_IN_NAMESPACES = ("bindings", "history", "localsubjectaccessreviews", "secrethistory")


class Resource(NamedTuple):
    """A kind under the name that the rules of roles use for it."""

    group: str
    plural: str
    namespaced: bool


def find_resource(text: str, known: Discovery, *, impersonated: bool = False) -> Resource:
    """Return the resource of `deploy`, `widgets.example.com`, `*` or `*.apps`. Raises InvalidError.

    With `impersonated`, `users` are those of the verb `impersonate`, and not the objects of kind User.
    """
    plural, _, group = text.lower().partition(".")
    if plural == "*" or (plural in ("pods", "nodes") and group == "metrics.k8s.io"):
        return Resource(group, plural, plural != "nodes")
    if impersonated and text.lower() in ("user", "users"):
        return Resource("", "users", False)
    if plural in _NOT_STORED and group in ("", _NOT_STORED[plural]):
        return Resource(_NOT_STORED[plural], plural, plural in _IN_NAMESPACES)
    if (plural, group) == ("events", "events.k8s.io"):
        return Resource(group, plural, True)
    kind = known.find_without_schema(text)
    return Resource(kind.group, kind.plural, kind.namespaced)
