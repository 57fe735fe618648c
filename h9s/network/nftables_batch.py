"""Sends small nftables changes directly to the kernel, without libnftables.

Before each transaction, the library reads the names of all sets from the kernel, so its cost grows with
the size of all tables. Here the cost depends only on the change. This module supports chains, elements of
simple sets and maps, and one kind of rule, which selects a destination at random. `nft` lists such a rule
exactly like one that it has written itself.

The numbers are those of the kernel's nf_tables.h, where the names of attributes begin with `NFTA_`.
"""

from __future__ import annotations

import errno
import os
import socket
import struct
from collections.abc import Iterable, Sequence

from h9s.network.netlink import ACK, NESTED, NETLINK_NETFILTER, REQUEST, attribute
from h9s.network.nftables import NftablesError

#: The number of nftables among the subsystems of netfilter.
_SUBSYSTEM = 10
# The types of messages.
_BEGIN = 0x10
_END = 0x11
_NEW_CHAIN = 3
_DELETE_CHAIN = 5
_NEW_RULE = 6
_DELETE_RULE = 8
_NEW_SET = 9
_NEW_ELEMENTS = 12
_DELETE_ELEMENTS = 14
# The flags of messages.
_CREATE = 0x400
_APPEND = 0x800
#: The type of the kernel's answers, both errors and acknowledgements.
_ERROR = 2

_PROTOCOLS = {"tcp": 6, "udp": 17, "sctp": 132}
# The codes of verdicts.
_GOTO = -4
_JUMP = -3
_DROP = 0
#: The most elements in one message, because an attribute can hold at most 64 KiB.
_CHUNK = 150
_SEND_BYTES = 8 << 20
_SO_SNDBUFFORCE = 32

# How `nft` describes an anonymous map from numbers to addresses and ports. It needs this to list the map.
_ANONYMOUS_NAME = b"__map%d\0"
#: The flags ANONYMOUS (1), CONSTANT (2) and MAP (8).
_ANONYMOUS_FLAGS = 0xB
_INTEGER_TYPE = 4
_ADDRESS_AND_PORT_TYPE = 0x1CD
_ANONYMOUS_NOTES = struct.pack("=BBIBBIBBI", 0, 4, 1, 1, 4, 0, 6, 4, 0)


# The numbers of attributes, by the object or expression that has them.
_TABLE_NAME = 1
_CHAIN_NAME = 3
_RULE_CHAIN = 2
_RULE_EXPRESSIONS = 4
_LIST_ELEM = 1
_EXPR_NAME = 1
_EXPR_DATA = 2
_DATA_VALUE = 1
_DATA_VERDICT = 2
_VERDICT_CODE = 1
_VERDICT_CHAIN = 2
_SET_NAME = 2
_SET_FLAGS = 3
_SET_KEY_TYPE = 4
_SET_KEY_LEN = 5
_SET_DATA_TYPE = 6
_SET_DATA_LEN = 7
_SET_DESC = 9
_SET_ID = 10
_SET_USERDATA = 13
_SET_DESC_SIZE = 1
_SET_ELEM_KEY = 1
_SET_ELEM_DATA = 2
_SET_ELEM_LIST_ELEMENTS = 3
_SET_ELEM_LIST_SET_ID = 4
_META_DREG = 1
_META_KEY = 2
_CMP_SREG = 1
_CMP_OP = 2
_CMP_DATA = 3
_NG_DREG = 1
_NG_MODULUS = 2
_NG_TYPE = 3
_NG_OFFSET = 4
_LOOKUP_SET = 1
_LOOKUP_SREG = 2
_LOOKUP_DREG = 3
_LOOKUP_SET_ID = 4
_IMMEDIATE_DREG = 1
_IMMEDIATE_DATA = 2
_NAT_TYPE = 1
_NAT_FAMILY = 2
_NAT_REG_ADDR_MIN = 3
_NAT_REG_PROTO_MIN = 5
_NAT_FLAGS = 7

# The values of attributes.
_L4PROTO = 16
_EQUAL = 0
_RANDOM = 1
_DNAT = 1
_PORT_IS_SPECIFIED = 2

