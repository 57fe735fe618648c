"""A machine's port that drops large frames, or a part of all frames, and what the nodes know of it."""

from __future__ import annotations

from collections.abc import Collection

from cluster.sim.volumes.world import TICKS_PER_SECOND, World
from h9s.kubelet.replication.observed import Paths

LARGE_FRAMES, LOSS = "large-frames", "loss"
_NODES = "abc"
#: In ticks: until a node sees that its packets are lost, until it knows which ones, until the leader gives it
#: up, and until it returns after the repair.
_SUSPECTED, _MEASURED, _GIVEN_UP, _RECOVERED = 4, 14, 22, 40


def break_port(world: World, fault: str, node: str, end: int) -> None:
    """Begin one of the two faults. It lasts until the tick `end`."""
    world.troubles[fault, node] = end
    world.troubles["suspected at", node] = world.tick + _SUSPECTED
    if end > world.tick + _GIVEN_UP:
        world.troubles["given up", node] = end + _RECOVERED


def _is_bad(world: World, node: str) -> bool:
    return world.has(LARGE_FRAMES, node) or world.has(LOSS, node)


def _ticks_since_fault(world: World, node: str) -> int:
    return world.tick - world.troubles.get(("suspected at", node), 0) + _SUSPECTED


def given_up(world: World) -> frozenset[str]:
    """Return the node that the leader has given up. It gives up none of several."""
    found = [name for name in _NODES if world.has("given up", name)]
    is_clear = len(found) == 1 and _ticks_since_fault(world, found[0]) >= _GIVEN_UP
    return frozenset(found if is_clear else ())


def paths_of(world: World, node: str, known_given_up: frozenset[str]) -> Paths:
    """Return what the node measures, and has heard from the store."""
    narrow = {
        name
        for name in _NODES
        if world.has(LARGE_FRAMES, name) and _ticks_since_fault(world, name) >= _MEASURED
    }
    losing_ticks = _ticks_since_fault(world, node) - _SUSPECTED
    is_losing = _is_bad(world, node) and losing_ticks >= 0
    return Paths(
        given_up=known_given_up,
        without_large_packets=frozenset(_NODES if node in narrow else narrow),
        losing_seconds=losing_ticks / TICKS_PER_SECOND if is_losing else None,
    )


def holds_data_up(world: World, ends: Collection[str]) -> bool:
    """Return whether no data passes between the nodes in this tick, although a handshake would."""
    if any(world.has(LARGE_FRAMES, name) for name in ends):
        return True
    return any(world.has(LOSS, name) for name in ends) and world.rng.random() < 0.6


def times_out(world: World, ends: Collection[str]) -> bool:
    """Return whether DRBD gives up the connection in this tick. Without large frames that takes 21 s, and
    with loss a ping may fail at any time."""
    if any(world.has(LARGE_FRAMES, name) and _ticks_since_fault(world, name) % 42 == 41 for name in ends):
        return True
    return any(world.has(LOSS, name) for name in ends) and world.rng.random() < 0.03
