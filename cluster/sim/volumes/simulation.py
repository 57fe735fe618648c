"""One life of a pod's volumes, from a seed: faults, then calm, in which all must become well again."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable
from typing import NamedTuple

from cluster.sim.volumes.cluster import Cluster
from cluster.sim.volumes.faults import FAULTS, inject
from cluster.sim.volumes.world import Data, ViolationError, World
from h9s.api.volumes import replication_records as records
from h9s.api.volumes.replication import INCONSISTENT, NEW, current_nodes, peer_of

_PATIENCE_TICKS = 900
#: The pod writes again while one of these lasts, if it is the only fault.
_SURVIVED = (
    *("power", "shutdown", "isolation", "link", "one-way", "store", "howbelet", "cordon", "pressure"),
    *("large-frames", "loss"),
)
#: Coincidences that chance alone seldom finds: `fault:node:ticks`, or a pause of about so many ticks. The
#: nodes are the primary, its peer and the third, as they were at the beginning.
STORIES = {
    "deposed": "isolation:0:80 80",
    "late-takeover": "late:1:120 store:0:200 link:0:55 90 disk:1:0 15 power:1:2",
    "rebooted-successor": "late:1:150 store:0:250 link:0:60 60 power:1:2 50 disk:1:0 15 link:0:99 power:1:2",
    "disk-and-link": "link:0:60 2 disk:0:0",
    "undo": "grow:0:0 60 undo:0:0",
    "late-proof": "link:1:30 30 late:0:100 60 late:1:70 link:1:200 20 power:0:200",
    "peer-disk": "store:0:60 disk:1:0 20 power:0:200 power:1:2",
    "own-disk": "store:0:30 disk:0:0 20 power:1:200 power:0:2",
    "old-backup": "power:0:100 90 power:1:200 restore:0:0 40",
    "misled-replacement": "misled:1:300 misled:2:300 turn:1:90 link:1:20 60 files:1:0 100",
    "rolled-back-primary": "rollback:0:40",
    "rolled-back-peer": "rollback:1:40",
    "full-peer": "pressure:1:200 10 power:0:150",
    "cut-in-move": "move:0:0 12 power:0:100",
    "lost-primary": "lasting-blackout:0:150",
    "lost-peer": "lasting-blackout:1:150",
    "just-in-time": "lasting-blackout:0:40",
    "survivor-disk": "store:1:30 store:0:30 disk:1:0 20 lasting-blackout:0:150",
    "frozen-primary": "store:0:250 power:1:2 16 link:0:200",
    "bad-primary": "large-frames:0:120 30 power:1:20",
    "lossy-primary": "loss:0:120 watch:0:60 20 loss:1:30",
    "two-backups": "restore:0:0 60 isolation:0:80 60 restore:0:0 20 blackout:0:2",
}


class Result(NamedTuple):
    """`failures` is empty if all invariants have held."""

    seed: int
    trace: list[str]
    failures: list[str]
    totals: Counter[str]

    def counts(self) -> dict[str, int]:
        """How much has happened."""
        return self.totals


def run_seed(seed: int, story: str = "", *, promotes: bool = False) -> Result:
    """The same seed gives the same trace. `story`: these faults instead of random ones; see `STORIES`.
    `promotes`: the class promotes the survivor of a blackout. Without a story, it does for every odd seed."""
    life = Life(seed, promotes=promotes or (not story and seed % 2 == 1))
    failures = []
    try:
        life.run(story)
    except ViolationError as error:
        failures.append(str(error))
    life.totals["confirmed writes"] = sum(len(each.confirmed) for each in life.cluster.volumes)
    life.totals["automatic promotions"] = sum(len(each.outlived) for each in life.cluster.volumes)
    life.totals["writes only in a copy set aside"] = sum(len(each.given_up) for each in life.cluster.volumes)
    return Result(seed, life.world.trace, failures, life.totals)


class Life:
    """Its methods raise ViolationError."""

    def __init__(self, seed: int, *, promotes: bool = False) -> None:
        self.world = World(seed)
        self.cluster = Cluster(self.world, self.world.rng.choice((1, 1, 2)), promotes=promotes)
        self.totals: Counter[str] = Counter()
        self._faults: list[str] = []

    def run(self, story: str) -> None:
        """A single fault, a story, or a storm of a few kinds of faults, which may hit the creation too."""
        rng = self.world.rng
        kind = "story" if story else rng.choice(("single", "story", "early", "storm", "storm", "storm"))
        if kind != "early":
            self.settle()
        if kind == "single":
            self._survive(rng.choice(FAULTS))
        elif kind == "story":
            self.tell(story or rng.choice(list(STORIES.values())))
        else:
            menu = rng.sample(FAULTS, rng.randint(2, 7))
            for _ in range(rng.randint(2, 16)):
                pause = rng.randint(0, rng.choice((3, 15, 60)))
                ticks = rng.randint(1, rng.choice((8, 40, 40, 160)))
                self.tell(f"{pause} {rng.choice(menu)}:{rng.choice('00112')}:{ticks}")
        self._wait(lambda: self.world.tick >= max(self.world.troubles.values(), default=0))
        self.settle()

    def tell(self, story: str) -> None:
        """Begin the faults of a story; see `STORIES`."""
        record = self.world.records["v0"]
        peer = peer_of(record, record.status.primary)
        names = list(
            dict.fromkeys(
                filter(None, (record.status.primary, peer.node_name if peer else "", *self.cluster.nodes))
            )
        )
        for word in story.split():
            if word.isdigit():
                self._wait(lambda: False, self.world.rng.randint(int(word) * 3 // 4, int(word)))
            else:
                fault, role, ticks = word.split(":")
                self._faults.append(fault)
                self.totals["faults"] += 1
                inject(self.cluster, fault, self.cluster.nodes[names[int(role)]], int(ticks))

    def _survive(self, fault: str) -> None:
        self.tell(f"{fault}:{self.world.rng.choice('01')}:{9 * _PATIENCE_TICKS}")
        for _ in range(4):
            self._wait(lambda: False, 30)
            if not self.writes(100 if fault == "majority" else _PATIENCE_TICKS):
                if fault in (*_SURVIVED, "majority"):
                    raise ViolationError(f"the single fault {fault!r} stops the writes")
                break
        self.world.troubles.clear()

    def _wait(self, condition: Callable[[], bool], ticks: int = _PATIENCE_TICKS) -> bool:
        for _ in range(ticks):
            if condition():
                return True
            self.world.advance()
        return False

    def writes(self, ticks: int = _PATIENCE_TICKS) -> bool:
        """Whether all volumes confirm further writes within so many ticks."""
        before = {each: len(each.confirmed) for each in self.cluster.volumes}
        return self._wait(lambda: all(len(each.confirmed) > n + 2 for each, n in before.items()), ticks)

    def settle(self) -> None:
        """Wait for two proven copies of each volume, and a pod that writes."""
        volumes, end = self.cluster.volumes, self.world.tick + _PATIENCE_TICKS
        helped: Counter[Data] = Counter()
        while not (self._wait(self._is_well, 150) and self.writes(100) and self._is_well()):
            for data in volumes:
                # The first choice may be a copy whose failure was not recorded yet.
                if helped[data] < 2 and (why := self._why_a_person_is_needed(data)):
                    self.totals[f"times {why}"] += 1
                    if not self._promote_by_hand(data):
                        return
                    helped[data] += 1
                    end = self.world.tick + _PATIENCE_TICKS
            if self.world.tick > end:
                raise ViolationError("it does not converge")
        for data in volumes:
            copies = self.cluster.copies_of(data)
            if not all(
                data.is_complete(copies[n].disk) for n in current_nodes(self.world.records[data.name])
            ):
                raise ViolationError(f"{data.name}: a current copy lacks a confirmed write")

    def _is_well(self) -> bool:
        for data in self.cluster.volumes:
            record = self.world.records[data.name]
            status = record.status
            if len(current_nodes(record)) < 2 or status.restored or status.successor or status.retired:
                return False
            if record.spec.node_name or status.size_bytes != record.spec.size_bytes:
                return False
            for each in status.copies:
                own = self.cluster.copies_of(data)[each.node_name]
                if not (own.exists and own.attachment and own.attachment.id == each.attachment):
                    return False
                if not (own.device and own.device.shown().is_level):
                    return False
        return True

    def _why_a_person_is_needed(self, data: Data) -> str:
        """Each case takes a lost copy and another fault, or a backup of a volume that never had data."""
        record, copies = self.world.records[data.name], self.cluster.copies_of(data)
        status = record.status
        if status.restored:
            if not records.newest_memory(record).copies:
                return (
                    ""
                    if any(map(data.is_complete, data.disks)) and data.confirmed
                    else "a backup named no copy"
                )
            is_gone = any(not copies[name].exists for name in records.awaited_nodes(record))
            return "a backup named a copy that is gone" if is_gone and len(self._faults) > 1 else ""
        if len(self._faults) < 2 or not {"disk", "files"}.intersection(self._faults) or not status.formatted:
            return ""
        if all(
            copies[name].device and not copies[name].files for name in current_nodes(record)
        ) and current_nodes(record):
            return "the last copy had lost its key"
        left = [each for each in status.copies if not each.failure and copies[each.node_name].exists]
        is_proven = any(
            (found := copies[each.node_name].attachment) and found.id == each.attachment
            for each in status.copies
        )
        if is_proven or len(left) == 2:
            return ""
        if not any(each.node_name in current_nodes(record) for each in left):
            return "no current copy was left"
        return "a copy had no peer to prove itself" if status.link != "Closed" else ""

    def _promote_by_hand(self, data: Data) -> bool:
        """Choose the best copy, and give up what it lacks. False if faults have destroyed them all."""
        record, copies = self.world.records[data.name], self.cluster.copies_of(data)
        known = records.newest_memory(record)
        disks = {
            each.node_name: own.disk
            for each in (*known.copies, *known.retired)
            if (own := copies[each.node_name]).exists and own.files and own.files.copy_id == each.id
            if each.state != NEW and own.disk.state != INCONSISTENT
        }
        if not disks:
            return False
        best = max(disks, key=lambda name: len(disks[name].writes & data.confirmed))
        for name, node in self.cluster.nodes.items():
            if name != best and node.running:
                # A primary that is alone confirms writes until it hears of the choice. No rule prevents that.
                node.kill_pod()
                self.world.pod = None
        data.confirmed &= disks[best].writes
        self.world.store("a person", [records.promoted_by_hand(record, best, self.world.timestamp)])
        return True
