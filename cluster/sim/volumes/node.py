"""A machine: its kernel, its pod, and a howbelet that carries out the real decisions."""

from __future__ import annotations

from collections.abc import Generator
from dataclasses import replace
from functools import partial
from types import SimpleNamespace
from typing import Any, cast

from cluster.sim.volumes import ports
from cluster.sim.volumes.drbd import ZEROS, Disk, Drbd
from cluster.sim.volumes.world import Activity, Data, Records, ViolationError, World
from h9s._pb.replication_pb2 import ReplicatedVolume
from h9s.api.volumes import replication_records
from h9s.api.volumes.replication import INCONSISTENT, UP_TO_DATE, copy_on, current_nodes
from h9s.kubelet.replication import decide, upkeep
from h9s.kubelet.replication.bad_paths import Deference
from h9s.kubelet.replication.observed import (
    MAY_HANG,
    Attachment,
    Device,
    Files,
    Observed,
    Paths,
    Step,
    endpoints_of,
)
from h9s.kubelet.replication.worker import VolumeWorker


class Node:
    """`running`: the name of the pod whose process runs here; "" if none."""

    def __init__(self, name: str, world: World, volumes: list[Data]) -> None:
        self.name, self.world = name, world
        self.copies = [Copy(self, each) for each in volumes]
        self.is_on = self.is_leaving = False
        self.running = ""
        self.heartbeat = self.revision = 0
        self.watched: Records | None = None
        self.howbelet: list[Activity] = []
        self.kernel: list[Activity] = []
        #: The counter on its disk is below that of its Lease.
        self.is_rolled_back = False
        self.deference = Deference(name)
        self._given_up: frozenset[str] = frozenset()

    def paths(self) -> Paths:
        """What its howbelet knows about bad ports."""
        return ports.paths_of(self.world, self.name, self._given_up)

    def live(self) -> Activity:
        """Start whatever no trouble keeps down, and let the pod write."""
        world = self.world
        while True:
            self.is_on = not world.has("power", self.name)
            if self.is_on and not self.howbelet and not world.has("howbelet", self.name):
                for each in self.copies:
                    each.forget_howbelet()
                self.howbelet = [*map(world.start, (self._watch(), *(each.tend() for each in self.copies)))]
            if self.running:
                world.rng.choice(self.copies).write()
            yield

    def kill_howbelet(self) -> None:
        """Devices, mounts, handlers and the pod stay."""
        while self.howbelet:
            self.howbelet.pop().close()
        self.watched = None

    def cut_power(self) -> None:
        """Only the disks stay."""
        self.kill_howbelet()
        while self.kernel:
            self.kernel.pop().close()
        self.is_on, self.is_leaving, self.running = False, False, ""
        for each in self.copies:
            each.forget_device()

    def roll_back_later(self, ticks: int) -> Activity:
        """Take a snapshot of the disks now, and start from it after so many ticks."""
        snapshot = [(each, each.files, replace(each.disk), each.exists) for each in self.copies]
        end = self.world.tick + ticks
        while self.world.tick < end:
            yield
        self.world.troubles["power", self.name] = end + self.world.rng.choice((2, 60))
        self.cut_power()
        self.is_rolled_back = True
        for own, files, disk, exists in snapshot:
            own.delete_files()
            own.files, own.disk, own.exists = files, disk, exists
            own.data.disks += [disk] * exists

    def _check_counter(self) -> Activity:
        """As `RollbackCounter`."""
        world = self.world
        while self.is_rolled_back:
            changes = (
                replication_records.rolled_back(each, self.name, world.timestamp)
                for each in world.records.values()
            )
            self.is_rolled_back = not (yield from world.commit(self.name, tuple(filter(None, changes))))

    def devices(self) -> dict[int, Device]:
        """By port."""
        return {
            each.attachment.port: each.device.shown()
            for each in self.copies
            if each.attachment and each.device
        }

    def kill_pod(self) -> None:
        """It hears of no write any more."""
        self.running = ""

    def _watch(self) -> Activity:
        world, wanted = self.world, self.running
        yield from self._check_counter()
        while True:
            if world.reaches_store(self.name):
                self.heartbeat, newest = world.tick, len(world.history) - 1
                if not world.has("watch", self.name):
                    self._given_up = ports.given_up(world)
                if self.watched is None:
                    self.revision = newest
                elif not world.has("watch", self.name):
                    self.revision = min(self.revision + world.rng.randint(1, 4), newest)
                self.watched, pod = world.history[self.revision], world.pod
                is_ours = pod and pod.spec.node_name == self.name
                wanted = pod.metadata.name if pod and is_ours else ""
                if pod and is_ours and (self.is_leaving or pod.metadata.HasField("deletion_timestamp")):
                    world.pod, wanted = pod if self.running else None, ""
                elif pod and self.running == pod.metadata.name:
                    pod.status.phase = "Running"
            if (self.running != wanted or self.is_leaving) and world.rng.random() < 0.15:
                can_run = (
                    wanted and not self.is_leaving and all(each.worker.is_serving for each in self.copies)
                )
                self.running = wanted if can_run else ""
                if can_run:
                    world.log(f"{self.name} starts {wanted}")
            yield


