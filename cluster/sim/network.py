"""A simulated network with cut, slow and lossy connections.

Connections behave like TCP: messages keep their order, and a broken connection loses those that are in
flight. Two faults are worse than TCP's, because Raft must be safe even then. `drop_messages` loses messages
in one direction without breaking the connection. With `datagrams`, messages overtake each other, are lost or
repeated, or arrive a second late on another connection.

A port with a wrong MTU drops large messages. As with TCP, all later ones wait behind such a message, until
the connection breaks.
"""

from __future__ import annotations

import asyncio
import random
from collections.abc import Callable, Iterator, Mapping, Sequence
from functools import partial
from itertools import combinations

from h9s.raft.members.feature_levels import PeerHello
from h9s.raft.transport.protocol import PeerHandler

Pair = frozenset[str]

#: A fault that is caused when a message from the first replica to the second was delivered.
Strike = Callable[[str, str], None]

#: A port with a wrong MTU drops messages with more bytes than this.
LARGE_BYTES = 1400
#: A connection breaks when a message has not been acknowledged for so long.
_STUCK_SECONDS = 2.0
_RECONNECT_SECONDS = 0.05
_DATAGRAM_LOSS = 0.01
_DATAGRAM_REPEAT = 0.2
_DATAGRAM_STRAY = 0.1
_STRAY_SECONDS = 1.0


