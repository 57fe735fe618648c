"""Sends small nftables changes directly to the kernel, without libnftables.

Before each transaction, the library reads the names of all sets from the kernel, so its cost grows with
this table and all others. Here a change costs only what it changes. Supported are chains, elements of
simple sets and maps, and one kind of rule, which selects a destination at random. `nft` lists it like its
own.
"""

from __future__ import annotations

import errno
import os
import socket
import struct
from collections.abc import Iterable, Sequence

from h9s.network.netlink import ACK, NESTED, NETLINK_NETFILTER, REQUEST, attribute
from h9s.network.nftables import NftablesError

_SUBSYSTEM = 10
_BEGIN, _END = 0x10, 0x11
_NEW_CHAIN, _DELETE_CHAIN, _NEW_RULE, _DELETE_RULE = 3, 5, 6, 8
_NEW_SET, _NEW_ELEMENTS, _DELETE_ELEMENTS = 9, 12, 14
_CREATE, _APPEND = 0x400, 0x800
_ERROR = 2

_PROTOCOLS = {"tcp": 6, "udp": 17, "sctp": 132}
_GOTO, _JUMP, _DROP = -4, -3, 0
#: Elements of one message: its attributes are 64 KiB at most.
_CHUNK = 150
_SEND_BYTES = 8 << 20
_SO_SNDBUFFORCE = 32

# What `nft` writes down of a map from numbers to addresses and ports, so that it can show it.
_ANONYMOUS_NAME = b"__map%d\0"
_ANONYMOUS_FLAGS, _INTEGER_TYPE, _ADDRESS_AND_PORT_TYPE = 0xB, 4, 0x1CD
_ANONYMOUS_NOTES = struct.pack("=BBIBBIBBI", 0, 4, 1, 1, 4, 0, 6, 4, 0)


class Batch:
    """A transaction on one table, as a list of messages. It does no I/O."""

    def __init__(self, family: int, table: str) -> None:
        self._family = family
        self._table = attribute(1, _text(table))
        #: Type, flags and payload.
        self.messages: list[tuple[int, int, bytes]] = []
        self._sets = 0

    def add_chain(self, name: str) -> None:
        """Add an empty chain."""
        self._add(_NEW_CHAIN, _CREATE, attribute(3, _text(name)))

    def flush_chain(self, name: str) -> None:
        """Remove all rules of a chain."""
        self._add(_DELETE_RULE, 0, attribute(2, _text(name)))

    def delete_chain(self, name: str) -> None:
        """Delete a chain that no rule or element refers to."""
        self._add(_DELETE_CHAIN, 0, attribute(3, _text(name)))

    def add_pick(self, chain: str, protocol: str, endpoints: Sequence[tuple[str, int]]) -> None:
        """Add a rule that sends each connection to a random endpoint.

        In nft's syntax, it is `meta l4proto PROTOCOL dnat ip to numgen random mod N map { 0 : ADDRESS . PORT,
        ... }`.
        """
        expressions = [
            _expression("meta", _number(2, 16) + _number(1, 1)),
            _expression(
                "cmp",
                _number(1, 1) + _number(2, 0) + _nested(3, attribute(1, bytes([_PROTOCOLS[protocol]]))),
            ),
        ]
        if len(endpoints) == 1:
            expressions += _to_one(*endpoints[0])
        else:
            expressions += self._to_many(endpoints)
        rule = attribute(2, _text(chain)) + _nested(4, b"".join(_nested(1, each) for each in expressions))
        self._add(_NEW_RULE, _CREATE | _APPEND, rule)

    def add_elements(self, name: str, elements: Iterable[tuple[str, str]]) -> None:
        """Add elements.

        Keys are written as in `nft` ("10.0.0.1 . tcp . 80"), each with its verdict, "" in sets.
        """
        encoded = [_element(key_bytes(key), _verdict(verdict)) for key, verdict in elements]
        self._elements(_NEW_ELEMENTS, _CREATE, attribute(2, _text(name)), encoded)

    def delete_elements(self, name: str, keys: Iterable[str]) -> None:
        """Delete elements, which must exist."""
        encoded = [_element(key_bytes(key)) for key in keys]
        self._elements(_DELETE_ELEMENTS, 0, attribute(2, _text(name)), encoded)

    def _to_many(self, endpoints: Sequence[tuple[str, int]]) -> list[bytes]:
        self._sets += 1
        name, identity = attribute(2, _ANONYMOUS_NAME), self._sets
        description = (
            _number(3, _ANONYMOUS_FLAGS)
            + _number(4, _INTEGER_TYPE)
            + _number(5, 4)
            + _number(6, _ADDRESS_AND_PORT_TYPE)
            + _number(7, 8)
            + _number(10, identity)
            + _nested(9, _number(1, len(endpoints)))
            + attribute(13, _ANONYMOUS_NOTES)
        )
        self._add(_NEW_SET, _CREATE, name + description)
        encoded = [
            _element(struct.pack("=I", number), attribute(1, socket.inet_aton(address) + _padded_port(port)))
            for number, (address, port) in enumerate(endpoints)
        ]
        self._elements(_NEW_ELEMENTS, _CREATE, name + _number(4, identity), encoded)
        return [
            _expression("numgen", _number(1, 1) + _number(2, len(endpoints)) + _number(3, 1) + _number(4, 0)),
            _expression(
                "lookup", _number(2, 1) + _number(3, 1) + attribute(1, _ANONYMOUS_NAME) + _number(4, identity)
            ),
            _expression("nat", _number(1, 1) + _number(2, socket.AF_INET) + _number(3, 1) + _number(5, 9)),
        ]

    def _elements(self, kind: int, flags: int, head: bytes, encoded: list[bytes]) -> None:
        for start in range(0, len(encoded), _CHUNK):
            chunk = b"".join(_nested(1, each) for each in encoded[start : start + _CHUNK])
            self._add(kind, flags, head + _nested(3, chunk))

    def _add(self, kind: int, flags: int, payload: bytes) -> None:
        self.messages.append(((_SUBSYSTEM << 8) | kind, flags, self._table + payload))

    @property
    def data(self) -> bytes:
        """The encoded transaction; the last change requests an acknowledgement."""
        marker = struct.pack(">BBH", 0, 0, _SUBSYSTEM)
        parts = [_message(_BEGIN, 0, 0, marker)]
        head = struct.pack("=BBH", self._family, 0, 0)
        for number, (kind, flags, payload) in enumerate(self.messages, start=1):
            if number == len(self.messages):
                flags |= ACK
            parts.append(_message(kind, flags, number, head + payload))
        parts.append(_message(_END, 0, len(self.messages) + 1, marker))
        return b"".join(parts)


