"""Time, chance, the store, and what must hold for the data."""

from __future__ import annotations

import copy
import itertools
import random
from collections.abc import Callable, Generator, Iterable
from dataclasses import dataclass, field
from typing import TypeAlias

from google.protobuf.timestamp_pb2 import Timestamp

from cluster.sim.volumes.drbd import DISKLESS, Disk, Drbd
from h9s._pb import core_pb2
from h9s._pb.replication_pb2 import ReplicatedVolume
from h9s.api.volumes.replication import INCONSISTENT

#: Anything may happen at each `yield`.
Activity: TypeAlias = Generator[None, None, None]
Records: TypeAlias = dict[str, ReplicatedVolume]
TICKS_PER_SECOND = 2


class ViolationError(Exception):
    """An invariant does not hold."""


@dataclass(eq=False)
class Data:
    """What only the simulation knows about a volume."""

    name: str
    confirmed: set[int] = field(default_factory=set)
    #: All disks that exist, and the device that was promoted last.
    disks: list[Disk] = field(default_factory=list)
    writer: Drbd | None = None
    #: The confirmed writes that automatic promotions have given up.
    given_up: set[int] = field(default_factory=set)
    #: The disks that a survivor has outlived, and those of them that their nodes have set aside.
    outlived: list[Disk] = field(default_factory=list)
    set_aside: list[Disk] = field(default_factory=list)

    def is_complete(self, disk: Disk) -> bool:
        """Whether the disk has every confirmed write."""
        return disk.state != INCONSISTENT and self.confirmed <= disk.writes

    def promoted(self, device: Drbd) -> None:
        """No copy that has missed a confirmed write is promoted."""
        self.writer = device
        if not self.is_complete(device.disk):
            raise ViolationError(f"{self.name}: a copy that has missed a confirmed write is promoted")

    def confirm(self, number: int, device: Drbd) -> None:
        """A former primary confirms only what the present one has."""
        assert self.writer is not None
        self.confirmed.add(number)
        if device is not self.writer and number not in self.writer.disk.writes:
            raise ViolationError(f"{self.name}: a second writer confirms write {number}")
        if device is self.writer and device.state != DISKLESS and not self.is_complete(device.disk):
            raise ViolationError(f"{self.name}: the primary has lost a confirmed write")

    def outlive(self, survivor: Disk, other: Disk | None) -> None:
        """An automatic promotion gives up a confirmed write only if the survivor's own disk has failed. The
        other disk has that write, unless it has failed too or is gone (None)."""
        missing = self.confirmed - survivor.writes
        if missing and not survivor.has_failed:
            raise ViolationError(f"{self.name}: a survivor with a sound disk lacks a confirmed write")
        if other is not None:
            if not other.has_failed and not missing <= other.writes:
                raise ViolationError(f"{self.name}: a confirmed write is in neither copy")
            self.outlived.append(other)
        self.confirmed -= missing
        self.given_up |= missing

    def require_not_outlived(self, disk: Disk) -> None:
        """A copy that was outlived is never overwritten or removed."""
        if disk in self.outlived:
            raise ViolationError(f"{self.name}: a copy that had to be set aside is destroyed")

    def before_destroying(self, disk: Disk) -> None:
        """The last good copy is never overwritten or removed."""
        if self.confirmed and list(filter(self.is_complete, self.disks)) == [disk]:
            raise ViolationError(f"{self.name}: the last good copy is destroyed")


class World:
    """In each tick, the activities go on in a random order, and some not at all."""

    def __init__(self, seed: int) -> None:
        self.rng = random.Random(seed)
        self.tick = 0
        self.trace: list[str] = []
        self.new_number = itertools.count(1).__next__
        #: Each revision of the store.
        self.history: list[Records] = [{}]
        self.pod: core_pb2.Pod | None = None
        #: The tick at which each trouble ends, such as ("store", node) or ("link", sender, receiver).
        self.troubles: dict[tuple[str, ...], int] = {}
        #: Each is called with the old and the new version of a record that is stored.
        self.observers: list[Callable[[ReplicatedVolume, ReplicatedVolume], None]] = []
        self._activities: dict[Activity, float] = {}

    @property
    def records(self) -> Records:
        """What the store has now."""
        return self.history[-1]

    @property
    def timestamp(self) -> Timestamp:
        """For records."""
        return Timestamp(seconds=self.tick // TICKS_PER_SECOND)

    def monotonic(self) -> float:
        """The seconds since the beginning."""
        return self.tick / TICKS_PER_SECOND

    def wall(self) -> float:
        """The same on all nodes."""
        return self.monotonic()

    def log(self, text: str) -> None:
        """Add a line to the trace."""
        self.trace.append(f"{self.tick:5} {text}")

    def has(self, *trouble: str) -> bool:
        """Whether this trouble lasts."""
        return self.troubles.get(trouble, 0) > self.tick

    def reaches_store(self, node: str) -> bool:
        """Whether the node can read and commit."""
        return not (self.has("majority") or self.has("store", node))

    def start(self, activity: Activity) -> Activity:
        """Run it at a pace of its own, until it ends or is closed."""
        self._activities[activity] = self.rng.choice((0.4, 0.8, 1.0, 1.0))
        return activity

    def advance(self) -> None:
        """One tick."""
        self.tick += 1
        chance = self.rng.random
        due = [each for each, pace in self._activities.items() if chance() < pace]
        for each in sorted(due, key=lambda _: chance()):
            if next(each, "ended"):
                del self._activities[each]

    def store(self, who: str, records: Iterable[ReplicatedVolume]) -> None:
        """Write without comparing."""
        self.history.append(dict(self.records))
        for each in map(copy.deepcopy, records):
            before = self.records.get(each.metadata.name, ReplicatedVolume())
            each.metadata.resource_version = str(len(self.history))
            self.records[each.metadata.name] = each
            if before.status.epoch != each.status.epoch or each.status.restored:
                self.log(f"{who} stores {_describe(each)}")
            for observe in self.observers:
                observe(before, each)

    def commit(self, node: str, records: tuple[ReplicatedVolume, ...]) -> Generator[None, None, bool]:
        """Compare and swap. False means nothing: the commit may have arrived, or may do so later."""
        answers: list[bool] = []
        arrival = self.troubles.get(("late", node), 0)

        def travel() -> Activity:
            while self.tick < arrival or self.has("majority"):
                yield
            is_fresh = all(each.metadata == self.records[each.metadata.name].metadata for each in records)
            if is_fresh:
                self.store(node, records)
            answers.append(is_fresh and self.reaches_store(node) and not self.has("answers", node))

        if self.reaches_store(node):
            self.start(travel())
        for _ in range(5 * TICKS_PER_SECOND):
            yield
            if answers:
                break
        return any(answers)


def _describe(record: ReplicatedVolume) -> str:
    status = record.status
    words = [f"{record.metadata.name} epoch {status.epoch} {status.primary}>{status.successor} {status.link}"]
    words += (
        f"{each.node_name}:{each.state}/{each.attachment}{'!' * bool(each.failure)}" for each in status.copies
    )
    words += (f"({each.node_name})" for each in status.retired)
    words += ["restored", *sorted(status.remembered)] * status.restored
    return " ".join(words + ["forced"] * status.forced + ["empty"] * (not status.formatted))
