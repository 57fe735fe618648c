"""Forwards with nftables rules in the kernel. If another program changes the table, it is restored.

conntrack handles open connections: they are not affected by changes. The rules stay when this process
ends.

The client tunnel carries traffic to other machines for the Services that keep their clients' addresses.
`Machine.client_paths` describes it, and is None if there is no such Service.

`ManagedTable.ask` runs a function in the thread for blocking calls to the kernel, in order with the table's
changes. The function gets an `Nftables`, which most functions here do not need.
"""

from __future__ import annotations

import asyncio
import logging
from contextlib import closing
from functools import partial
from pathlib import Path
from typing import Any, NoReturn

from h9s.concurrency.time_limit import is_set_within
from h9s.network.conntrack import Conntrack
from h9s.network.links import LinkError
from h9s.network.managed_table import ManagedTable
from h9s.network.netlink_watch import NetlinkWatch, WatchFilter
from h9s.network.nftables import Nftables, NftablesError
from h9s.network.nftables_batch import Batch
from h9s.network.service_route import PROTOCOL, ensure_route, remove_route
from h9s.network.table_replacement import FAMILY, removal
from h9s.proxy import metrics
from h9s.proxy.backend import BackendError, Warn
from h9s.proxy.nftables import client_tunnel
from h9s.proxy.nftables.conntrack_cleanup import (
    StaleFlows,
    delete_stale_flows,
    delete_unanswered,
    find_stale_flows,
    unanswered_connections,
)
from h9s.proxy.nftables.desired_table import AffinityMap, DesiredTable
from h9s.proxy.nftables.table import LOOPBACK_FILTER, SERVICE_RANGES, base, needs_loopback_filter
from h9s.proxy.service_rules import Changes, Machine

logger = logging.getLogger(__name__)

_TABLE_PREFIX = "h9s-services-"
#: An endpoint on a working machine answers a new connection within this time.
_HANDSHAKE_SECONDS = 0.5
_RETRY_SECONDS = 10.0
#: The setting that lets the kernel route packets with loopback addresses.
_ROUTE_LOOPBACK = Path("/proc/sys/net/ipv4/conf/all/route_localnet")


def table_name(cluster: str) -> str:
    """Return the name of the table of the cluster with this label."""
    return f"{_TABLE_PREFIX}{cluster[:8]}"


def clean_up(table: str) -> None:
    """Remove the table, the client tunnel and the route for the Services.

    Raises NftablesError, LinkError, OSError.
    """
    client_tunnel.reconcile(table, Machine())
    with closing(Nftables()) as nftables:
        for service_range in _service_ranges(nftables, table):
            remove_route(service_range)
        others = [name for name in _tables(nftables) if name != table]
        if _filters_loopback(nftables, table) and not any(
            _filters_loopback(nftables, name) for name in others
        ):
            # Without the loopback filter, other hosts on the link could reach programs that listen only on
            # loopback.
            _ROUTE_LOOPBACK.write_text("0\n")
        nftables.run(removal(table))


def _tables(nftables: Nftables) -> list[str]:
    """Return the tables of all clusters on this machine."""
    listed = nftables.list_json(f"list tables {FAMILY}")
    names = [str(each["table"]["name"]) for each in listed if "table" in each]
    return [name for name in names if name.startswith(_TABLE_PREFIX)]


def _filters_loopback(nftables: Nftables, table: str) -> bool:
    try:
        listed = nftables.list_json(f"list chain {FAMILY} {table} {LOOPBACK_FILTER}")
    except NftablesError:
        # The table does not exist.
        return False
    return any("rule" in each for each in listed)


def _service_ranges(nftables: Nftables, table: str) -> list[str]:
    try:
        listed = nftables.list_json(f"list set {FAMILY} {table} {SERVICE_RANGES}")
    except NftablesError:
        # The table does not exist.
        return []
    elements: list[Any] = next((each["set"].get("elem", []) for each in listed if "set" in each), [])
    return [f"{each['prefix']['addr']}/{each['prefix']['len']}" for each in elements]


def _prepare(machine: Machine) -> None:
    """Make the kernel route packets to Services. A failure is only logged: pods do not need this."""
    try:
        if machine.service_range:
            source = min(machine.node_addresses - machine.external_addresses, default="")
            ensure_route(machine.service_range, "" if needs_loopback_filter(machine) else source)
        if needs_loopback_filter(machine):
            _ROUTE_LOOPBACK.write_text("1\n")
    except OSError as error:
        logger.warning("programs of this machine may not reach services: %s", error)


