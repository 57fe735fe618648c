"""nodes/proxy: those paths of a kubelet for which a howbelet has an answer. It is asked over gRPC."""

from __future__ import annotations

import orjson
from aiohttp import web

from h9s._pb import core_pb2
from h9s.api.kubernetes.documents import to_document
from h9s.errors import RefusedError
from h9s.gateway.request import ApiRequest
from h9s.gateway.status import StatusError
from h9s.gateway.streams.proxy.targets import split_name, unavailable

#: Tools name it without looking at the node.
_KUBELET_PORT = "10250"
_PATHS = ("healthz", "metrics", "pods")


async def serve(request: ApiRequest) -> web.StreamResponse:
    """No other port of a node can be reached."""
    _, name, port = split_name(request)
    node = await request.client.get(core_pb2.Node, name)
    if port not in ("", _KUBELET_PORT, str(node.status.daemon_endpoints.kubelet_endpoint.port)):
        raise unavailable(f'the proxy reaches only the howbelet of node "{name}", not port {port}')
    path = request.rest.strip("/")
    if path not in _PATHS:
        raise StatusError(404, "NotFound", f"a howbelet has no /{path}; it has /{', /'.join(_PATHS)}")
    if request.http.method not in ("GET", "HEAD"):
        raise StatusError(405, "MethodNotAllowed", f"a howbelet's /{path} can only be read")
    try:
        answer = await request.client.inspect_node(name, metrics=path == "metrics", pods=path == "pods")
    except RefusedError as error:
        raise unavailable(error.message) from error
    if path == "pods":
        items = [to_document(core_pb2.Pod.FromString(pod.value), "v1") for pod in answer.pods]
        document = {"kind": "PodList", "apiVersion": "v1", "metadata": {}, "items": items}
        return web.Response(body=orjson.dumps(document), content_type="application/json")
    return web.Response(text=answer.metrics if path == "metrics" else "ok")
