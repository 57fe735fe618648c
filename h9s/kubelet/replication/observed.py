"""What a node knows about one replicated volume at one moment, and what it can do about it.

These terms are used in the whole package:

- The *record* is the volume's ReplicatedVolume object. Its *epoch* rises when its copies, roles or link
  change.
- The *note* is the last record that the node has acted on. It is stored beside the copy.
- An *attachment* lasts from when DRBD gets the copy's files until it gives them back, or the machine reboots.
- A copy is *proven* while it stays in the attachment in which it was known to have every confirmed write.
- The *link* in the record is Open if the copies may connect, Closing if the primary is to disconnect, and
  Closed if it has done so and is alone.
- A copy is *promoted* while DRBD lets it be written.
- A device is *frozen* while DRBD holds all its I/O back, because the peer is lost. A *thaw* ends that.
- The *fence handler* is the program that DRBD asks whether a primary may go on without its peer.
- To *depose* a copy is to kill its pods and make all its I/O fail.
- The *users* of a volume are the pods and jobs that were given its mount.
"""

from __future__ import annotations

import enum
from dataclasses import dataclass, field
from typing import NamedTuple

from google.protobuf.timestamp_pb2 import Timestamp

from h9s._pb.replication_pb2 import ReplicatedVolume
from h9s.api.volumes.replication import CONNECTED, ESTABLISHED, UP_TO_DATE

STAND_ALONE = "StandAlone"
#: The states of the connection on the side that sets the pace of a resync or a comparison.
SETS_PACE = ("SyncTarget", "PausedSyncT", "VerifyS")
#: The states of the connection on the other side of a resync or a comparison.
FOLLOWS_PACE = ("SyncSource", "PausedSyncS", "VerifyT")
#: The states of the connection on the side that receives a resync.
RECEIVING = ("SyncTarget", "PausedSyncT")
#: DRBD's states of a disk that it has dropped.
NO_DISK = ("Failed", "Diskless")


class Device(NamedTuple):
    """The state of a DRBD device, in the words of /proc/drbd."""

    connection: str = STAND_ALONE
    is_primary: bool = False
    disk: str = "Diskless"
    peer_disk: str = "DUnknown"
    is_frozen: bool = False
    out_of_sync_bytes: int = 0
    percent_done: int = 0
    seconds_left: int = 0
    #: Whether this node has paused resyncs. DRBD keeps the pause when the connection ends.
    is_paused: bool = False

    @property
    def is_connected(self) -> bool:
        """Whether the two nodes have agreed on whose data is newer."""
        return self.connection in CONNECTED

    @property
    def is_level(self) -> bool:
        """Whether both copies have the same data, and get every write."""
        return self.connection in ESTABLISHED and self.disk == self.peer_disk == UP_TO_DATE


@dataclass(frozen=True)
class Attachment:
    """What h9s has done with a device since it gave DRBD the disk. It survives a restart of the howbelet, but
    not a reboot."""

    id: str
    volume: str
    copy_id: str
    port: int
    #: `endpoints_of` the record at the last CONNECT.
    endpoints: str = ""
    #: The two ends of that connection, as drbdsetup names them.
    addresses: tuple[str, ...] = ()
    #: Whether DEPOSE has begun. That step drops the disk on purpose, so a missing disk is then no failure.
    is_deposed: bool = False
    #: The pods and jobs that were given the mount.
    users: tuple[str, ...] = ()
    #: The epoch in which COMPARE was done, and the seconds of `status.comparison.time` then.
    compared: tuple[int, ...] = ()
    #: The bytes a second that LIMIT_RATE has set for the present resync or comparison, or 0 if it has not.
    resync_rate: int = 0
    #: The pool that has the copy's files.
    pool: str = ""


class Files(NamedTuple):
    """A copy on the node's disk. `note` is the last record that the node has acted on."""

    copy_id: str
    public_key: str
    note: ReplicatedVolume
    size_bytes: int


class Paths(NamedTuple):
    """What a node knows about bad paths between the machines."""

    #: The nodes that count as lost because of their paths. This node may be one of them.
    given_up: frozenset[str] = frozenset()
    #: The nodes that small packets from here reach, but full-size ones do not.
    without_large_packets: frozenset[str] = frozenset()
    #: For how long all paths of this node have been losing packets, or None if they are not.
    losing_seconds: float | None = None


