"""API aggregation: groups and versions that an APIService sends to a Service in the cluster.

`Aggregator` follows the APIServices, and runs an `Availability` check for each. Discovery lists the resources
that the checks have found. A request for such a version is authorized by the apiservers, and then forwarded.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Iterable, Sequence
from typing import NoReturn

from aiohttp import web

from h9s._pb.access_pb2 import Delegation
from h9s._pb.extensions_pb2 import APIService
from h9s.client import Client
from h9s.client.operations import key_of
from h9s.concurrency.time_limit import is_set_within
from h9s.errors import H9sError
from h9s.gateway.aggregation.availability import Availability
from h9s.gateway.aggregation.connections import Connections
from h9s.gateway.aggregation.forwarding import forward
from h9s.gateway.authentication import has_fixed_role
from h9s.gateway.discovery.groups import RemoteVersion
from h9s.gateway.next_change import next_change

logger = logging.getLogger(__name__)

_RETRY_SECONDS = 1.0
#: How long requests wait for the APIServices after the gateway has started.
_START_SECONDS = 3.0


class Aggregator:
    """The cluster's APIServices. It knows none until `run` is started."""

    def __init__(self, client: Client) -> None:
        """Begin without APIServices. `client` has the gateway's own identity."""
        self._client = client
        self._connections = Connections(client)
        #: By name, which is VERSION.GROUP.
        self._services: dict[str, Availability] = {}
        self._checks: dict[str, asyncio.Task[None]] = {}
        #: Requests wait while this is clear, which is from the start of `run` until its first list has
        #: succeeded or failed.
        self._is_loaded = asyncio.Event()
        self._is_loaded.set()

    async def run(self) -> NoReturn:
        """Follow the APIServices and check their Services, until cancelled."""
        self._is_loaded.clear()
        async with asyncio.TaskGroup() as tasks:
            while True:
                try:
                    listed = await self._client.list(APIService)
                    self._use(listed.items, tasks)
                    self._is_loaded.set()
                    await next_change(self._client, key_of(APIService, ""), listed.revision)
                except H9sError as error:
                    self._is_loaded.set()
                    logger.debug("cannot follow the APIServices: %s", error.message)
                    await asyncio.sleep(_RETRY_SECONDS)
        raise AssertionError("the loop has no end")

    async def remote_versions(self) -> Sequence[RemoteVersion]:
        """Return the aggregated versions for discovery, as of each Service's last check. An APIService that
        names no Service is not *remote*, and is left out, because h9s serves its version itself."""
        await self._until_loaded()
        return [each.version for _, each in sorted(self._services.items()) if each.is_remote]

    async def find(self, raw_path: str) -> Availability | None:
        """Return the APIService whose Service serves this path, if there is one."""
        # The path is /apis/GROUP/VERSION/..., possibly below /openapi/v3. Missing segments become "".
        root, group, version = [*raw_path.removeprefix("/openapi/v3").split("/", 4)[1:4], "", "", ""][:3]
        if root != "apis" or "." not in group or "." in version:
            return None
        await self._until_loaded()
        found = self._services.get(f"{version}.{group}")
        return found if found is not None and found.is_remote else None

    async def serve(
        self, http: web.BaseRequest, found: Availability, delegation: Delegation
    ) -> web.StreamResponse:
        """Pass a request on, if the apiservers allow it. Raises StatusError, H9sError."""
        return await forward(
            http,
            found.service,
            self._client.delegated(delegation),
            connections=self._connections,
            is_revocable=not has_fixed_role(delegation),
            failure=await found.failure(),
        )

    def _use(self, services: Iterable[APIService], tasks: asyncio.TaskGroup) -> None:
        """Keep the checks that still apply to these APIServices, cancel the rest, and start missing ones."""
        current = {service.metadata.name: service for service in services}
        for name, known in list(self._services.items()):
            if name in current and known.is_about(current[name]):
                known.follow(current.pop(name))
            else:
                del self._services[name]
                self._checks.pop(name).cancel()
        for name, service in current.items():
            self._services[name] = Availability(service, self._connections)
            self._checks[name] = tasks.create_task(self._services[name].run(), name=f"apiservice-{name}")

    async def _until_loaded(self) -> None:
        if not self._is_loaded.is_set():
            await is_set_within(self._is_loaded, _START_SECONDS)
