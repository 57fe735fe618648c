"""The probe's end of the pod network: a network namespace like a pod's, and the packets that it exchanges.

Each node has a *probe* that tests the pod network (see `path_probe`). It sends packets, the *questions*, and
answers those of the other nodes' probes.

A thread of the howbelet holds the namespace, so it needs no process and ends with the howbelet. Each question
has a socket of its own, and so a new flow, because a firewall lets a flow that it knows pass whatever its
rules say.
"""

from __future__ import annotations

import asyncio
import contextlib
import enum
import logging
import math
import socket
import struct
import threading
from concurrent.futures import Future, ThreadPoolExecutor
from functools import partial
from ipaddress import IPv4Address, IPv4Network

from h9s.clock import Clock
from h9s.concurrency.time_limit import time_limit
from h9s.kubelet.network.probe_line import (
    ANSWER,
    HEADER_BYTES,
    IP_MTU,
    LARGEST,
    PORT,
    QUESTION,
    Heard,
    ProbeLine,
    announced_size,
)
from h9s.network import namespaces

logger = logging.getLogger(__name__)

#: How soon a question is sent again. It is repeated because a new node's first packets often come just before
#: a firewall lets them in, and not sooner because Linux sends at most one ICMP error a second to an address.
_RESEND_SECONDS = 1.0
#: An option of ip(7), and one of socket(7).
_IP_RECVERR = 11
_SO_RCVBUFFORCE = 33
#: The room for questions that wait while the howbelet is busy. One that found no room would look lost.
_BUFFER_BYTES = 2 << 20
#: How many questions are answered in one turn of the event loop.
_BATCH = 128
#: sock_extended_err of ip(7), of which only the ICMP type and code matter, and the address of its sender.
_ERROR = struct.Struct("=5xBB9x4x4s")
#: The ICMP type of undeliverable packets.
_UNREACHABLE = 3
#: Its code for a missing host.
_NO_HOST = 1
#: Its codes that firewalls send: port unreachable, and three forms of "administratively prohibited".
_REJECTIONS = (3, 9, 10, 13)
#: An ICMP echo request without data, with its checksum.
_PING = bytes.fromhex("0800f7ff00000000")


class Outcome(enum.Enum):
    """What became of a packet."""

    ANSWERED = enum.auto()
    LOST = enum.auto()
    #: A firewall on the way has said that it rejects the packet.
    REJECTED = enum.auto()
    #: It reached the other node, which has no probe at that address.
    NOBODY_THERE = enum.auto()


