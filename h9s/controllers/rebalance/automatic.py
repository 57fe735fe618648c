"""Rebalances once whenever a node has been ready and not cordoned for as long as the setting says.

The setting is the ConfigMap that `howbectl rebalance --auto` writes. The moment from which a node is ready
and not cordoned is called its return, and a return is due `after` seconds later. The ConfigMap also records
which return is being dealt with, and its number of moves. The commit that requests a move also updates that
record, so two controllers never request two moves at once.
"""

from __future__ import annotations

import asyncio
import copy
import math
from collections.abc import Sequence
from typing import ClassVar

from h9s._pb import api_pb2, config_pb2, core_pb2
from h9s.api.objects import Key, key_of
from h9s.api.scheduling.rebalancing import NAME, NAMESPACE, PROGRESS, is_moving, marked_to_move
from h9s.client import operations
from h9s.controllers.cluster import Cluster
from h9s.controllers.controller import Controller, Watch, keys_of_old_and_new
from h9s.controllers.decision import NOTHING_TO_DO, Decision, EventNote, earliest
from h9s.errors import InvalidError
from h9s.placement.rebalance import CLASSES, Move, Rebalancer, ready_since
from h9s.settings.table import Rebalancing

_KEY = (NAMESPACE, NAME)
#: `PROGRESS` says when the last node became ready, then a space and the number of moves since, or `_DONE`.
_DONE = "done"
#: How often to check whether the current move has ended.
_MOVE_SECONDS = 2.0
#: How many objects are read before other controllers can run.
_SLICE = 200


class RebalanceController(Controller[Key]):
    """Requests moves of pods after a node has returned. Its only key is that of the setting."""

    name: ClassVar[str] = "rebalance"
    events_on = config_pb2.ConfigMap

    def __init__(self, cluster: Cluster) -> None:
        super().__init__(cluster)
        #: When this process saw each node's cordon end. The node itself does not say.
        self._uncordoned: dict[str, int] = {}
        cluster.nodes.add_handler(self._observe)

    def watches(self) -> Sequence[Watch[Key]]:
        return (
            Watch(self._cluster.config_maps, keys_of_old_and_new(lambda each: {key_of(each)} & {_KEY})),
            Watch(self._cluster.nodes, _keys_of_node),
        )

    async def decide(self, key: Key) -> Decision:
        cluster, now = self._cluster, self._clock.wall()
        if (stored := cluster.config_maps.get(*key)) is None:
            return NOTHING_TO_DO
        try:
            setting = Rebalancing.of(stored)
        except InvalidError as error:
            return Decision(event_notes=(EventNote(stored, "Warning", "InvalidSetting", error.message),))
        # The time of each node's return. Infinity stands for a node that is not ready or is cordoned.
        returns = {
            max(_usable_since(node), self._uncordoned.get(node.metadata.name, 0))
            for node in cluster.nodes.items()
        } - {math.inf}
        until_next_return_is_due = earliest(
            *(each + setting.after - now for each in returns if each + setting.after > now)
        )
        latest_due_return = int(max((each for each in returns if each + setting.after <= now), default=-1))
        recorded_return, moves = _progress(stored, now)
        if latest_due_return > recorded_return:
            recorded_return, moves = latest_due_return, 0
        # The last return needs no more moves.
        if moves is None:
            return Decision(requeue_after=until_next_return_is_due)
        if any(map(is_moving, cluster.pods.items())):
            return Decision(requeue_after=_MOVE_SECONDS)
        # A `max_moves` of 0 means no limit.
        is_at_limit = 0 < setting.max_moves <= moves
        move = None if is_at_limit else await self._next_move(setting, now)
        if move is None:
            return Decision(
                (_record(stored, f"{recorded_return} {_DONE}"),), requeue_after=until_next_return_is_due
            )
        return Decision(
            (_record(stored, f"{recorded_return} {moves + 1}"), operations.update(marked_to_move(move.pod))),
            (EventNote(move.pod, "Normal", "Rebalancing", f"it moves to {move.node}: {move.why}"),),
        )

    def _observe(self, old: core_pb2.Node | None, new: core_pb2.Node | None) -> None:
        if old is not None and new is None:
            self._uncordoned.pop(old.metadata.name, None)
        elif old is not None and new is not None and old.spec.unschedulable and not new.spec.unschedulable:
            self._uncordoned[new.metadata.name] = int(self._clock.wall())

    async def _next_move(self, setting: Rebalancing, now: float) -> Move | None:
        rebalancer = Rebalancer(setting, now=now)
        objects = [obj for cls in CLASSES for obj in self._cluster.cache.of(cls).items()]
        for index, obj in enumerate(objects, 1):
            rebalancer.add(obj)
            if not index % _SLICE:
                await asyncio.sleep(0)
        for move in rebalancer.search():
            # The search yields None now and then, so that other controllers can run.
            if move is not None:
                return move
            await asyncio.sleep(0)
        return None


def _progress(stored: config_pb2.ConfigMap, now: float) -> tuple[int, int | None]:
    """Return the time of the last return of a node that was dealt with, and the number of its moves so far.
    That number is None if the return needs no more moves. A record that is missing, unreadable or from the
    future gives (-1, None)."""
    known, _, moves = stored.metadata.annotations.get(PROGRESS, "").partition(" ")
    try:
        if int(known) > now:
            return -1, None
        return int(known), (None if moves == _DONE else int(moves))
    except ValueError:
        return -1, None


def _record(stored: config_pb2.ConfigMap, progress: str) -> api_pb2.Operation:
    changed = copy.deepcopy(stored)
    changed.metadata.annotations[PROGRESS] = progress
    return operations.update(changed)


def _usable_since(node: core_pb2.Node) -> float:
    """Return since when the node is ready, in seconds since 1970, or infinity if it is not ready or is
    cordoned."""
    return math.inf if node.spec.unschedulable else ready_since(node)


def _keys_of_node(old: core_pb2.Node | None, new: core_pb2.Node | None) -> Sequence[Key]:
    return (_KEY,) if new is not None and (old is None or _usable_since(old) != _usable_since(new)) else ()
