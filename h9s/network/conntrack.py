"""Lists and deletes entries of the kernel's connection tracking table.

The kernel sends all packets of a flow to the endpoint that got the first one. So a client that keeps its
source port stays with that endpoint for as long as it sends. When the endpoint is removed, its entries may
have to be deleted.
"""

from __future__ import annotations

import errno
import socket
import struct
from typing import NamedTuple

from h9s.network.netlink import ACK, DUMP, NESTED, Message, NetfilterSocket, attribute, attributes

UDP = socket.IPPROTO_UDP
TCP = socket.IPPROTO_TCP

# The types of messages, and then the numbers of attributes, from the kernel's nfnetlink_conntrack.h.
# A *tuple* is the protocol, the addresses and the ports of one direction of a flow.
_GET = 0x101
_DELETE = 0x102
_TUPLE_ORIGINAL = 1
_TUPLE_REPLY = 2
_STATUS = 3
_FILTER = 25
_STATUS_MASK = 26
#: The bit of a flow's status that says that packets went in both directions.
_SEEN_REPLY = 1 << 1
_TUPLE_IP = 1
_TUPLE_PROTO = 2
_IP_SOURCE = 1
_IP_DESTINATION = 2
_PROTO_NUMBER = 1
_PROTO_SOURCE = 2
_PROTO_DESTINATION = 3
_FILTER_ORIGINAL = 1
# The flags that say which parts of a tuple a filter compares.
_BY_DESTINATION = 1 << 1
_BY_PROTOCOL = 1 << 3
_BY_DESTINATION_PORT = 1 << 5


class Flow(NamedTuple):
    """A connection: its original direction, and where its packets go."""

    protocol: int
    source: str
    source_port: int
    destination: str
    destination_port: int
    #: Where the packets go after NAT; without NAT, the destination itself.
    endpoint: str
    endpoint_port: int
    #: Whether the endpoint has answered.
    is_answered: bool = True


class Conntrack:
    """A connection to the kernel's connection tracking, which needs root.

    It works in the network namespace of the thread that creates it, for one thread at a time.
    """

    def __init__(self) -> None:
        """Open the socket. Raises OSError if the kernel has no connection tracking."""
        self._socket = NetfilterSocket()

    def flows(
        self, protocol: int, port: int = 0, destination: str = "", *, only_unanswered: bool = False
    ) -> list[Flow]:
        """Return the flows to a port and a destination address.

        Port 0 and address "" mean any. Raises OSError.
        """
        flags = _BY_PROTOCOL
        proto = attribute(_PROTO_NUMBER, bytes([protocol]))
        if port:
            flags |= _BY_DESTINATION_PORT
            proto += _port(_PROTO_DESTINATION, port)
        payload = attribute(_TUPLE_PROTO | NESTED, proto)
        if destination:
            flags |= _BY_DESTINATION
            payload = attribute(_TUPLE_IP | NESTED, _address(_IP_DESTINATION, destination)) + payload
        selection = attribute(_FILTER_ORIGINAL, struct.pack("=I", flags))
        request = attribute(_TUPLE_ORIGINAL | NESTED, payload) + attribute(_FILTER | NESTED, selection)
        if only_unanswered:
            # A busy Service has thousands of answered flows, which take long to read, so the kernel is
            # asked to omit them. Old kernels ignore that, so they are filtered out below as well.
            request += attribute(_STATUS, bytes(4)) + attribute(_STATUS_MASK, _SEEN_REPLY.to_bytes(4, "big"))
        found = map(_flow, self._socket.request(_GET, DUMP, socket.AF_INET, request))
        return [flow for flow in found if not (only_unanswered and flow.is_answered)]

    def is_unchanged(self, flow: Flow) -> bool:
        """Return whether the kernel still has the flow as it was listed. Raises OSError."""
        return flow in map(_flow, self._request_about(flow, _GET) or ())

    def delete(self, flow: Flow) -> bool:
        """Delete a flow, and return False if it was gone already. Raises OSError."""
        return self._request_about(flow, _DELETE) is not None

    def close(self) -> None:
        """Close the socket."""
        self._socket.close()

    def _request_about(self, flow: Flow, kind: int) -> list[Message] | None:
        """Return the answers to a request about one flow; None if it is gone."""
        ip = _address(_IP_SOURCE, flow.source) + _address(_IP_DESTINATION, flow.destination)
        proto = (
            attribute(_PROTO_NUMBER, bytes([flow.protocol]))
            + _port(_PROTO_SOURCE, flow.source_port)
            + _port(_PROTO_DESTINATION, flow.destination_port)
        )
        both = attribute(_TUPLE_IP | NESTED, ip) + attribute(_TUPLE_PROTO | NESTED, proto)
        try:
            return self._socket.request(kind, ACK, socket.AF_INET, attribute(_TUPLE_ORIGINAL | NESTED, both))
        except OSError as error:
            if error.errno == errno.ENOENT:
                return None
            raise


def _flow(message: Message) -> Flow:
    """Decode a flow. Its endpoint is the source of the reply direction."""
    found = attributes(message.payload)
    original = attributes(found[_TUPLE_ORIGINAL])
    reply = attributes(found[_TUPLE_REPLY])
    ip = attributes(original[_TUPLE_IP])
    proto = attributes(original[_TUPLE_PROTO])
    back_ip = attributes(reply[_TUPLE_IP])
    back_proto = attributes(reply[_TUPLE_PROTO])
    return Flow(
        protocol=proto[_PROTO_NUMBER][0],
        source=socket.inet_ntoa(ip[_IP_SOURCE]),
        source_port=_number(proto[_PROTO_SOURCE]),
        destination=socket.inet_ntoa(ip[_IP_DESTINATION]),
        destination_port=_number(proto[_PROTO_DESTINATION]),
        endpoint=socket.inet_ntoa(back_ip[_IP_SOURCE]),
        endpoint_port=_number(back_proto[_PROTO_SOURCE]),
        is_answered=bool(int.from_bytes(found[_STATUS][:4], "big") & _SEEN_REPLY),
    )


def _address(number: int, address: str) -> bytes:
    return attribute(number, socket.inet_aton(address))


def _port(number: int, port: int) -> bytes:
    return attribute(number, struct.pack(">H", port))


def _number(value: bytes) -> int:
    return int.from_bytes(value[:2], "big")
