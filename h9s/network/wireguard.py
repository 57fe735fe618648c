"""Creates and configures a WireGuard device, with the kernel's WireGuard or else with `wireguard-go`.

All calls block, and work in the network namespace of the calling thread. Keys are in base64, as
WireGuard's tools print them.
"""

from __future__ import annotations

import errno
import os
import shutil
import socket
import tempfile
from base64 import b64decode, b64encode
from collections.abc import Iterator
from contextlib import closing, contextmanager
from dataclasses import dataclass, field, replace
from ipaddress import IPv4Network
from pathlib import Path
from typing import Any, Protocol

from pyroute2 import WireGuard
from pyroute2.netlink.exceptions import NetlinkError

from h9s.network import netlink
from h9s.network.links import Link, LinkError, Links
from h9s.programs.runner import run_blocking

PORT = 8473
#: Shorter than 30 s, which is the shortest time for which a NAT usually remembers a UDP flow.
KEEPALIVE_SECONDS = 25
_PROGRAM = "wireguard-go"
_SOCKETS = Path("/var/run/wireguard")
_TIMEOUT_SECONDS = 30.0


@dataclass(frozen=True)
class WireGuardPeer:
    """The other end of a tunnel.

    `endpoint` is its address and port, or None if that is unknown or is to be left as it is. `handshake` is
    the wall-clock time of the last handshake, or 0 if there was none.

    `ranges` are the addresses that are routed to it, which WireGuard calls its allowed IPs.
    """

    ranges: frozenset[IPv4Network] = frozenset()
    endpoint: tuple[str, int] | None = None
    handshake: int = 0


@dataclass
class Configuration:
    """The configuration of a device. Its peers are listed by their public keys."""

    private_key: str = field(default="", repr=False)
    port: int = 0
    peers: dict[str, WireGuardPeer] = field(default_factory=dict)


class WireGuardDevice(Protocol):
    """An existing device. Failures raise LinkError."""

    def read(self) -> Configuration:
        """Return the device's present configuration."""

    def listen(self, private_key: str) -> None:
        """Listen at PORT with this key."""

    def set_peer(self, key: str, peer: WireGuardPeer | None) -> None:
        """Add or change a peer, which keeps its session; None removes it."""


def unavailable_reason() -> str:
    """Return why this machine cannot use WireGuard, and what to do; "" if it can.

    Loads the kernel's module.
    """
    if netlink.has_generic_family("wireguard") or _program() is not None:
        return ""
    return f"the kernel has no WireGuard: install the package {_PROGRAM}"


def create(links: Links, name: str) -> None:
    """Create a device. Raises LinkError."""
    if netlink.has_generic_family("wireguard"):
        links.add_wireguard(name)
    elif (program := _program()) is not None:
        _start(program, name)
    else:
        raise LinkError(unavailable_reason(), errno.EOPNOTSUPP)


def device(link: Link) -> WireGuardDevice:
    """Return the object through which a device that `create` has made is configured."""
    return _KernelDevice(link.name) if link.kind == "wireguard" else _ProgramDevice(link.name)


def _program() -> str | None:
    return shutil.which(_PROGRAM, path=f"{os.environ.get('PATH', '')}:/usr/local/bin:/usr/bin")


def _start(program: str, name: str) -> None:
    """Create a device with the program `wireguard-go`.

    The program goes to the background when the device exists, and ends when the device is removed. So it
    outlives this process, as a device of the kernel does.
    """
    # The environment is not inherited, because with LOG_LEVEL set the program would keep its output open.
    environment = {"PATH": f"{Path(program).parent}:/usr/bin"}
    with _doing(f"start {_PROGRAM}"), tempfile.TemporaryFile("w+") as output:
        done = run_blocking(
            [program, name],
            stdout=output,
            stderr=output,
            env=environment,
            start_new_session=True,
            seconds=_TIMEOUT_SECONDS,
        )
        if done.code:
            output.seek(0)
            raise LinkError(f"{_PROGRAM} cannot create {name}: {output.read().strip()[-300:]}", 0)


