"""metrics.k8s.io, which `kubectl top` reads: what nodes and pods use, as their howbelets measure it now."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

import orjson
from aiohttp import web

from h9s._pb import api_pb2, core_pb2, meta_pb2
from h9s.api.kinds import M
from h9s.api.kubernetes.times import format_time
from h9s.errors import NotFoundError
from h9s.gateway.negotiation import TABLE, negotiate
from h9s.gateway.request import ApiRequest
from h9s.gateway.responses import send_json
from h9s.gateway.status import not_found
from h9s.syntax import quantity

Document = dict[str, Any]
_Usage = api_pb2.NodeUsage | api_pb2.ContainerUsage


async def serve(request: ApiRequest) -> web.StreamResponse:
    """Get or list NodeMetrics or PodMetrics. What is not measured is left out; a warning names each node
    that did not answer."""
    accepted = negotiate(request.http.headers.get("Accept", ""))
    resource = request.resource
    items = await (_pods(request) if resource.namespaced else _nodes(request))
    if request.name and not items:
        raise not_found(resource, request.name)
    # `form` is set if the client asks for a Table, or for metadata only, in place of the items themselves.
    kind = accepted.form or resource.kind
    api_version = accepted.form_version or resource.api_version
    if kind == TABLE:
        content = _table(items, api_version)
    else:
        if accepted.form:
            items = [_partial(item, api_version) for item in items]
        if request.name:
            content = items[0]
        else:
            kind = f"{kind}List"
            content = {"metadata": {}, "items": items}
    body = orjson.dumps({"kind": kind, "apiVersion": api_version, **content})
    return await send_json(request, [body], media_type=accepted.media_type)


async def _nodes(request: ApiRequest) -> list[Document]:
    nodes = await selected(request, core_pb2.Node)
    usage = await _measure(request, {node.metadata.name for node in nodes})
    by_name = {each.name: each for each in usage.nodes}
    return [
        {"metadata": metadata_of(node.metadata), **_period(used), "usage": _amounts(used)}
        for node in nodes
        if (used := by_name.get(node.metadata.name)) is not None
    ]


async def _pods(request: ApiRequest) -> list[Document]:
    pods = await selected(request, core_pb2.Pod)
    usage = await _measure(request, {pod.spec.node_name for pod in pods if pod.spec.node_name})
    by_uid = {each.uid: each.containers for each in usage.pods}
    return [
        {
            "metadata": metadata_of(pod.metadata),
            **_period(containers[0]),
            "containers": [{"name": each.name, "usage": _amounts(each)} for each in containers],
        }
        for pod in pods
        if (containers := by_uid.get(pod.metadata.uid))
    ]


async def selected(request: ApiRequest, cls: type[M]) -> Sequence[M]:
    """Return the pods or nodes that the request names or selects. Raises StatusError."""
    if request.name:
        try:
            return [await request.client.get(cls, request.name, request.namespace)]
        except NotFoundError:
            raise not_found(request.resource, request.name) from None
    labels, fields = (request.query.get(name, "") for name in ("labelSelector", "fieldSelector"))
    return (
        await request.client.list(cls, request.namespace, label_selector=labels, field_selector=fields)
    ).items


async def _measure(request: ApiRequest, nodes: set[str]) -> api_pb2.UsageResponse:
    if not nodes:
        return api_pb2.UsageResponse()
    # The call measures either one node or, with an empty name, all of them.
    only = min(nodes) if len(nodes) == 1 else ""
    try:
        usage = await request.client.usage(request.namespace, node_name=only)
    except NotFoundError as error:
        # A pod may name a node that does not exist.
        usage = api_pb2.UsageResponse(missing={only: error.message})
    for name in sorted(nodes.intersection(usage.missing)):
        request.warnings.append(f"node {name} did not respond: {usage.missing[name]}")
    return usage


def metadata_of(metadata: meta_pb2.ObjectMeta) -> Document:
    """Return what a measurement shows of its pod or node."""
    fields = {
        "name": metadata.name,
        "namespace": metadata.namespace,
        "creationTimestamp": format_time(metadata.creation_timestamp.seconds),
        "labels": dict(sorted(metadata.labels.items())),
    }
    return {key: value for key, value in fields.items() if value}


def _period(used: _Usage) -> Document:
    return {"timestamp": format_time(used.measured_at_ms // 1000), "window": f"{used.window_ms / 1000}s"}


def _amounts(used: _Usage) -> dict[str, str]:
    return _quantities(used.cpu_millis, used.memory_bytes)


def _quantities(cpu_millis: int, memory_bytes: int) -> dict[str, str]:
    return {"cpu": quantity.format_millis(cpu_millis), "memory": quantity.format_bytes(memory_bytes)}


def _partial(item: Document, api_version: str) -> Document:
    return {"kind": "PartialObjectMetadata", "apiVersion": api_version, "metadata": item["metadata"]}


def _table(items: list[Document], api_version: str) -> Document:
    formats = {"Name": "name", "cpu": "quantity", "memory": "quantity", "Window": "duration"}
    columns = [
        {"name": name, "type": "string", "format": form, "description": "", "priority": 0}
        for name, form in formats.items()
    ]
    rows = [{"cells": _cells(item), "object": _partial(item, api_version)} for item in items]
    return {"metadata": {}, "columnDefinitions": columns, "rows": rows}


def _cells(item: Document) -> list[str]:
    # A pod's usage is the sum of its containers. A node has no containers, and has its usage itself.
    parts = [each["usage"] for each in item.get("containers", [item])]
    cpu = sum(quantity.cpu_millis(part["cpu"]) for part in parts)
    memory = sum(quantity.byte_count(part["memory"]) for part in parts)
    return [item["metadata"]["name"], *_quantities(cpu, memory).values(), item["window"]]
