"""TLS connections to the Service of an APIService, with the certificate of the front proxy.

The *front proxy* is the gateway, when it passes a user's request on to an aggregated API server. Such a
server trusts the holder of this certificate to name the user.
"""

from __future__ import annotations

import asyncio
import math
import ssl
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager, closing
from functools import lru_cache

from h9s._pb import services_pb2
from h9s._pb.extensions_pb2 import APIService, APIServiceReference
from h9s.client import Client
from h9s.client.http.endpoints import Endpoint, server_name
from h9s.client.http.exchange import Exchange
from h9s.client.http.streams import ByteStream, SocketConnection
from h9s.client.http.tls import TlsClient, TlsStream
from h9s.concurrency.time_limit import time_limit
from h9s.errors import UnavailableError
from h9s.gateway.streams.pod_calls import connect
from h9s.pki import FRONT_PROXY_NAME, ROLE_ADMIN, Identity, make_csr

#: The identity that reads Services, connects to their pods and writes the status of APIServices. So the users
#: of an aggregated API need none of these permissions.
AGGREGATOR = Identity(name="system:aggregator", role=ROLE_ADMIN)

_CONNECT_SECONDS = 5.0
#: The certificate is renewed this often, so that it follows a change of the CA. It is valid for a day.
_RENEW_SECONDS = 600.0


class Connections:
    """Opens connections to the Services of APIServices. It belongs to one event loop, and its methods raise
    H9sError."""

    def __init__(self, client: Client) -> None:
        """Begin without a certificate. `client` has the gateway's own identity."""
        self._own = client
        #: The front proxy's certificate and key; empty before the first is issued.
        self._credential = (b"", b"")
        self._renew_at = -math.inf
        self._renewal = asyncio.Lock()

    @property
    def client(self) -> Client:
        """A client that calls as `AGGREGATOR`."""
        return self._own.on_behalf_of(AGGREGATOR)

    async def look_up(
        self, reference: APIServiceReference
    ) -> tuple[services_pb2.Service, services_pb2.Endpoints | None]:
        """Return the Service and its Endpoints, if it has any. Raises NotFoundError if there is no such
        Service."""
        client = self.client
        service = await client.get(services_pb2.Service, reference.name, reference.namespace)
        endpoints, _ = await client.look_up(services_pb2.Endpoints, reference.name, reference.namespace)
        return service, endpoints

    @asynccontextmanager
    async def open(self, service: APIService, endpoint: Endpoint) -> AsyncIterator[Exchange]:
        """Yield a connection for one request, to a server whose certificate is checked as the APIService
        says."""
        spec = service.spec
        name = server_name(spec.service.namespace, spec.service.name)
        async with AsyncExitStack() as stack:

            async def attempt(context: ssl.SSLContext) -> TlsStream:
                # `tls.connect` may make a second attempt. The connection of the first is closed before that,
                # because some servers serve nobody else while it is open.
                await stack.aclose()
                return await TlsStream(await self._connect(endpoint, stack), context, name).handshake()

            try:
                async with time_limit(_CONNECT_SECONDS):
                    credential = await self.credential()
                    verify = not spec.insecure_skip_tls_verify
                    tls = await asyncio.to_thread(_tls_client, spec.ca_bundle, verify, credential)
                    secured = await tls.connect(attempt, now=self._own.clock.wall())
            except TimeoutError:
                raise UnavailableError(f"no connection within {_CONNECT_SECONDS:g} s") from None
            yield Exchange(secured)

    async def _connect(self, endpoint: Endpoint, stack: AsyncExitStack) -> ByteStream:
        # An endpoint without a pod is a plain address. A pod is reached through the apiservers instead.
        if not endpoint.pod:
            return stack.enter_context(closing(await SocketConnection.open(endpoint.ip, endpoint.port)))
        return await stack.enter_async_context(
            connect(self.client, endpoint.namespace, endpoint.pod, endpoint.port)
        )

    async def credential(self) -> tuple[bytes, bytes]:
        """Return the front proxy's certificate and its key, which never leaves this process."""
        async with self._renewal:
            if self._own.clock.monotonic() >= self._renew_at:
                key, request = make_csr(FRONT_PROXY_NAME)
                issued = await self._own.access.issue_front_proxy_certificate(request)
                self._credential = (issued.certificate_pem, key)
                self._renew_at = self._own.clock.monotonic() + _RENEW_SECONDS
            return self._credential


@lru_cache(maxsize=64)
def _tls_client(ca_bundle: bytes, verify: bool, credential: tuple[bytes, bytes]) -> TlsClient:
    return TlsClient(ca_bundle, verify=verify, credential=credential)
