"""Encodes and decodes netlink messages for netfilter and rtnetlink, where a library would be too slow.

Every start of a pod waits for some of them: a request takes some hundredths of a millisecond here, and two
milliseconds through a library that supports all of rtnetlink. Numbers and layouts are the kernel's.
"""

from __future__ import annotations

import os
import socket
import struct
from collections.abc import Iterator, Sequence
from typing import NamedTuple

NETLINK_NETFILTER = 12
# The flags of a request.
REQUEST = 0x1
ACK = 0x4
DUMP = 0x300
#: The flag in the number of an attribute that contains other attributes.
NESTED = 0x8000

# The types of messages that end an answer.
_ERROR = 2
_DONE = 3
_HEADER = struct.Struct("=IHHII")
_ATTRIBUTE = struct.Struct("=HH")
#: The layout of netfilter's own header: family, version, resource.
_NETFILTER = struct.Struct("=BBH")
_TYPE_MASK = 0x3FFF
_RECEIVE_BYTES = 1 << 18


class Message(NamedTuple):
    """A netlink message. `payload` is its body without the first four bytes. In netfilter's messages, those
    are netfilter's own header, which begins with `family`."""

    type: int
    sequence: int
    port_id: int
    family: int
    payload: bytes


def attribute(number: int, value: bytes) -> bytes:
    """Encode one attribute, with its padding. Use `number | NESTED` if it contains others."""
    length = _ATTRIBUTE.size + len(value)
    return _ATTRIBUTE.pack(length, number) + value + b"\0" * (-length % 4)


def attributes(payload: bytes) -> dict[int, bytes]:
    """Return the attributes in a payload by number; the last one if a number is repeated."""
    found: dict[int, bytes] = {}
    offset = 0
    while offset + _ATTRIBUTE.size <= len(payload):
        length, number = _ATTRIBUTE.unpack_from(payload, offset)
        if length < _ATTRIBUTE.size:
            break
        found[number & _TYPE_MASK] = payload[offset + _ATTRIBUTE.size : offset + length]
        offset += length + (-length % 4)
    return found


def messages(data: bytes) -> Iterator[Message]:
    """Yield the messages in a datagram.

    An error raises OSError with the kernel's errno. Both the end of a list and an acknowledgement are
    yielded with the type `_DONE`.
    """
    offset = 0
    while offset + _HEADER.size <= len(data):
        length, kind, _, sequence, port_id = _HEADER.unpack_from(data, offset)
        if length < _HEADER.size:
            return
        body = data[offset + _HEADER.size : offset + length]
        offset += length + (-length % 4)
        if kind in (_ERROR, _DONE):
            number = struct.unpack_from("=i", body)[0] if len(body) >= 4 else 0
            if number:
                raise OSError(-number, os.strerror(-number))
            yield Message(_DONE, sequence, port_id, 0, b"")
        elif len(body) >= _NETFILTER.size:
            yield Message(kind, sequence, port_id, body[0], body[_NETFILTER.size :])


class NetfilterSocket:
    """A socket for requests to netfilter.

    It works in the network namespace of the thread that creates it, for one thread at a time.
    """

    def __init__(self) -> None:
        self._socket = socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, NETLINK_NETFILTER)
        self._socket.bind((0, 0))
        self._sequence = 0

    def request(self, kind: int, flags: int, family: int, payload: bytes) -> list[Message]:
        """Send one request (with DUMP or ACK in its flags). Returns the answers. Raises OSError."""
        self._sequence += 1
        body = _NETFILTER.pack(family, 0, 0) + payload
        header = _HEADER.pack(_HEADER.size + len(body), kind, REQUEST | flags, self._sequence, 0)
        self._socket.send(header + body)
        found: list[Message] = []
        while True:
            for message in messages(self._socket.recv(_RECEIVE_BYTES)):
                if message.sequence != self._sequence:
                    continue
                if message.type == _DONE:
                    return found
                found.append(message)

    def close(self) -> None:
        """Close the socket."""
        self._socket.close()


# The types of rtnetlink's requests.
NEW_LINK = 16
GET_LINK = 18
SET_LINK = 19
NEW_ADDRESS = 20
NEW_ROUTE = 24
NEW_NEIGHBOUR = 28
#: The flags of a request that fails if the object exists.
CREATE = 0x600
#: The flags of a request that replaces an existing object.
CREATE_OR_REPLACE = 0x500
#: ifinfomsg: family, type, index, flags, and a mask of the flags to change.
LINK = struct.Struct("=BxHiII")
#: ndmsg: family, index, state, flags, type.
NEIGHBOUR = struct.Struct("=BxxxiHBB")
#: A flag of a device.
UP = 0x1

_NETLINK_ROUTE = 0


class Request(NamedTuple):
    """A request: its type, its flags, and what follows the header."""

    type: int
    flags: int
    body: bytes


def exchange(requests: Sequence[Request], *, protocol: int = _NETLINK_ROUTE) -> list[Message]:
    """Send several requests together in this thread's network namespace, and return the answers.

    Acknowledgements are included. Raises OSError for the first refusal.
    """
    with socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, protocol) as kernel:
        kernel.bind((0, 0))
        kernel.send(
            b"".join(
                _HEADER.pack(_HEADER.size + len(body), kind, REQUEST | ACK | flags, number, 0) + body
                for number, (kind, flags, body) in enumerate(requests)
            )
        )
        unanswered = set(range(len(requests)))
        answers: list[Message] = []
        while unanswered:
            answers += messages(kernel.recv(_RECEIVE_BYTES))
            unanswered -= {answer.sequence for answer in answers}
        return answers


def dump(kind: int, body: bytes, *, protocol: int) -> list[Message]:
    """Ask for a list in this thread's network namespace, and return its entries. Raises OSError."""
    with socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, protocol) as kernel:
        kernel.send(_HEADER.pack(_HEADER.size + len(body), kind, REQUEST | DUMP, 0, 0) + body)
        entries: list[Message] = []
        while True:
            for message in messages(kernel.recv(_RECEIVE_BYTES)):
                if message.type == _DONE:
                    return entries
                entries.append(message)


# The numbers for asking generic netlink's controller about a family.
_NETLINK_GENERIC = 16
_CONTROLLER = 0x10
_GET_FAMILY = 3
_FAMILY_NAME = 2


def has_generic_family(name: str) -> bool:
    """Return whether the kernel has this family of generic netlink.

    It loads the family's module if there is one.
    """
    body = bytes([_GET_FAMILY, 1, 0, 0]) + attribute(_FAMILY_NAME, name.encode() + b"\0")
    try:
        exchange([Request(_CONTROLLER, 0, body)], protocol=_NETLINK_GENERIC)
    except FileNotFoundError:
        return False
    return True
