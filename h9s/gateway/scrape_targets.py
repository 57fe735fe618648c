"""The list of nodes in the form of Prometheus' HTTP service discovery. Debian's Prometheus is built without
Kubernetes' own discovery."""

from __future__ import annotations

from aiohttp import web

from h9s._pb import core_pb2
from h9s.gateway import resource_metrics
from h9s.gateway.request import ApiRequest


def is_asked_for(request: ApiRequest, verb: str) -> bool:
    """Return whether this is `GET /api/v1/nodes?as=targets`."""
    resource = request.resource
    is_nodes = resource.built_in_kind and resource.plural == "nodes" and resource.kind == "Node"
    return bool(is_nodes) and verb == "list" and request.query.get("as") == "targets"


async def serve(request: ApiRequest) -> web.StreamResponse:
    """Answer with one Prometheus target for each selected node, which is the node's name."""
    nodes = await resource_metrics.selected(request, core_pb2.Node)
    return web.json_response([{"targets": [node.metadata.name]} for node in nodes])
