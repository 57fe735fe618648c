"""Puts the one document of OpenAPI v2 together from parts that are serialized already. Pure."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import NamedTuple

import orjson

from h9s.gateway.discovery.openapi import documents, gnostic
from h9s.gateway.resources import Resource


class Part(NamedTuple):
    """Some members of `paths` and of `definitions`, in JSON or protobuf. `names` are those of the
    definitions."""

    paths: bytes
    definitions: bytes
    names: frozenset[str]


def part_of(resources: Iterable[Resource], *, as_json: bool, without: frozenset[str] = frozenset()) -> Part:
    """Return the part that describes these resources.

    `without` names the definitions to leave out, because another part has them.
    """
    document = documents.v2(resources)
    paths = document["paths"]
    definitions = {name: schema for name, schema in document["definitions"].items() if name not in without}
    if as_json:
        # The slices drop the outer braces, so that `join` can put the members of several parts together.
        return Part(orjson.dumps(paths)[1:-1], orjson.dumps(definitions)[1:-1], frozenset(definitions))
    return Part(gnostic.encode_paths(paths), gnostic.encode_definitions(definitions), frozenset(definitions))


def join(parts: Sequence[Part], *, as_json: bool) -> bytes:
    """Return the whole document."""
    separator = b"," if as_json else b""
    paths = separator.join(part.paths for part in parts if part.paths)
    definitions = separator.join(part.definitions for part in parts if part.definitions)
    if as_json:
        members = {"paths": paths, "definitions": definitions}
        return orjson.dumps(
            documents.v2(()) | {key: orjson.Fragment(b"{%b}" % text) for key, text in members.items()}
        )
    return gnostic.encode_document(documents.v2(()) | {"paths": paths, "definitions": definitions})
