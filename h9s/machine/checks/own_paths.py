"""Tries the paths from this machine to the other servers, when one of them has missed an answer.

A server that does not answer may be well, while this machine's own network is not. The howbelets measure that
too, but a machine with a bad network may be unable to read their result. So doctor makes plain TCP
connections to the API's port, which the other machine's kernel answers however busy its programs are.
"""

from __future__ import annotations

import contextlib
import errno
import fcntl
import socket
import struct
import termios
import time
from collections.abc import Sequence
from pathlib import Path
from typing import NamedTuple

from h9s.clock import Clock
from h9s.diagnosis.network_paths import repair_step
from h9s.diagnosis.verdict import Verdict, fault, warning
from h9s.network.route_table import main_routes
from h9s.virtual_ip import arp

_CONNECTIONS = 40
#: After one second the kernel repeats a request for a connection, which would hide the loss of the first.
_CONNECT_SECONDS = 0.9
#: A path is lossy if at least so many of the connections get no answer.
_LOSSY = 7
#: How long the other machine has to confirm full-size packets, and how often that is checked.
_LARGE_SECONDS = 3.0
_INTERVAL_SECONDS = 0.05
#: The beginning of a TLS record of the largest size. A server waits for the rest, and logs nothing.
_RECORD = bytes.fromhex("1603014000")
_RECORD_BYTES = 0x4000


class PathTrial(NamedTuple):
    """The result of trying the path to a port."""

    host: str
    #: How many of the connections were accepted at their first attempt. If the port is closed, all count.
    answered: int
    loses_large: bool = False

    @property
    def is_bad(self) -> bool:
        """Whether the machine is there, but packets to it are lost."""
        return self.loses_large or 0 < self.answered <= _CONNECTIONS - _LOSSY

    def describe(self) -> str:
        """Return what is wrong with a bad path."""
        if self.loses_large:
            return f"wrong MTU on the way to {self.host}: small packets pass, but full-size ones are lost"
        lost = _CONNECTIONS - self.answered
        return f"packet loss on the way to {self.host}: {lost} of {_CONNECTIONS} connections got no answer"


def try_path(host: str, port: int, *, clock: Clock) -> PathTrial:
    """Count the answers to many connections, and send full-size packets through one. The call blocks for up
    to 4 s."""
    with contextlib.ExitStack() as stack:
        try:
            family, kind, _, _, address = socket.getaddrinfo(host, port, type=socket.SOCK_STREAM)[0]
            connections = [stack.enter_context(socket.socket(family, kind)) for _ in range(_CONNECTIONS)]
        except OSError:
            return PathTrial(host, 0)
        for each in connections:
            each.setblocking(False)
            each.connect_ex(address)
        time.sleep(_CONNECT_SECONDS)
        accepted = [each for each in connections if _is_connected(each)]
        if any(_error_of(each) == errno.ECONNREFUSED for each in connections):
            # A firewall sends only a few refusals a second, so the missing ones are no loss.
            return PathTrial(host, _CONNECTIONS)
        trial = PathTrial(host, len(accepted))
        if trial.is_bad or not accepted:
            return trial
        return trial._replace(loses_large=not _takes_large_packets(accepted[0], clock))


def _is_connected(connection: socket.socket) -> bool:
    try:
        connection.getpeername()
    except OSError:
        return False
    return True


def _error_of(connection: socket.socket) -> int:
    return connection.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR)


def _takes_large_packets(connection: socket.socket, clock: Clock) -> bool:
    """Return whether a full segment is confirmed. TCP itself allows for a path whose MTU is known to be
    smaller."""
    end = clock.monotonic() + _LARGE_SECONDS
    try:
        size = connection.getsockopt(socket.IPPROTO_TCP, socket.TCP_MAXSEG)
        connection.send(_RECORD.ljust(min(size, _RECORD_BYTES), b"\0"))
        while _unconfirmed_bytes(connection) and not _error_of(connection):
            if clock.monotonic() >= end:
                return False
            time.sleep(_INTERVAL_SECONDS)
    except OSError:
        # The other side has ended the connection, which says nothing against the path.
        return True
    return True


def _unconfirmed_bytes(connection: socket.socket) -> int:
    return int(struct.unpack("i", fcntl.ioctl(connection, termios.TIOCOUTQ, bytes(4)))[0])


def hears_nothing(device: str, *, clock: Clock) -> bool:
    """Return whether no packet arrives at the device, although its router is asked for one. The result is
    False if that cannot be tried. The call blocks for 0.3 s."""
    try:
        routers = {route.gateway for route in main_routes() if route.device == device and route.gateway}
        before = _received_packets(device)
        if not routers or arp.find_users(device, routers, clock=clock):
            return False
        return _received_packets(device) == before
    except OSError:
        return False


def _received_packets(device: str) -> int:
    for line in Path("/proc/thread-self/net/dev").read_text(encoding="utf-8", errors="replace").splitlines():
        name, _, counters = line.partition(":")
        if name.strip() == device:
            return int(counters.split()[1])
    raise FileNotFoundError(device)


def own_fault(trials: Sequence[PathTrial], *, deaf_device: str, node: str) -> Verdict | None:
    """Return the fault that explains why this machine gets no answers, or None if its network shows none.

    `trials` are those of the other servers. `deaf_device` is this machine's network device if it hears
    nothing. `node` is the name of its node, or "" if it runs no pods.
    """
    if deaf_device:
        return fault(
            f"this machine is cut off: nothing arrives at {deaf_device}, not even from its router. The other "
            "machines may be working normally",
            f"{repair_step(node, is_mtu=False, machine='this machine')}; to see the state of the cluster, "
            "run `howbectl why` on another machine",
        )
    answering = [each for each in trials if each.answered]
    if not answering or not all(each.is_bad for each in answering):
        return None
    cause = "; ".join(each.describe() for each in answering)
    if len(answering) == 1:
        cause += ". That server is running, and the fault may be at either end"
    else:
        cause += ". Those servers are running, so the fault is probably in this machine's network"
    is_mtu = any(each.loses_large for each in answering)
    return fault(cause, repair_step(node, is_mtu=is_mtu, machine="this machine"))


def path_finding(trial: PathTrial, server: str) -> Verdict:
    """Return the finding about a bad path to the server of this name, while other paths are good."""
    return warning(trial.describe(), repair_step(server, is_mtu=trial.loses_large, machine=server))