class ProbeEndpoint:
    """The network namespace and the sockets of the probe. It belongs to one event loop. Its coroutines raise
    OSError if the kernel gives no namespace or socket."""

    def __init__(self, gateway: IPv4Address, pods: IPv4Network, *, clock: Clock) -> None:
        """Create the endpoint. `gateway` is that of this node's pods. `pods` is the cluster's range, from
        which it takes questions."""
        self._gateway = gateway
        self._pods = pods
        self._clock = clock
        #: What was last heard from each probe to which a line was opened, by its address.
        self._heard: dict[str, Heard | None] = {}
        self._thread = ThreadPoolExecutor(1, thread_name_prefix="path-probe")
        self._answering: socket.socket | None = None

    async def open(self) -> int:
        """Create the namespace, and answer other probes there. Return the id of its thread, which can be used
        in place of a process id."""
        loop = asyncio.get_running_loop()
        await loop.run_in_executor(self._thread, namespaces.enter_new)
        self._answering = await self._socket()
        with contextlib.suppress(PermissionError):
            # In a user namespace, the buffer keeps its usual size.
            self._answering.setsockopt(socket.SOL_SOCKET, _SO_RCVBUFFORCE, _BUFFER_BYTES)
        self._answering.bind(("0.0.0.0", PORT))
        loop.add_reader(self._answering, self._answer, self._answering)
        return await loop.run_in_executor(self._thread, threading.get_native_id)

    def close(self) -> None:
        """Stop answering, and end the thread. The kernel then removes the namespace and its link."""
        if self._answering is not None:
            asyncio.get_running_loop().remove_reader(self._answering)
            self._answering.close()
        self._thread.shutdown(wait=False)

    def _answer(self, answering: socket.socket) -> None:
        try:
            for _ in range(_BATCH):
                question, sender = answering.recvfrom(LARGEST)
                if not question.startswith(QUESTION) or IPv4Address(sender[0]) not in self._pods:
                    continue
                if sender[0] in self._heard and (size := announced_size(question)):
                    self._heard[sender[0]] = Heard(self._clock.monotonic(), size)
                answering.sendto(ANSWER + question[len(QUESTION) :], sender)
        except BlockingIOError:
            return
        except OSError as error:
            logger.debug("cannot answer another node's probe: %s", error)

    async def open_line(self, address: IPv4Address) -> ProbeLine:
        """Return a line on which `path_meter` measures the path to the probe at this address."""
        self._heard[str(address)] = None
        heard = partial(self._heard.get, str(address))
        return ProbeLine(await self._socket(), address, heard=heard, monotonic=self._clock.monotonic)

    async def full_size(self, address: IPv4Address) -> int:
        """Return the size of the largest packets that a pod would send there now."""
        with await self._socket() as asking:
            asking.connect((str(address), PORT))
            return asking.getsockopt(socket.IPPROTO_IP, IP_MTU)

    async def echo(self, address: IPv4Address, size: int, *, seconds: float) -> Outcome:
        """Send a packet of this size to another probe, which sends as much back."""
        with await self._socket() as asking:
            asking.setsockopt(socket.IPPROTO_IP, _IP_RECVERR, 1)
            question = QUESTION.ljust(size - HEADER_BYTES, b"\0")
            if (await _ask(asking, (str(address), PORT), question, seconds)).startswith(ANSWER):
                return Outcome.ANSWERED
            with contextlib.suppress(BlockingIOError):
                for _, _, error in asking.recvmsg(0, 256, socket.MSG_ERRQUEUE)[1]:
                    kind, code, sender = _ERROR.unpack_from(error)
                    if kind != _UNREACHABLE:
                        continue
                    # The packet has reached the other node if the error comes from the address itself, or if
                    # a machine other than this one reports that no host has the address.
                    if sender == address.packed or (code == _NO_HOST and sender != self._gateway.packed):
                        return Outcome.NOBODY_THERE
                    if code in _REJECTIONS:
                        return Outcome.REJECTED
            return Outcome.LOST

    async def ping(self, address: IPv4Address, *, seconds: float) -> bool:
        """Return whether the kernel at this address answers."""
        with await self._socket(socket.SOCK_RAW, socket.IPPROTO_ICMP) as asking:
            return bool(await _ask(asking, (str(address), 0), _PING, seconds))

    async def ask(self, address: tuple[str, int], question: bytes, *, seconds: float) -> bytes:
        """Send a UDP packet, and return the answer, or no bytes if none comes."""
        with await self._socket() as asking:
            return await _ask(asking, address, question, seconds)

    async def _socket(self, kind: int = socket.SOCK_DGRAM, protocol: int = 0) -> socket.socket:
        creating = self._thread.submit(socket.socket, socket.AF_INET, kind | socket.SOCK_NONBLOCK, protocol)
        try:
            return await asyncio.wrap_future(creating)
        except asyncio.CancelledError:
            # The thread may have begun to create the socket, which nobody else would close.
            creating.add_done_callback(_close_unused)
            raise


def _close_unused(creating: Future[socket.socket]) -> None:
    if not creating.cancelled() and creating.exception() is None:
        creating.result().close()


async def _ask(asking: socket.socket, address: tuple[str, int], question: bytes, seconds: float) -> bytes:
    """Send a question, and return the answer, or no bytes if none comes in time or an ICMP error does."""
    tries = math.ceil(seconds / _RESEND_SECONDS)
    with contextlib.suppress(OSError):
        asking.connect(address)
        for _ in range(tries):
            asking.send(question)
            with contextlib.suppress(TimeoutError):
                async with time_limit(seconds / tries):
                    return await asyncio.get_running_loop().sock_recv(asking, LARGEST)
    return b""
