"""Reads what the Service of an APIService says about itself. Pure.

It becomes part of documents about the whole cluster, which no Service may make unreadable. So functions take
only what has the right types, and raise UnavailableError otherwise.
"""

from __future__ import annotations

from typing import Any
from urllib.parse import parse_qs

import orjson

from h9s.errors import UnavailableError
from h9s.gateway.discovery.groups import Document

#: The fields of an APIResource, with their types.
_REQUIRED = {"name": str, "kind": str, "namespaced": bool}
_OPTIONAL = {
    "singularName": str,
    "group": str,
    "version": str,
    "verbs": list,
    "shortNames": list,
    "categories": list,
}
#: In a URL, whatever its characters, this stays below what clients and proxies accept.
_MAX_HASH_LENGTH = 256


def resources_in(body: bytes) -> list[Document]:
    """Return the entries of an APIResourceList."""
    document = _parse(body, "the answer to discovery")
    entries = (document.get("resources") or []) if isinstance(document, dict) else None
    if not isinstance(entries, list) or not all(map(_is_resource, entries)):
        raise UnavailableError("the answer to discovery is not an APIResourceList")
    known = (*_REQUIRED, *_OPTIONAL)
    return [
        {"singularName": "", "verbs": [], **{key: each[key] for key in known if each.get(key) is not None}}
        for each in entries
    ]


def openapi_hash_in(body: bytes, api_version: str) -> str | None:
    """Return the hash that an index of OpenAPI v3 gives the document of this version: "" if it gives none,
    None if it has no such document. The rest of the URL is ignored: clients send their credentials there."""
    index = _parse(body, "the index of OpenAPI")
    paths = (index.get("paths") or {}) if isinstance(index, dict) else None
    if not isinstance(paths, dict):
        raise UnavailableError("the index of OpenAPI has no map of paths")
    if (entry := paths.get(f"apis/{api_version}")) is None:
        return None
    url = entry.get("serverRelativeURL") if isinstance(entry, dict) else None
    if not isinstance(url, str):
        raise UnavailableError(f"the index of OpenAPI has no serverRelativeURL for {api_version}")
    found = parse_qs(url.partition("?")[2]).get("hash", [""])[0]
    return found if len(found) <= _MAX_HASH_LENGTH else ""


def _parse(body: bytes, what: str) -> Any:
    try:
        return orjson.loads(body)
    except orjson.JSONDecodeError:
        raise UnavailableError(f"{what} is not JSON") from None


def _is_resource(entry: object) -> bool:
    if not isinstance(entry, dict):
        return False
    fields = _REQUIRED | {key: cls for key, cls in _OPTIONAL.items() if entry.get(key) is not None}
    return all(isinstance(entry.get(key), cls) for key, cls in fields.items()) and all(
        isinstance(item, str) for key, cls in fields.items() if cls is list for item in entry[key]
    )
