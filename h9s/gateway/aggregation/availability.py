"""Checks whether the Service of an APIService answers, and keeps its condition Available."""

from __future__ import annotations

import asyncio
import copy
import logging
from typing import Any

import h11
import orjson
from google.protobuf.timestamp_pb2 import Timestamp
from multidict import CIMultiDict

from h9s._pb.access_pb2 import UserInfo
from h9s._pb.extensions_pb2 import APIService
from h9s._pb.meta_pb2 import Condition
from h9s.api import conditions
from h9s.client.http.endpoints import Endpoint
from h9s.errors import ConflictError, H9sError, NotFoundError, RefusedError, UnavailableError
from h9s.gateway.aggregation.connections import Connections
from h9s.gateway.aggregation.forwarding import name_user
from h9s.gateway.discovery.groups import RemoteVersion
from h9s.gateway.negotiation import JSON
from h9s.gateway.streams.proxy.relay import request_head
from h9s.time_limit import time_limit

logger = logging.getLogger(__name__)

_Resources = list[dict[str, Any]]

#: As in Kubernetes.
_USER = UserInfo(username="system:kube-aggregator", groups=["system:masters"])
#: Between two checks, while the Service is available and while it is not.
_AVAILABLE_SECONDS, _UNAVAILABLE_SECONDS = 10.0, 2.0
_ANSWER_SECONDS = 5.0
_MAX_BYTES = 1024 * 1024
#: The fields of an APIResource, with their types.
_REQUIRED = {"name": str, "kind": str, "namespaced": bool}
_OPTIONAL = {
    "singularName": str,
    "group": str,
    "version": str,
    "verbs": list,
    "shortNames": list,
    "categories": list,
}


class Availability:
    """Of one APIService, for as long as it leads to the same server."""

    def __init__(self, service: APIService, connections: Connections) -> None:
        #: As it was seen last.
        self.service = service
        self._connections = connections
        self._resources: _Resources | None = None

    @property
    def is_remote(self) -> bool:
        """Whether it names a Service. Otherwise h9s serves the version itself."""
        return self.service.spec.HasField("service")

    @property
    def version(self) -> RemoteVersion:
        """For discovery."""
        spec = self.service.spec
        return RemoteVersion(
            spec.group, spec.version, spec.group_priority_minimum, spec.version_priority, self._resources
        )

    def is_about(self, service: APIService) -> bool:
        """Whether the checks so far hold for this later state of the APIService."""
        return all(
            getattr(self.service.spec, name) == getattr(service.spec, name)
            for name in ("service", "ca_bundle", "insecure_skip_tls_verify")
        ) and (self.service.metadata.uid == service.metadata.uid)

    async def run(self) -> None:
        """Check periodically, until cancelled. Every gateway does, and writes only what differs."""
        while True:
            is_available = False
            try:
                reason, message = await self._check()
                is_available = reason in ("Passed", "Local")
                await self._report(
                    Condition(type="Available", status=str(is_available), reason=reason, message=message)
                )
            except H9sError as error:
                # The apiservers do not answer, which says nothing about the Service.
                logger.info("cannot check the APIService %s: %s", self.service.metadata.name, error.message)
            await asyncio.sleep(_AVAILABLE_SECONDS if is_available else _UNAVAILABLE_SECONDS)

    async def _check(self) -> tuple[str, str]:
        """The reason and the message of the condition."""
        if not self.is_remote:
            return "Local", "Local APIServices are always available"
        reference = self.service.spec.service
        try:
            endpoints = await self._connections.endpoints(reference)
        except NotFoundError:
            self._resources = None
            return "ServiceNotFound", f'service/{reference.name} in "{reference.namespace}" is not present'
        except UnavailableError as error:
            self._resources = None
            return "MissingEndpoints", error.message
        try:
            self._resources = await self._discover(self._connections.client.rng.choice(endpoints))
        except (NotFoundError, RefusedError, UnavailableError) as error:
            self._resources = None
            return "FailedDiscoveryCheck", f"failing or missing response: {error.message}"
        return "Passed", "all checks passed"

    async def _discover(self, endpoint: Endpoint) -> _Resources:
        spec = self.service.spec
        headers = CIMultiDict(Accept=JSON, Connection="close")
        name_user(headers, self.service, _USER)
        body = bytearray()
        try:
            async with (
                time_limit(_ANSWER_SECONDS),
                self._connections.open(self.service, endpoint) as exchange,
            ):
                head = request_head("GET", f"/apis/{spec.group}/{spec.version}", headers)
                await exchange.send(head, h11.EndOfMessage())
                if not 200 <= (status := (await exchange.read_head()).status_code) < 300:
                    raise UnavailableError(f"discovery was answered with the status {status}")
                while data := await exchange.read_body():
                    body += data
                    if len(body) > _MAX_BYTES:
                        raise UnavailableError(f"the list of resources has more than {_MAX_BYTES} bytes")
        except TimeoutError:
            raise UnavailableError(f"no answer within {_ANSWER_SECONDS:g} s") from None
        return resources_in(bytes(body))

    async def _report(self, condition: Condition) -> None:
        changed, client = copy.deepcopy(self.service), self._connections.client
        now = Timestamp(seconds=int(client.clock.wall()))
        if conditions.set_condition(changed.status.conditions, condition, now):
            try:
                await client.update_status(changed)
            except (ConflictError, NotFoundError) as error:
                logger.debug("the APIService has changed during its check: %s", error.message)


def resources_in(body: bytes) -> _Resources:
    """The entries of an APIResourceList. Raises UnavailableError unless they have the right types: they
    become part of the discovery of the whole cluster, which clients could not read otherwise."""
    try:
        document = orjson.loads(body)
    except orjson.JSONDecodeError:
        raise UnavailableError("the answer to discovery is not JSON") from None
    entries = (document.get("resources") or []) if isinstance(document, dict) else None
    if not isinstance(entries, list) or not all(map(_is_resource, entries)):
        raise UnavailableError("the answer to discovery is not an APIResourceList")
    known = (*_REQUIRED, *_OPTIONAL)
    return [
        {"singularName": "", "verbs": [], **{key: each[key] for key in known if each.get(key) is not None}}
        for each in entries
    ]


def _is_resource(entry: object) -> bool:
    if not isinstance(entry, dict):
        return False
    fields = _REQUIRED | {key: cls for key, cls in _OPTIONAL.items() if entry.get(key) is not None}
    return all(isinstance(entry.get(key), cls) for key, cls in fields.items()) and all(
        isinstance(item, str) for key, cls in fields.items() if cls is list for item in entry[key]
    )
