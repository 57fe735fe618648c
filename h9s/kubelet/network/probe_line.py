"""The packets with which `path_meter` measures the path to one other probe."""

from __future__ import annotations

import contextlib
import socket
import struct
from collections.abc import Callable
from ipaddress import IPv4Address
from typing import NamedTuple

from h9s.kubelet.network.path_gauge import Answer

PORT = 7460
#: The first bytes of a probe's packets. An answer repeats the rest of its question.
QUESTION = b"h9s?"
ANSWER = b"h9s!"
#: The size of the IP and UDP headers.
HEADER_BYTES = 28
LARGEST = 65535
#: An option of ip(7).
IP_MTU = 14
#: What follows the first bytes: the number of the round, whether the packet is a large one, and the size of
#: the largest packets that the sender's own network takes.
_LABEL = struct.Struct("!I?H")
#: A peer that sends rounds is heard at least this often.
_HEARD_SECONDS = 3.0


class Heard(NamedTuple):
    """When another probe has last sent a round, on the monotonic clock, and the full size on its side."""

    time: float
    full_size: int


def announced_size(question: bytes) -> int:
    """Return the full size on the side of a question's sender, or 0 if the question belongs to no round."""
    if len(question) < len(QUESTION) + _LABEL.size:
        return 0
    return int(_LABEL.unpack_from(question, len(QUESTION))[2])


class ProbeLine:
    """A `path_meter.Line` on a UDP socket that does not block."""

    def __init__(
        self,
        asking: socket.socket,
        address: IPv4Address,
        *,
        heard: Callable[[], Heard | None],
        monotonic: Callable[[], float],
    ) -> None:
        self._socket = asking
        self._address = address
        self._heard = heard
        self._monotonic = monotonic

    def send(self, round_number: int) -> None:
        """Send a small packet and one of full size. One that cannot be sent is lost."""
        try:
            # Connecting looks up the route anew, whose MTU a router may have lowered.
            self._socket.connect((str(self._address), PORT))
            own_size = min(self._socket.getsockopt(socket.IPPROTO_IP, IP_MTU), LARGEST)
        except OSError:
            return
        # As in TCP, the end with the smaller MTU decides. Machines may differ in that on purpose.
        heard = self._heard()
        full_size = min(own_size, heard.full_size) if heard is not None else own_size
        small = QUESTION + _LABEL.pack(round_number, False, own_size)
        large = QUESTION + _LABEL.pack(round_number, True, own_size)
        large = large.ljust(full_size - HEADER_BYTES, b"\0")
        for question in (small, large):
            with contextlib.suppress(OSError):
                self._socket.send(question)

    def take_answers(self) -> list[Answer]:
        """Return the answers that have come since the last call."""
        answers: list[Answer] = []
        while True:
            try:
                packet = self._socket.recv(len(ANSWER) + _LABEL.size)
            except OSError:
                # Nothing is left, or the kernel passes on an ICMP error. What follows that is read next time.
                return answers
            if packet.startswith(ANSWER) and len(packet) == len(ANSWER) + _LABEL.size:
                round_number, is_large, _ = _LABEL.unpack_from(packet, len(ANSWER))
                answers.append(Answer(round_number, is_large))

    def was_heard(self) -> bool:
        """Return whether the other node has sent packets of its own in the last few seconds."""
        heard = self._heard()
        return heard is not None and self._monotonic() - heard.time < _HEARD_SECONDS

    def close(self) -> None:
        """Close the socket."""
        self._socket.close()