class NftablesBackend:
    """A Backend with rules in the kernel.

    It needs root, and uses the network namespace of the thread that creates it.
    """

    mode = "nftables"

    def __init__(self, table: str, warn: Warn = lambda _service, _text: None) -> None:
        """Open the sockets. Raises NftablesError or OSError if this machine does not support the rules."""
        self._desired = DesiredTable(table)
        self._warn = warn
        self._applying = asyncio.Lock()
        #: The routes and devices whose changes wake `_keep_route`.
        self._watched = WatchFilter(PROTOCOL)
        self._routes_changed = asyncio.Event()
        #: The machine for which the client tunnel was last made; None at first, and after a failure.
        self._tunnel_for: Machine | None = None
        _check(table)
        self._conntrack = Conntrack()
        #: The session affinity in the kernel when it was last read, by the name of the map.
        self._affinities: dict[str, AffinityMap] = {}
        self._managed_table = ManagedTable(
            table,
            lambda: self._desired.full_ruleset(self._affinities),
            survey=self._read_affinities,
            on_made=metrics.RESTORES.inc,
        )
        #: Flows to clean up once the table is updated.
        self._stale: list[StaleFlows] = []
        #: The same flows, queued for `_redirect_unanswered`, which handles the TCP connections among them.
        self._opening: asyncio.Queue[list[StaleFlows]] = asyncio.Queue()

    @property
    def restores(self) -> int:
        """How often the complete table was written."""
        return self._managed_table.restores

    async def apply(self, changes: Changes) -> None:
        async with self._applying:
            await self._apply(changes)

    async def _apply(self, changes: Changes) -> None:
        self._stale += find_stale_flows(self._desired.rules, changes)
        existing = {service for service, _ in changes.services.items() if service in self._desired.rules}
        old_affinities = self._desired.affinity_endpoints(existing)
        if changes.machine is not None:
            machine = changes.machine
            await self._managed_table.ask(lambda _: _prepare(machine))
            if machine.client_paths is None:
                # The tunnel is no longer needed. Remove it before its rules, because it may exist only while
                # the table protects it.
                await self._update_tunnel(machine)
        try:
            await self._managed_table.change(partial(self._take, changes))
        except NftablesError as error:
            raise BackendError(f"cannot write table {self._managed_table.table}: {error.message}") from error
        if self._tunnel_for != self._desired.machine:
            await self._update_tunnel(self._desired.machine)
        if self._tunnel_for is None:
            # The tunnel's update has failed, and `_keep_route` retries it.
            self._routes_changed.set()
        for service, rules in changes.services.items():
            if rules.client_warning:
                self._warn(service, rules.client_warning)
        stale, self._stale = self._stale, []
        await self._forget_removed_endpoints(stale, old_affinities, existing)
        if stale:
            self._opening.put_nowait(stale)

    def _take(self, changes: Changes) -> str | Batch | None:
        """Add the changes to the desired table, and return the transaction.

        Returns None, which has the whole table written, if the client paths have changed. That happens
        only as seldom as nodes change.
        """
        paths = self._desired.machine.client_paths
        transaction = self._desired.update(changes)
        return transaction.change if paths == self._desired.machine.client_paths else None

    async def _update_tunnel(self, machine: Machine) -> None:
        """Bring the client tunnel up to date.

        A failure is only reported, because the other Services must not wait for it.
        """
        try:
            devices = await self._managed_table.ask(
                lambda _: client_tunnel.reconcile(self._managed_table.table, machine)
            )
        except (LinkError, OSError) as error:
            self._tunnel_for = None
            logger.warning("cannot update the client tunnel: %s", error)
            for service, rules in self._desired.rules.items():
                if rules.keeps_client_address:
                    self._warn(service, f"clients are not forwarded from or to other machines: {error}")
        else:
            self._tunnel_for = machine
            self._watched.links = self._watched.static_neighbours = devices

    async def run(self) -> NoReturn:
        async with asyncio.TaskGroup() as group:
            group.create_task(self._managed_table.run(), name="restore the table")
            group.create_task(self._redirect_unanswered(), name="unanswered connections")
            group.create_task(self._keep_route(), name="route to Services")
        raise AssertionError("the table is kept until this is cancelled")

    async def _keep_route(self) -> NoReturn:
        """Restore the route for the Services and the client tunnel whenever they are changed, until
        cancelled.

        The kernel removes the route when the machine loses the route's source address, and a DHCP client may
        remove that address for a moment. Network managers remove routing rules that they do not know.
        """
        changed = self._routes_changed
        with closing(await self._managed_table.ask(lambda _: NetlinkWatch(self._watched))) as watch:
            watch.start(changed.set)
            while True:
                if self._tunnel_for:
                    await changed.wait()
                else:
                    # The last update of the tunnel may have failed, so it is retried.
                    await is_set_within(changed, _RETRY_SECONDS)
                changed.clear()
                await self._managed_table.ask(lambda _: _prepare(self._desired.machine))
                async with self._applying:
                    if self._desired.machine.client_paths is not None:
                        await self._update_tunnel(self._desired.machine)

    async def _redirect_unanswered(self) -> NoReturn:
        """After endpoints are removed, let the TCP connections that they have not answered go to other
        endpoints.
        """
        while True:
            stale = await self._opening.get()
            while not self._opening.empty():
                stale = stale + self._opening.get_nowait()
            try:
                await self._redirect(stale)
            except OSError as error:
                logger.warning("some new connections may wait for a removed endpoint: %s", error)

    async def _redirect(self, stale: list[StaleFlows]) -> None:
        conntrack, machine = self._conntrack, self._desired.machine
        if found := await self._managed_table.ask(
            lambda _: unanswered_connections(conntrack, stale, machine)
        ):
            # An endpoint that still works gets time to answer, and then keeps its connection.
            await asyncio.sleep(_HANDSHAKE_SECONDS)
            await self._managed_table.ask(lambda _: delete_unanswered(conntrack, found))

    async def close(self) -> None:
        await self._managed_table.close()
        self._conntrack.close()

    def _read_affinities(self, nftables: Nftables) -> None:
        """Read the session affinity maps from the kernel."""
        self._affinities = {}
        for name in self._desired.affinity_endpoints():
            try:
                self._affinities[name] = self._elements(name, nftables)
            except NftablesError:
                # The map does not exist yet.
                continue

    def _elements(self, name: str, nftables: Nftables) -> AffinityMap:
        """Read one session affinity map from the kernel: the endpoint and the remaining seconds of each
        client."""
        listed = nftables.list_json(f"list map {FAMILY} {self._managed_table.table} {name}")
        elements: list[Any] = next((each["map"].get("elem", []) for each in listed if "map" in each), [])
        return {
            key["elem"]["val"]: (" . ".join(str(part) for part in endpoint["concat"]), key["elem"]["expires"])
            for key, endpoint in elements
        }

    async def _forget_removed_endpoints(
        self, stale: list[StaleFlows], old_affinities: dict[str, set[str]], services: set[tuple[str, str]]
    ) -> None:
        """Delete UDP flows and session affinity to removed endpoints.

        A failure is only logged: it delays the affected clients, but must not prevent further changes.
        """
        new_affinities = self._desired.affinity_endpoints(services)
        shrunk = {
            name: new_affinities[name]
            for name, endpoints in old_affinities.items()
            if name in new_affinities and endpoints - new_affinities[name]
        }
        try:
            if stale:
                machine = self._desired.machine
                await self._managed_table.ask(lambda _: delete_stale_flows(self._conntrack, stale, machine))
            for name, endpoints in shrunk.items():
                await self._managed_table.ask(partial(self._delete_affinity, name, endpoints))
        except (OSError, NftablesError) as error:
            logger.warning("some clients may use removed endpoints for a while: %s", error)

    def _delete_affinity(self, name: str, endpoints: set[str], nftables: Nftables) -> None:
        gone = [client for client, (to, _) in self._elements(name, nftables).items() if to not in endpoints]
        if gone:
            nftables.run(
                f"delete element {FAMILY} {self._managed_table.table} {name} {{ {', '.join(gone)} }}\n"
            )


def _check(table: str) -> None:
    """Check now, and not at the first change, that the kernel supports everything. Raises NftablesError."""
    with closing(Nftables()) as nftables:
        nftables.check(removal(table) + base(table))