class SimNetwork:
    """All connections between replicas."""

    def __init__(
        self,
        names: Sequence[str],
        *,
        rng: random.Random,
        loop: asyncio.AbstractEventLoop,
        latency: float,
        datagrams: bool = False,
    ) -> None:
        self._rng = rng
        self._loop = loop
        self._datagrams = datagrams
        self._usual_latency = latency
        #: The longest one-way delay of each pair, in seconds.
        self.latency: dict[Pair, float] = dict.fromkeys(_pairs(names), latency)
        self._names = list(names)
        self._handlers: dict[str, PeerHandler] = {}
        #: What each replica says when it connects.
        self.hellos: dict[str, PeerHello] = {name: PeerHello(peer_address=name) for name in names}
        self._epochs: dict[Pair, int] = dict.fromkeys(self.latency, 0)
        self._connected: dict[Pair, bool] = dict.fromkeys(self.latency, False)
        self._cut: dict[Pair, bool] = dict.fromkeys(self.latency, False)
        self._dropping: dict[tuple[str, str], bool] = {}
        #: The replicas whose ports drop large messages.
        self.bad_ports: set[str] = set()
        #: By source and target: the epoch of the last connection on which a large message got stuck.
        self._stuck: dict[tuple[str, str], int] = {}
        self._arrival: dict[tuple[str, str], float] = {}
        self._stalled_until: dict[str, float] = {}
        #: Events for a replica that gets no processor time.
        self._held: dict[str, list[Callable[[], None]]] = {}
        self._strikes: list[tuple[int, Strike]] = []
        self.messages = 0

    # --- replicas ----------------------------------------------------------------------------

    def add_replica(self, name: str, hello: PeerHello) -> None:
        """Add a replica that can connect with all others."""
        latency = max(self.latency.values(), default=self._usual_latency)
        for other in self._names:
            pair = frozenset((name, other))
            self.latency.setdefault(pair, latency)
            for table in (self._connected, self._cut):
                table.setdefault(pair, False)
            self._epochs.setdefault(pair, 0)
        self._names.append(name)
        self.hellos[name] = hello

    def connections_of(self, name: str) -> SimConnections:
        """The connections of a replica that is about to start."""
        return SimConnections(self, name)

    def attach(self, name: str, handler: PeerHandler) -> None:
        """The replica runs, and will soon be connected."""
        self._handlers[name] = handler
        for pair in self._pairs_of(name):
            self._reconnect_later(pair)

    def detach(self, name: str) -> None:
        """The replica has stopped. All its connections break."""
        self._handlers.pop(name, None)
        self._held.pop(name, None)
        for pair in self._pairs_of(name):
            self._break(pair)

    def send(self, source: str, target: str, data: bytes) -> bool:
        """Deliver the message later and in order, unless the connection breaks."""
        pair = frozenset((source, target))
        if not self._connected[pair]:
            return False
        if self._dropping.get((source, target)) or self._gets_stuck(source, target, len(data)):
            return True
        self.messages += 1
        leaves = max(self._loop.time(), self._stalled_until.get(source, 0.0))
        if self._datagrams:
            for _ in range(self._copies()):
                at = leaves + self._datagram_delay(pair)
                self._loop.call_at(at, self._deliver_datagram, source, target, data, self._handlers[target])
            return True
        delay = self._rng.uniform(0.0002, self.latency[pair])
        at = max(leaves + delay, self._arrival.get((source, target), 0.0) + 1e-6)
        self._arrival[(source, target)] = at
        self._loop.call_at(at, self._deliver, source, target, data, self._epochs[pair])
        return True

    def _gets_stuck(self, source: str, target: str, size: int) -> bool:
        pair = frozenset((source, target))
        epoch = self._epochs[pair]
        if self._stuck.get((source, target)) == epoch:
            return True
        if size <= LARGE_BYTES or self.bad_ports.isdisjoint(pair):
            return False
        self._stuck[source, target] = epoch
        self._loop.call_later(_STUCK_SECONDS, self._give_up, source, target, epoch)
        return True

    def _give_up(self, source: str, target: str, epoch: int) -> None:
        if self._epochs[frozenset((source, target))] == epoch:
            self.reset(source, target)

    def _copies(self) -> int:
        chance = self._rng.random()
        if chance < _DATAGRAM_LOSS:
            return 0
        return 2 if chance < _DATAGRAM_LOSS + _DATAGRAM_REPEAT else 1

    def _datagram_delay(self, pair: Pair) -> float:
        stray = self._rng.random() < _DATAGRAM_STRAY
        return self._rng.uniform(0.0002, _STRAY_SECONDS if stray else self.latency[pair])

    def _deliver(self, source: str, target: str, data: bytes, epoch: int) -> None:
        handler = self._handlers.get(target)
        if handler is not None and self._epochs[frozenset((source, target))] == epoch:
            self._tell(target, partial(handler.peer_sent, source, data))
            self._run_due_strikes(source, target)

    def _deliver_datagram(self, source: str, target: str, data: bytes, handler: PeerHandler) -> None:
        """Deliver to the same process, even if the connection has changed."""
        if self._handlers.get(target) is handler:
            self._tell(target, partial(handler.peer_sent, source, data))
            self._run_due_strikes(source, target)

    def _tell(self, name: str, event: Callable[[], None]) -> None:
        if name in self._held:
            self._held[name].append(event)
        else:
            event()

    # --- faults ------------------------------------------------------------------------------

    def cut(self, first: str, second: str) -> None:
        """Break the connection, and allow no new one until `heal_one`."""
        pair = frozenset((first, second))
        self._cut[pair] = True
        self._break(pair)

    def drop_messages(self, source: str, target: str) -> None:
        """Lose what `source` sends to `target`, without breaking the connection."""
        self._dropping[(source, target)] = True

    def reset(self, first: str, second: str) -> None:
        """Break the connection. A new one follows soon."""
        pair = frozenset((first, second))
        self._break(pair)
        self._reconnect_later(pair)

    def stall(self, name: str, seconds: float) -> None:
        """Delay everything that `name` sends by so many seconds."""
        self._stalled_until[name] = max(self._loop.time() + seconds, self._stalled_until.get(name, 0.0))

    def hold(self, name: str) -> None:
        """Keep all events for `name` until `release`."""
        self._held.setdefault(name, [])

    def release(self, name: str) -> None:
        """Pass the kept events on, in order."""
        for event in self._held.pop(name, []):
            event()

    def strike_after(self, messages: int, act: Strike) -> None:
        """Call `act` after so many more messages were delivered, before their consequences."""
        self._strikes.append((messages, act))

    def _run_due_strikes(self, source: str, target: str) -> None:
        if not self._strikes:
            return
        due = [act for messages, act in self._strikes if messages <= 1]
        self._strikes = [(messages - 1, act) for messages, act in self._strikes if messages > 1]
        for act in due:
            act(source, target)

    def heal_one(self, first: str, second: str) -> None:
        """Undo `cut` and `drop_messages` between the two."""
        pair = frozenset((first, second))
        self._dropping.pop((first, second), None)
        self._dropping.pop((second, first), None)
        if self._cut[pair]:
            self._cut[pair] = False
            self._reconnect_later(pair)

    def heal(self, *, latency: float) -> None:
        """End all faults. Messages in flight still arrive."""
        self._strikes.clear()
        self.bad_ports.clear()
        self._datagrams = False
        for pair in self.latency:
            first, second = sorted(pair)
            self.latency[pair] = min(self.latency[pair], latency)
            self.heal_one(first, second)

    # --- connections -------------------------------------------------------------------------

    def _pairs_of(self, name: str) -> list[Pair]:
        return [frozenset((name, other)) for other in self._names if other != name]

    def _reconnect_later(self, pair: Pair) -> None:
        self._loop.call_later(self._rng.uniform(0.2, 1.0) * _RECONNECT_SECONDS, self._connect, pair)

    def _connect(self, pair: Pair) -> None:
        first, second = sorted(pair)
        if self._connected[pair] or self._cut[pair]:
            return
        if first not in self._handlers or second not in self._handlers:
            return
        for name, other in ((first, second), (second, first)):
            if self._handlers[name].peer_rejection(other, self.hellos[other]):
                self._reconnect_later(pair)
                return
        self._connected[pair] = True
        self._epochs[pair] += 1
        self._tell(first, partial(self._handlers[first].peer_connected, second, self.hellos[second]))
        self._tell(second, partial(self._handlers[second].peer_connected, first, self.hellos[first]))

    def _break(self, pair: Pair) -> None:
        if not self._connected[pair]:
            return
        self._connected[pair] = False
        self._epochs[pair] += 1
        first, second = sorted(pair)
        for name, other in ((first, second), (second, first)):
            if name in self._handlers:
                self._tell(name, partial(self._handlers[name].peer_disconnected, other))


class SimConnections:
    """One replica's connections. Implements `h9s.raft.transport.protocol.PeerConnections`."""

    def __init__(self, network: SimNetwork, name: str) -> None:
        self._network = network
        self._name = name

    def start(self, handler: PeerHandler) -> None:
        self._network.attach(self._name, handler)

    def set_peers(self, addresses: Mapping[str, Sequence[str]]) -> None:
        """Addresses are not simulated."""

    def send(self, replica_id: str, data: bytes) -> bool:
        return self._network.send(self._name, replica_id, data)


def _pairs(names: Sequence[str]) -> Iterator[Pair]:
    return (frozenset(pair) for pair in combinations(sorted(names), 2))
