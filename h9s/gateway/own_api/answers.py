"""Sends documents that are not stored as an object, a list or a Table."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from typing import Any, NamedTuple

import orjson
from aiohttp import web

from h9s.gateway.negotiation import METADATA, PROTOBUF, TABLE, negotiate
from h9s.gateway.request import ApiRequest
from h9s.gateway.responses import send_json
from h9s.gateway.status import StatusError

Document = dict[str, Any]


class Row(NamedTuple):
    """A row of a Table. kubectl takes the column NAMESPACE from `metadata`."""

    metadata: Document
    cells: Sequence[Any]


async def send_items(
    request: ApiRequest,
    items: Sequence[Document],
    metadata: Document | None = None,
    *,
    columns: Sequence[str],
    rows: Callable[[Document], Iterable[Row]],
) -> web.StreamResponse:
    """Answer with the list, or with its only item if the request has a name. Raises StatusError."""
    accepted, resource = negotiate(request.http.headers.get("Accept", "")), request.resource
    if accepted.media_type == PROTOBUF:
        raise StatusError(406, "NotAcceptable", f"{resource.kind} has no protobuf encoding: accept JSON")
    kind, api_version = accepted.form or resource.kind, accepted.form_version or resource.api_version

    def partial(of: Document) -> Document:
        return {"kind": METADATA, "apiVersion": api_version, "metadata": of}

    content: Document = {"metadata": metadata or {}}
    if kind == TABLE:
        column = {"type": "string", "format": "", "description": "", "priority": 0}
        content["columnDefinitions"] = [{"name": name, **column} for name in columns]
        content["rows"] = [
            {"cells": row.cells, "object": partial(row.metadata)} for item in items for row in rows(item)
        ]
    else:
        items = [partial(item["metadata"]) for item in items] if accepted.form else items
        kind, content = (kind, items[0]) if request.name else (f"{kind}List", {**content, "items": items})
    body = orjson.dumps({"kind": kind, "apiVersion": api_version, **content})
    return await send_json(request, [body], media_type=accepted.media_type)
