"""What goes wrong, and what people do meanwhile."""

from __future__ import annotations

import contextlib
import copy
from collections.abc import Sequence
from typing import Any, cast

from cluster.sim.volumes import ports
from cluster.sim.volumes.cluster import Cluster
from cluster.sim.volumes.node import Node
from cluster.sim.volumes.world import Activity, World
from h9s._pb import api_pb2
from h9s._pb.replication_pb2 import ReplicatedVolume
from h9s.api.kinds import kind_of
from h9s.api.volumes import replication_records
from h9s.client.objects import undo
from h9s.errors import RefusedError

FAULTS = (
    *("power", "blackout", "lasting-blackout", "shutdown", "howbelet", "handlers", "disk", "files"),
    *("isolation", "link", "one-way", "store", "majority", "late", "answers", "watch"),
    *("cordon", "pressure", "move", "grow", "restore", "undo"),
    *(ports.LARGE_FRAMES, ports.LOSS),
    # The node creates copies as an older howbelet does; or from zeros in any case; or its resyncs wait.
    *("old", "misled", "turn"),
)


def inject(cluster: Cluster, fault: str, node: Node, ticks: int) -> None:
    """Begin one of `FAULTS`, or a rollback, at this node. If it can end, it does after so many ticks."""
    world, rng = cluster.world, cluster.world.rng
    end, victim = world.tick + ticks, rng.choice(node.copies)
    victim.log(f"FAULT {fault} until {end}")
    match fault:
        case "power" | "blackout":
            for each in [node] if fault == "power" else cluster.nodes.values():
                world.troubles["power", each.name] = end if each is node else end + rng.randrange(30)
                each.cut_power()
        case "lasting-blackout":
            # The other machines return at once.
            for each in cluster.nodes.values():
                world.troubles["power", each.name] = end if each is node else world.tick + rng.randint(1, 8)
                each.cut_power()
        case "shutdown":
            if node.is_on:
                world.start(_shut_down(node, ticks))
        case "rollback":
            world.troubles[fault, node.name] = end + 10
            world.start(node.roll_back_later(ticks))
        case "disk":
            if victim.device is not None:
                victim.disk.has_failed = True
                victim.device.drop_disk()
        case "files":
            victim.delete_files()
        case "isolation" | "link" | "one-way":
            for other in cluster.nodes:
                world.troubles["link", node.name, other] = end
                if fault != "one-way":
                    world.troubles["link", other, node.name] = end
            if fault == "isolation":
                world.troubles["store", node.name] = end
        case ports.LARGE_FRAMES | ports.LOSS:
            ports.break_port(world, fault, node.name, end)
        case "majority":
            world.troubles[(fault,)] = end
        case "move" | "grow":
            record = copy.deepcopy(world.records[victim.data.name])
            if fault == "move":
                record.spec.node_name = rng.choice(list(cluster.nodes))
            else:
                record.spec.size_bytes += 1 << 20
            world.store("a person", [record])
        case "restore":
            world.store(
                "a restore", map(replication_records.from_backup, rng.choice(world.history[1:]).values())
            )
        case "undo":
            _undo(world, victim.data.name)
        case _:
            world.troubles[fault, node.name] = end
            if fault == "howbelet":
                node.kill_howbelet()


def _shut_down(node: Node, ticks: int) -> Activity:
    """The node waits a while for successors, and then for its copies to be put away."""
    world, began = node.world, node.world.tick
    node.is_leaving, world.troubles["farewell", node.name] = True, began + 30
    while node.is_leaving and world.tick < began + 60 and any(each.device for each in node.copies):
        if all(each.status.primary != node.name for each in (node.watched or {}).values()):
            world.troubles["farewell", node.name] = 0
        yield
    world.log(f"{node.name} is off")
    world.troubles["power", node.name] = world.tick + ticks
    node.cut_power()


def _undo(world: World, name: str) -> None:
    """The real `undo`, with a client that never has to wait."""

    class Reader:
        async def get(self, *_: object, revision: int = 0) -> ReplicatedVolume:
            return world.history[revision or -1][name]

    async def commit(_: Sequence[api_pb2.Operation]) -> api_pb2.CommitResponse:
        return api_pb2.CommitResponse()

    async def run() -> None:
        target, revision = (
            undo.ObjectToUndo(kind_of(ReplicatedVolume), "", name),
            world.rng.randrange(1, len(world.history)),
        )
        done = await undo.undo(cast("Any", Reader()), [target], revision, commit)
        world.store("undo", [cast("ReplicatedVolume", each.wanted) for each in done if not each.is_unchanged])

    with contextlib.suppress(StopIteration, RefusedError):
        run().send(None)
