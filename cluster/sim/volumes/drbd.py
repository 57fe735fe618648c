"""A model of DRBD 8.4 with protocol C, `fencing resource-and-stonith`, `on-io-error detach`,
`on-no-data-accessible suspend-io`, and `disconnect` as every policy for conflicts. It assumes:

1. A connected primary confirms a write when the peer has answered, if either disk has taken it.
2. Each side notices a lost link at its own time. A secondary stays UpToDate, also if it disconnects by force.
3. A primary that loses its peer, or disconnects by force, freezes and calls the handler, unless the peer's
   disk was Inconsistent or Outdated. It does so again whenever an attempt to connect is ended.
4. Exit code 7 marks the peer Outdated, begins a generation, thaws, and confirms the pending writes. It is
   ignored if the two have met since the call. After any other end the device stays frozen.
5. A reconnection thaws, and sends the pending writes again. If the peer was attached anew, they are confirmed
   without it; then the primary begins a generation and drops the link, but stays frozen for its handler.
6. `resume-io` while disconnected confirms the pending writes that the disk had taken, even if that is gone.
7. A disk attaches as Consistent, or as UpToDate if its peer was last Outdated or Inconsistent. It stays
   Outdated or Inconsistent if it was.
8. A disconnected promotion calls the handler, unless the peer is Outdated or Inconsistent, and no handshake
   happens meanwhile. It needs exit code 7 and a disk that is at least Consistent; `--force` needs neither.
   A connected one calls no handler, and fails if the peer is primary.
9. A failed disk calls no handler and freezes nothing. The other side begins a generation if either is
   primary. The failed one may keep its old metadata. The peer hears of the failure before it answers a
   write that the disk has refused. DRBD does not promise that: see `breaks_disk`, and the test that uses it.
10. A primary without a disk writes through an UpToDate peer. Without one it freezes, and calls no handler;
    after `resume-io` its writes fail. It connects only to the generation that it last used. With `io-error`
    it would not freeze, and confirm the pending writes that its disk had taken.
11. Generations decide the direction of a resync. In the same one, after a primary has crashed, the source is
    the present primary or else the crashed one. An Inconsistent disk is always the target.
12. If both have changed, the one that connected with `--discard-my-data` is the target. That flag counts for
    one handshake, and never against a direction that is clear.
13. A refused handshake ends in StandAlone: unrelated data, both changed, two primaries, a primary as target.
14. A target is Outdated, then Inconsistent, then UpToDate with exactly the source's data. The source hears of
    the end later. Until the bitmaps are exchanged, it confirms writes alone.
15. Only copies that were given the same addresses and secret connect.
16. If both bitmaps count from the same generation, an Inconsistent disk gets only the blocks that are marked
    in them. The source's bitmap gets another generation before any mark is cleared.
17. With `call-local-io-error`, which h9s does not use, a side whose disk fails sends neither its state nor
    later writes while that handler runs. It answers its peer's writes, and confirms those that it had sent.

It has no flushes, which h9s keeps from DRBD: see `h9s.kubelet.replication.block_devices`.
"""

from __future__ import annotations

import copy
from collections import deque
from collections.abc import Callable, Generator
from dataclasses import dataclass, replace
from typing import NamedTuple, Protocol

from h9s.api.volumes.replication import CONNECTED, CONSISTENT, INCONSISTENT, OUTDATED, UP_TO_DATE
from h9s.kubelet.replication.drbd import RESOURCE_OPTIONS
from h9s.kubelet.replication.observed import STAND_ALONE, Device

DISKLESS, UNKNOWN = "Diskless", "DUnknown"
WAITING, GREETING = "WFConnection", "WFReportParams"
_BEHIND = (INCONSISTENT, OUTDATED)
_JUST_CREATED, ZEROS = -1, -2


@dataclass(eq=False)
class Disk:
    """What outlives a boot: the numbers of the writes, and DRBD's metadata."""

    writes: frozenset[int] = frozenset()
    state: str = INCONSISTENT
    is_peer_outdated: bool = False
    was_primary: bool = False
    #: The generations: the present one, the one that the bitmap counts from, and two older ones. 0: none.
    current: int = _JUST_CREATED
    bitmap: int = 0
    history: tuple[int, int] = (0, 0)
    #: The writes that no peer was sent. Only a resync from `ZEROS` goes by them; any other gets all.
    marked: frozenset[int] = frozenset()
    #: Only the simulation knows this: the disk has refused writes, although it may look well after a reboot.
    has_failed: bool = False

    def set_bitmap(self, generation: int) -> None:
        """The one before becomes history."""
        if self.bitmap:
            self.history = (self.bitmap, self.history[0])
        self.bitmap = generation


