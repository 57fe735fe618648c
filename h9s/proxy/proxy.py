"""The proxy of one machine: watches Services and their endpoints, applies changes, and reports its
progress."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable, Iterable
from typing import NoReturn

from h9s._pb import core_pb2, network_pb2, services_pb2
from h9s.client import Client
from h9s.client.caches.shared_informers import CheckpointFile, SharedInformers
from h9s.clock import Clock
from h9s.concurrency.time_limit import is_set_within
from h9s.proxy import metrics
from h9s.proxy.backend import Backend, BackendError
from h9s.proxy.health_checks import HealthChecks
from h9s.proxy.policy.enforcement import ENFORCING_MODE
from h9s.proxy.service_rules import Changes, Machine, ServiceKey
from h9s.proxy.state import ProxyState

logger = logging.getLogger(__name__)

#: The kinds that a proxy watches.
_CLASSES = (
    services_pb2.Service,
    services_pb2.EndpointSlice,
    core_pb2.Node,
    network_pb2.ClusterNetwork,
)
_RETRY_SECONDS = 1.0


class Proxy:
    """The proxy of one machine. Others may add handlers to `informers` before `run`."""

    def __init__(
        self,
        client: Client,
        *,
        name: str,
        nodes: Iterable[str],
        open_backend: Callable[[Machine], Awaitable[Backend]],
        checkpoint: CheckpointFile | None,
        clock: Clock,
    ) -> None:
        """Prepare the proxy for the `nodes` on this machine.

        `name` identifies it in its reports. `open_backend` is called once the cluster's addresses are known.
        """
        self.informers = SharedInformers(client, _CLASSES, checkpoint=checkpoint)
        self._checkpoint = checkpoint
        self._clock = clock
        self._reporter = client.proxies.reporter(name)
        self._open_backend = open_backend

        self._state = ProxyState(nodes, clock)
        self._health_checks = HealthChecks()
        #: For the metrics: the numbers of frontends and endpoints of each Service.
        self._counts: dict[ServiceKey, tuple[int, int]] = {}
        self._node_addresses: frozenset[str] = frozenset()
        self._changed = asyncio.Event()
        self._network_known = asyncio.Event()
        #: Set when all objects are known, from the checkpoint or from the apiservers.
        self.ready = asyncio.Event()

    async def run(self) -> NoReturn:
        """Run until cancelled. Raises errors that a retry would not fix."""
        informers = self.informers
        informers.of(services_pb2.Service).add_handler(self._handler(self._state.service_changed))
        informers.of(services_pb2.EndpointSlice).add_handler(self._handler(self._state.slice_changed))
        informers.of(core_pb2.Node).add_handler(self._handler(self._state.node_changed))
        informers.of(network_pb2.ClusterNetwork).add_handler(self._handler(self._state.network_changed))
        if self._checkpoint is not None:
            stored = await asyncio.to_thread(self._checkpoint.load) or []
            informers.restore(stored)
            if self._network_known.is_set():
                logger.info("starting with %d objects from the checkpoint", len(stored))
                self.ready.set()
        async with asyncio.TaskGroup() as group:
            group.create_task(informers.run(), name="informers")
            group.create_task(self._await_sync(), name="first-sync")
            group.create_task(self._forward(), name="changes")
        raise AssertionError("these tasks do not end")

    async def _await_sync(self) -> None:
        await self.informers.synced.wait()
        # The control plane's leader creates the ClusterNetwork, perhaps only now.
        await self._network_known.wait()
        self.ready.set()
        self._changed.set()

    def _handler(self, update_state: Callable[..., None]) -> Callable[..., None]:
        def on_change(old: object, new: object) -> None:
            update_state(old, new)
            self._changed.set()
            self.informers.save_soon()
            if len(self.informers.of(network_pb2.ClusterNetwork)):
                self._network_known.set()

        return on_change

    async def _forward(self) -> NoReturn:
        """Open the backend once all objects are known, and then keep it up to date."""
        await self.ready.wait()
        revision = self._revision()
        changes = self._state.take_changes()
        backend = await self._open_backend(changes.machine or Machine())
        logger.info("forwarding services with %s", backend.mode)
        self._reporter.set_ignores_policies(backend.mode != ENFORCING_MODE)
        try:
            async with asyncio.TaskGroup() as group:
                group.create_task(backend.run(), name="backend")
                group.create_task(self._health_checks.run(), name="health-checks")
                await self._apply(backend, changes)
                self._report(revision)
                group.create_task(self._reporter.run(), name="reports")
                group.create_task(self._apply_changes(backend), name="sync")
        finally:
            self._health_checks.close()
            await backend.close()
        raise AssertionError("these tasks do not end")

    async def _apply_changes(self, backend: Backend) -> NoReturn:
        while True:
            await is_set_within(self._changed, self._state.seconds_to_next_change())
            self._changed.clear()
            revision = self._revision()
            changes = self._state.take_changes()
            if changes:
                await self._apply(backend, changes)
            self._report(revision)

    async def _apply(self, backend: Backend, changes: Changes) -> None:
        """Apply changes, with as many retries as it takes; a retry includes newer changes."""
        started = self._clock.monotonic()
        while True:
            try:
                await backend.apply(changes)
                break
            except BackendError as error:
                metrics.SYNC_FAILURES.inc()
                logger.error("cannot update %d services yet: %s", len(changes.services), error.message)
                await asyncio.sleep(_RETRY_SECONDS)
                later = self._state.take_changes()
                changes = Changes(changes.services | later.services, later.machine or changes.machine)
        self._count(changes)
        checks = {service: rules.health_check for service, rules in changes.services.items()}
        if changes.machine is not None:
            self._node_addresses = changes.machine.node_addresses
        await self._health_checks.update(checks, self._node_addresses)
        metrics.SYNC_SECONDS.observe(self._clock.monotonic() - started)

    def _revision(self) -> int:
        """Return the revision up to which the state has all changes of EndpointSlices.

        It is 0 while the state comes from the checkpoint, which does not know of pods that are stopping
        now.
        """
        return self.informers.of(services_pb2.EndpointSlice).revision if self.informers.has_synced else 0

    def _report(self, revision: int) -> None:
        """Report that all changes up to `revision` are applied. Changes that have arrived since are not
        covered.
        """
        if revision:
            self._reporter.applied(revision)
            metrics.APPLIED_REVISION.set(revision)

    def _count(self, changes: Changes) -> None:
        metrics.CHANGED_SERVICES.inc(len(changes.services))
        for service, rules in changes.services.items():
            ports = {each.port_name: each.internal.endpoints for each in rules.frontends}
            self._counts[service] = len(rules.frontends), sum(len(addresses) for addresses in ports.values())
            if not rules.frontends:
                del self._counts[service]
        metrics.SERVICES.set(len(self._counts))
        metrics.FRONTENDS.set(sum(frontends for frontends, _ in self._counts.values()))
        metrics.ENDPOINTS.set(sum(endpoints for _, endpoints in self._counts.values()))
