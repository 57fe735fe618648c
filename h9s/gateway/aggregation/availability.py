"""Asks the Service of an APIService what it serves, and keeps the condition Available."""

from __future__ import annotations

import asyncio
import copy
import logging
import math
from collections.abc import Sequence
from contextlib import suppress

import h11
from google.protobuf.timestamp_pb2 import Timestamp
from multidict import CIMultiDict

from h9s._pb.access_pb2 import UserInfo
from h9s._pb.extensions_pb2 import APIService
from h9s._pb.meta_pb2 import Condition
from h9s.api import conditions
from h9s.client.http.endpoints import Endpoint, ready_endpoints
from h9s.concurrency.time_limit import is_set_within, time_limit
from h9s.errors import ConflictError, H9sError, NotFoundError, UnavailableError
from h9s.gateway.aggregation.answers import openapi_hash_in, resources_in
from h9s.gateway.aggregation.connections import Connections
from h9s.gateway.aggregation.forwarding import name_user
from h9s.gateway.discovery.groups import Document, RemoteVersion
from h9s.gateway.discovery.openapi import V3
from h9s.gateway.negotiation import JSON
from h9s.gateway.streams.byte_streams import running
from h9s.gateway.streams.proxy.relay import request_head

logger = logging.getLogger(__name__)

_AVAILABLE = "Available"
#: The user in whose name the checks are sent, as in Kubernetes.
_USER = UserInfo(username="system:kube-aggregator", groups=["system:masters"])
#: The interval between two checks while the Service is available.
_AVAILABLE_SECONDS = 10.0
#: The interval between two checks while it is not.
_UNAVAILABLE_SECONDS = 2.0
#: The interval between two reads of the OpenAPI index, as in Kubernetes.
_OPENAPI_SECONDS = 60.0
_ANSWER_SECONDS = 5.0
#: So many endpoints are asked at once. One good answer is enough.
_ENDPOINTS = 3
#: The size limit of an answer. It is high, because an adapter for custom metrics lists each metric.
_MAX_BYTES = 8 * 1024 * 1024


