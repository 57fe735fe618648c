"""Adds and removes the three entries of a cluster in a kubeconfig: cluster, user and context. Pure.

The cluster's entry names its owner, the directory of the cluster, in an extension, which kubectl keeps.
Entries of others are never replaced or removed, whatever their names.

`document` is the user's kubeconfig, and `own` is a kubeconfig with only the three entries of this cluster.
"""

from __future__ import annotations

from collections.abc import Iterable
from itertools import chain, count
from typing import Any

from h9s.machine_parts.kubeconfigs.text import LISTS, Document

CURRENT = "current-context"


def own_name(document: Document, owner: str) -> str:
    """Return the name of the owner's entries; "" if it has none."""
    for entry in _entries(document, "clusters"):
        extensions = (entry.get("cluster") or {}).get("extensions")
        if isinstance(extensions, list) and _extension(owner) in extensions:
            return str(entry.get("name", ""))
    return ""


def free_name(wanted: str, documents: Iterable[Document]) -> str:
    """Return `wanted`, with a number if one of the documents uses it."""
    taken = []
    for document in documents:
        taken += [entry.get("name") for name in LISTS for entry in _entries(document, name)]
    return next(name for name in chain([wanted], (f"{wanted}-{n}" for n in count(2))) if name not in taken)


def with_entries(document: Document, own: Document, owner: str) -> Document:
    """Return the document with the entries of `own`, which has one context. Fields that the user has added
    stay, and so does the namespace."""
    result = with_credentials({"apiVersion": "v1", "kind": "Config"} | document, own)
    (cluster,) = own["clusters"]
    marked = cluster | {"cluster": cluster["cluster"] | {"extensions": [_extension(owner)]}}
    for name, new in (("clusters", marked), ("users", own["users"][0]), ("contexts", own["contexts"][0])):
        if all(entry.get("name") != new["name"] for entry in _entries(result, name)):
            result[name] = [*_entries(result, name), new]
    return result


def with_credentials(document: Document, own: Document) -> Document:
    """Return the document with the address and certificates of `own`. Only existing entries are updated."""
    result = dict(document)
    for name in ("clusters", "users"):
        (new,) = own[name]
        # An entry of "clusters" has its settings under "cluster", and one of "users" under "user".
        field = LISTS[name]
        for entry in _entries(document, name):
            updated = entry | {field: (entry.get(field) or {}) | new[field]}
            if entry.get("name") == new["name"] and updated != entry:
                result[name] = [*(other for other in result[name] if other is not entry), updated]
    return result


def without_entries(document: Document, owner: str) -> Document:
    """Return the document without the owner's cluster and user, and without contexts of that cluster."""
    name = own_name(document, owner)
    if not name:
        return document
    contexts = _entries(document, "contexts")
    gone = [entry for entry in contexts if (entry.get("context") or {}).get("cluster") == name]
    result = document | {"contexts": [entry for entry in contexts if entry not in gone]}
    for each in ("clusters", "users"):
        result[each] = [entry for entry in _entries(document, each) if entry.get("name") != name]
    if document.get(CURRENT) in [entry.get("name") for entry in gone]:
        # No other context becomes current: commands that were meant for this cluster must not reach another.
        result[CURRENT] = ""
    return result


def is_empty(document: Document) -> bool:
    """Return whether the document has no content besides `apiVersion` and `kind`."""
    return not any(value for name, value in document.items() if name not in ("apiVersion", "kind"))


def _entries(document: Document, name: str) -> list[dict[str, Any]]:
    return document.get(name) or []


def _extension(owner: str) -> dict[str, Any]:
    return {"name": "h9s.io/owner", "extension": {"directory": owner}}
