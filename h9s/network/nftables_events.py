"""Reports which programs change an nftables table."""

from __future__ import annotations

import errno
import socket
import struct
from dataclasses import dataclass, field

from h9s.network.netlink import NETLINK_NETFILTER, attribute

#: The number of nftables among netfilter's subsystems, which is the high byte of a message's type.
_SUBSYSTEM = 10
#: The multicast group for changes of nftables.
_GROUP = 7
#: The first attribute of every message about something in a table.
_TABLE_NAME = 1
#: Length, type, flags, sequence and author's port; then netfilter's own: family, version, resource.
_HEADER = struct.Struct("=IHHIIBBH")
_BUFFER_BYTES = 32 << 20
_RECEIVE_BYTES = 1 << 18
_SO_RCVBUFFORCE = 33


@dataclass
class TableChanges:
    """The changes since the last look."""

    #: The netlink ports of the programs that changed the table. Such a port identifies a netlink socket.
    authors: set[int] = field(default_factory=set)
    #: The netlink port of the program that made the last change, or 0 if there was none.
    last_author: int = 0
    #: Events were lost, since they were not read in time.
    lost: bool = False

    def add(self, later: TableChanges) -> None:
        """Add later changes."""
        self.authors |= later.authors
        self.last_author = later.last_author or self.last_author
        self.lost = self.lost or later.lost


class TableEvents:
    """A listener for changes to one table, in the network namespace of the thread that creates it."""

    def __init__(self, family: int, table: str) -> None:
        """Start listening. `family` is nftables' number of the family, 2 for `ip`. Raises OSError."""
        self._family = family
        self._name = attribute(_TABLE_NAME, table.encode() + b"\0")
        self._socket = socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, NETLINK_NETFILTER)
        self._socket.setsockopt(socket.SOL_SOCKET, _SO_RCVBUFFORCE, _BUFFER_BYTES)
        self._socket.bind((0, 1 << (_GROUP - 1)))
        self._socket.setblocking(False)

    def fileno(self) -> int:
        """Return a descriptor that is readable when there are events."""
        return self._socket.fileno()

    def take(self) -> TableChanges:
        """Return the new changes, without blocking."""
        seen = TableChanges()
        while True:
            try:
                data = self._socket.recv(_RECEIVE_BYTES)
            except BlockingIOError:
                return seen
            except OSError as error:
                if error.errno != errno.ENOBUFS:
                    raise
                seen.lost = True
                continue
            self._read(data, seen)

    def _read(self, data: bytes, seen: TableChanges) -> None:
        # There may be very many messages: they are not taken apart further than needed.
        offset = 0
        while offset + _HEADER.size <= len(data):
            length, kind, _, _, port_id, family, _, _ = _HEADER.unpack_from(data, offset)
            if length < _HEADER.size:
                return
            concerns_tables = kind >> 8 == _SUBSYSTEM and family == self._family
            if concerns_tables and data.startswith(self._name, offset + _HEADER.size):
                seen.authors.add(port_id)
                seen.last_author = port_id
            # Messages are padded to a multiple of 4 bytes.
            offset += length + (-length % 4)

    def close(self) -> None:
        """Close the socket."""
        self._socket.close()