class Availability:
    """The result of the checks of one APIService, for as long as it leads to the same server."""

    def __init__(self, service: APIService, connections: Connections) -> None:
        #: The APIService as it was seen last.
        self.service = service
        self._failure = ""
        #: Set when this gateway or another one has checked the Service.
        self._is_checked = asyncio.Event()
        if _is_available(service):
            self._is_checked.set()
        self._connections = connections
        #: What the Service serves. This and `_openapi_hash` are explained in `RemoteVersion`.
        self._resources: list[Document] | None = None
        #: The answer that `_resources` are from.
        self._listed = b""
        self._openapi_hash: str | None = None
        #: When to read the OpenAPI index next, by the monotonic clock.
        self._openapi_due_at = -math.inf

    @property
    def is_remote(self) -> bool:
        """Whether the APIService names a Service. Otherwise h9s serves the version itself."""
        return self.service.spec.HasField("service")

    @property
    def version(self) -> RemoteVersion:
        """The version that the APIService serves, as discovery shows it."""
        spec = self.service.spec
        return RemoteVersion(
            spec.group,
            spec.version,
            spec.group_priority_minimum,
            spec.version_priority,
            self._resources,
            self._openapi_hash,
        )

    async def failure(self) -> str:
        """Return why the Service is not available, or "" if it is or may be.

        This waits for the first check to end. A server that is just starting may fail that check and yet
        answer a request a moment later. Without the wait, that request would succeed, and the next one would
        be refused because of the older failure.
        """
        if not self._is_checked.is_set():
            await is_set_within(self._is_checked, _ANSWER_SECONDS)
        return self._failure

    def is_about(self, service: APIService) -> bool:
        """Return whether the checks so far hold for this later state of the APIService."""
        return all(
            getattr(self.service.spec, name) == getattr(service.spec, name)
            for name in ("service", "ca_bundle", "insecure_skip_tls_verify")
        ) and (self.service.metadata.uid == service.metadata.uid)

    def follow(self, service: APIService) -> None:
        """Take a later state of the APIService, for which `is_about` must hold."""
        if _is_available(service) and not _is_available(self.service):
            # Another gateway has reached the Service, and clients that waited for that come at once.
            self._failure = ""
            self._is_checked.set()
        self.service = service

    async def run(self) -> None:
        """Check the Service periodically, until cancelled.

        Every gateway runs its own checks, and writes the condition only if its result differs.
        """
        while True:
            is_available, was_available = False, _is_available(self.service)
            try:
                reason, message = await self._check()
                is_available = reason in ("Passed", "Local")
                if not is_available and not was_available and _is_available(self.service):
                    # Another gateway has reached the Service meanwhile, so this failure may be out of date.
                    continue
                self._failure = "" if is_available else message
                self._is_checked.set()
                if not is_available:
                    self._resources = self._openapi_hash = None
                await self._report(
                    Condition(type=_AVAILABLE, status=str(is_available), reason=reason, message=message)
                )
            except H9sError as error:
                # The apiservers do not answer, which says nothing about the Service.
                self._failure = ""
                self._is_checked.set()
                logger.info("cannot check the APIService %s: %s", self.service.metadata.name, error.message)
            await asyncio.sleep(_AVAILABLE_SECONDS if is_available else _UNAVAILABLE_SECONDS)

    async def _check(self) -> tuple[str, str]:
        """Return the reason and the message of the condition. Raises H9sError if the apiservers fail."""
        if not self.is_remote:
            return "Local", "Local APIServices are always available"
        reference = self.service.spec.service
        try:
            service, endpoints = await self._connections.look_up(reference)
        except NotFoundError:
            return "ServiceNotFound", f'service/{reference.name} in "{reference.namespace}" is not present'
        try:
            ready = ready_endpoints(service, endpoints, reference.port)
        except UnavailableError as error:
            return "MissingEndpoints", error.message
        # The connections below need a client certificate, which the apiservers issue. Get it before the
        # `try`, so that their failure is not reported as a failure of the Service.
        await self._connections.credential()
        try:
            endpoint, body = await self._discover(ready)
            if self._resources is None or body != self._listed:
                self._resources = await asyncio.to_thread(resources_in, body)
                self._listed = body
                self._openapi_due_at = -math.inf
        except H9sError as error:
            return "FailedDiscoveryCheck", f"failing or missing response: {error.message}"
        await self._read_openapi(endpoint)
        return "Passed", "all checks passed"

    async def _discover(self, ready: Sequence[Endpoint]) -> tuple[Endpoint, bytes]:
        """Return the first endpoint that sends its list of resources, and that list."""
        spec = self.service.spec

        async def ask(endpoint: Endpoint) -> tuple[Endpoint, bytes]:
            status, body = await self._get(endpoint, f"/apis/{spec.group}/{spec.version}")
            if not 200 <= status < 300:
                raise UnavailableError(f"discovery was answered with the status {status}")
            return endpoint, body

        # If all endpoints fail, the first one's error goes into the condition. Sorting keeps that message the
        # same from check to check, so that the condition is not written again.
        chosen = sorted(self._connections.client.rng.sample(ready, min(len(ready), _ENDPOINTS)))
        async with running(*map(ask, chosen)) as tasks:
            for finished in asyncio.as_completed(tasks):
                with suppress(H9sError):
                    return await finished
            # All have failed, so this raises.
            return tasks[0].result()

    async def _read_openapi(self, endpoint: Endpoint) -> None:
        """Read the hash of the Service's OpenAPI document, if that is due. After a failure, the Service stays
        available with the hash that it had."""
        spec, now = self.service.spec, self._connections.client.clock.monotonic()
        if now < self._openapi_due_at:
            return
        try:
            status, body = await self._get(endpoint, V3)
            if status == 200:
                version = f"{spec.group}/{spec.version}"
                self._openapi_hash = await asyncio.to_thread(openapi_hash_in, body, version)
            elif status == 404:
                self._openapi_hash = None
            else:
                raise UnavailableError(f"{V3} was answered with the status {status}")
        except H9sError as error:
            logger.info("cannot read the OpenAPI of %s: %s", self.service.metadata.name, error.message)
        else:
            self._openapi_due_at = now + _OPENAPI_SECONDS

    async def _get(self, endpoint: Endpoint, path: str) -> tuple[int, bytes]:
        """Send a GET to the endpoint, and return the status and the body of the answer."""
        headers = CIMultiDict(Accept=JSON, Connection="close")
        name_user(headers, self.service, _USER)
        try:
            async with (
                time_limit(_ANSWER_SECONDS),
                self._connections.open(self.service, endpoint) as exchange,
            ):
                await exchange.send(request_head("GET", path, headers), h11.EndOfMessage())
                status = (await exchange.read_head()).status_code
                body = await exchange.read_all(_MAX_BYTES)
        except TimeoutError:
            raise UnavailableError(f"no answer within {_ANSWER_SECONDS:g} s") from None
        if len(body) > _MAX_BYTES:
            raise UnavailableError(f"the answer has more than {_MAX_BYTES} bytes")
        return status, body

    async def _report(self, condition: Condition) -> None:
        changed, client = copy.deepcopy(self.service), self._connections.client
        now = Timestamp(seconds=int(client.clock.wall()))
        if conditions.set_condition(changed.status.conditions, condition, now):
            try:
                await client.update_status(changed)
            except (ConflictError, NotFoundError) as error:
                logger.debug("the APIService has changed during its check: %s", error.message)


def _is_available(service: APIService) -> bool:
    return conditions.is_true(service.status.conditions, _AVAILABLE)
