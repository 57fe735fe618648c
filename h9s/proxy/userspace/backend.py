"""Listens at the Services' addresses and forwards connections in this process.

Addresses in 127.0.0.0/8 exist on every machine; others are added to the loopback device, which needs root. If
an address and port are in use, or the address cannot be added, that is logged once and retried. Endpoints see
this machine as their client.
"""

from __future__ import annotations

import asyncio
import logging
import random
from typing import NoReturn, TypeAlias

from h9s.clock import Clock
from h9s.network.local_address import ensure_local, is_local, remove_local
from h9s.proxy import metrics
from h9s.proxy.backend import Warn
from h9s.proxy.service_rules import (
    AddressKind,
    Changes,
    Frontend,
    FrontendKey,
    Machine,
    ServiceKey,
    ServiceRules,
)
from h9s.proxy.userspace.load_balancer import LoadBalancer
from h9s.proxy.userspace.tcp import TcpListener
from h9s.proxy.userspace.udp import UdpListener

logger = logging.getLogger(__name__)

Listener: TypeAlias = TcpListener | UdpListener
_RETRY_SECONDS = 1.0


class UserspaceBackend:
    """A Backend with a listener in this process for each address and port of a Service."""

    mode = "userspace"

    def __init__(
        self, *, clock: Clock, rng: random.Random, warn: Warn = lambda _service, _text: None
    ) -> None:
        self._warn = warn
        self._clock = clock
        self._rng = rng
        self._machine = Machine()
        self._rules: dict[ServiceKey, ServiceRules] = {}
        #: The Services that claim each address and port: a node port may collide with an external address.
        self._claims: dict[FrontendKey, dict[ServiceKey, Frontend]] = {}
        #: The addresses and ports that each Service claims.
        self._of_service: dict[ServiceKey, set[FrontendKey]] = {}
        #: The frontend that has won each address and port.
        self._wanted: dict[FrontendKey, Frontend] = {}
        self._listeners: dict[FrontendKey, Listener] = {}
        #: Why an address and port has no listener.
        self._errors: dict[FrontendKey, str] = {}
        #: Closed listeners that still have open connections.
        self._draining: set[Listener] = set()
        #: Addresses that this process has added to the machine.
        self._added: set[str] = set()
        self._lock = asyncio.Lock()

    async def apply(self, changes: Changes) -> None:
        """Apply the rules.

        A listener that cannot be opened is no BackendError: the other Services must not wait for it.
        """
        async with self._lock:
            affected = set(changes.services)
            if changes.machine is not None:
                self._machine = changes.machine
                affected |= set(self._rules)
            self._rules.update(changes.services)
            changed: dict[FrontendKey, None] = {}
            for service in affected:
                changed |= self._claim(service)
            for key in changed:
                await self._apply_key(key)
            await self._clean_up()

    async def run(self) -> NoReturn:
        """Keep retrying the listeners that could not be opened, and restoring addresses that were removed."""
        while True:
            await asyncio.sleep(_RETRY_SECONDS)
            async with self._lock:
                for key in list(self._errors):
                    await self._open(key)
                if self._added:
                    await asyncio.to_thread(_restore_addresses, list(self._added))
                await self._clean_up()

    async def close(self) -> None:
        """Close all connections: they go through this process."""
        for listener in (*self._listeners.values(), *self._draining):
            listener.close()
            listener.abort()
        self._listeners, self._wanted, self._draining = {}, {}, set()
        await self._clean_up()

    def _claim(self, service: ServiceKey) -> dict[FrontendKey, None]:
        """Update the claims of a Service. Returns the keys whose claims may have changed, in a dict that
        serves as an ordered set."""
        rules = self._rules[service]
        if any(each.may_hide_client_address for each in rules.frontends):
            self._warn(service, "pods see the node's address: the mode userspace hides those of clients")
        elif rules.keeps_client_address:
            self._warn(service, "clients from outside are refused: the mode userspace hides their addresses")
        if not rules.frontends:
            del self._rules[service]
        wanted = {
            key: frontend
            for frontend in rules.frontends
            # Without a listener, the kernel refuses the clients of a frontend that has no endpoints.
            if frontend.internal.endpoints or frontend.external.endpoints or frontend.holds_connections
            for key in self._keys(frontend)
        }
        before = self._of_service.pop(service, set())
        if wanted:
            self._of_service[service] = set(wanted)
        for gone in before - wanted.keys():
            del self._claims[gone][service]
            if not self._claims[gone]:
                del self._claims[gone]
        for key, frontend in wanted.items():
            self._claims.setdefault(key, {})[service] = frontend
        return dict.fromkeys([*before, *wanted])

    async def _apply_key(self, key: FrontendKey) -> None:
        claims = self._claims.get(key)
        if claims is None:
            self._wanted.pop(key, None)
            await self._close(key)
            return
        # As in nftables mode, a frontend with this address has priority over a node port.
        owner = min(claims, key=lambda service: (claims[service].kind is AddressKind.NODE_PORT, service))
        self._wanted[key] = claims[owner]
        listener = self._listeners.get(key)
        if listener is None:
            await self._open(key)
        else:
            listener.load_balancer.update(claims[owner], self._machine)
            listener.endpoints_changed()

    def _keys(self, frontend: Frontend) -> list[FrontendKey]:
        """Return the addresses and ports at which this process listens for a frontend. SCTP is not
        forwarded."""
        if frontend.key.protocol == "SCTP":
            return []
        if frontend.kind is AddressKind.NODE_PORT:
            return [frontend.key._replace(address=address) for address in self._machine.node_addresses]
        if frontend.key.address in self._machine.other_node_addresses:
            # The other node's proxy listens there.
            return []
        return [frontend.key]

    async def _open(self, key: FrontendKey) -> None:
        load_balancer = LoadBalancer(self._wanted[key], self._machine, clock=self._clock, rng=self._rng)
        listener: Listener
        if key.protocol == "UDP":
            listener = UdpListener(key, load_balancer, clock=self._clock)
        else:
            listener = TcpListener(key, load_balancer)
        try:
            await self._add_address(self._wanted[key], key.address)
            await listener.open()
        except OSError as error:
            if self._errors.get(key) != str(error):
                logger.warning("cannot listen at %s:%d (%s): %s", key.address, key.port, key.protocol, error)
            self._errors[key] = str(error)
            return
        self._errors.pop(key, None)
        self._listeners[key] = listener

    async def _close(self, key: FrontendKey) -> None:
        self._errors.pop(key, None)
        listener = self._listeners.pop(key, None)
        if listener is not None:
            listener.close()
            self._draining.add(listener)

    async def _add_address(self, frontend: Frontend, address: str) -> None:
        """Ensure that this machine has a Service's address. Raises OSError."""
        is_service_address = frontend.kind is not AddressKind.NODE_PORT
        if is_service_address and not await asyncio.to_thread(is_local, address):
            await asyncio.to_thread(ensure_local, address)
            self._added.add(address)

    async def _clean_up(self) -> None:
        """Remove listeners whose last connection has ended, and addresses that are no longer used."""
        self._draining = {listener for listener in self._draining if not listener.is_idle}
        if self._added:
            needed = {key.address for key in self._wanted} | {each.key.address for each in self._draining}
            for address in self._added - needed:
                self._added.discard(address)
                try:
                    await asyncio.to_thread(remove_local, address)
                except OSError as error:
                    logger.warning("%s", error)
        metrics.LISTENERS.set(len(self._listeners))
        metrics.UNAVAILABLE.set(len(self._errors))


def _restore_addresses(addresses: list[str]) -> None:
    """Add the addresses again if another program has removed them."""
    for address in addresses:
        try:
            ensure_local(address)
        except OSError as error:
            logger.warning("%s", error)
