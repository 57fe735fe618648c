"""HAProxy backends for the ports of Services: their endpoints, and the server slots that hold these. No I/O.

A backend has more server slots than endpoints, so that endpoints can be added and removed in a running
HAProxy. Only when there are too few slots, HAProxy needs a new configuration.

Each backend also has the server `WAITING`, which is enabled only while its Service waits for a replacement.
`holding` explains what it is for.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass, replace
from typing import NamedTuple

from h9s._pb import networking_pb2, services_pb2
from h9s.api.ingress.ingress_backends import endpoint_port, find_port
from h9s.api.rules.check import is_ip_address

#: The appProtocol of programs that use HTTP/2 without TLS.
_HTTP2 = ("kubernetes.io/h2c", "h2c", "grpc")
_MIN_SLOTS = 8
#: The name of the server that stands for a replacement.
WAITING = "waiting"


class Address(NamedTuple):
    """The address and port of an endpoint."""

    host: str
    port: int

    def __str__(self) -> str:
        """Return the address as HAProxy reads it."""
        return f"[{self.host}]:{self.port}" if ":" in self.host else f"{self.host}:{self.port}"


@dataclass(frozen=True)
class Backend:
    """How to send requests to a port of a Service."""

    addresses: tuple[Address, ...] = ()
    #: Whether a client always gets the same endpoint.
    is_sticky: bool = False
    #: "http", "h2" or "https".
    protocol: str = "http"
    #: Whether it has no addresses, and requests wait for a replacement.
    is_waiting: bool = False

    @property
    def static_options(self) -> tuple[bool, str]:
        """The options that cannot change while HAProxy runs."""
        return self.is_sticky, self.protocol


def backend_of(
    service: services_pb2.Service,
    number: int,
    slices: Iterable[services_pb2.EndpointSlice],
    *,
    awaits_replacement: bool = False,
) -> Backend:
    """Return the backend of the Service's TCP port `number`. If no endpoint is ready, it has those that are
    terminating but still serving, unless the Service awaits a replacement: they are about to stop."""
    port = find_port(service, networking_pb2.ServiceBackendPort(number=number))
    if port is None:
        return Backend()
    ready: dict[Address, None] = {}
    terminating: dict[Address, None] = {}
    for endpoint_slice in slices:
        target_port = endpoint_port(service, port, endpoint_slice)
        if not target_port or endpoint_slice.address_type == "FQDN":
            continue
        for endpoint in endpoint_slice.endpoints:
            # An address that HAProxy cannot parse would invalidate the whole configuration.
            if not endpoint.addresses or not is_ip_address(endpoint.addresses[0]):
                continue
            address = Address(endpoint.addresses[0], target_port)
            conditions = endpoint.conditions
            if conditions.ready or not conditions.HasField("ready"):
                ready[address] = None
            elif conditions.serving and conditions.terminating and not awaits_replacement:
                terminating[address] = None
    return Backend(
        addresses=tuple(sorted(ready or terminating)),
        is_sticky=service.spec.session_affinity == "ClientIP",
        protocol=_protocol(port.app_protocol),
        is_waiting=awaits_replacement and not ready,
    )


def _protocol(app_protocol: str) -> str:
    if app_protocol in _HTTP2:
        return "h2"
    return "https" if app_protocol.lower() in ("https", "kubernetes.io/wss") else "http"


@dataclass(frozen=True)
class ServerSlots:
    """The server slots of one backend, numbered from 0. A free slot is None. An endpoint keeps its slot while
    it exists."""

    addresses: tuple[Address | None, ...] = (None,) * _MIN_SLOTS
    #: Whether the server `WAITING` is enabled.
    is_waiting: bool = False

    def with_addresses(self, addresses: Iterable[Address], *, is_waiting: bool = False) -> ServerSlots:
        """Return the slots with exactly these addresses.

        A new address never gets a slot that has just become free, because `slot_commands` enables new servers
        before it disables old ones. If the other free slots are too few, the number of slots is doubled.
        """
        wanted = dict.fromkeys(addresses)
        present = set(self.addresses)
        new = [address for address in wanted if address not in present]
        free = [number for number, address in enumerate(self.addresses) if address is None]
        slots = [address if address in wanted else None for address in self.addresses]
        while len(free) < len(new):
            free += range(len(slots), 2 * len(slots))
            slots += [None] * len(slots)
        for number, address in zip(free, new, strict=False):
            slots[number] = address
        return ServerSlots(tuple(slots), is_waiting)

    def applicable_to(self, running: ServerSlots) -> ServerSlots:
        """Return the part of these slots that a HAProxy with the `running` slots can get by commands. An
        address in an additional slot, or in one with another address, must wait for the next
        configuration."""
        pairs = zip(running.addresses, self.addresses, strict=False)
        addresses = tuple(after if before in (None, after) else None for before, after in pairs)
        return replace(self, addresses=addresses)

    def emptied(self) -> ServerSlots:
        """Return the same number of slots, all free."""
        return ServerSlots((None,) * len(self.addresses))


def slot_commands(backend: str, old: ServerSlots, new: ServerSlots) -> list[str]:
    """Return the commands that change a running HAProxy from `old` to `new`, which must not have more slots.

    New servers are enabled before old ones are disabled, so that there always is one. Requests in progress
    finish.
    """
    enable, disable = [], []
    for number, (before, after) in enumerate(zip(old.addresses, new.addresses, strict=False)):
        server = f"{backend}/{server_name(number)}"
        if before == after:
            continue
        if before is not None:
            disable.append(f"set server {server} state maint")
        if after is not None:
            assert before is None, "a slot is never reused at once"
            enable.append(f"set server {server} addr {after.host} port {after.port}")
            enable.append(f"set server {server} state ready")
    if new.is_waiting and not old.is_waiting:
        enable.append(f"set server {backend}/{WAITING} state ready")
    if old.is_waiting and not new.is_waiting:
        disable.append(f"set server {backend}/{WAITING} state maint")
    return enable + disable


def old_worker_commands(backend: str, old: ServerSlots, new: ServerSlots, options: str) -> list[str]:
    """Return the commands that make the change of `slot_commands` in the workers of earlier configurations,
    which still have held requests and idle clients. `options` are those of the backend's servers.

    Such a worker refuses `set server`, so holding.lua has commands in its place. In HAProxy 2.6, they can
    give a slot another address. In 3.0 they cannot, but there they can enable a server that was added. So a
    new endpoint gets a server that is named after its address, and the script uses whichever works.
    """
    enable, disable = [], []
    for number, (before, after) in enumerate(zip(old.addresses, new.addresses, strict=False)):
        if before == after:
            continue
        slot = server_name(number)
        if before is not None:
            disable.append(f"old-worker state {backend} {slot} maint")
            disable.append(f"old-worker state {backend} {before.host}:{before.port} maint")
        if after is not None:
            enable.append(f"add server {backend}/{after.host}:{after.port} {after}{options}")
            enable.append(f"old-worker use {backend} {slot} {after.host} {after.port}")
    if new.is_waiting != old.is_waiting:
        enable.append(f"old-worker state {backend} {WAITING} {'ready' if new.is_waiting else 'maint'}")
    return enable + disable


def server_name(number: int) -> str:
    """Return the name of a slot in HAProxy."""
    return f"s{number}"
