"""Delays the frames of a guest. Its kernel has no netem, so two threads take the place of its bridge."""

from __future__ import annotations

import select
import socket
import threading
from collections import deque
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager

from cluster.lab.machines import Machine
from h9s.clock import SystemClock
from h9s.network.namespaces import namespace_of, run_inside

_CLOCK = SystemClock()
#: The bridge of `guests/around.sh`, and its ports to the switch and to the guest.
_BRIDGE, _LINK, _TAP = "br0", "eth0", "tap0"
#: From linux/if_ether.h, linux/socket.h and linux/if_packet.h.
_ETH_P_ALL, _SOL_PACKET, _PACKET_VNET_HDR, _PACKET_IGNORE_OUTGOING = 3, 263, 15, 23
#: The kernel hands over several segments as one frame of up to 64 KiB, after a header that says so.
_LARGEST_FRAME = 1 << 17
_IDLE_SECONDS = 0.1


@contextmanager
def delayed_frames(guest: Machine, seconds: float) -> Iterator[None]:
    """Each frame from and to the guest arrives so much later, until the block ends."""
    stop = threading.Event()
    with ExitStack() as scope:
        link = scope.enter_context(_open_port(guest, _LINK))
        tap = scope.enter_context(_open_port(guest, _TAP))
        threads = scope.enter_context(ThreadPoolExecutor(2))
        guest.run(["ip", "link", "set", _LINK, "nomaster"], network_only=True)
        relays = [
            threads.submit(_relay, link, tap, seconds, stop),
            threads.submit(_relay, tap, link, seconds, stop),
        ]
        try:
            yield
        finally:
            stop.set()
            guest.run(["ip", "link", "set", _LINK, "master", _BRIDGE], network_only=True)
            for relay in relays:
                relay.result()


def _open_port(guest: Machine, name: str) -> socket.socket:
    def open_it() -> socket.socket:
        port = socket.socket(socket.AF_PACKET, socket.SOCK_RAW)
        port.setsockopt(_SOL_PACKET, _PACKET_VNET_HDR, 1)
        port.setsockopt(_SOL_PACKET, _PACKET_IGNORE_OUTGOING, 1)
        port.bind((name, _ETH_P_ALL))
        return port

    return run_inside(namespace_of(guest.pid), open_it)


def _relay(source: socket.socket, target: socket.socket, seconds: float, stop: threading.Event) -> None:
    waiting: deque[tuple[float, bytes]] = deque()
    while not stop.is_set():
        until_next = waiting[0][0] - _CLOCK.monotonic() if waiting else _IDLE_SECONDS
        readable, _, _ = select.select([source], [], [], max(until_next, 0))
        if readable:
            waiting.append((_CLOCK.monotonic() + seconds, source.recv(_LARGEST_FRAME)))
        while waiting and waiting[0][0] <= _CLOCK.monotonic():
            _, frame = waiting.popleft()
            target.send(frame)
