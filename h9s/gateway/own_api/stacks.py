"""`stacks` shows stacks, and `stackactions` does to one what `howbectl stack` does. Neither is stored."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence

from aiohttp import web

from h9s._pb import api_pb2
from h9s.client.objects.history import Point
from h9s.diagnosis.reading import Reader
from h9s.errors import FieldCode, H9sError
from h9s.gateway.custom.definitions import Definitions
from h9s.gateway.negotiation import JSON, PROTOBUF, YAML
from h9s.gateway.objects.changes import require_type
from h9s.gateway.objects.options import WriteOptions, field_of
from h9s.gateway.own_api.answers import Document, Row, metadata_filter, send_items
from h9s.gateway.own_api.history.queries import find_point, selected_fields
from h9s.gateway.request import ApiRequest
from h9s.gateway.responses import respond
from h9s.gateway.status import not_found, status_of
from h9s.stacks.controls import Control, control_services
from h9s.stacks.data import unnamed_volumes_warning
from h9s.stacks.listing import list_stacks
from h9s.stacks.members import Stack
from h9s.stacks.removal import remove_stack
from h9s.stacks.summary import describe
from h9s.syntax.names import label_value_problem

_REMOVE = "Remove"
_SPEC_FIELDS = ("action", "deleteVolumes", "ifChecksum", "services", "stack")
#: The apiserver's limit for one transaction.
_MAX_OPERATIONS = 1000


async def serve(request: ApiRequest, *, definitions: Definitions) -> web.StreamResponse:
    """Answer a request for either resource."""
    return await (_read(request) if request.resource.kind == "Stack" else _act(request, definitions))


async def _read(request: ApiRequest) -> web.StreamResponse:
    # The field selector `at` asks for a past time. `matches` checks the other selectors.
    client, matches = request.client, metadata_filter(request, ("at",))
    fields = selected_fields(request, ("at",))
    # Without `at`, revision and time are 0, which means now.
    point = await find_point(client, fields["at"]) if "at" in fields else Point(0, 0.0)
    stacks = await list_stacks(client, request.namespace, revision=point.revision)
    stacks = [each for each in stacks if request.name in ("", each.name)]
    reader = Reader(client, revision=point.revision, now=point.time, run=asyncio.to_thread)
    items = [each for each in await reader.ask_each(describe, stacks) if each and matches(each)]
    if request.name and not items:
        raise not_found(request.resource, request.name)
    return await send_items(request, items, columns=("Name", "Services", "Up", "State"), rows=_rows)


def _rows(item: Document) -> list[Row]:
    services = item["status"]["services"]
    state = item["status"]["diagnosis"]["state"]
    return [Row(item, [item["metadata"]["name"], len(services), sum(it["up"] for it in services), state])]


async def _act(request: ApiRequest, definitions: Definitions) -> web.StreamResponse:
    if request.content_type == PROTOBUF:
        raise request.unsupported_media_type(JSON, YAML)
    dry_run = WriteOptions.of(request).dry_run
    document = await request.document()
    client = request.client
    require_type(document, request.resource.kind, request.resource.api_version)
    stack, action, services, volumes = _spec(request, document)
    if (checksum := field_of(document, "spec.ifChecksum", str) or "") and action != _REMOVE:
        raise request.invalid(
            "spec.ifChecksum", f"forbidden: it is not for the action {action}", FieldCode.FORBIDDEN
        )
    warnings: list[str] = []
    status: Document = {"warnings": warnings}

    async def commit(operations: Sequence[api_pb2.Operation]) -> None:
        for start in range(0, len(operations), _MAX_OPERATIONS):
            answer = await client.commit(operations[start : start + _MAX_OPERATIONS], dry_run=dry_run)
            warnings.extend(each.message for each in answer.warnings)

    try:
        if action == _REMOVE:
            await definitions.refresh()
            kinds = [each.stored for each in definitions.last_known() if each.stored is not None]
            removal = await remove_stack(
                client,
                stack,
                commit,
                warnings.append,
                volumes=volumes,
                custom_kinds=kinds,
                dry_run=dry_run,
                if_checksum=checksum,
            )
            status |= {"keptVolumes": removal.kept_volumes, "checksum": removal.checksum}
            # These are the services that lose the data of their unnamed volumes.
            if forgetful := removal.forgetful:
                warnings.append(unnamed_volumes_warning(forgetful))
        else:
            outcomes = await control_services(
                client, stack, Control(action), services, warnings.append, dry_run=dry_run
            )
            status["services"] = [
                {"name": it.service, "result": it.result, "changed": it.changed is not None}
                for it in outcomes
            ]
            forgetful = [it.service for it in outcomes if it.loses_unnamed_volumes]
        status["losingUnnamedVolumes"] = forgetful
    except H9sError as error:
        # The error's message names the object that it is about, which is not the StackAction.
        raise status_of(error) from error
    request.warnings += warnings
    head = {"kind": request.resource.kind, "apiVersion": request.resource.api_version}
    metadata = {"name": stack.name, "namespace": stack.namespace}
    return respond(request, {**head, "metadata": metadata, "spec": document["spec"], "status": status}, 201)


def _spec(request: ApiRequest, document: Document) -> tuple[Stack, str, list[str], list[str]]:
    """Return the stack, the action, the services and the volumes to delete that a StackAction names. Unknown
    fields are always refused, because a misspelled `services` must not stop the whole stack."""
    if unknown := sorted((field_of(document, "spec", dict) or {}).keys() - _SPEC_FIELDS):
        raise request.invalid(
            f"spec.{unknown[0][:100]}", f"unknown field; there are {', '.join(_SPEC_FIELDS)}"
        )
    name, action = (field_of(document, f"spec.{each}", str) or "" for each in ("stack", "action"))
    if not name:
        raise request.invalid("spec.stack", "required", FieldCode.REQUIRED)
    if problem := label_value_problem(name):
        raise request.invalid("spec.stack", problem)
    if not request.namespace:
        raise request.invalid(
            "metadata.namespace", "required: the path must name the stack's namespace", FieldCode.REQUIRED
        )
    if action not in (*Control, _REMOVE):
        raise request.invalid(
            "spec.action",
            f"unsupported value: there are {', '.join((*Control, _REMOVE))}",
            FieldCode.NOT_SUPPORTED,
        )

    def names(field: str, *, is_allowed: bool) -> list[str]:
        found = field_of(document, f"spec.{field}", list) or []
        if not all(isinstance(each, str) for each in found):
            raise request.invalid(f"spec.{field}", "must be a list of names")
        if found and not is_allowed:
            raise request.invalid(
                f"spec.{field}", f"forbidden: it is not for the action {action}", FieldCode.FORBIDDEN
            )
        return found

    services = names("services", is_allowed=action != _REMOVE)
    volumes = names("deleteVolumes", is_allowed=action == _REMOVE)
    return Stack(name, request.namespace), action, services, volumes
