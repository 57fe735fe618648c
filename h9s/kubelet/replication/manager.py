"""Keeps a node's copies as their records say, and gives the mounted ones to pods.

The manager works in rounds. A round observes all volumes, updates the firewall, and starts the next action of
each volume that has one. The next round begins when a record or a device changes, or an action ends.

A *user* of a volume is a pod, named by its uid, or a job of the howbelet, whose name begins with `JOB`.

All devices and mounts stay when the howbelet stops, and the next one takes them over.
"""

from __future__ import annotations

import asyncio
import logging
from collections import defaultdict
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping, Sequence
from contextlib import asynccontextmanager, nullcontext, suppress
from functools import partial
from pathlib import Path
from typing import NoReturn
from weakref import WeakValueDictionary

from h9s._pb.replication_pb2 import ReplicatedVolume
from h9s.api.volumes import replication
from h9s.api.volumes.replication_records import awaited_nodes
from h9s.client import operations
from h9s.client.informer import Informer
from h9s.concurrency.periods import until_beat
from h9s.concurrency.time_limit import is_set_within, time_limit
from h9s.errors import ConflictError, H9sError, NotFoundError, TimeoutExpiredError
from h9s.kubelet.containers.run_options import VolumeError
from h9s.kubelet.context import NodeContext
from h9s.kubelet.replication import decide, turns
from h9s.kubelet.replication.drbd import StepError
from h9s.kubelet.replication.files import DATA
from h9s.kubelet.replication.filling_watch import FillingWatch
from h9s.kubelet.replication.host import ReplicationHost
from h9s.kubelet.replication.observed import FOLLOWS_PACE, SETS_PACE, Commit, Device, Observed, Step
from h9s.kubelet.replication.snapshot import BlockSnapshot
from h9s.kubelet.replication.steps import JOB
from h9s.kubelet.replication.strain import Strain
from h9s.kubelet.replication.users import VolumeUsers
from h9s.kubelet.replication.worker import VolumeWorker

logger = logging.getLogger(__name__)

#: The longest time between two rounds while a volume waits for a timeout; see `VolumeWorker.is_restless`.
_RESTLESS_SECONDS = 0.5
#: The longest time between two rounds otherwise.
_IDLE_SECONDS = 60.0
#: How often the files of all copies and the machine's offer are checked.
_SURVEY_SECONDS = 10.0
#: The pods of a volume that is frozen for longer get no traffic: its peer may have taken over.
_CUT_OFF_SECONDS = 4.0
#: How long a commit may take. Meanwhile nothing else is done for the volume.
_COMMIT_SECONDS = 5.0
#: How long a pod waits for its volume before it gets an event.
_MOUNT_SECONDS = 5.0
#: How long a snapshot waits for its volume.
_SNAPSHOT_SECONDS = 60.0
#: When the machine shuts down: how long it waits for successors, and then for its devices.
_SHUTDOWN_SECONDS = 15.0
#: How many volumes take one of these costly steps at a time. A dozen would occupy all of the howbelet's
#: threads and the processor, and hold up takeovers and heartbeats.
_AT_A_TIME = {Step.CREATE: 2, Step.ATTACH: 3}