class _KernelDevice:
    """A device of the kernel's WireGuard, which is configured through netlink."""

    def __init__(self, name: str) -> None:
        self._name = name

    def read(self) -> Configuration:
        configuration = Configuration()
        with _doing(f"read {self._name}"), closing(WireGuard()) as kernel:
            # A long answer comes in several messages, and the ranges of one peer may be spread over them.
            for message in kernel.info(self._name):
                if private_key := message.get_attr("WGDEVICE_A_PRIVATE_KEY"):
                    configuration.private_key = private_key.decode()
                configuration.port = message.get_attr("WGDEVICE_A_LISTEN_PORT") or configuration.port
                for entry in message.get_attr("WGDEVICE_A_PEERS") or ():
                    key = entry.get_attr("WGPEER_A_PUBLIC_KEY").decode()
                    peer = _kernel_peer(entry)
                    first = configuration.peers.get(key, peer)
                    configuration.peers[key] = replace(first, ranges=first.ranges | peer.ranges)
        return configuration

    def listen(self, private_key: str) -> None:
        self._set(private_key=private_key, listen_port=PORT)

    def set_peer(self, key: str, peer: WireGuardPeer | None) -> None:
        settings: dict[str, Any] = {"public_key": key, "remove": peer is None}
        if peer is not None:
            settings["persistent_keepalive"] = KEEPALIVE_SECONDS
            settings["replace_allowed_ips"] = True
            if peer.ranges:
                settings["allowed_ips"] = [str(one) for one in peer.ranges]
            if peer.endpoint is not None:
                settings["endpoint_addr"], settings["endpoint_port"] = peer.endpoint
        self._set(peer=settings)

    def _set(self, **settings: Any) -> None:
        with _doing(f"configure {self._name} at UDP port {PORT}"), closing(WireGuard()) as kernel:
            kernel.set(self._name, **settings)


def _kernel_peer(entry: Any) -> WireGuardPeer:
    endpoint = entry.get_attr("WGPEER_A_ENDPOINT")
    time = entry.get_attr("WGPEER_A_LAST_HANDSHAKE_TIME")
    return WireGuardPeer(
        frozenset(IPv4Network(one["addr"]) for one in entry.get_attr("WGPEER_A_ALLOWEDIPS") or ()),
        (endpoint["addr"], endpoint["port"]) if endpoint else None,
        time["tv_sec"] if time else 0,
    )


class _ProgramDevice:
    """A device of `wireguard-go`.

    Its cross-platform protocol has lines of `name=value`, with keys in hexadecimal.
    """

    def __init__(self, name: str) -> None:
        self._name = name

    def read(self) -> Configuration:
        # A line `public_key` begins a peer, and the lines after it are about that peer. `key` is its key.
        configuration, key = Configuration(), ""
        for name, value in self._exchange("get=1"):
            peer = configuration.peers.get(key, WireGuardPeer())
            if name == "private_key":
                configuration.private_key = b64encode(bytes.fromhex(value)).decode()
            elif name == "listen_port":
                configuration.port = int(value)
            elif name == "public_key":
                key = b64encode(bytes.fromhex(value)).decode()
                configuration.peers[key] = WireGuardPeer()
            elif name == "allowed_ip":
                configuration.peers[key] = replace(peer, ranges=peer.ranges | {IPv4Network(value)})
            elif name == "endpoint":
                host, _, port = value.rpartition(":")
                configuration.peers[key] = replace(peer, endpoint=(host, int(port)))
            elif name == "last_handshake_time_sec":
                configuration.peers[key] = replace(peer, handshake=int(value))
        return configuration

    def listen(self, private_key: str) -> None:
        self._exchange("set=1", f"private_key={b64decode(private_key).hex()}", f"listen_port={PORT}")

    def set_peer(self, key: str, peer: WireGuardPeer | None) -> None:
        lines = ["remove=true"]
        if peer is not None:
            lines = ["endpoint={}:{}".format(*peer.endpoint)] if peer.endpoint is not None else []
            lines += [f"persistent_keepalive_interval={KEEPALIVE_SECONDS}", "replace_allowed_ips=true"]
            lines += [f"allowed_ip={one}" for one in peer.ranges]
        self._exchange("set=1", f"public_key={b64decode(key).hex()}", *lines)

    def _exchange(self, *lines: str) -> list[tuple[str, str]]:
        with _doing(f"configure {self._name} at UDP port {PORT}"), socket.socket(socket.AF_UNIX) as program:
            program.settimeout(_TIMEOUT_SECONDS)
            program.connect(str(_SOCKETS / f"{self._name}.sock"))
            program.sendall("\n".join([*lines, "", ""]).encode())
            with program.makefile(encoding="ascii") as answer:
                found = []
                while line := answer.readline().strip():
                    name, _, value = line.partition("=")
                    found.append((name, value))
            # A complete answer ends with `errno`, which is 0 on success.
            if number := abs(int(dict(found).get("errno", errno.ECONNRESET))):
                raise OSError(number, os.strerror(number))
        return found


@contextmanager
def _doing(what: str) -> Iterator[None]:
    try:
        yield
    except (NetlinkError, OSError) as error:
        raise LinkError(f"cannot {what}: {error}", 0) from error
