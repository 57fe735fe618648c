"""`stacks` shows stacks, and `stackactions` does to one what `howbectl stack` does. Neither is stored."""

from __future__ import annotations

import asyncio
import re
from collections.abc import Collection, Mapping, Sequence
from functools import partial

from aiohttp import web

from h9s._pb import api_pb2
from h9s._pb.config_pb2 import ConfigMap
from h9s.api.stacks.stack_history import REDEPLOY, ROLL_BACK
from h9s.client.objects.history import Point
from h9s.client.reporter import CollectingReporter
from h9s.concurrency.imports import load_modules
from h9s.diagnosis.reading import Reader
from h9s.diagnosis.snapshot import Snapshot
from h9s.errors import FieldCode, H9sError
from h9s.gateway.custom.definitions import Definitions
from h9s.gateway.negotiation import JSON, PROTOBUF, YAML
from h9s.gateway.objects.changes import require_type
from h9s.gateway.objects.options import WriteOptions, field_of
from h9s.gateway.own_api.answers import Document, Row, metadata_filter, send_items
from h9s.gateway.own_api.history.queries import find_point, selected_fields
from h9s.gateway.own_api.progress import UpdateAnswers
from h9s.gateway.own_api.stack_content import content_document
from h9s.gateway.own_api.stack_updates import describe_updates, status_of_refusal
from h9s.gateway.request import ApiRequest
from h9s.gateway.status import bad_request, not_found, status_of
from h9s.programs.worker_processes import Workers
from h9s.stacks.controls import Control, control_services
from h9s.stacks.data import unnamed_volumes_warning
from h9s.stacks.history.storage import read_content, read_history
from h9s.stacks.listing import list_histories, list_stacks
from h9s.stacks.members import Stack
from h9s.stacks.removal import remove_stack
from h9s.stacks.summary import describe
from h9s.stacks.updating.refusals import UpdateRefusedError
from h9s.syntax.names import label_value_problem

_REMOVE = "Remove"
_ACTIONS = (*Control, _REMOVE, ROLL_BACK, REDEPLOY)
#: The fields of a StackAction's spec beside `stack` and `action`, each with its type and its actions.
_ACTION_FIELDS: dict[str, tuple[type, Collection[str]]] = {
    "services": (list, tuple(Control)),
    "deleteVolumes": (list, (_REMOVE,)),
    "ifChecksum": (str, (_REMOVE,)),
    "revision": (int, (ROLL_BACK,)),
    "ifRevision": (int, (ROLL_BACK, REDEPLOY)),
    "unmountVolumes": (bool, (ROLL_BACK,)),
    "withData": (bool, (ROLL_BACK,)),
    "ifCheckpoint": (str, (ROLL_BACK,)),
    "force": (bool, (REDEPLOY,)),
}
_SPEC_FIELDS = sorted(("action", "stack", *_ACTION_FIELDS))
#: The field selectors for a past time, and for the files and variables of a revision.
_AT, _CONTENT = _SELECTORS = ("at", "content")
#: The apiserver's limit for one transaction.
_MAX_OPERATIONS = 1000


async def serve(
    request: ApiRequest,
    *,
    definitions: Definitions,
    workers: Workers,
    pushes: asyncio.Semaphore,
    answers: UpdateAnswers,
) -> web.StreamResponse:
    """Answer a request for either resource."""
    if request.resource.kind == "Stack":
        return await _read(request)
    if request.content_type == PROTOBUF:
        raise request.unsupported_media_type(JSON, YAML)
    dry_run = WriteOptions.of(request).dry_run
    document = await request.document()
    require_type(document, request.resource.kind, request.resource.api_version)
    stack, spec = _spec(request, document)
    _require_reviewed_data(request, spec, dry_run=dry_run)

    async def deploy(reporter: CollectingReporter, wait_seconds: float) -> Document:
        # Reading stacks must not load the code of deploys. It is imported in a thread, at its first use.
        await load_modules("h9s.gateway.own_api.submissions.stored_stacks")
        from h9s.gateway.own_api.submissions.deployer import Deployer
        from h9s.gateway.own_api.submissions.stored_stacks import deploy_stored

        deployer = Deployer(request.client, workers, pushes, reporter, wait_seconds)
        return await deploy_stored(deployer, stack, spec, dry_run=dry_run)

    async def carry_out(reporter: CollectingReporter, wait_seconds: float) -> Document:
        try:
            if spec["action"] in (ROLL_BACK, REDEPLOY):
                status = await deploy(reporter, wait_seconds)
            else:
                status = await _act(
                    request, stack, spec, definitions, reporter, wait_seconds, dry_run=dry_run
                )
        except UpdateRefusedError as error:
            raise status_of_refusal(error) from error
        except H9sError as error:
            # The error's message names the object that it is about, which is not the StackAction.
            raise status_of(error) from error
        request.warnings += status["warnings"]
        head = {"kind": request.resource.kind, "apiVersion": request.resource.api_version}
        metadata = {"name": stack.name, "namespace": stack.namespace}
        return {**head, "metadata": metadata, "spec": spec, "status": status}

    return await answers.answer(request, carry_out)


