"""Keeps Services from taking ports that programs of this machine listen at.

A Service's external address may be a node's own address: externalIPs, and type LoadBalancer without an
address pool. In nftables mode such a Service would otherwise take the port from ssh or an apiserver. If the
address is another node's, that node decides. Addresses from a pool belong to their Service alone, also while
this machine holds them.
"""

from __future__ import annotations

import asyncio
import errno
import logging
import socket
import sys
from collections.abc import Callable, Collection, Iterable, Iterator
from dataclasses import replace
from itertools import islice
from pathlib import Path
from typing import NoReturn

from h9s.api.network.cluster_network import address_range, number_of
from h9s.proxy.backend import Backend, BackendError
from h9s.proxy.service_rules import (
    AddressKind,
    Changes,
    Frontend,
    FrontendKey,
    Machine,
    ServiceKey,
    ServiceRules,
)

logger = logging.getLogger(__name__)

_EXTERNAL = (AddressKind.EXTERNAL_IP, AddressKind.LOAD_BALANCER)
_SOCKET_TYPES = {"TCP": socket.SOCK_STREAM, "UDP": socket.SOCK_DGRAM}
#: The states in the kernel's socket lists: for TCP "listening", for UDP "not connected".
_LISTENING = {"TCP": "0A", "UDP": "07"}
#: How often to check for new and closed listeners.
_CHECK_SECONDS = 2.0


def is_port_in_use(key: FrontendKey) -> bool:
    """Return whether a program of this machine listens at the address and port."""
    kind = _SOCKET_TYPES.get(key.protocol)
    if kind is None:
        return False
    with socket.socket(socket.AF_INET, kind) as probe:
        if kind is socket.SOCK_STREAM:
            # Ignore closed connections.
            probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        try:
            probe.bind((key.address, key.port))
        except OSError as error:
            return error.errno == errno.EADDRINUSE and _is_listening(key)
    return False


def _is_listening(key: FrontendKey) -> bool:
    """Return whether there is a listener, and not only an outgoing connection with this port as its
    source."""
    protocol = key.protocol.lower()
    for name in (protocol, f"{protocol}6"):
        try:
            with Path(f"/proc/thread-self/net/{name}").open(encoding="ascii") as lines:
                if has_listener(lines, key):
                    return True
        except FileNotFoundError:
            # This machine has no IPv6.
            continue
    return False


def has_listener(lines: Iterable[str], key: FrontendKey) -> bool:
    """Return whether one of the kernel's socket lists has a listener at this address and port.

    Reads no more than needed: with many connections the kernel takes long to produce the rest.
    """
    address = f"{int.from_bytes(socket.inet_aton(key.address), sys.byteorder):08X}"
    # After a heading, each line begins like `0: 0100007F:0016 00000000:0000 0A`: a number, the local and the
    # remote address with their ports, and the state. Addresses, ports and states are hexadecimal.
    for line in islice(lines, 1, None):
        _, local, _, state, _ = line.split(maxsplit=4)
        if key.protocol == "TCP" and state != _LISTENING["TCP"]:
            # The kernel lists all TCP listeners before any connection.
            return False
        host, _, port = local.partition(":")
        # The address may be mapped into IPv6. All zeros mean that the socket listens at every address.
        has_address = host.endswith(address) or not host.strip("0")
        if has_address and state == _LISTENING[key.protocol] and int(port, 16) == key.port:
            return True
    return False


