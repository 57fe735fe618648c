"""InstallSnapshot: the leader sends its newest snapshot to a follower that needs entries which the log no
longer has.

The snapshot is sent in parts, one at a time, which also limits the rate. The follower says where the next
part has to begin, so a transfer continues after a lost part or connection.

This module keeps invariant 5 of `docs/architecture.md`. A follower never installs a snapshot that is older
than its state. It keeps the acknowledged entries that come after the snapshot, if its log has the snapshot's
last entry with the same term. It acknowledges exactly the snapshot's index, and only once the snapshot is on
disk.

The follower checks and stores the snapshot in a thread. Only replacing its state blocks its event loop.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Coroutine
from dataclasses import dataclass, field
from typing import Any

from h9s._pb import log_pb2
from h9s.raft.core import RaftCore
from h9s.raft.environment import RunOffLoop
from h9s.raft.errors import JournalError
from h9s.raft.members.configuration import Configuration
from h9s.raft.snapshots.files import SnapshotFiles, SnapshotInfo
from h9s.raft.transport.core_transport import SendFunction
from h9s.store.snapshot import StateSnapshot, decode

log = logging.getLogger(__name__)

_PART_BYTES = 256 << 10


@dataclass
class _Outgoing:
    """A snapshot that is being sent to a follower."""

    info: SnapshotInfo
    content: memoryview
    #: When the last part was sent, and its offset.
    sent_at: float = 0.0
    offset: int = 0


@dataclass
class _Incoming:
    """A snapshot that is being received from the leader."""

    info: SnapshotInfo
    size: int
    content: bytearray = field(default_factory=bytearray)


class SnapshotInstaller:
    """Sends and receives snapshots for one replica."""

    def __init__(
        self,
        core: RaftCore,
        files: SnapshotFiles,
        send: SendFunction,
        *,
        run_off_loop: RunOffLoop,
        restore: Callable[[StateSnapshot], None],
        spawn: Callable[[Coroutine[Any, Any, None]], None],
    ) -> None:
        self._core = core
        self._files = files
        self._send = send
        self._run_off_loop = run_off_loop
        self._restore = restore
        self._spawn = spawn
        #: After so many seconds without an answer, the follower is asked where to continue.
        self._timeout = core.settings.election_timeout_max
        self._outgoing: dict[str, _Outgoing] = {}
        self._incoming: _Incoming | None = None
        self._is_installing = False

    @property
    def is_receiving(self) -> bool:
        """Whether this replica is so far behind that it is receiving a snapshot."""
        return self._incoming is not None and self._incoming.info.last_index > self._core.applied_index

    # --- the leader's end --------------------------------------------------------------------

    def send_to(self, name: str) -> None:
        """Begin to send the snapshot to the follower `name`. If that has begun and the follower has not
        answered in time, ask it where to continue."""
        outgoing = self._outgoing.get(name)
        if outgoing is not None:
            if self._core.monotonic() - outgoing.sent_at >= self._timeout:
                self._send_part(name, outgoing.offset, length=0)
            return
        info = self._files.latest()
        if info is None:
            return
        log.info("sending the snapshot of index %d to replica %s", info.last_index, name)
        self._outgoing[name] = _Outgoing(info, self._files.content(info))
        self._send_part(name, 0, length=0)

    def disconnected(self, name: str) -> None:
        """Stop sending to the follower `name`. The transfer begins again when the follower needs it."""
        self._outgoing.pop(name, None)

    def stop_sending(self) -> None:
        """Stop all outgoing transfers, because this replica does not lead any more."""
        self._outgoing.clear()

    def receive_ack(self, name: str, ack: log_pb2.InstallAck) -> None:
        """Send the next part after a follower's acknowledgement, or end the transfer if it has installed the
        snapshot."""
        outgoing = self._outgoing.get(name)
        if outgoing is None or ack.last_index != outgoing.info.last_index:
            return
        if ack.installed:
            del self._outgoing[name]
            self._core.snapshot_installed(name, ack.last_index)
        elif ack.next_offset < len(outgoing.content):
            self._send_part(name, ack.next_offset, length=_PART_BYTES)

    def _send_part(self, name: str, offset: int, *, length: int) -> None:
        """Send `length` bytes of the snapshot. An empty part asks the follower where to continue."""
        outgoing = self._outgoing[name]
        outgoing.sent_at, outgoing.offset = self._core.monotonic(), offset
        message = log_pb2.PeerMessage(term=self._core.term)
        install = message.install_snapshot
        install.last_index, install.last_term = outgoing.info
        install.size_bytes = len(outgoing.content)
        install.offset = offset
        install.data = bytes(outgoing.content[offset : offset + length])
        self._send(name, message)

    # --- the follower's end ------------------------------------------------------------------

    def receive_part(self, name: str, install: log_pb2.InstallSnapshot) -> None:
        """Take a part from the leader, and install the snapshot once it is complete."""
        info = SnapshotInfo(install.last_index, install.last_term)
        if info.last_index <= self._core.applied_index:
            self._acknowledge(name, info.last_index, installed=True)
            return
        incoming = self._incoming
        if incoming is None or (incoming.info, incoming.size) != (info, install.size_bytes):
            incoming = self._incoming = _Incoming(info, install.size_bytes)
        # A part that does not continue the content is ignored. The answer says which offset is needed.
        if install.offset == len(incoming.content):
            incoming.content += install.data
        if len(incoming.content) < incoming.size:
            self._acknowledge(name, info.last_index, offset=len(incoming.content))
        elif not self._is_installing:
            self._is_installing = True
            self._spawn(self._install(name, incoming))

    async def _install(self, name: str, incoming: _Incoming) -> None:
        info, content = incoming.info, memoryview(incoming.content)
        snapshots: list[StateSnapshot] = []

        def check_and_store() -> None:
            snapshots.append(decode(self._files.parts_of(content, name=info.name)))
            self._files.store(info, content)

        try:
            try:
                await self._run_off_loop(check_and_store)
            except OSError as error:
                raise JournalError(f"the snapshot {info.name} cannot be written: {error}") from error
            if info.last_index > self._core.applied_index:
                self._restore(snapshots[0])
                self._core.install_snapshot(info.last_index, info.last_term)
                encoded = self._files.configuration_of(content, name=info.name)
                configuration = Configuration.decode(encoded) if encoded else None
                self._core.membership.reset_to_snapshot(info.last_index, configuration, self._core.journal)
                log.info("installed the snapshot of index %d from replica %s", info.last_index, name)
        finally:
            self._is_installing = False
            self._incoming = None
        self._acknowledge(name, info.last_index, installed=True)

    def _acknowledge(self, name: str, last_index: int, *, offset: int = 0, installed: bool = False) -> None:
        message = log_pb2.PeerMessage(term=self._core.term)
        message.install_ack.last_index = last_index
        message.install_ack.next_offset = offset
        message.install_ack.installed = installed
        self._send(name, message)