class Copy:
    """All that one node has of one volume. To the real `VolumeWorker` it is a `LocalCopy`."""

    def __init__(self, node: Node, data: Data) -> None:
        self.node, self.data, self.world = node, data, node.world
        self.new_number = node.world.new_number
        self.stack = SimpleNamespace(resource=data.name)
        #: A howbelet remembers `files` that do not exist any more.
        self.files: Files | None = None
        self.disk, self.damage = Disk(), ""
        self.device: Drbd | None = None
        self.attachment: Attachment | None = None
        self.exists = self.is_mounted = self.needs_repair = self.lacks_disk = False
        self.forget_howbelet()

    def log(self, text: str) -> None:
        """Add a line to the trace."""
        self.world.log(f"{self.node.name} {self.data.name} {text}")

    def before_overwriting(self, disk: Disk, source: Disk) -> None:
        """Raises ViolationError if the last good disk gets worse data."""
        self.data.require_not_outlived(disk)
        if not self.data.is_complete(source):
            self.data.before_destroying(disk)

    def forget_howbelet(self) -> None:
        """The next one knows only what it finds."""
        self.worker = VolumeWorker(cast("Any", self), node=self.node.name, clock=self.world)
        self.files, self.damage = self.files if self.exists else None, ""

    def forget_device(self) -> None:
        """Deleted files last until now."""
        if self.device is not None:
            self.device.vanish()
        self.device, self.attachment, self.is_mounted = None, None, False
        if not self.exists and self.disk in self.data.disks:
            self.data.disks.remove(self.disk)

    def delete_files(self) -> None:
        """A device keeps them open."""
        self.exists = False
        if self.device is None:
            self.forget_device()

    def write(self, *, breaks_disk: bool = False) -> None:
        """The pod writes the next number, unless it has to wait."""
        device = self.device
        if device is None or not device.is_primary:
            raise ViolationError(f"{self.data.name}: it is taken away from a running pod")
        if not device.is_frozen and len(device.pending) < 2:
            number = self.new_number()
            done = partial(self._written, self.node.running, number, device)
            device.write(number, done, breaks_disk=breaks_disk)

    def _written(self, pod: str, number: int, device: Drbd, has_succeeded: bool) -> None:
        if has_succeeded and self.node.running == pod:
            self.data.confirm(number, device)

    # -- the handler

    def call_handler(self, device: Drbd) -> None:
        """It needs no howbelet."""

        def run(meetings: int) -> Activity:
            if (yield from self.handle(device)) and device is self.device:
                self.log("handler: exit code 7")
                device.peer_is_fenced(meetings)

        self.node.kernel.append(self.world.start(run(device.meetings)))

    def handle(self, device: Drbd) -> Generator[None, None, bool]:
        """Whether the handler lets the device go on. As `fencing.Arbiter`."""
        world, node = self.world, self.node
        while not world.has("handlers", node.name):
            stored = world.records if world.reaches_store(node.name) else None
            yield
            if stored is not None and not stored[self.data.name].status.restored:
                verdict = decide.fence(
                    self.data.name, node.name, stored.values(), node.devices(), world.timestamp
                )
                if verdict is None or device.shown().is_connected:
                    break
                record, now = stored[self.data.name], world.monotonic()
                must_wait = node.howbelet and node.deference.must_wait(record, node.paths(), now=now)
                if not must_wait and (yield from world.commit(node.name, verdict.records)):
                    return not world.has("handlers", node.name)
            if not device.is_frozen:
                break
        return False

    # -- the howbelet

    def observe(self) -> Observed:
        """What the howbelet sees now."""
        node = self.node
        users = (node.running,) if node.running else ()
        if self.attachment and self.attachment.users != users:
            self.attachment = replace(self.attachment, users=users)
        if self.files and not self.exists and self.world.rng.random() < 0.3:
            self.damage = "its files are missing"
        self.worker.observe(
            (node.watched or {}).get(self.data.name),
            node.devices(),
            is_listed=node.watched is not None,
            is_leaving=node.is_leaving and not self.world.has("farewell", node.name),
            must_wait=self.world.has("turn", node.name),
            slowdown=0,
            paths=node.paths(),
        )
        return self.worker.seen

    def tend(self) -> Activity:
        """As `ReplicationManager`."""
        node, world = self.node, self.world
        idle: object = None
        while True:
            yield
            inputs = node.revision, self.device and self.device.shown(), self.is_mounted, world.tick // 8
            if inputs == idle:
                continue
            seen = self.observe()
            action = self.worker.next_action([each.observe() for each in node.copies if each is not self])
            idle = None if action else inputs
            if isinstance(action, Step):
                self.worker.begin(action)
                if action in MAY_HANG:
                    node.howbelet.append(world.start(self._run(action, seen)))
                else:
                    yield
                    yield from self._run(action, seen)
            elif action is not None:
                names = {each.metadata.name for each in action.records}
                members = [each.worker for each in node.copies if each.data.name in names]
                if not any(each.running for each in members):
                    for each in members:
                        each.running = action
                    yield from world.commit(node.name, action.records)
                    for each in members:
                        each.running = None

    def _run(self, step: Step, seen: Observed) -> Activity:
        device = self.device
        while device and (device.is_promoting or (step in MAY_HANG and (device.is_frozen or device.pending))):
            yield
        self.log(step.name)
        record = seen.record or ReplicatedVolume()
        if step in (Step.CREATE, Step.SAVE_NOTE, Step.GROW_FILE, Step.REMOVE, Step.ATTACH):
            has_succeeded = self._change_files(step, seen, record)
        else:
            has_succeeded = yield from (
                self._use(step, record) if step in MAY_HANG else self._configure(step, seen, record)
            )
        if has_succeeded:
            self.worker.step_done(step)
        else:
            self.worker.step_failed(step, "refused")

    def _change_files(self, step: Step, seen: Observed, record: ReplicatedVolume) -> bool:
        if step is Step.CREATE and (own := copy_on(record, self.node.name)):
            self.files = Files(own.id, "key", record, record.spec.size_bytes)
            self.disk, self.exists = self._new_disk(record), True
            self.data.disks.append(self.disk)
            return True
        assert self.files is not None
        if step is Step.SAVE_NOTE:
            self.files = self.files._replace(note=record)
        elif step is Step.REMOVE:
            self.data.before_destroying(self.disk)
            if decide.worth_setting_aside(seen, record):
                self.data.set_aside.append(self.disk)
            else:
                self.data.require_not_outlived(self.disk)
            self.delete_files()
            self.files, self.damage = None, ""
        elif not self.exists:
            return False
        elif step is Step.GROW_FILE:
            self.files = self.files._replace(size_bytes=record.spec.size_bytes)
        else:
            self.device, name = Drbd(self.disk, self), f"t{self.new_number()}"
            self.attachment = Attachment(name, self.data.name, self.files.copy_id, self.files.note.spec.port)
        return True

    def _new_disk(self, record: ReplicatedVolume) -> Disk:
        name = self.node.name
        is_first = record.status.primary == name
        is_misled = self.world.has("misled", name) and not is_first
        if self.world.has("old", name) or not (decide.begins_from_zeros(record, name) or is_misled):
            return Disk()
        state = UP_TO_DATE if is_first else INCONSISTENT
        return Disk(state=state, is_peer_outdated=is_first, current=self.new_number(), bitmap=ZEROS)

    def _configure(self, step: Step, seen: Observed, record: ReplicatedVolume) -> Generator[None, None, bool]:
        device, attachment = self.device, self.attachment
        assert device is not None
        assert attachment is not None
        match step:
            case Step.CONNECT:
                if self.files is None or self.node.is_rolled_back:
                    # The key was in the note, and the counter is checked first.
                    return False
                self.attachment = replace(attachment, endpoints=endpoints_of(record))
                discards = self.node.name not in current_nodes(record)
                return device.connect(endpoints_of(record), discards=discards)
            case Step.DISCONNECT:
                device.disconnect()
            case Step.DETACH:
                if device.is_frozen:
                    return False
                self.is_mounted = False
                device.demote()
                device.disconnect()
                yield
                self.forget_device()
            case Step.PAUSE_RESYNC | Step.RESUME_RESYNC:
                device.pause(is_paused=step is Step.PAUSE_RESYNC)
            case Step.PROMOTE | Step.FORCE_PROMOTE:
                has_leave = decide.is_alone(seen, record)
                promotion = self._promote(device, force=step is Step.FORCE_PROMOTE, has_leave=has_leave)
                next(promotion, None)
                self.node.kernel.append(self.world.start(promotion))
                while device.is_promoting:
                    yield
                return device.is_primary
            case Step.THAW:
                device.resume()
            case Step.DEPOSE:
                self.attachment = replace(attachment, is_deposed=True)
                for part in (self.node.kill_pod, device.disconnect, device.drop_disk, device.resume):
                    yield
                    part()
            case Step.LIMIT_RATE:
                self.attachment = replace(attachment, resync_rate=upkeep.resync_rate(seen, record))
            case _:
                raise ViolationError(f"{self.data.name}: there is no reason to {step.value}")
        return True

    def _promote(self, device: Drbd, *, force: bool, has_leave: bool) -> Activity:
        def handle() -> Generator[None, None, bool]:
            yield
            return has_leave or (yield from self.handle(device))

        if not device.is_primary and (yield from device.promote(handle(), force=force)):
            self.data.promoted(device)

    def _use(self, step: Step, record: ReplicatedVolume) -> Generator[None, None, bool]:
        device = self.device
        assert device is not None
        if step is Step.DEMOTE:
            device.demote()
        elif step is Step.UNMOUNT:
            self.is_mounted = False
        elif not device.is_primary or UP_TO_DATE not in (device.state, device.peer_state):
            return False
        elif step is Step.MOUNT:
            self.is_mounted = True
        elif step is Step.FORMAT and self.data.confirmed & device.disk.writes:
            raise ViolationError(f"{self.data.name}: confirmed writes are formatted away")
        elif decide.decide(seen := self.observe()) is step and seen.record:
            commit = decide.after(step, seen.record, record.spec.size_bytes)
            yield from self.world.commit(self.node.name, commit.records)
        return True