class Write(NamedTuple):
    """A write that waits for the peer. `done` is told whether it has succeeded."""

    number: int
    is_on_disk: bool
    done: Callable[[bool], None]


class Host(Protocol):
    """What a device needs of its surroundings."""

    def new_number(self) -> int:
        """One that was never used."""

    def call_handler(self, device: Drbd) -> None:
        """Run the handler in the background, and report exit code 7 to `peer_is_fenced`."""

    def before_overwriting(self, disk: Disk, source: Disk) -> None:
        """A resync begins."""


class Drbd:
    """One attachment of a disk. What the peer sends waits in `inbox`, in order."""

    def __init__(self, disk: Disk, host: Host) -> None:
        self.disk, self._host = disk, host
        self.connection, self.endpoints = STAND_ALONE, ""
        self.peer_state = OUTDATED if disk.is_peer_outdated else UNKNOWN
        self.state = disk.state
        if disk.state not in _BEHIND:
            self.state = UP_TO_DATE if disk.is_peer_outdated else CONSISTENT
        self.is_primary = self.is_frozen = self.is_promoting = False
        self.discards = self._owes_generation = False
        self.has_crashed = disk.was_primary
        self.meetings = self._last_generation = 0
        self.peer: Drbd | None = None
        self.inbox: deque[Callable[[Drbd], None]] = deque()
        self._outbox: deque[Callable[[Drbd], None]] = deque()
        self.pending: list[Write] = []
        #: What it sends when the handler for a failed disk has ended; None if that does not run.
        self._held: deque[Callable[[Drbd], None]] | None = None
        self._sends_all, self._is_paused = True, False

    def shown(self) -> Device:
        """As in /proc/drbd."""
        return Device(
            self.connection,
            self.is_primary,
            self.state,
            self.peer_state,
            self.is_frozen,
            is_paused=self._is_paused,
        )

    @property
    def is_abandoned(self) -> bool:
        """Whether the other side has left the connection."""
        return self.peer is not None and self.peer.inbox is not self._outbox

    def _change(self, connection: str = "", state: str = "", peer_state: str = "") -> None:
        before, was_unfenced, was_starved = self.peer_state, self._is_unfenced(), self._is_starved()
        self.connection, self.state = connection or self.connection, state or self.state
        self.peer_state = peer_state or before
        self.is_frozen |= self._is_starved() and not was_starved
        if self.state == DISKLESS:
            return
        self.is_frozen |= self._is_unfenced() and not was_unfenced
        self.has_crashed &= not self.state == self.peer_state == UP_TO_DATE
        serves_peer = self.peer_state == DISKLESS and self.peer is not None and self.peer.is_primary
        self.disk.state, self.disk.is_peer_outdated = self.state, self.peer_state in _BEHIND
        self.disk.was_primary = self.is_primary or self.has_crashed or serves_peer
        is_lost = self.peer_state in (DISKLESS, UNKNOWN, OUTDATED)
        is_news = before not in (self.peer_state, DISKLESS, OUTDATED) and not self.disk.bitmap
        if is_lost and is_news and (self.is_primary or serves_peer) and self.state == UP_TO_DATE:
            self._owes_generation = True
            if not self.is_frozen:
                self._begin_generation()

    def _is_unfenced(self) -> bool:
        return self.is_primary and self.connection not in CONNECTED and self.peer_state not in _BEHIND

    def _is_starved(self) -> bool:
        has_no_data = self.is_primary and UP_TO_DATE not in (self.state, self.peer_state)
        return has_no_data and "--on-no-data-accessible=suspend-io" in RESOURCE_OPTIONS

    def _begin_generation(self) -> None:
        self._owes_generation, generation = False, self._host.new_number()
        self._use_generation(generation)
        if self.state != DISKLESS:
            self.disk.bitmap, self.disk.current = self.disk.current, generation
            self._outbox.append(lambda peer: peer._use_generation(generation))

    def _use_generation(self, generation: int) -> None:
        self._last_generation = generation

    # -- writes

    def write(self, number: int, done: Callable[[bool], None], *, breaks_disk: bool = False) -> None:
        """Only for a primary that is not frozen. `breaks_disk`: the caller goes on with `drop_disk`."""
        if UP_TO_DATE not in (self.state, self.peer_state):
            done(False)
            return
        write = Write(number, not breaks_disk and self._store(number), done)
        if self.peer_state == UP_TO_DATE or self.connection == "SyncSource":
            self.pending.append(write)
            self._send(write)
        else:
            self.disk.marked |= {number} & self.disk.writes
            done(write.is_on_disk)

    def _store(self, number: int) -> bool:
        if self.state != DISKLESS:
            self.disk.writes |= {number}
        return self.state != DISKLESS

    def _send(self, write: Write) -> None:
        def receive(peer: Drbd) -> None:
            is_stored = peer._store(write.number)
            peer._outbox.append(lambda _: self._complete(write, is_on_peer=is_stored))

        self._send_in_turn(receive)

    def _send_in_turn(self, message: Callable[[Drbd], None]) -> None:
        (self._outbox if self._held is None else self._held).append(message)

    def _complete(self, write: Write, *, is_on_peer: bool = False) -> None:
        self.pending.remove(write)
        write.done(write.is_on_disk or is_on_peer)

    def _complete_alone(self) -> None:
        if self._owes_generation:
            self._begin_generation()
        while self.pending:
            self._complete(self.pending[0])

    def resume(self) -> None:
        """`drbdsetup resume-io`."""
        self.is_frozen = False
        if self.connection not in CONNECTED:
            self._complete_alone()

    def drop_disk(self, *, calls_handler: bool = False) -> None:
        """An error of the disk, or `drbdsetup detach --force`. The metadata stay as they are.
        `calls_handler`: the caller goes on with `end_error_handler`."""
        if self.state != DISKLESS:
            self._held = deque() if calls_handler else None
            self._use_generation(self.disk.current)
            self._change("Connected" if self.connection in CONNECTED else "", DISKLESS)
            self._send_in_turn(lambda peer: peer._change("Connected", peer_state=DISKLESS))

    def end_error_handler(self) -> None:
        """The handler `local-io-error` has ended."""
        self._outbox.extend(self._held or ())
        self._held = None

    # -- roles

    def promote(self, handler: Generator[None, None, bool], *, force: bool) -> Generator[None, None, bool]:
        """`drbdsetup primary`. Returns whether it has succeeded."""
        is_forced = force and self.state not in (UP_TO_DATE, DISKLESS)
        if self.peer is not None:
            if self.connection == GREETING or self.is_abandoned or self.peer.is_primary:
                return False
            if self.state != UP_TO_DATE:
                return False
        elif self.state not in (UP_TO_DATE, CONSISTENT) and not is_forced:
            return False
        else:
            if self.peer_state not in _BEHIND:
                self.is_promoting = True
                is_fenced = self.state not in _BEHIND and (yield from handler)
                self.is_promoting = False
                if not (is_fenced or force) or self.state == DISKLESS:
                    return False
                self._change(peer_state=OUTDATED)
        self.is_primary, self.discards = True, False
        self._change(state=UP_TO_DATE)
        if is_forced or ((self.peer is None or self.peer_state == DISKLESS) and not self.disk.bitmap):
            self._begin_generation()
        return True

    def demote(self) -> None:
        """`drbdsetup secondary`."""
        self.is_primary = False
        self._change()

    def peer_is_fenced(self, meetings: int) -> None:
        """A handler that was called after so many meetings has ended with exit code 7."""
        if self.peer is None and meetings == self.meetings and self.state != DISKLESS:
            self._change(peer_state=OUTDATED)
            self.resume()

    # -- the connection

    def connect(self, endpoints: str, *, discards: bool) -> bool:
        """`drbdsetup connect`. Returns whether it has succeeded."""
        if self.connection != STAND_ALONE or (discards and self.is_primary):
            return False
        self.connection, self.endpoints, self.discards = WAITING, endpoints, discards
        return True

    def vanish(self) -> None:
        """Leave the connection without a word."""
        self.peer, self.inbox, self._outbox = None, deque(), deque()

    def disconnect(self, then: str = STAND_ALONE) -> None:
        """`drbdsetup disconnect --force`; with WAITING, a timeout."""
        if self.connection == STAND_ALONE:
            return
        self.vanish()
        self._change(then, peer_state="" if self.peer_state in _BEHIND else UNKNOWN)
        if not self.is_frozen or (self.state == DISKLESS and not self._is_starved()):
            self.resume()
        if self._is_unfenced() and self.state != DISKLESS:
            self._host.call_handler(self)

    def meet(self, other: Drbd) -> None:
        """Begin a handshake, if both wait for each other. Each side ends it by itself."""
        is_awaited = self.connection == other.connection == WAITING and self.endpoints == other.endpoints
        if is_awaited and not (self.is_promoting or other.is_promoting):
            first, second = copy.copy(self), copy.copy(other)
            first.disk, second.disk = replace(self.disk), replace(other.disk)
            direction = _direction(first, second)
            self._greet(other, second, direction)
            other._greet(self, first, direction and -direction)

    def _greet(self, peer: Drbd, said: Drbd, direction: int | None) -> None:
        self.peer, self._outbox, self.connection, self.discards = peer, peer.inbox, GREETING, False
        self.meetings += 1
        self.inbox.append(lambda _: self._shake_hands(said, direction))

    def _shake_hands(self, said: Drbd, direction: int | None) -> None:
        is_foreign = self.state == DISKLESS and self._last_generation != said.disk.current
        has_no_data = {self.state, said.state} <= {DISKLESS, INCONSISTENT}
        if direction is None or (
            self.is_primary and (said.is_primary or direction < 0 or is_foreign or has_no_data)
        ):
            self.disconnect()
            return
        if not direction and said.state == CONSISTENT and self.is_frozen and self._owes_generation:
            self._complete_alone()
            self.disconnect(WAITING)
            return
        self.is_frozen = self._owes_generation = False
        self._sends_all = not self.disk.bitmap == said.disk.bitmap == ZEROS
        if not direction or self.state == DISKLESS:
            states = (self.state, said.state)
            self._change("Connected", *(UP_TO_DATE if s in (CONSISTENT, OUTDATED) else s for s in states))
        elif direction > 0:
            self._change("WFBitMapS", UP_TO_DATE, INCONSISTENT if said.state == INCONSISTENT else CONSISTENT)
        else:
            self._change("WFBitMapT", INCONSISTENT if self.state == INCONSISTENT else OUTDATED, UP_TO_DATE)
            self._outbox.append(Drbd._begin_as_source)
        for write in self.pending:
            self._send(write)

    # -- resyncs

    def pause(self, *, is_paused: bool) -> None:
        """`drbdsetup pause-sync` or `resume-sync`. A paused target keeps the name SyncTarget here."""
        self._is_paused = is_paused

    def _begin_as_source(self) -> None:
        if self.connection == "WFBitMapS":
            self._change("SyncSource", peer_state=INCONSISTENT)
            self.disk.set_bitmap(generation := self._host.new_number())
            self._outbox.append(lambda peer: peer._begin_as_target(generation, self.disk))

    def _begin_as_target(self, generation: int, source: Disk) -> None:
        if self.connection == "WFBitMapT":
            self._host.before_overwriting(self.disk, source)
            self.disk.current, self.disk.bitmap = generation, 0
            self._change("SyncTarget", INCONSISTENT)
            self.inbox.append(Drbd._ask_for_blocks)

    def _ask_for_blocks(self) -> None:
        if self.connection == "SyncTarget" and self._is_paused:
            self.inbox.append(Drbd._ask_for_blocks)
        elif self.connection == "SyncTarget":
            self._outbox.append(Drbd._send_blocks)

    def _send_blocks(self) -> None:
        if self.connection == "SyncSource":
            source, sends_all = replace(self.disk), self._sends_all
            self.disk.marked = frozenset()
            self._outbox.append(lambda peer: peer._end_as_target(source, gets_all=sends_all))

    def _end_as_target(self, source: Disk, *, gets_all: bool) -> None:
        if self.connection == "SyncTarget":
            source.set_bitmap(0)
            self.disk.writes = source.writes if gets_all else self.disk.writes | source.marked
            self.disk.current, self.disk.history = source.current, source.history
            self._change("Connected", UP_TO_DATE)
            self._outbox.append(Drbd._end_as_source)

    def _end_as_source(self) -> None:
        if self.connection == "SyncSource":
            self.disk.set_bitmap(0)
            self._change("Connected", peer_state=UP_TO_DATE)


def _direction(one: Drbd, other: Drbd) -> int | None:
    """1 if the first is the source of a resync, -1 if the second is, 0 if there is none; None: refused."""
    if one.discards and other.discards:
        return None
    if DISKLESS in (one.state, other.state):
        return 0
    a, b = one.disk, other.disk
    found: int | None
    if a.current == b.current:
        found = bool(a.bitmap) - bool(b.bitmap)
        if not found and (one.has_crashed or other.has_crashed):
            found = one.is_primary - other.is_primary or one.has_crashed - other.has_crashed or 1
    elif a.current in (_JUST_CREATED, b.bitmap, *b.history):
        found = -1
    elif b.current in (_JUST_CREATED, a.bitmap, *a.history):
        found = 1
    elif (a.bitmap and a.bitmap == b.bitmap) or set(a.history) & set(b.history):
        found = other.discards - one.discards or None
    else:
        return None
    if one.state == other.state == INCONSISTENT:
        return 0 if found == 0 else None
    return (other.state == INCONSISTENT) - (one.state == INCONSISTENT) or found
