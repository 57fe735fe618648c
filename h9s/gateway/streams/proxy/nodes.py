"""nodes/proxy: the paths of a kubelet that a howbelet can answer. The answers are fetched over gRPC."""

from __future__ import annotations

import gzip
import io

import orjson
from aiohttp import web

from h9s._pb import core_pb2
from h9s.api.kubernetes.documents import to_document
from h9s.api.nodes import scrape_ports
from h9s.errors import RefusedError
from h9s.gateway.negotiation import accepts_gzip
from h9s.gateway.request import ApiRequest
from h9s.gateway.responses import ChunkedResponse
from h9s.gateway.status import StatusError
from h9s.gateway.streams.proxy.destinations import split_name, unavailable
from h9s.monitoring.exposition import CONTENT_TYPE

#: The paths whose body the howbelet makes, with its content type.
_REPORTS = {
    "metrics/cadvisor": CONTENT_TYPE,
    "metrics/components": CONTENT_TYPE,
    "metrics/probes": CONTENT_TYPE,
    "metrics/resource": CONTENT_TYPE,
    "metrics/state": CONTENT_TYPE,
    "stats/summary": "application/json",
}
_PATHS = ("healthz", "metrics", "pods", *_REPORTS)
_BLOCK_BYTES = 256 * 1024


async def serve(request: ApiRequest) -> web.StreamResponse:
    """Answer a request for one of the howbelet's paths. No other port of a node can be reached."""
    _, name, port = split_name(request)
    node = await request.client.get(core_pb2.Node, name)
    status_port = node.status.daemon_endpoints.kubelet_endpoint.port
    howbelet_ports = (scrape_ports.KUBELET_PORT, status_port, scrape_ports.port_of(node) or status_port)
    if port and port not in map(str, howbelet_ports):
        raise unavailable(f'the proxy reaches only the howbelet of node "{name}", not port {port}')
    path = request.rest.strip("/")
    if path not in _PATHS:
        raise StatusError(404, "NotFound", f"a howbelet has no /{path}; it has /{', /'.join(_PATHS)}")
    if request.http.method not in ("GET", "HEAD"):
        raise StatusError(405, "MethodNotAllowed", f"a howbelet's /{path} can only be read")
    try:
        if path in _REPORTS:
            return await _report(request, name, path)
        answer = await request.client.inspect_node(name, metrics=path == "metrics", pods=path == "pods")
    except RefusedError as error:
        raise unavailable(error.message) from error
    if path == "pods":
        items = [to_document(core_pb2.Pod.FromString(pod.value), "v1") for pod in answer.pods]
        document = {"kind": "PodList", "apiVersion": "v1", "metadata": {}, "items": items}
        return web.Response(body=orjson.dumps(document), content_type="application/json")
    return web.Response(text=answer.metrics if path == "metrics" else "ok")


async def _report(request: ApiRequest, name: str, path: str) -> web.StreamResponse:
    body = (await request.client.inspect_node(name, path=path)).gzipped_body
    headers = {"Content-Type": _REPORTS[path], "Vary": "Accept-Encoding"}
    if accepts_gzip(request.http.headers.get("Accept-Encoding", "")):
        return web.Response(body=body, headers={**headers, "Content-Encoding": "gzip"})
    if request.http.method == "HEAD":
        return web.Response(headers=headers)
    # The report may have tens of megabytes.
    response = ChunkedResponse(request, media_type=_REPORTS[path])
    with gzip.GzipFile(fileobj=io.BytesIO(body)) as file:
        await response.write(iter(lambda: file.read(_BLOCK_BYTES), b""))
    return await response.finish()