async def _read(request: ApiRequest) -> web.StreamResponse:
    # `matches` checks the selectors other than `_SELECTORS`.
    client, matches = request.client, metadata_filter(request, _SELECTORS)
    fields = selected_fields(request, _SELECTORS)
    if _CONTENT in fields and (_AT in fields or not request.name):
        raise bad_request(
            f"the field selector {_CONTENT} is only for one stack by its name, and not with {_AT}"
        )
    # Without `at`, revision and time are 0, which means now.
    point = await find_point(client, fields[_AT]) if _AT in fields else Point(0, 0.0)
    stacks = await list_stacks(client, request.namespace, revision=point.revision)
    stacks = [each for each in stacks if request.name in ("", each.name)]
    reader = Reader(client, revision=point.revision, now=point.time, run=asyncio.to_thread)
    histories = await list_histories(client, stacks, revision=point.revision)
    described = await reader.ask_each(partial(_describe, histories=histories), stacks)
    items = [each for each in described if each and matches(each)]
    if request.name and not items:
        raise not_found(request.resource, request.name)
    if _CONTENT in fields:
        items[0]["status"]["content"] = await _content(request, stacks[0], fields[_CONTENT])
    return await send_items(request, items, columns=("Name", "Services", "Up", "State"), rows=_rows)


def _describe(
    stack: Stack, snapshot: Snapshot, histories: Mapping[tuple[str, str], ConfigMap] | None
) -> Document | None:
    updates = describe_updates(stack, snapshot)
    described = describe(stack, snapshot, histories)
    if described is not None:
        described["status"] |= updates
    return described


async def _content(request: ApiRequest, stack: Stack, wanted: str) -> Document:
    """Return the files and variables of a revision. The user reads its Secrets, and so needs that right."""
    if not re.fullmatch(r"latest|[0-9]{1,9}", wanted):
        raise bad_request(f"the field selector {_CONTENT} takes the number of a revision, or latest")
    try:
        history = await read_history(request.client, stack)
        revision = history.revision(None if wanted == "latest" else int(wanted))
        content = await read_content(request.client, stack, revision)
    except H9sError as error:
        # The error's message is about a Secret or the history, and not about the Stack.
        raise status_of(error) from error
    return await asyncio.to_thread(content_document, content, revision.number)


def _rows(item: Document) -> list[Row]:
    services = item["status"]["services"]
    state = item["status"]["diagnosis"]["state"]
    return [Row(item, [item["metadata"]["name"], len(services), sum(it["up"] for it in services), state])]


async def _act(
    request: ApiRequest,
    stack: Stack,
    spec: Document,
    definitions: Definitions,
    reporter: CollectingReporter,
    wait_seconds: float,
    *,
    dry_run: bool,
) -> Document:
    """Remove the stack or control its services, and return the action's status."""
    client, action = request.client, spec["action"]
    services, volumes = spec.get("services") or [], spec.get("deleteVolumes") or []
    checksum = spec.get("ifChecksum") or ""
    warnings: list[str] = []
    status: Document = {"warnings": warnings}

    async def commit(operations: Sequence[api_pb2.Operation]) -> None:
        for start in range(0, len(operations), _MAX_OPERATIONS):
            answer = await client.commit(operations[start : start + _MAX_OPERATIONS], dry_run=dry_run)
            warnings.extend(each.message for each in answer.warnings)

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
            client, stack, Control(action), services, reporter, dry_run=dry_run, update_timeout=wait_seconds
        )
        warnings += reporter.warnings
        status["services"] = [
            {"name": it.service, "result": it.result, "changed": it.changed is not None} for it in outcomes
        ]
        forgetful = [it.service for it in outcomes if it.loses_unnamed_volumes]
    status["losingUnnamedVolumes"] = forgetful
    return status


def _spec(request: ApiRequest, document: Document) -> tuple[Stack, Document]:
    """Return the stack of a StackAction, and its checked spec. Unknown fields are always refused, because a
    misspelled `services` must not stop the whole stack."""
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
    if action not in _ACTIONS:
        raise request.invalid(
            "spec.action",
            f"unsupported value: there are {', '.join(_ACTIONS)}",
            FieldCode.NOT_SUPPORTED,
        )
    for field, (expected, actions) in _ACTION_FIELDS.items():
        value: object = field_of(document, f"spec.{field}", expected)
        if isinstance(value, list) and not all(isinstance(each, str) for each in value):
            raise request.invalid(f"spec.{field}", "must be a list of names")
        if value and action not in actions:
            raise request.invalid(
                f"spec.{field}", f"forbidden: it is not for the action {action}", FieldCode.FORBIDDEN
            )
    return Stack(name, request.namespace), document["spec"]


def _require_reviewed_data(request: ApiRequest, spec: Document, *, dry_run: bool) -> None:
    """Data goes back only for a client that names the checkpoint, which it learns from a dry run."""
    if spec.get("ifCheckpoint") and not spec.get("withData"):
        raise request.invalid("spec.ifCheckpoint", "forbidden: it is only for withData", FieldCode.FORBIDDEN)
    if spec.get("withData") and not spec.get("ifCheckpoint") and not dry_run:
        message = "required for withData: the checkpoint that a dry run names in status.data"
        raise request.invalid("spec.ifCheckpoint", message, FieldCode.REQUIRED)
