"""Finds the servers of a webhook, and connects to one.

An apiserver has no route to pods in general, so it reaches them through their howbelets.
"""

from __future__ import annotations

from functools import partial
from typing import NamedTuple
from urllib.parse import urlsplit

from h9s._pb import api_pb2, api_pb2_grpc, core_pb2, services_pb2, webhooks_pb2
from h9s.apiserver.nodes.howbelet_channels import HowbeletChannels
from h9s.apiserver.stored_objects import find
from h9s.client.connection.grpc_errors import translate
from h9s.client.connection.grpc_transport import GrpcDuplex
from h9s.client.http.endpoints import Endpoint, ready_endpoints, server_name
from h9s.client.http.streams import Connection, PodConnection, SocketConnection
from h9s.clock import Clock
from h9s.errors import UnavailableError
from h9s.store.protocol import Store

_HTTPS_PORT = 443


class Location(NamedTuple):
    """The parts of a webhook's URL. `host` is the name in its certificate."""

    host: str
    port: int
    #: Host and port as the URL writes them.
    authority: str
    path: str


def location_of(config: webhooks_pb2.WebhookClientConfig) -> Location:
    """Return the location of the webhook with this valid configuration."""
    if config.url:
        url = urlsplit(config.url)
        return Location(url.hostname or "", url.port or _HTTPS_PORT, url.netloc, url.path or "/")
    service = config.service
    host = server_name(service.namespace, service.name)
    return Location(host, service.port, f"{host}:{service.port}", service.path or "/")


class Routes:
    """Reads Services, pods and nodes from this replica's state."""

    def __init__(self, store: Store, *, channels: HowbeletChannels, clock: Clock) -> None:
        self._store = store
        self._channels = channels
        self._clock = clock

    def endpoints(self, config: webhooks_pb2.WebhookClientConfig) -> list[Endpoint]:
        """Return the webhook's endpoints, of which there is at least one. Raises UnavailableError."""
        if config.url:
            location = location_of(config)
            return [Endpoint(location.host, location.port)]
        view, namespace, name = self._store.view(), config.service.namespace, config.service.name
        service = find(view, services_pb2.Service, namespace, name)
        if service is None:
            raise UnavailableError(f'service "{name}" not found')
        return ready_endpoints(
            service, find(view, services_pb2.Endpoints, namespace, name), config.service.port
        )

    async def connect(self, endpoint: Endpoint) -> Connection:
        """Connect to the endpoint, without a timeout. Raises H9sError."""
        if not endpoint.pod:
            return await SocketConnection.open(endpoint.ip, endpoint.port)
        view = self._store.view()
        pod = find(view, core_pb2.Pod, endpoint.namespace, endpoint.pod)
        node = pod and find(view, core_pb2.Node, "", pod.spec.node_name)
        if node is None:
            raise UnavailableError(f'pod "{endpoint.pod}" is not on a node')
        call = GrpcDuplex[api_pb2.PortForwardRequest, api_pb2.PortForwardResponse](
            api_pb2_grpc.PodsStub(self._channels.to(node)).PortForward(),
            f"the howbelet of node {node.metadata.name!r}",
            partial(translate, config=self._channels.config, clock=self._clock),
        )
        start = api_pb2.PortForwardRequest.Start(
            namespace=endpoint.namespace, pod=endpoint.pod, port=endpoint.port
        )
        try:
            await call.write(api_pb2.PortForwardRequest(start=start))
        except BaseException:
            call.cancel()
            raise
        return await PodConnection.accepted(call)
