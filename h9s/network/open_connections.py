"""Aborts this machine's own TCP connections, as `ss --kill` does. Numbers and layouts are those of
sock_diag(7)."""

from __future__ import annotations

import errno
import socket
import struct
from collections.abc import Callable, Collection
from ipaddress import IPv4Address

from h9s.network.netlink import Request, dump, exchange

_NETLINK_SOCK_DIAG = 4
# The types of requests.
_LIST = 20
_DESTROY = 21
#: inet_diag_req_v2: family, protocol, extensions, a mask of states, and the id of a socket.
_REQUEST = struct.Struct("=BBBxI48s")
_ESTABLISHED = 1 << 1
_ID_BYTES = 48
# Where the id of a socket has its own port, and the IPv4 address of its peer.
_OWN_PORT = slice(0, 2)
_PEER = slice(20, 24)


def abort_connections(own_ports: Collection[int], is_gone: Callable[[IPv4Address], bool]) -> int:
    """Abort the open connections from these ports to peers that are gone, in this thread's network namespace,
    and return their number. Their programs get an error at once.

    The call blocks. Raises OSError, also without root or in a kernel without CONFIG_INET_DIAG_DESTROY.
    """
    aborted = 0
    for listed in dump(_LIST, _request(b""), protocol=_NETLINK_SOCK_DIAG):
        socket_id = listed.payload[:_ID_BYTES]
        own_port = int.from_bytes(socket_id[_OWN_PORT], "big")
        if own_port not in own_ports or not is_gone(IPv4Address(socket_id[_PEER])):
            continue
        try:
            exchange([Request(_DESTROY, 0, _request(socket_id))], protocol=_NETLINK_SOCK_DIAG)
        except OSError as error:
            # The connection may have been closed since it was listed.
            if error.errno not in (errno.ENOENT, errno.ESTALE):
                raise
        else:
            aborted += 1
    return aborted


def _request(socket_id: bytes) -> bytes:
    return _REQUEST.pack(socket.AF_INET, socket.IPPROTO_TCP, 0, _ESTABLISHED, socket_id)