# Expressions pass values in registers: they write to their DREG, and read from their SREG.
_REGISTER_1 = 1
_REGISTER_2 = 2
#: The second four bytes of register 1, where a lookup leaves the port after the address.
_REGISTER_AFTER_ADDRESS = 9


class Batch:
    """A transaction on one table, as a list of messages. It does no I/O."""

    def __init__(self, family: int, table: str) -> None:
        self._family = family
        self._table = attribute(_TABLE_NAME, _text(table))
        #: Type, flags and payload.
        self.messages: list[tuple[int, int, bytes]] = []
        #: How many anonymous maps the batch has. The count gives each an id within the transaction.
        self._sets = 0

    def add_chain(self, name: str) -> None:
        """Add an empty chain."""
        self._add(_NEW_CHAIN, _CREATE, attribute(_CHAIN_NAME, _text(name)))

    def flush_chain(self, name: str) -> None:
        """Remove all rules of a chain."""
        self._add(_DELETE_RULE, 0, attribute(_RULE_CHAIN, _text(name)))

    def delete_chain(self, name: str) -> None:
        """Delete a chain that no rule or element refers to."""
        self._add(_DELETE_CHAIN, 0, attribute(_CHAIN_NAME, _text(name)))

    def add_pick(self, chain: str, protocol: str, endpoints: Sequence[tuple[str, int]]) -> None:
        """Add a rule that sends each connection to a random endpoint.

        In nft's syntax, it is `meta l4proto PROTOCOL dnat ip to numgen random mod N map { 0 : ADDRESS . PORT,
        ... }`.
        """
        expressions = [
            _expression("meta", _number(_META_KEY, _L4PROTO) + _number(_META_DREG, _REGISTER_1)),
            _expression(
                "cmp",
                _number(_CMP_SREG, _REGISTER_1)
                + _number(_CMP_OP, _EQUAL)
                + _nested(_CMP_DATA, attribute(_DATA_VALUE, bytes([_PROTOCOLS[protocol]]))),
            ),
        ]
        if len(endpoints) == 1:
            expressions += _to_one(*endpoints[0])
        else:
            expressions += self._to_many(endpoints)
        listed = b"".join(_nested(_LIST_ELEM, each) for each in expressions)
        rule = attribute(_RULE_CHAIN, _text(chain)) + _nested(_RULE_EXPRESSIONS, listed)
        self._add(_NEW_RULE, _CREATE | _APPEND, rule)

    def add_elements(self, name: str, elements: Iterable[tuple[str, str]]) -> None:
        """Add elements.

        `name` is a set or a map. Each element is a key as `nft` writes it, such as "10.0.0.1 . tcp . 80", and
        a verdict, such as "goto CHAIN". In a set, the verdict is "".
        """
        encoded = [_element(key_bytes(key), _verdict(verdict)) for key, verdict in elements]
        self._elements(_NEW_ELEMENTS, _CREATE, attribute(_SET_NAME, _text(name)), encoded)

    def delete_elements(self, name: str, keys: Iterable[str]) -> None:
        """Delete elements, which must exist."""
        encoded = [_element(key_bytes(key)) for key in keys]
        self._elements(_DELETE_ELEMENTS, 0, attribute(_SET_NAME, _text(name)), encoded)

    def _to_many(self, endpoints: Sequence[tuple[str, int]]) -> list[bytes]:
        """Add a map from numbers to the endpoints, and return the expressions that pick one from it."""
        self._sets += 1
        set_id = self._sets
        name = attribute(_SET_NAME, _ANONYMOUS_NAME)
        description = (
            _number(_SET_FLAGS, _ANONYMOUS_FLAGS)
            + _number(_SET_KEY_TYPE, _INTEGER_TYPE)
            + _number(_SET_KEY_LEN, 4)
            + _number(_SET_DATA_TYPE, _ADDRESS_AND_PORT_TYPE)
            + _number(_SET_DATA_LEN, 8)
            + _number(_SET_ID, set_id)
            + _nested(_SET_DESC, _number(_SET_DESC_SIZE, len(endpoints)))
            + attribute(_SET_USERDATA, _ANONYMOUS_NOTES)
        )
        self._add(_NEW_SET, _CREATE, name + description)
        encoded = [
            _element(
                struct.pack("=I", number),
                attribute(_DATA_VALUE, socket.inet_aton(address) + _padded_port(port)),
            )
            for number, (address, port) in enumerate(endpoints)
        ]
        self._elements(_NEW_ELEMENTS, _CREATE, name + _number(_SET_ELEM_LIST_SET_ID, set_id), encoded)
        random_number = (
            _number(_NG_DREG, _REGISTER_1)
            + _number(_NG_MODULUS, len(endpoints))
            + _number(_NG_TYPE, _RANDOM)
            + _number(_NG_OFFSET, 0)
        )
        lookup = (
            _number(_LOOKUP_SREG, _REGISTER_1)
            + _number(_LOOKUP_DREG, _REGISTER_1)
            + attribute(_LOOKUP_SET, _ANONYMOUS_NAME)
            + _number(_LOOKUP_SET_ID, set_id)
        )
        nat = (
            _number(_NAT_TYPE, _DNAT)
            + _number(_NAT_FAMILY, socket.AF_INET)
            + _number(_NAT_REG_ADDR_MIN, _REGISTER_1)
            + _number(_NAT_REG_PROTO_MIN, _REGISTER_AFTER_ADDRESS)
        )
        return [_expression("numgen", random_number), _expression("lookup", lookup), _expression("nat", nat)]

    def _elements(self, kind: int, flags: int, head: bytes, encoded: list[bytes]) -> None:
        for start in range(0, len(encoded), _CHUNK):
            chunk = b"".join(_nested(_LIST_ELEM, each) for each in encoded[start : start + _CHUNK])
            self._add(kind, flags, head + _nested(_SET_ELEM_LIST_ELEMENTS, chunk))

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
        """Read the kernel's answers. Raises OSError if one is an error, or if the message with the sequence
        number `last` was not acknowledged."""
        # The kernel has queued all its answers when `send` returns, so there is no need to wait.
        is_done = False
        failure = 0
        while True:
            try:
                data = self._socket.recv(1 << 16, socket.MSG_DONTWAIT)
            except BlockingIOError:
                break
            offset = 0
            # An answer has a header of 16 bytes and then the negated errno, which is 0 in an acknowledgement.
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
    """Return the expressions that send a connection to this endpoint."""
    load_address = _number(_IMMEDIATE_DREG, _REGISTER_1) + _nested(
        _IMMEDIATE_DATA, attribute(_DATA_VALUE, socket.inet_aton(address))
    )
    load_port = _number(_IMMEDIATE_DREG, _REGISTER_2) + _nested(
        _IMMEDIATE_DATA, attribute(_DATA_VALUE, struct.pack(">H", port))
    )
    nat = (
        _number(_NAT_TYPE, _DNAT)
        + _number(_NAT_FAMILY, socket.AF_INET)
        + _number(_NAT_REG_ADDR_MIN, _REGISTER_1)
        + _number(_NAT_REG_PROTO_MIN, _REGISTER_2)
        + _number(_NAT_FLAGS, _PORT_IS_SPECIFIED)
    )
    return [
        _expression("immediate", load_address),
        _expression("immediate", load_port),
        _expression("nat", nat),
    ]


def _verdict(verdict: str) -> bytes:
    if not verdict:
        return b""
    verb, _, chain = verdict.partition(" ")
    code = {"goto": _GOTO, "jump": _JUMP, "drop": _DROP}[verb]
    content = attribute(_VERDICT_CODE, struct.pack(">i", code)) + (
        attribute(_VERDICT_CHAIN, _text(chain)) if chain else b""
    )
    return _nested(_DATA_VERDICT, content)


def _element(key: bytes, data: bytes = b"") -> bytes:
    return _nested(_SET_ELEM_KEY, attribute(_DATA_VALUE, key)) + (
        _nested(_SET_ELEM_DATA, data) if data else b""
    )


def _expression(name: str, content: bytes) -> bytes:
    return attribute(_EXPR_NAME, _text(name)) + _nested(_EXPR_DATA, content)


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
