"""Replicated volumes: the states and phases in their records, and what nodes offer.

`h9s.api.volumes.replication_records` has the changes of a record, and says why they are safe.
"""

from __future__ import annotations

import json
from pathlib import PurePosixPath
from typing import NamedTuple

from h9s._pb import core_pb2, volumes_pb2
from h9s._pb.replication_pb2 import ReplicatedVolume, VolumeCopy
from h9s.api.cluster import releases
from h9s.api.stacks.stack_labels import STACK_LABEL
from h9s.api.volumes import pools, storage
from h9s.syntax.durations import parse_duration
from h9s.syntax.quantity import byte_count, format_bytes

#: The provisioner, and the finalizer of its volumes and their records.
PROVISIONER = "h9s.io/replicated"
#: The built-in class of replicated volumes.
CLASS = "replicated"
#: On a StorageClass: how long a copy may be away before another node gets a new one. Default: 10m.
REPLACE_AFTER = "h9s.io/replace-after"
#: On a StorageClass: how long a current copy waits for the other one after a blackout, before it is promoted
#: automatically. Default: 0s, which waits for a person.
PROMOTE_AFTER = "h9s.io/promote-after"
#: On a StorageClass: how many bytes a second all resyncs of a node may take together. Default: 40Mi.
RESYNC_RATE = "h9s.io/resync-rate"
#: On a claim: "true" if its replicated volume grows when it fills up. That is the default in a stack.
AUTO_GROW = "h9s.io/auto-grow"
#: On a pod: "true" if h9s has let it tolerate disk pressure, because its replicated volume is on no other
#: node that could run it.
FOLLOWS_VOLUME = "h9s.io/follows-volume"
#: On a Node: its room for copies of replicated volumes, or why it takes none.
NODE_OFFER = "h9s.io/replication"
#: The condition of a claim that repeats the phase and the message of its volume's record.
CONDITION = "Replicated"
#: Stands for the phase Replicated in that condition and in tables, if the volume could not fail over.
NO_FAILOVER = "NoFailover"
#: In that message, if a node has no room for a larger copy.
#: Howbelets and clients of 0.4.0 look for this text in the messages of a volume and of its claim.
CANNOT_GROW = "it cannot grow"
#: The reason of the event about a claim whose volume had no room left.
RAN_FULL = "VolumeFull"

#: How many copies a replicated volume has when it is complete: the primary and its peer. This is not a
#: setting, because DRBD 8.4 connects exactly two nodes.
COPY_COUNT = 2

#: Each replicated volume has one of these ports. They are below the node ports and the ephemeral ports.
PORTS = range(17400, 18400)

#: The states of a copy.
NEW, CURRENT, STALE = "New", "Current", "Stale"
#: The states of the link between the two copies.
OPEN, CLOSING, CLOSED = "Open", "Closing", "Closed"
#: The phases.
CREATING, REPLICATED, DEGRADED = "Creating", "Replicated", "Degraded"
UNAVAILABLE, DELETING = "Unavailable", "Deleting"

#: DRBD's states of a disk.
UP_TO_DATE, CONSISTENT, OUTDATED, INCONSISTENT = "UpToDate", "Consistent", "Outdated", "Inconsistent"
#: DRBD's states of a connection in which each write reaches both nodes, and none is left to copy.
ESTABLISHED = frozenset({"Connected", "VerifyS", "VerifyT"})
#: All states in which the nodes are connected.
CONNECTED = ESTABLISHED | {
    *("StartingSyncS", "StartingSyncT", "WFBitMapS", "WFBitMapT", "WFSyncUUID"),
    *("SyncSource", "SyncTarget", "PausedSyncS", "PausedSyncT"),
}

_MIB = 1 << 20
#: A smaller file system would be mostly journal.
_SMALLEST = 32 * _MIB
#: A file on ext4 has less than 16Ti.
LARGEST_BYTES = 15 << 40


class Offer(NamedTuple):
    """What a node says about copies."""

    #: Why the node takes no copies; "" if it takes them.
    problem: str = ""
    #: How much of the node's disk copies may take without causing DiskPressure.
    free_bytes: int = 0
    #: The numbers in `PORTS` that other programs use as the minor number of a DRBD device.
    foreign_ports: tuple[int, ...] = ()
    #: The folders of copies that no record names. They are kept.
    unknown: tuple[str, ...] = ()
    #: Why its kernel cannot run the fence handler. It then takes no new copies, but those that it has go on.
    fence_problem: str = ""
    #: The folders of copies that were set aside. Only a person removes them.
    set_aside: tuple[str, ...] = ()
    #: The pool that `free_bytes` is about. A node announces its offer for the default pool.
    pool: str = ""

    def in_pool(self, own: pools.Pools, name: str) -> Offer:
        """Return the offer for one pool of a node that has the pools `own`."""
        if not name:
            return self
        problem = self.problem or pools.problem(own, name)
        return self._replace(problem=problem, free_bytes=0 if problem else own[name].free_bytes, pool=name)

    @property
    def refusal(self) -> str:
        """The reason why the node takes no new copy of any size, or "" if it takes one."""
        return self.problem or self.fence_problem

    def obstacle(self, size_bytes: int) -> str:
        """Return why the node cannot take a new copy of this size; "" if it can."""
        return self.refusal or self.growth_obstacle(size_bytes)

    def growth_obstacle(self, size_bytes: int) -> str:
        """Return why the node cannot give a copy so many more bytes; "" if it can."""
        if self.problem or size_bytes <= self.free_bytes:
            return self.problem
        place = f"pool {self.pool}" if self.pool else "disk"
        return (
            f"its {place} has space for {format_bytes(self.free_bytes)}, not for {format_bytes(size_bytes)}"
        )

    def annotation(self) -> str:
        """Return the value of `NODE_OFFER`."""
        return json.dumps({name: value for name, value in self._asdict().items() if value})


