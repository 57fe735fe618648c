"""The handler of drains. Each request takes the drain of a node as far as it can without waiting.

A Drain is not stored. The client repeats the request until the node is drained, so the drain survives the
loss of a gateway, and stops when the client does, as with `howbectl drain`.
"""

from __future__ import annotations

import copy
from functools import partial

from aiohttp import web

from h9s._pb.core_pb2 import Node, Pod
from h9s.api.managed_fields import record_update
from h9s.client import Client
from h9s.client.nodes import drain_steps
from h9s.client.nodes.drain_selection import DrainOptions
from h9s.client.objects.updates import read_merge_write, write_operation
from h9s.clock import Clock
from h9s.concurrency.bounded import gather_bounded
from h9s.errors import (
    ConflictError,
    FieldCode,
    ForbiddenError,
    H9sError,
    InvalidError,
    NotFoundError,
    RefusedError,
    TooManyDisruptionsError,
)
from h9s.gateway.negotiation import JSON, PROTOBUF, YAML
from h9s.gateway.objects.changes import require_type
from h9s.gateway.objects.options import WriteOptions, field_of
from h9s.gateway.own_api.answers import Document
from h9s.gateway.request import ApiRequest
from h9s.gateway.responses import respond
from h9s.gateway.status import status_of

_OPTIONS = {
    "deleteEmptyDirData": "delete_empty_dir_data",
    "force": "force",
    "allowLastCopy": "allow_last_copy",
}
_FIELDS = ("node", "pods", *_OPTIONS)


async def serve(request: ApiRequest, *, clock: Clock) -> web.StreamResponse:
    """Cordon the node, try to evict its pods, and answer with what is left."""
    if request.content_type == PROTOBUF:
        raise request.unsupported_media_type(JSON, YAML)
    writing = WriteOptions.of(request)
    document = await request.document()
    client = request.client
    require_type(document, request.resource.kind, request.resource.api_version)
    spec = field_of(document, "spec", dict) or {}
    if unknown := sorted(spec.keys() - _FIELDS):
        raise request.invalid(f"spec.{unknown[0][:100]}", f"unknown field; there are {', '.join(_FIELDS)}")
    if not (name := field_of(document, "spec.node", str)):
        raise request.invalid("spec.node", "required", FieldCode.REQUIRED)
    uids = field_of(document, "spec.pods", list)
    if not all(isinstance(each, str) for each in uids or ()):
        raise request.invalid("spec.pods", "must be a list of uids")
    allowed: Document = {
        option: bool(field_of(document, f"spec.{field}", bool)) for field, option in _OPTIONS.items()
    }
    options = DrainOptions(ignore_daemon_sets=True, dry_run=writing.dry_run, **allowed)

    async def cordon(node: Node) -> None:
        if node.spec.unschedulable:
            return
        cordoned = copy.deepcopy(node)
        drain_steps.cordon(cordoned)
        record_update(cordoned, node, manager=writing.field_manager or "drain", now=clock.wall())
        await client.commit([write_operation(cordoned, patch=True)], dry_run=options.dry_run)

    try:
        # Only the later requests of a drain name pods, and the first one has cordoned the node.
        if uids is None:
            await read_merge_write(client, partial(client.get, Node, name), cordon)
        status = await _advance(client, name, uids, options)
    except H9sError as error:
        # The error's message names the object that it is about, which is not the Drain.
        raise status_of(error) from error
    head = {"kind": request.resource.kind, "apiVersion": request.resource.api_version}
    return respond(request, {**head, "metadata": {"name": name}, "spec": spec, "status": status}, 201)


async def _advance(client: Client, name: str, uids: list[str] | None, options: DrainOptions) -> Document:
    """Try once to evict each pod that is left, and return the status.

    `uids` is None in the first request of a drain. Later requests name the pods that are still to evict.
    """
    state = await drain_steps.read_state(client, name)
    if uids is None:
        uids = [pod.metadata.uid for pod in state.pods]
    step = await drain_steps.next_step(client, state, set(uids), options)
    left = list(filter(None, await gather_bounded(_evict(client, pod, options) for pod in step.leaving)))
    warnings = list(step.warnings)
    if step.leaving and not left:
        # The last pods have gone since the decision.
        step = await drain_steps.next_step(client, await drain_steps.read_state(client, name), (), options)
        warnings += [each for each in step.warnings if each not in warnings]
    return {"drained": step.is_drained, "pods": left, "switching": step.switching, "warnings": warnings}


async def _evict(client: Client, pod: Pod, options: DrainOptions) -> Document | None:
    """Try to evict a pod once. Return its state, or None if it is gone."""
    metadata, state, message = pod.metadata, "Terminating", ""
    try:
        if not metadata.HasField("deletion_timestamp"):
            await client.commit([options.removal(pod)], dry_run=options.dry_run)
    except TooManyDisruptionsError as error:
        state, message = "Waiting", error.message
    except (NotFoundError, ConflictError):
        # The pod is gone, or another pod has its name.
        return None
    except (ForbiddenError, InvalidError, RefusedError) as error:
        state, message = "Refused", error.message
    named = {"namespace": metadata.namespace, "name": metadata.name, "uid": metadata.uid}
    return named | {"state": state, "message": message}
