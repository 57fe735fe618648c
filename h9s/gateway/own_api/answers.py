"""Answers requests for resources that are not stored, with a single document, a list or a Table."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from typing import Any, NamedTuple

import orjson
from aiohttp import web

from h9s.api.fields import FieldSelector
from h9s.api.labels import Selector
from h9s.gateway.negotiation import METADATA, PROTOBUF, TABLE, negotiate
from h9s.gateway.request import ApiRequest
from h9s.gateway.responses import send_json
from h9s.gateway.status import StatusError, bad_request

Document = dict[str, Any]

#: Lists of every resource can be selected by these.
METADATA_FIELDS = ("metadata.name", "metadata.namespace")


class Row(NamedTuple):
    """A row of a Table. kubectl takes the column NAMESPACE from `item`, and sorts by its fields."""

    item: Document
    cells: Sequence[Any]


def metadata_filter(
    request: ApiRequest, own_fields: Sequence[str] = (), *, own_labels: bool = False
) -> Callable[[Document], bool]:
    """Return a function that tells whether the request's selectors match an item. Items count as having no
    labels, but tools send selectors to every resource.

    The function checks the name and the namespace. The caller checks the fields in `own_fields` itself, and
    with `own_labels` also the label selector. Raises StatusError for other fields, and InvalidError.
    """
    matches_labels = own_labels or Selector.parse(request.query.get("labelSelector", "")).matches({})
    fields = FieldSelector.parse(request.query.get("fieldSelector", "")).requirements
    known = (*own_fields, *METADATA_FIELDS)
    for each in fields:
        if each.path not in known:
            hint = f"{request.resource.plural} can be selected by {', '.join(known)}"
            raise bad_request(f"field label not supported: {each.path}; {hint}")
    return lambda item: (
        matches_labels
        and all(
            (item["metadata"].get(each.path.removeprefix("metadata."), "") == each.value) == each.equal
            for each in fields
            if each.path in METADATA_FIELDS
        )
    )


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
    # `form` is set if the client asks for a Table, or for metadata only, in place of the items themselves.
    kind = accepted.form or resource.kind
    api_version = accepted.form_version or resource.api_version

    def partial(of: Document) -> Document:
        return {"kind": METADATA, "apiVersion": api_version, "metadata": of}

    def of_row(item: Document) -> Document:
        if request.query.get("includeObject") == "Object":
            return {"kind": resource.kind, "apiVersion": resource.api_version, **item}
        return partial(item["metadata"])

    content: Document = {"metadata": metadata or {}}
    if kind == TABLE:
        column = {"type": "string", "format": "", "description": "", "priority": 0}
        content["columnDefinitions"] = [{"name": name, **column} for name in columns]
        content["rows"] = [
            {"cells": row.cells, "object": of_row(row.item)} for item in items for row in rows(item)
        ]
    else:
        items = [partial(item["metadata"]) for item in items] if accepted.form else items
        if request.name:
            content = items[0]
        else:
            kind = f"{kind}List"
            content = {**content, "items": items}
    body = orjson.dumps({"kind": kind, "apiVersion": api_version, **content})
    return await send_json(request, [body], media_type=accepted.media_type)