class ReplicationManager:
    """The replicated volumes of one node."""

    def __init__(self, context: NodeContext, host: ReplicationHost, users: VolumeUsers) -> None:
        self._context, self._host, self._users = context, host, users
        self._node = context.settings.node_name
        self._records = Informer(context.client, ReplicatedVolume)
        self._workers: dict[str, VolumeWorker] = {}
        #: By pod: the volume that it waits for, and the reason that it was last given.
        self._waiting: dict[str, tuple[str, str]] = {}
        self._changed = asyncio.Event()
        #: Set and replaced after each round.
        self._round = asyncio.Event()
        self._is_leaving = False
        self._rollbacks = host.rollbacks
        self._strain = Strain(context.clock)
        self._step_limits = {step: asyncio.Semaphore(count) for step, count in _AT_A_TIME.items()}
        #: A volume's lock is held for the life of its snapshot.
        self._snapshots: WeakValueDictionary[str, asyncio.Lock] = WeakValueDictionary()

    async def prepare(self) -> None:
        """Take over what an earlier howbelet has left. Call this before anything else."""
        for name, copy in (await self._host.prepare()).items():
            self._workers[name] = VolumeWorker(copy, node=self._node, clock=self._context.clock)

    async def run(self) -> NoReturn:
        """Run until cancelled."""
        async with asyncio.TaskGroup() as group:
            group.create_task(self._survey(), name="survey of copies")
            # A node that has copies goes on even if the machine is not usable. It has to report that they
            # cannot be attached, or their reports from an earlier boot would stand.
            if not self._workers:
                await self._host.is_usable.wait()
            self._records.add_handler(self._on_record)
            group.create_task(self._follow_records(), name="records of volumes")
            group.create_task(self._count_changes(), name="counter of the disk")
            group.create_task(self._records.synced.wait()).add_done_callback(lambda _: self._changed.set())
            group.create_task(self._host.run(self._changed.set), name="DRBD")
            filling = FillingWatch(self._workers, self._context.recorder, self._context.clock)
            group.create_task(filling.run(self._changed.set, self._next_round), name="volumes that fill up")
            try:
                while True:
                    self._changed.clear()
                    self._run_round(group)
                    is_restless = any(each.is_restless for each in self._workers.values())
                    seconds = _RESTLESS_SECONDS if is_restless else _IDLE_SECONDS
                    latest = self._context.clock.monotonic() + seconds
                    await is_set_within(self._changed, seconds)
                    self._strain.note_delay(self._context.clock.monotonic() - latest)
            finally:
                await self._end_pauses()

    def wake(self) -> None:
        """Look at all volumes again soon."""
        self._changed.set()

    async def _end_pauses(self) -> None:
        """Resume all paused resyncs when the howbelet stops, because the next howbelet may be an older
        version that never resumes them. They keep their lowest rate."""
        for worker in [each for each in self._workers.values() if each.seen.device.is_paused]:
            try:
                await worker.copy.carry_out(Step.RESUME_RESYNC, worker.seen)
            except (H9sError, OSError) as error:
                logger.warning("%s: its resync stays paused: %s", worker.copy.stack.resource, error)

    async def shut_down(self) -> None:
        """Hand volumes over, and detach copies. Call this when the pods have had their time to end."""
        uids = self.uids()
        try:
            # The pods of a frozen volume have not ended, and must not see it thaw.
            await self._users.kill(uids)
        except H9sError as error:
            logger.warning("replicated volumes stay as they are, since pods may still run: %s", error.message)
            return
        for uid in uids:
            self.release(uid)
        workers = self._workers.values()
        await self._until(lambda: not any(map(self._has_successor, workers)), _SHUTDOWN_SECONDS)
        followers = [
            each for each in workers if each.seen.device.is_level and not each.seen.device.is_primary
        ]
        self._is_leaving = True
        self._changed.set()
        if not await self._until(
            lambda: not any(each.copy.attachment or each.running is Step.DETACH for each in workers),
            _SHUTDOWN_SECONDS,
        ):
            logger.warning("not all copies of replicated volumes could be detached")
        # The primaries of the detached followers are frozen until they have recorded the loss of their peer.
        # That commit may need this machine's apiserver, so wait for it.
        await self._until(lambda: not any(map(self._is_current, followers)), _COMMIT_SECONDS)
        if any(each.copy.files for each in workers):
            await _succeeds(self._rollbacks.advance)

    def _is_current(self, worker: VolumeWorker) -> bool:
        return worker.seen.record is not None and self._node in replication.current_nodes(worker.seen.record)

    def _has_successor(self, worker: VolumeWorker) -> bool:
        """Return whether this node is the primary, and its peer has the same data and so can take over."""
        record = worker.seen.record
        return record is not None and record.status.primary == self._node and worker.seen.device.is_level

    # -- for pods and jobs

    async def acquire(self, volume: str, user: str, *, seconds: float = _MOUNT_SECONDS) -> Path:
        """Return the volume's folder for a user. The volume is not handed over before `release`.

        Raises VolumeError if it is not mounted here in time. A pod is woken when that may have changed.
        """
        self._notice_unmounts()
        # A user that was refused before does not wait again. It is woken when the obstacle changes.
        await self._until(lambda: not self._obstacle(volume), 0.0 if user in self._waiting else seconds)
        if why := self._obstacle(volume):
            self._waiting[user] = volume, why
            raise VolumeError(f"replicated volume {volume!r}: {why}")
        self._waiting.pop(user, None)
        copy = self._workers[volume].copy
        copy.update(users=tuple({*copy.users, user}))
        self._changed.set()
        return copy.stack.mount_point / DATA

    def release(self, user: str) -> None:
        """Note that this pod or job uses no volume any more."""
        self._waiting.pop(user, None)
        for copy in (each.copy for each in self._workers.values() if user in each.copy.users):
            copy.update(users=tuple(set(copy.users) - {user}))
            self._changed.set()

    def release_pods(self, volume: str) -> None:
        """Release the volume from all of its pods, which are stopped. They may go on with another volume, and
        must not end with this one."""
        if (worker := self._workers.get(volume)) is not None and worker.copy.users:
            worker.copy.update(users=tuple(each for each in worker.copy.users if each.startswith(JOB)))
            self._changed.set()

    def uids(self) -> set[str]:
        """Return the pods that have acquired a volume."""
        return {uid for each in self._workers.values() for uid in each.copy.users if not uid.startswith(JOB)}

    @asynccontextmanager
    async def mounted(self, volume: str, *, seconds: float) -> AsyncIterator[Path]:
        """Acquire the volume for the time of the block, and yield its folder. Raises VolumeError at its end
        if the copy was deposed (its I/O was made to fail), because a write that seemed to succeed may then be
        lost."""
        user = f"{JOB}{self._context.client.rng.getrandbits(64):x}"
        try:
            folder = await self.acquire(volume, user, seconds=seconds)
            copy = self._workers[volume].copy
            yield folder
            if user not in copy.users or copy.attachment is None or copy.attachment.is_deposed:
                raise VolumeError(f"replicated volume {volume!r} has left this node in the meantime")
        finally:
            self.release(user)

    @asynccontextmanager
    async def block_snapshot(self, name: str) -> AsyncIterator[BlockSnapshot]:
        """Prepare a snapshot of a volume while its pods run, and remove it after the block. It waits for an
        earlier one of that volume to end, so enter those of several volumes in the order of their names.

        Raises UnsupportedError without dm-snapshot, DiskFullError, another H9sError, OSError. If the snapshot
        has overflowed or was removed to free disk space, the end of the block raises RefusedError, also in
        place of such an error of the block.
        """
        async with self._snapshots.setdefault(name, asyncio.Lock()):
            async with self.mounted(name, seconds=_SNAPSHOT_SECONDS):
                snapshot = BlockSnapshot(name, self._workers[name].copy.stack, lambda: self._obstacle(name))
            async with snapshot.prepared(f"{self._context.client.rng.getrandbits(64):x}"):
                yield snapshot

    async def give_way(self) -> bool:
        """Remove snapshots from a full disk before a pod is evicted. Return whether any went."""
        has_removed = False
        for pool in self._host.evicting_pools():
            try:
                has_removed |= await self._remove_snapshots(
                    "pods", pool, partial(self._host.is_short_of_room, pool)
                )
            except (H9sError, OSError) as error:
                logger.warning("a snapshot cannot be removed: %s", error)
        return has_removed

    def _obstacle(self, volume: str) -> str:
        """Return why the volume cannot be used here now, or "" if it can."""
        worker = self._workers.get(volume)
        stored = self._records.get("", volume)
        if worker is not None and worker.is_serving:
            return ""
        if not self._records.has_synced:
            problem = self._host.offer.problem
            return (
                f"this node cannot store copies: {problem}" if problem else "the apiservers are unavailable"
            )
        if stored is None:
            return "it has no record: its data was deleted with its claim"
        if stored.status.copies and replication.copy_on(stored, self._node) is None:
            return f"it has no copy on this node, but on {stored.status.primary}"
        if worker is not None and worker.problem:
            return worker.problem
        status = stored.status
        if status.message and status.phase != replication.REPLICATED:
            return status.message
        if status.primary in ("", self._node):
            return "it is not mounted yet"
        return f"{status.primary} still has it"

    async def _next_round(self) -> None:
        await self._round.wait()

    async def _until(self, holds: Callable[[], bool], seconds: float) -> bool:
        """Wait until `holds` returns True after a round, for at most `seconds`. Return its last result."""
        with suppress(TimeoutError):
            async with time_limit(seconds):
                while not holds():
                    await self._round.wait()
        return holds()

    # -- deciding and acting

    def _on_record(self, old: ReplicatedVolume | None, new: ReplicatedVolume | None) -> None:
        record = new or old
        assert record is not None
        name = record.metadata.name
        if name not in self._workers and self._is_named(new):
            copy = self._host.new_copy(name, record.spec.pool)
            self._workers[name] = VolumeWorker(copy, node=self._node, clock=self._context.clock)
        if name in self._workers or self._waiting:
            self._changed.set()

    def _is_named(self, record: ReplicatedVolume | None) -> bool:
        """Return whether the record has a copy on this node, even a retired one. A record that has come
        back with a backup also names the nodes whose report it awaits."""
        if record is None:
            return False
        status = record.status
        named = [each.node_name for each in (*status.copies, *status.retired)]
        return self._node in named or (status.restored and self._node in awaited_nodes(record))

    def _observe(self) -> None:
        """Give each worker its record and the state of the devices. Drop workers that have nothing left."""
        devices = self._host.devices() if self._workers else {}
        waiting = self._waiting_for_turn(devices)
        is_copying = any(each.connection in (*SETS_PACE, *FOLLOWS_PACE) for each in devices.values())
        slowdown = self._strain.slowdown() if is_copying else 0
        paths = self._host.paths()
        for name in self._host.fences.waiting_volumes() & self._workers.keys():
            self._workers[name].keep_waiting()
        for name, worker in list(self._workers.items()):
            stored = self._records.get("", name)
            worker.observe(
                stored,
                devices,
                is_listed=self._records.has_synced,
                is_leaving=self._is_leaving,
                must_wait=name in waiting,
                slowdown=slowdown,
                paths=paths,
            )
            if not (worker.seen.copy_id or worker.running or worker.hanging or self._is_named(stored)):
                del self._workers[name]

    def _waiting_for_turn(self, devices: Mapping[int, Device]) -> set[str]:
        """Return the volumes whose resync or comparison has to wait for that of another volume."""
        now = int(self._context.clock.wall())
        own = filter(None, (self._records.get("", name) for name in self._workers))
        # Most rounds need not read all records of the cluster.
        if any(each.connection in SETS_PACE for each in devices.values()) or any(
            turns.is_comparison_due(each, now) for each in own
        ):
            return turns.waiting(self._records.items(), self._node, devices, now)
        return set()

    def _run_round(self, tasks: asyncio.TaskGroup) -> None:
        self._observe()
        self._update_firewall()
        groups = defaultdict(list)
        for worker in self._workers.values():
            groups[worker.group].append(worker)
        for worker in self._workers.values():
            others = groups[worker.group] if worker.group else ()
            action = worker.next_action([each.seen for each in others if each is not worker])
            if isinstance(action, Step):
                worker.begin(action)
                tasks.create_task(self._take_step(worker, action, worker.seen))
            elif action is not None:
                members = [self._workers[each.metadata.name] for each in action.records]
                if not any(each.running for each in members):
                    for each in members:
                        each.running = action
                    tasks.create_task(self._commit(action, members))
        for user, (volume, told) in self._waiting.items():
            if self._obstacle(volume) != told:
                self._users.retry(user)
        self._round.set()
        self._round = asyncio.Event()

    def _update_firewall(self) -> None:
        """Admit the peers, and cut off the pods of volumes that stay frozen."""
        peers: dict[int, str] = {}
        frozen_claims: set[tuple[str, str]] = set()
        frozen_pods: set[str] = set()
        for worker in self._workers.values():
            if (record := worker.seen.record) is not None and worker.copy.attachment is not None:
                peer = replication.peer_of(record, self._node)
                peers[record.spec.port] = peer.address if peer is not None else ""
                if worker.frozen_seconds > _CUT_OFF_SECONDS:
                    frozen_claims.add((record.spec.claim_namespace, record.spec.claim_name))
                    frozen_pods.update(worker.copy.users)
        self._users.hold(frozen_claims)
        self._host.set_firewall(peers, self._users.endpoints(frozen_pods))

    async def _take_step(self, worker: VolumeWorker, step: Step, seen: Observed) -> None:
        copy = worker.copy
        level = logging.DEBUG if step is Step.SAVE_NOTE or worker.problem else logging.INFO
        logger.log(level, "%s: %s", copy.stack.resource, step.value)
        try:
            if step is Step.CONNECT and not seen.device.is_primary:
                await self._require_no_rollback(seen)
            async with self._step_limits.get(step) or nullcontext():
                await self._host.before(step)
                if step in (Step.CREATE, Step.GROW_FILE):
                    await self._make_room(seen)
                await copy.carry_out(step, seen)
            # The result of these steps is stored in the record, but only if the step is still what the newest
            # record calls for.
            if step in (Step.FORMAT, Step.GROW_VOLUME):
                self._observe()
                if worker.seen.record is not None and decide.decide(worker.seen) is step:
                    await self._commit(decide.after(step, worker.seen.record, copy.file_system_bytes))
            elif step in (Step.CREATE, Step.GROW_FILE, Step.REMOVE):
                await self._renew_offer()
        except H9sError as error:
            # DRBD itself does not say that its handler has failed.
            cause = self._host.offer.fence_problem if step is Step.PROMOTE else ""
            worker.step_failed(step, cause or error.message)
        except OSError as error:
            if error.strerror and not error.filename:
                worker.step_failed(step, error.strerror)
            else:
                worker.step_failed(step, str(error))
        except Exception as error:
            # Whatever happens to one volume must not end the howbelet.
            logger.exception("%s: unexpected error", copy.stack.resource)
            worker.step_failed(step, repr(error))
        else:
            worker.step_done(step)
        self._changed.set()

    async def _require_no_rollback(self, seen: Observed) -> None:
        """Raise StepError if the copy is given up because the disk was rolled back. A snapshot of a virtual
        machine may have its memory too, so a check at the start is not enough."""
        assert seen.record is not None
        try:
            async with time_limit(_COMMIT_SECONDS):
                await self._rollbacks.check()
        except (TimeoutError, TimeoutExpiredError):
            # Without a majority, a frozen primary cannot record the loss of this node. Only this connection
            # can thaw it then.
            logger.warning("no apiserver says whether this disk was rolled back: connecting anyway")
        if self._rollbacks.has_given_up(seen.record):
            raise StepError("the copy is given up")

    async def _make_room(self, seen: Observed) -> None:
        assert seen.record is not None
        missing = seen.record.spec.size_bytes - (seen.files.size_bytes if seen.files else 0)
        pool = seen.record.spec.pool
        await self._remove_snapshots(
            "a volume", pool, lambda: self._host.needs_room_of_snapshots(missing, pool)
        )

    async def _remove_snapshots(self, for_whom: str, pool: str, is_needed: Callable[[], bool]) -> bool:
        """Remove a pool's snapshots for as long as `is_needed` asks for room. Return whether any went."""
        has_removed = False
        copies = [each.copy for name, each in self._workers.items() if name in self._snapshots]
        stacks = [each.stack for each in copies if each.pool == pool]
        for stack in stacks:
            if not stack.why_no_snapshot and await asyncio.to_thread(is_needed):
                await stack.remove_snapshot(f"{for_whom} needed its space on the node's disk")
                has_removed = True
        return has_removed

    async def _commit(self, commit: Commit, members: Sequence[VolumeWorker] = ()) -> None:
        """Store the records, and let the workers in `members` act again. A failed commit is only logged,
        because the next round decides anew."""
        first, began = commit.records[0].metadata, self._context.clock.monotonic()

        def has_changed() -> bool:
            stored = self._records.get("", first.name)
            return stored is None or stored.metadata.resource_version != first.resource_version

        try:
            changes = [operations.update_status(each) for each in commit.records]
            await self._context.client.commit(changes, timeout=_COMMIT_SECONDS)
        except (ConflictError, NotFoundError) as error:
            logger.debug("the record %s has changed meanwhile: %s", first.name, error.message)
        except H9sError as error:
            logger.warning("the record %s cannot be written yet: %s", first.name, error.message)
        else:
            if commit.news:
                logger.warning("%s: %s", first.name, commit.news)
        self._strain.note_delay(self._context.clock.monotonic() - began)
        # Wait for the informer, or the next round would make the same decision from the old record.
        await self._until(has_changed, 1.0)
        for each in members:
            each.running = None
        self._changed.set()

    # -- checks that no event triggers

    async def _count_changes(self) -> NoReturn:
        """Raise the `RollbackCounter` regularly while copies are written to."""
        counted = ""
        while True:
            has_files = any(each.copy.files for each in self._workers.values())
            activity = self._host.activity() if has_files else counted
            if activity != counted and await _succeeds(self._rollbacks.advance):
                counted = activity
            # Leases that are written at the same whole second can share one entry of Raft's log.
            await asyncio.sleep(until_beat(_SURVEY_SECONDS, now=self._context.clock.wall()))

    async def _follow_records(self) -> NoReturn:
        """Watch the records, but only after the check for a rollback, which may give this node's copies
        up."""
        while not await _succeeds(self._rollbacks.check):  # noqa: ASYNC110  only another attempt can tell
            await asyncio.sleep(_RESTLESS_SECONDS)
        await self._records.run()

    async def _survey(self) -> NoReturn:
        """Regularly look for unmounted volumes and damaged copies, and renew the node's offer."""
        while True:
            await asyncio.sleep(_SURVEY_SECONDS)
            self._notice_unmounts()
            before = [(each.copy, each.copy.files) for each in self._workers.values() if not each.running]
            results = await asyncio.to_thread(list, (copy.examine() for copy, _ in before)) if before else []
            for (copy, files), result in zip(before, results, strict=True):
                # If a step has changed the copy's files meanwhile, the result is out of date.
                if copy.files is files and result != (copy.damage, copy.needs_repair):
                    copy.damage, copy.needs_repair = result
                    self._changed.set()
            await self._renew_offer()

    def _notice_unmounts(self) -> None:
        """Note the volumes that another program has unmounted. When the service of drbd-utils stops, it
        unmounts all of DRBD's devices."""
        for copy in (each.copy for each in self._workers.values() if not (each.running or each.hanging)):
            if copy.is_mounted and not copy.stack.is_mounted():
                logger.warning("%s: another program has unmounted it", copy.stack.resource)
                copy.is_mounted = False
                self._changed.set()

    async def _renew_offer(self) -> None:
        copies = [each.copy for each in self._workers.values() if each.seen.copy_id]
        unknown = [each.copy for each in self._workers.values() if each.is_unknown]
        await self._host.renew_offer(
            {each.stack.minor for each in copies}, [each.stack.folder for each in unknown]
        )


async def _succeeds(step: Callable[[], Awaitable[None]]) -> bool:
    """Run a method of the `RollbackCounter`, and return whether the apiservers have answered."""
    try:
        async with time_limit(_SURVEY_SECONDS):
            await step()
    except (TimeoutError, H9sError) as error:
        logger.info("the counter of the disk cannot be compared now: %r", error)
        return False
    return True
