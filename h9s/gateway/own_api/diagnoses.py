"""`diagnoses`: what `howbectl why` says, from what the user may read."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence

from aiohttp import web

from h9s.api.fields import FieldRequirement
from h9s.api.kinds import ApiObject
from h9s.client.objects.history import Point
from h9s.diagnosis.last_lines import last_lines
from h9s.diagnosis.reading import Reader
from h9s.diagnosis.stacks import STACK
from h9s.diagnosis.verdict import Subject, diagnosis_document, subject_of
from h9s.errors import InvalidError
from h9s.gateway.own_api.answers import Document, Row, metadata_filter, send_items
from h9s.gateway.own_api.history.queries import find_any_kind, find_point, selected_fields
from h9s.gateway.request import ApiRequest
from h9s.gateway.status import StatusError, bad_request
from h9s.stacks.standing import of_stack_with_history

_FIELDS = ("kind", "name", "at", "lastLines")
_COLUMNS = ("Name", "State", "Cause", "Next Step")


async def serve(request: ApiRequest) -> web.StreamResponse:
    """Get the diagnosis `KIND.NAME`, or list those of a kind. Without a kind, list all that is unwell. With
    `lastLines=true`, a named diagnosis also has the end of its log, which is read with the user's rights."""
    matches = metadata_filter(request, _FIELDS)
    fields = selected_fields(request, _FIELDS)
    kind = fields.get("kind", "")
    name = fields.get("name", "")
    if request.name:
        kind, _, name = request.name.partition(".")
        if not (kind and name):
            raise StatusError(404, "NotFound", "a diagnosis is named KIND.NAME, such as deployment.web")
    elif name and not kind:
        raise bad_request("the field selector name needs kind")
    wants_lines = "lastLines" in fields
    if wants_lines and (fields["lastLines"] != "true" or not (name and request.namespace) or "at" in fields):
        raise bad_request("lastLines must be true, needs a name and a namespace, and does not work with at")
    # Without `at`, revision and time are 0, which means now.
    point = await find_point(request.client, fields["at"]) if "at" in fields else Point(0, 0.0)
    reader = Reader(request.client, revision=point.revision, now=point.time, run=asyncio.to_thread)
    if kind.lower() == "stack" and name and request.namespace:
        stack = Subject(STACK, request.namespace, name)
        diagnosed = [(stack, await reader.ask(of_stack_with_history, stack))]
    elif kind.lower() in ("server", "servers") and not request.namespace:
        diagnosed = [each for each in await reader.servers() if name in ("", each[0].name)]
        if request.name and not diagnosed:
            raise StatusError(404, "NotFound", f'no server is named "{name}"')
    elif kind:
        objects = await _objects(request, kind, name, point.revision)
        diagnosed = list(zip(map(subject_of, objects), await reader.diagnose(objects), strict=True))
    else:
        diagnosed = [] if request.namespace else await reader.unwell_servers()
        diagnosed += await reader.unwell(request.namespace)
        # Warn of the resources that the user may not list, if there are any.
        request.warnings += filter(None, [reader.left_out(request.namespace)])
    log: Document = {}
    # A name and a namespace select one subject at most.
    if wants_lines and diagnosed:
        lines = await last_lines(request.client, request.namespace, diagnosed[0][1])
        log = {"lastLines": lines} if lines else {}
    documents = (
        diagnosis_document(subject, each if name else each.abridged()) | log for subject, each in diagnosed
    )
    items = await asyncio.to_thread(lambda: [each for each in documents if request.name or matches(each)])
    return await send_items(request, items, columns=_COLUMNS, rows=_rows)


async def _objects(request: ApiRequest, kind_name: str, name: str, revision: int) -> Sequence[ApiObject]:
    client = request.client
    try:
        kind = await find_any_kind(client, kind_name)
    except InvalidError as error:
        raise bad_request(error.message) from error
    if request.name:
        return [await client.get(kind, name, request.namespace, revision=revision)]
    # This is the selector `metadata.name=NAME`, with the name escaped, or "" without a name.
    named = name and str(FieldRequirement("metadata.name", True, name))
    return (await client.list(kind, request.namespace, field_selector=named, revision=revision)).items


def _rows(item: Document) -> list[Row]:
    return [
        Row(item, [item["metadata"]["name"], *(item.get(key, "") for key in ("state", "cause", "nextStep"))])
    ]
