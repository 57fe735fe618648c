"""Three nodes, the links between their copies, the real controller's decisions, and one pod."""

from __future__ import annotations

import functools
from dataclasses import replace

from cluster.sim.volumes import ports
from cluster.sim.volumes.drbd import GREETING, WAITING
from cluster.sim.volumes.node import Copy, Node
from cluster.sim.volumes.world import TICKS_PER_SECOND, Activity, Data, World
from h9s._pb import core_pb2, volumes_pb2
from h9s._pb.replication_pb2 import ReplicatedVolume
from h9s.api.cluster.components import BAD_NETWORK, DISK_PRESSURE, NODE_SHUTDOWN, READY
from h9s.api.volumes import blackouts, replication
from h9s.controllers.replication import copies, decide, failover
from h9s.controllers.replication.controller import Stopwatches
from h9s.controllers.replication.observed import Member, ObservedVolume
from h9s.controllers.volumes.new_replicated_volumes import new_record
from h9s.placement.taints import PRESSURE_TAINTS

_SILENT_TICKS = 6 * TICKS_PER_SECOND


class Cluster:
    """The pod uses all volumes. `promotes`: their class promotes the survivor of a blackout."""

    def __init__(self, world: World, volumes: int, *, promotes: bool = False) -> None:
        self.world = world
        self.volumes = [Data(f"v{index}") for index in range(volumes)]
        self.nodes = {name: Node(name, world, self.volumes) for name in "abc"}
        self._class = volumes_pb2.StorageClass(provisioner=replication.PROVISIONER)
        self._class.metadata.annotations[replication.REPLACE_AFTER] = "30s"
        if promotes:
            self.promote_survivors()
        self._absences, self._survivals = Stopwatches(), Stopwatches()
        world.observers.append(self._judge_promotion)
        claim = volumes_pb2.PersistentVolumeClaim()
        world.store("a person", [new_record(each.name, claim, self._class, "a") for each in self.volumes])
        world.start(self._control())
        for node in self.nodes.values():
            world.start(node.live())
            for each in node.copies:
                world.start(self._receive(each))

    def promote_survivors(self) -> None:
        """Give the class a delay, from now on."""
        self._class.metadata.annotations[replication.PROMOTE_AFTER] = "10s"

    def copies_of(self, data: Data) -> dict[str, Copy]:
        """By node."""
        return {name: node.copies[self.volumes.index(data)] for name, node in self.nodes.items()}

    def _judge_promotion(self, old: ReplicatedVolume, new: ReplicatedVolume) -> None:
        """Check the data at the moment at which a survivor has gone on alone."""
        name = blackouts.grantee(old)
        other = replication.peer_of(new, name)
        if not name or new.status.restored or other is None or not other.outlived:
            return
        data = next(each for each in self.volumes if each.name == new.metadata.name)
        survivor, lost = self.copies_of(data)[name], self.copies_of(data)[other.node_name]
        has_copy = lost.exists and lost.files is not None and lost.files.copy_id == other.id
        data.outlive(survivor.disk, lost.disk if has_copy else None)

    def _receive(self, own: Copy) -> Activity:
        world, name, shown = self.world, own.node.name, None
        others = [each for each in self.copies_of(own.data).values() if each is not own]
        while True:
            yield
            if (device := own.device) is None:
                continue
            is_broken, is_deaf, has_timed_out = device.is_abandoned, False, False
            for other in others:
                if other.device and (device.connection == WAITING or other.device is device.peer):
                    is_deaf = world.has("link", other.node.name, name)
                    is_cut = is_deaf or world.has("link", name, other.node.name)
                    if device.peer:
                        is_broken |= is_cut
                        ends = (name, other.node.name)
                        is_deaf |= device.connection != GREETING and ports.holds_data_up(world, ends)
                        has_timed_out = ports.times_out(world, ends)
                    elif not is_cut:
                        device.meet(other.device)
            if has_timed_out or (is_broken and world.rng.random() < 0.2):
                device.disconnect(WAITING)
            while device.inbox and not is_deaf and world.rng.random() < 0.7:
                device.inbox.popleft()(device)
            if shown != (shown := device.shown()):
                flags = " primary" * device.is_primary + " frozen" * device.is_frozen
                own.log(f"is {device.connection} {device.state}/{device.peer_state}{flags}")

    def _control(self) -> Activity:
        world, outage = self.world, 0
        last: dict[str, tuple[int, int]] = {}
        while True:
            yield
            if world.has("majority"):
                # A new leader gives each node its full time.
                outage = world.tick
                continue
            volume, inputs = world.rng.choice(self.volumes).name, (len(world.history), world.tick // 6)
            if last.get(volume) == inputs:
                continue
            last[volume] = inputs
            nodes = {
                name: _node(
                    name,
                    world.tick - max(each.heartbeat, outage) > _SILENT_TICKS,
                    each.is_leaving,
                    world.has("cordon", name),
                    name in ports.given_up(world),
                    world.has("pressure", name),
                )
                for name, each in self.nodes.items()
            }
            observed = self._observe(volume, nodes)
            record = decide._with_spec(observed)
            if record.spec == observed.record.spec:
                record = copies.next_record(observed)
            if record != observed.record:
                world.store("the controller", [record])
            if not record.status.restored:
                self._place_pod(replace(observed, record=record))

    def _observe(self, name: str, nodes: dict[str, core_pb2.Node]) -> ObservedVolume:
        world = self.world
        pods = (world.pod or core_pb2.Pod(),)
        others = [each for key, each in world.records.items() if key != name]
        observed = ObservedVolume(
            record=world.records[name],
            nodes=nodes,
            pods=pods,
            siblings=tuple(Member(each, pods) for each in others),
            storage_class=self._class,
            taken_ports=[each.spec.port for each in others],
            new_id=f"c{world.new_number()}",
            now=world.timestamp,
        )
        return replace(
            observed,
            absent_seconds=self._absences.seconds(name, observed.absent_copy, world.monotonic()),
            survivor_seconds=self._survivals.seconds(name, observed.survivor, world.monotonic()),
        )

    def _place_pod(self, observed: ObservedVolume) -> None:
        """What evictions, a StatefulSet and the scheduler do."""
        world = self.world
        if (pod := world.pod) is not None:
            if decide.is_left_behind(observed, pod):
                world.pod = None
            elif decide._has_to_go(observed, pod) or world.has("cordon", pod.spec.node_name):
                pod.metadata.deletion_timestamp.CopyFrom(world.timestamp)
            return
        tolerates_pressure = failover.is_kept_out_by_disk_pressure(observed, core_pb2.Pod())
        possible = [
            name
            for name in self.nodes
            if observed.is_ready(name) and not world.has("cordon", name)
            if tolerates_pressure or not world.has("pressure", name)
            if decide._reachable_destination(observed) in ("", name)
            if all(name in replication.current_nodes(each) for each in world.records.values())
        ]
        if possible:
            world.pod = pod = core_pb2.Pod()
            pod.metadata.name, pod.spec.node_name = f"pod{world.new_number()}", world.rng.choice(possible)
            pod.metadata.creation_timestamp.CopyFrom(world.timestamp)
            world.log(f"{pod.metadata.name} is bound to {pod.spec.node_name}")


@functools.cache
def _node(
    name: str, is_silent: bool, is_leaving: bool, is_cordoned: bool, is_given_up: bool, is_low_on_disk: bool
) -> core_pb2.Node:
    node = core_pb2.Node()
    node.metadata.name, node.spec.unschedulable = name, is_cordoned
    node.metadata.annotations[replication.NODE_OFFER] = replication.Offer(free_bytes=1 << 40).annotation()
    node.status.addresses.add(type="InternalIP", address=name)
    if is_low_on_disk:
        node.spec.taints.add(**PRESSURE_TAINTS[DISK_PRESSURE]._asdict())
    status, reason = "Unknown" if is_silent else str(not is_leaving), NODE_SHUTDOWN * is_leaving
    if is_given_up and status == "True":
        status, reason = "False", BAD_NETWORK
    node.status.conditions.add(type=READY, status=status, reason=reason)
    return node