class BatchSocket:
    """A socket that sends batches, in the network namespace of the thread that creates it."""

    def __init__(self) -> None:
        """Open the socket. Raises OSError."""
        self._socket = socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, NETLINK_NETFILTER)
        self._socket.setsockopt(socket.SOL_SOCKET, _SO_SNDBUFFORCE, _SEND_BYTES)
        self._socket.bind((0, 0))
        #: The id under which the kernel reports the changes that this socket makes.
        self.port_id: int = self._socket.getsockname()[0]

    def run(self, batch: Batch) -> None:
        """Execute the batch completely or not at all. Raises NftablesError."""
        if not batch.messages:
            return
        try:
            self._socket.send(batch.data)
            self._take_answer(len(batch.messages))
        except OSError as error:
            raise NftablesError(f"nftables refuses: {error.strerror}") from error

    def _take_answer(self, last: int) -> None:
        # The kernel has answered when `send` returns.
        is_done = False
        failure = 0
        while True:
            try:
                data = self._socket.recv(1 << 16, socket.MSG_DONTWAIT)
            except BlockingIOError:
                break
            offset = 0
            while offset + 20 <= len(data):
                length, kind, _, sequence, _, code = struct.unpack_from("=IHHIIi", data, offset)
                if kind == _ERROR:
                    failure = failure or -code
                    is_done = is_done or (sequence == last and code == 0)
                offset += length + (-length % 4)
        if failure or not is_done:
            number = failure or errno.EIO
            raise OSError(number, os.strerror(number))

    def close(self) -> None:
        """Close the socket."""
        self._socket.close()


def key_bytes(key: str) -> bytes:
    """Return the kernel's encoding of a key: parts of a concatenation are padded to multiples of four
    bytes."""
    parts = [_part(part) for part in key.split(" . ")]
    if len(parts) == 1:
        return parts[0]
    return b"".join(part + b"\0" * (-len(part) % 4) for part in parts)


def _part(text: str) -> bytes:
    if text in _PROTOCOLS:
        return bytes([_PROTOCOLS[text]])
    return struct.pack(">H", int(text)) if text.isdigit() else socket.inet_aton(text)


def _to_one(address: str, port: int) -> list[bytes]:
    return [
        _expression("immediate", _number(1, 1) + _nested(2, attribute(1, socket.inet_aton(address)))),
        _expression("immediate", _number(1, 2) + _nested(2, attribute(1, struct.pack(">H", port)))),
        _expression(
            "nat", _number(1, 1) + _number(2, socket.AF_INET) + _number(3, 1) + _number(5, 2) + _number(7, 2)
        ),
    ]


def _verdict(verdict: str) -> bytes:
    if not verdict:
        return b""
    verb, _, chain = verdict.partition(" ")
    code = {"goto": _GOTO, "jump": _JUMP, "drop": _DROP}[verb]
    content = attribute(1, struct.pack(">i", code)) + (attribute(2, _text(chain)) if chain else b"")
    return _nested(2, content)


def _element(key: bytes, data: bytes = b"") -> bytes:
    return _nested(1, attribute(1, key)) + (_nested(2, data) if data else b"")


def _expression(name: str, content: bytes) -> bytes:
    return attribute(1, _text(name)) + _nested(2, content)


def _message(kind: int, flags: int, sequence: int, body: bytes) -> bytes:
    return struct.pack("=IHHII", 16 + len(body), kind, REQUEST | flags, sequence, 0) + body


def _nested(number: int, content: bytes) -> bytes:
    return attribute(number | NESTED, content)


def _number(number: int, value: int) -> bytes:
    return attribute(number, struct.pack(">I", value))


def _padded_port(port: int) -> bytes:
    return struct.pack(">HH", port, 0)


def _text(text: str) -> bytes:
    return text.encode() + b"\0"