def offer_of(node: core_pb2.Node, pool: str = "") -> Offer:
    """Return the node's offer for copies in this pool.

    The result has a `problem` if the annotation is missing or damaged, or if the node is too old.
    """
    if too_old := releases.node_problem(node):
        return Offer(f"it {too_old}")
    try:
        document = json.loads(node.metadata.annotations.get(NODE_OFFER, ""))
        offer = Offer(
            str(document.get("problem", "")),
            int(document.get("free_bytes", 0)),
            tuple(map(int, document.get("foreign_ports", ()))),
            tuple(map(str, document.get("unknown", ()))),
            str(document.get("fence_problem", "")),
            tuple(map(str, document.get("set_aside", ()))),
        )
    except (ValueError, TypeError, AttributeError, OverflowError):
        return Offer("it has not reported its room for replicated volumes")
    return offer.in_pool(pools.of_node(node), pool) if pool else offer


def folders_set_aside(node: core_pb2.Node) -> dict[str, str]:
    """Return the folders of the copies that the node has set aside, each with the name of its volume."""
    # Few nodes have any, and this is asked about every node for every volume.
    if "set_aside" not in node.metadata.annotations.get(NODE_OFFER, ""):
        return {}
    # The name of a folder is that of the volume, a dot, and the copy's id.
    return {folder: PurePosixPath(folder).stem for folder in offer_of(node).set_aside}


def is_replicated(volume: volumes_pb2.PersistentVolume) -> bool:
    """Return whether this provisioner has made the volume. Its hostname label then names the primary."""
    return volume.metadata.annotations.get(storage.PROVISIONED_BY) == PROVISIONER


def refusal(claim: volumes_pb2.PersistentVolumeClaim, *, size_bytes: int = 0) -> str:
    """Return why the claim cannot have a replicated volume of this size, or else of the size that it
    requests; "" if it can."""
    shared_modes = {"ReadWriteMany", "ReadOnlyMany"}.intersection(claim.spec.access_modes)
    if shared_modes:
        mode = min(shared_modes)
        return (
            f"a replicated volume can be used on only one node at a time, not {mode}: choose ReadWriteOnce, "
            "or NFS"
        )
    if not size_bytes:
        size_bytes = byte_count(claim.spec.resources.requests.get("storage") or "0")
    if size_bytes > LARGEST_BYTES:
        return f"a replicated volume can be at most {format_bytes(LARGEST_BYTES)}"
    if claim.spec.volume_mode == "Block":
        return "a replicated volume cannot have volumeMode Block"
    return "a claim with a selector gets no new volume" if claim.spec.HasField("selector") else ""


def grows_by_itself(claim: volumes_pb2.PersistentVolumeClaim) -> bool:
    """Return whether the claim's volume grows as it fills.

    That is the default in a stack, because a Compose file gives its volumes no size.
    """
    default = "true" if STACK_LABEL in claim.metadata.labels else "false"
    return claim.metadata.annotations.get(AUTO_GROW, default) == "true"


def replace_after(storage_class: volumes_pb2.StorageClass) -> float:
    """Return the class's `REPLACE_AFTER` in seconds. Raises ValueError for an invalid duration, which a
    stored class never has."""
    return parse_duration(storage_class.metadata.annotations.get(REPLACE_AFTER, "10m"))


def promote_after(storage_class: volumes_pb2.StorageClass) -> float:
    """Return the class's `PROMOTE_AFTER` in seconds, or 0 if only a person promotes. Raises ValueError for an
    invalid duration."""
    return parse_duration(storage_class.metadata.annotations.get(PROMOTE_AFTER, "0s"))


def resync_rate(storage_class: volumes_pb2.StorageClass) -> int:
    """Return the class's `RESYNC_RATE` in bytes a second, by default a third of a gigabit link. Raises
    InvalidError."""
    return byte_count(storage_class.metadata.annotations.get(RESYNC_RATE, "40Mi"))


def volume_bytes(requested: int) -> int:
    """Return the size of a volume for a request: whole mebibytes."""
    mebibytes = (requested + _MIB - 1) // _MIB
    return max(mebibytes * _MIB, _SMALLEST)


def shown_phase(record: ReplicatedVolume) -> str:
    """Return the volume's state in one word for people: its phase, or `NO_FAILOVER`."""
    if record.status.phase == REPLICATED and record.status.cannot_fail_over:
        return NO_FAILOVER
    return record.status.phase or CREATING


def copy_on(record: ReplicatedVolume, node: str) -> VolumeCopy | None:
    """Return the copy on this node, unless it is retired."""
    return next((each for each in record.status.copies if each.node_name == node), None)


def peer_of(record: ReplicatedVolume, node: str) -> VolumeCopy | None:
    """Return the copy that is not on this node."""
    return next((each for each in record.status.copies if each.node_name != node), None)


def current_nodes(record: ReplicatedVolume) -> list[str]:
    """Return the nodes whose copies are recorded as current."""
    return sorted(each.node_name for each in record.status.copies if each.state == CURRENT)


def is_proven(copy: VolumeCopy) -> bool:
    """Return whether the copy could be promoted without its peer, going by its last report.

    An *attachment* lasts from when DRBD gets the copy's files until it gives them back or the machine
    reboots. The record names the one in which the copy is known to have every confirmed write. That must
    still be the one that the node reports.
    """
    return copy.state == CURRENT and bool(copy.attachment) and copy.attachment == copy.report.attachment
