"""Reads what the Service of an APIService says about itself. Pure.

The answers become part of discovery documents for the whole cluster, which one faulty Service must not make
unreadable. So the functions accept only values of the right types, and raise UnavailableError otherwise.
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
#: The longest hash that is passed on. Even percent-encoded, it fits in URLs that clients and proxies accept.
_MAX_HASH_LENGTH = 256


def resources_in(body: bytes) -> list[Document]:
    """Return the entries of an APIResourceList."""
    document = _parse(body, "the answer to discovery")
    entries = None
    if isinstance(document, dict):
        entries = document.get("resources") or []
    if not isinstance(entries, list) or not all(map(_is_resource, entries)):
        raise UnavailableError("the answer to discovery is not an APIResourceList")
    known = (*_REQUIRED, *_OPTIONAL)
    return [
        {"singularName": "", "verbs": [], **{key: each[key] for key in known if each.get(key) is not None}}
        for each in entries
    ]


def openapi_hash_in(body: bytes, api_version: str) -> str | None:
    """Return the hash in the URL that an OpenAPI v3 index gives for this version's document.

    The result is "" if the URL has no usable hash, and None if the index has no such document. The rest of
    the URL is ignored on purpose: clients would send their credentials to any URL that the Service names.
    """
    index = _parse(body, "the index of OpenAPI")
    paths = None
    if isinstance(index, dict):
        paths = index.get("paths") or {}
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
