"""The readiness of this replica: for HTTP, gRPC's health service, and the metrics.

A replica is not ready either if a cluster that was restored from a backup has replaced its own. `Succession`
finds that out, from the machines that have moved to the restored cluster.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import NoReturn

from grpc_health.v1 import health, health_pb2

from h9s.apiserver.succession import Succession
from h9s.concurrency.periods import sleep_until_next
from h9s.errors import H9sError, UnavailableError
from h9s.raft.metrics import show_status
from h9s.store.protocol import Leadership, Store

#: How often gRPC's health and the metrics are updated, in seconds.
_INTERVAL = 1.0
#: How often they are updated while this replica cannot serve.
_RETRY_INTERVAL = 0.5
#: How long a majority may take to answer.
_TIMEOUT = 2.0


class Health:
    """The health of one replica."""

    def __init__(self, services: Sequence[str]) -> None:
        """Prepare to report the health of `services`, which are given by their full names."""
        self.servicer = health.aio.HealthServicer()
        # In gRPC's health service, "" stands for the server as a whole.
        self._services = ("", *services)
        self._store: Store | None = None
        self._succession: Succession | None = None

    async def check(self) -> None:
        """Raise UnavailableError unless this replica can serve a linearizable read."""
        store, succession = self._store, self._succession
        if store is None:
            raise UnavailableError("the replica is starting")
        if succession:
            succession.require_in_use()
        if not store.leadership().leader_id:
            raise UnavailableError("there is no leader")
        try:
            await store.read_barrier(timeout=_TIMEOUT)
        except H9sError as error:
            raise UnavailableError(f"no majority answers: {error.message}") from error
        # The replica does not know yet whether a restored cluster has replaced its own.
        if succession and succession.is_looking:
            raise UnavailableError("the replica is starting")

    async def run(self, store: Store, succession: Succession | None = None) -> NoReturn:
        """Update gRPC's health and the metrics, until cancelled.

        A replica that serves asks a majority again only after a change of the leadership. That is enough,
        because a replica without a majority soon has no leader.
        """
        self._store, self._succession = store, succession
        # The leadership at the last successful check, or None while this replica cannot serve.
        serves_under: Leadership | None = None
        while True:
            show_status(store.status())
            leadership = store.leadership()
            if serves_under != leadership or (succession and succession.moved()):
                try:
                    await self.check()
                    serves_under, status = leadership, health_pb2.HealthCheckResponse.SERVING
                except UnavailableError:
                    serves_under, status = None, health_pb2.HealthCheckResponse.NOT_SERVING
                for service in self._services:
                    await self.servicer.set(service, status)
            await sleep_until_next(_INTERVAL if serves_under else _RETRY_INTERVAL)