@dataclass(frozen=True)
class Observed:
    """What a node knows about one volume at one moment. `device` must have been read after `stored`."""

    node: str
    #: The newest record that the apiservers have sent. It may be out of date.
    stored: ReplicatedVolume | None
    #: Whether the apiservers have listed the records since the howbelet started. Only then does a `stored` of
    #: None mean that the volume has no record.
    is_listed: bool = True
    files: Files | None = None
    #: What is wrong with the files.
    damage: str = ""
    #: Whether the disk of the copy's pool has yet to be found. Until then, `files` says nothing.
    lacks_disk: bool = False
    attachment: Attachment | None = None
    device: Device = field(default_factory=Device)
    is_mounted: bool = False
    #: Whether the kernel has found errors in the mounted file system.
    needs_repair: bool = False
    #: Seconds since the device was attached, froze, thawed, was told to disconnect, or had a handler.
    waited: float = 0.0
    #: How often in a row DRBD has given up a connection by itself.
    refusals: int = 0
    #: Whether the volume's resync or comparison has to wait for that of another volume; see `turns`.
    must_wait: bool = False
    #: How many times this node wants the rate of resyncs and comparisons halved; see `strain`.
    slowdown: int = 0
    #: The machine shuts down, and waits for no successor any more.
    is_leaving: bool = False
    paths: Paths = field(default_factory=Paths)
    now: Timestamp = field(default_factory=Timestamp)

    @property
    def is_heard(self) -> bool:
        """Whether `stored` counts: it is neither from a backup, nor older than the note."""
        if self.stored is None or self.stored.status.restored:
            return False
        return self.files is None or self.stored.status.epoch >= self.files.note.status.epoch

    @property
    def record(self) -> ReplicatedVolume | None:
        """The record to act on: the stored one if it counts, and otherwise the note."""
        if self.is_heard:
            return self.stored
        return self.files.note if self.files is not None else None

    @property
    def copy_id(self) -> str:
        """The id of the copy that the node has, or "" if it has none."""
        found = self.attachment or self.files
        return found.copy_id if found is not None else ""


class Step(enum.Enum):
    """What a node does to a copy. Each may fail or be interrupted. The value completes "cannot ..."."""

    #: Looks for the copy's files in its pool, and fails while that is not mounted.
    FIND_DISK = "reach the copy"
    CREATE = "create the copy"
    SAVE_NOTE = "write the copy's note"
    GROW_FILE = "enlarge the copy"
    REMOVE = "remove the copy"
    #: Begins a new attachment, disconnected.
    ATTACH = "attach the copy"
    #: Disconnects, unmounts and ends the attachment.
    DETACH = "detach the copy"
    #: A copy that is not current offers to discard its data, should both have changed.
    CONNECT = "connect to the peer"
    #: Always by force: an orderly end would let the primary go on without the handler.
    DISCONNECT = "disconnect from the peer"
    PROMOTE = "promote the copy"
    FORCE_PROMOTE = "promote the copy by force"
    DEMOTE = "demote the copy"
    THAW = "thaw the volume"
    #: Kills the users, then disconnects, drops the disk and thaws, so that all I/O fails.
    DEPOSE = "end all use of the copy"
    LIMIT_RATE = "limit the rate of the resync"
    PAUSE_RESYNC = "pause the resync"
    RESUME_RESYNC = "resume the resync"
    COMPARE = "compare the copies"
    #: The next COMPARE begins anew.
    STOP_COMPARISON = "stop the comparison"
    #: Afterwards, the manager sets `formatted` in the record.
    FORMAT = "make the file system"
    MOUNT = "mount the volume"
    UNMOUNT = "unmount the volume"
    #: Afterwards, the manager stores the new size in the record.
    GROW_VOLUME = "enlarge the volume"


#: These steps hang while the device is frozen. One of them runs at a time, beside the other steps.
MAY_HANG = frozenset({Step.FORMAT, Step.MOUNT, Step.UNMOUNT, Step.GROW_VOLUME, Step.DEMOTE})


class Commit(NamedTuple):
    """Records whose status is stored together, unless any has changed since it was read."""

    records: tuple[ReplicatedVolume, ...]
    #: What is logged after the commit, if anything.
    news: str = ""


def endpoints_of(record: ReplicatedVolume) -> str:
    """Return a text that changes when the connection needs other addresses or another secret. The secret is
    computed from the keys of the two copies, so their ids stand for it."""
    return " ".join(sorted(f"{each.id}@{each.address}" for each in record.status.copies))