class LocalPortFilter:
    """A `Backend` that passes rules on to another one, without frontends whose port is in use.

    `reserved` are the TCP ports of this machine's node addresses that no Service may take. `on_conflict` is
    called once for each port that a Service does not get.
    """

    def __init__(
        self,
        inner: Backend,
        *,
        reserved: Collection[int],
        on_conflict: Callable[[ServiceKey, FrontendKey], None],
        is_taken: Callable[[FrontendKey], bool] = is_port_in_use,
    ) -> None:
        self.mode = inner.mode
        self._inner = inner
        self._reserved = frozenset(reserved)
        self._on_conflict = on_conflict
        self._is_taken = is_taken
        self._machine = Machine()
        #: The complete rules of each Service that has external addresses.
        self._wanted: dict[ServiceKey, ServiceRules] = {}
        #: The frontends that each of these Services does not get, because their ports are in use.
        self._conflicts: dict[ServiceKey, frozenset[FrontendKey]] = {}
        #: Services whose last change could not be applied.
        self._pending: set[ServiceKey] = set()
        self._lock = asyncio.Lock()

    async def apply(self, changes: Changes) -> None:
        async with self._lock:
            for service, rules in changes.services.items():
                self._wanted.pop(service, None)
                if any(frontend.kind in _EXTERNAL for frontend in rules.frontends):
                    self._wanted[service] = rules
                else:
                    self._conflicts.pop(service, None)
            services = dict(changes.services)
            if changes.machine is not None:
                self._machine = changes.machine
                services |= self._wanted
            for service in services.keys() & self._wanted.keys():
                services[service] = self._check_ports(service)
            await self._inner.apply(Changes(services, changes.machine))

    async def run(self) -> NoReturn:
        async with asyncio.TaskGroup() as group:
            group.create_task(self._inner.run(), name="kernel")
            group.create_task(self._keep_checking(), name="listeners")
        raise AssertionError("these tasks do not end")

    async def close(self) -> None:
        await self._inner.close()

    async def _keep_checking(self) -> NoReturn:
        """Check the ports periodically, because there is no notification of new and closed listeners."""
        while True:
            await asyncio.sleep(_CHECK_SECONDS)
            async with self._lock:
                before = dict(self._conflicts)
                allowed = {service: self._check_ports(service) for service in self._wanted}
                changed = {
                    service: rules
                    for service, rules in allowed.items()
                    if service in self._pending
                    or before.get(service, frozenset()) != self._conflicts.get(service, frozenset())
                }
                self._pending = set(changed)
                try:
                    if changed:
                        await self._inner.apply(Changes(changed))
                    self._pending.clear()
                except BackendError as error:
                    logger.error("cannot update %d services yet: %s", len(changed), error.message)

    def _check_ports(self, service: ServiceKey) -> ServiceRules:
        """Update a Service's `_conflicts` and report the new ones. Return its rules without the frontends
        that it may not take."""
        rules = self._wanted[service]
        known = self._conflicts.get(service, frozenset())
        conflicts = frozenset(frontend.key for frontend in rules.frontends if self._is_in_use(frontend))
        self._conflicts[service] = conflicts
        for key in sorted(conflicts - known):
            self._on_conflict(service, key)
        return replace(rules, frontends=tuple(self._allowed_frontends(rules, conflicts)))

    def _allowed_frontends(
        self, rules: ServiceRules, conflicts: Collection[FrontendKey]
    ) -> Iterator[Frontend]:
        """Yield the frontends that are neither in `conflicts` nor at an external address that is another
        node's."""
        elsewhere = self._machine.other_node_addresses
        for frontend in rules.frontends:
            is_elsewhere = frontend.kind in _EXTERNAL and frontend.key.address in elsewhere
            if frontend.key not in conflicts and not is_elsewhere:
                yield frontend

    def _is_in_use(self, frontend: Frontend) -> bool:
        """Return whether the frontend would take a port from a program of this machine."""
        key = frontend.key
        if frontend.kind not in _EXTERNAL or key.address in self._machine.other_node_addresses:
            return False
        if any(number_of(key.address) in address_range(pool) for pool in self._machine.load_balancer_pools):
            return False
        is_ours = key.address in self._machine.node_addresses
        is_reserved = is_ours and key.protocol == "TCP" and key.port in self._reserved
        return is_reserved or self._is_taken(key)
