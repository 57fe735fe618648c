"""Looks after one target: opens it, mirrors its backups as objects, and makes, tries and removes them."""

from __future__ import annotations

import asyncio
import copy
import logging
from collections.abc import Callable, Sequence
from contextlib import suppress
from datetime import UTC, datetime
from functools import partial
from pathlib import Path

from h9s._pb.cluster_backups_pb2 import BackupJobRequest, BackupTarget, ClusterBackup
from h9s._pb.core_pb2 import Node
from h9s.api.backups import backups
from h9s.backups import append_only, records, schedule
from h9s.backups.create import Creation
from h9s.backups.inventory import node_problem
from h9s.backups.state import DAMAGED_TAG, NAME_TAG, UID_TAG, damage_of, garbage_among, read_description
from h9s.backups.target import Target
from h9s.backups.trial import give_up_repository, try_backup
from h9s.client import operations
from h9s.client.objects.updates import change_status
from h9s.clock import now_timestamp
from h9s.concurrency.bounded import gather_bounded
from h9s.concurrency.named_tasks import Tasks
from h9s.concurrency.time_limit import is_set_within
from h9s.errors import DamagedError, H9sError, NotFoundError
from h9s.restic.credentials import CLUSTER
from h9s.restic.failures import RemovalRefusedError
from h9s.restic.repository import Repository, Snapshot

logger = logging.getLogger(__name__)

#: The pause between rounds, and the same while the target has a warning about a node.
_ROUND_SECONDS, _NODE_SECONDS = 20.0, 5.0
#: How often the target is looked at and a failed cleanup is repeated; how often if it could not be opened.
_CHECK_SECONDS, _RETRY_SECONDS = 3600.0, 300.0


class Keeper:
    """`owner`: see BackupTargetStatus. `is_rebuilding`: whether the cluster still waits for its volumes."""

    def __init__(
        self,
        target: Target,
        *,
        owner: str,
        server: str,
        apiserver_config: Path,
        is_rebuilding: Callable[[], bool],
    ) -> None:
        self.target, self._client = target, target.client
        self._owner, self._server = owner, server
        self._apiserver_config = apiserver_config
        self._is_rebuilding = is_rebuilding
        self.woken = asyncio.Event()
        #: The name of the task that makes a backup.
        self._last_created = ""
        self._next_check, self._may_clean_again = 0.0, True
        #: By name: the nodes that could not open the target, each with its `node_problem` at that time.
        self._failed_nodes: dict[str, str] = {}

    async def run(self) -> None:
        """Run until cancelled."""
        async with Tasks(self.woken) as tasks:
            tasks.start("holders", self.target.record_holders)
            while True:
                self.woken.clear()
                try:
                    await self._round(tasks)
                except H9sError as error:
                    logger.warning("target %s: %s", self.target.record.metadata.name, error.message)
                due_in = schedule.next_backup_time(self.target.record) - self._client.clock.wall()
                pause = _NODE_SECONDS if self._failed_nodes else _ROUND_SECONDS
                await is_set_within(self.woken, max(due_in, 1) if -1 < due_in < pause else pause)

    async def _round(self, tasks: Tasks) -> None:
        """One backup at a time, and beside it one trial."""
        target, clock = self.target, self._client.clock
        # Before the objects are read: a task that ends meanwhile would be started again.
        busy = tasks.running()
        self._last_created = self._last_created if self._last_created in busy else ""
        await target.refresh()
        found = await self._backups()
        for key in busy - {"holders", *(each.metadata.uid for each in found if not each.spec.remove)}:
            await tasks.stop(key)
        waiting = [each for each in found if backups.is_unfinished(each) and not each.spec.remove]
        is_creating = self._last_created in busy
        phase = target.record.status.phase
        if await self._has_failed_node_changed():
            self._next_check = 0.0
        is_doubtful = (
            phase != backups.READY or self._failed_nodes or any(each.status.attempts for each in waiting)
        )
        if not phase or (
            not is_creating and (clock.monotonic() >= self._next_check or (waiting and is_doubtful))
        ):
            await self._check()
            found = await self._backups()
            waiting = [each for each in found if backups.is_unfinished(each) and not each.spec.remove]
        finished = [each for each in found if not (backups.is_unfinished(each) or each.spec.remove)]
        own = self._own(found)
        await self._change(partial(schedule.sum_up, own=own, now=clock.wall()))
        if waiting or is_creating:
            if not is_creating:
                first = min(waiting, key=lambda each: int(each.metadata.resource_version))
                self._last_created = first.metadata.uid
                tasks.start(first.metadata.uid, Creation(target, first, self._apiserver_config).run)
            return
        # Before the next backup, which is always due if each takes longer than the schedule allows.
        if busy == {"holders"}:
            if await self._clean_up(found, own):
                self.woken.set()
                return
            asked = (each for each in finished if each.spec.trial != each.status.trial.number)
            if backup := next(asked, None) or schedule.backup_to_try(target.record, own, clock.wall()):
                tasks.start(backup.metadata.uid, partial(try_backup, target, backup))
        if not self._is_rebuilding() and schedule.is_backup_due(target.record, own, clock.wall()):
            await self._schedule()

    async def _backups(self) -> list[ClusterBackup]:
        listed = await self._client.list(ClusterBackup)
        return [each for each in listed.items if each.spec.target_name == self.target.record.metadata.name]

    def _own(self, found: Sequence[ClusterBackup]) -> list[ClusterBackup]:
        """This cluster's finished ones, the newest first."""
        finished = (each for each in found if not (backups.is_unfinished(each) or each.spec.remove))
        return backups.newest_first(each for each in finished if each.status.owner == self._owner)

    async def _change(self, edit: Callable[[BackupTarget], None]) -> None:
        self.target.record = await change_status(self._client, self.target.record, edit)

    async def _note(self, **fields: object) -> None:
        self.target.record = await records.note(self._client, self.target.record, **fields)

    async def _schedule(self) -> None:
        """In one transaction with its time, so that no failover repeats it."""
        record, now = copy.deepcopy(self.target.record), int(self._client.clock.wall())
        record.status.last_schedule_time.seconds = now
        backup = ClusterBackup()
        backup.metadata.name = f"{record.metadata.name}-{datetime.fromtimestamp(now, UTC):%Y%m%d-%H%M%S}"
        backup.spec.target_name, backup.spec.scheduled = record.metadata.name, True
        await self._client.commit([operations.update_status(record), operations.create(backup)])

    # -- what the target has

    async def _check(self) -> None:
        """Open it from here, and from all nodes if it is new, was changed, or some of them could not."""
        target, clock = self.target, self._client.clock
        before, self._failed_nodes = target.record.status, {}
        if before.owner != self._owner:
            now = now_timestamp(clock)
            await self._note(owner=self._owner, owner_time=now, last_schedule_time=now)
        try:
            await target.open(may_create=not before.server)
            await self._mirror()
            volumes = await target.for_nodes(backups.volumes_repository(target.record), may_create=True)
            nodes = (await self._client.list(Node)).items if before.warnings or not before.phase else []
            problems = await gather_bounded(self._problem_of(node, volumes) for node in nodes)
            problems += [await asyncio.to_thread(self._same_disk), self._coming_loss(await self._backups())]
            if append_only.is_untried(target.record.spec, before):
                problems.append(await append_only.try_to_delete(target, volumes))
        except (H9sError, OSError) as error:
            await self._note(phase=backups.FAILED, message=str(error))
            self._next_check = clock.monotonic() + _RETRY_SECONDS
        else:
            warnings = list(filter(None, problems))
            await self._note(phase=backups.READY, message="", warnings=warnings, server=self._server)
            # A node that is away is tried when it returns, but nothing tells when a ready one is repaired.
            pause = _CHECK_SECONDS if all(self._failed_nodes.values()) else _RETRY_SECONDS
            self._next_check, self._may_clean_again = clock.monotonic() + pause, True

    async def _has_failed_node_changed(self) -> bool:
        """Return whether a node that could not open the target has returned, been upgraded or left since."""
        for name, problem in self._failed_nodes.items():
            if node_problem((await self._client.look_up(Node, name))[0], name) != problem:
                return True
        return False

    def _same_disk(self) -> str:
        folder = Path(self.target.record.spec.url)
        is_same = folder.is_absolute() and folder.stat().st_dev == self._apiserver_config.stat().st_dev
        return f"{folder} is on the same disk as the cluster's data, and would be lost with it" * is_same

    def _coming_loss(self, found: Sequence[ClusterBackup]) -> str:
        record, own = self.target.record, self._own(found)
        if record.spec.append_only:
            return ""
        count = len(schedule.expired(record.spec, own)) if schedule.is_new(record, own) else 0
        cure = "to keep them, raise --keep-daily, --keep-weekly or --keep-monthly with `backup target set`"
        return (
            f"retention does not keep {count} of its backups, which go after the next scheduled one: {cure}"
            * bool(count)
        )

    async def _problem_of(self, node: Node, repository: Repository) -> str:
        name = node.metadata.name
        try:
            await self.target.run_job(name, BackupJobRequest(), lambda _: None, repository)
        except H9sError as error:
            self._failed_nodes[name] = node_problem(node, name)
            return error.message
        return ""

    async def _mirror(self) -> None:
        """Give each backup on the target an object, and take it from those that are not there any more."""
        found = await self._backups()
        stored = {each.id: each for each in await self.target.repository().snapshots() if each.tag(UID_TAG)}
        # Old backups of an append-only target are meant to be removed from outside.
        own = [each for each in self._own(found) if each.status.snapshot]
        expected = own[:1] if self.target.record.spec.append_only else own
        for backup in found:
            if backup.status.snapshot and stored.pop(backup.status.snapshot, None) is None:
                if backup in expected:
                    gone = "it is not on the target any more"
                    await records.note(self._client, backup, phase=backups.FAILED, message=gone, snapshot="")
                else:
                    await self._client.commit([operations.delete(backup)])
        unrecorded = {each.metadata.uid: each for each in found if not each.status.snapshot}
        for snapshot in stored.values():
            await self._add(snapshot, unrecorded.pop(snapshot.tag(UID_TAG), None))
        await self._look_for_parts()

    async def _look_for_parts(self) -> None:
        """Somebody may have removed their snapshots or their whole repository, or have found them damaged."""
        found = [
            each for each in await self._backups() if each.status.phase in (backups.COMPLETE, backups.PARTIAL)
        ]
        for name in sorted({each.status.repository for each in found if each.status.parts}):
            stored = []
            with suppress(NotFoundError):
                stored = await self.target.repository(name).snapshots()
            if any(each.tag(DAMAGED_TAG) for each in stored):
                await give_up_repository(self.target, name)
            for backup in found:
                if backup.status.repository == name and (message := damage_of(backup, stored)):
                    await records.note(self._client, backup, phase=backups.DAMAGED, message=message)

    async def _add(self, snapshot: Snapshot, known: ClusterBackup | None) -> None:
        """`known`: its object, if a server was lost just before it could record the result."""
        backup = ClusterBackup()
        try:
            described = await read_description(self.target.repository(), snapshot.id)
            backup.spec.scheduled = described.spec.scheduled
            backup.status.CopyFrom(described.status)
        except DamagedError as error:
            status = backup.status
            status.phase, status.message, status.snapshot = backups.DAMAGED, error.message, snapshot.id
            status.owner, status.start_time.seconds = snapshot.host, int(snapshot.time)
        if known is not None:
            await change_status(self._client, known, lambda it: it.status.CopyFrom(backup.status))
            return
        given_up = int(backup.status.repository.partition("-")[2] or 1) - 1
        if given_up > self.target.record.status.damaged_repositories:
            await self._note(damaged_repositories=given_up)
        name = snapshot.tag(NAME_TAG)
        is_taken = (await self._client.look_up(ClusterBackup, name))[0] is not None
        backup.metadata.name = f"{name[:200].rstrip('.')}-{snapshot.id}" if is_taken else name
        backup.spec.target_name = self.target.record.metadata.name
        await self._client.commit([operations.create(backup), operations.update_status(backup)])

    # -- removing

    async def _clean_up(self, found: Sequence[ClusterBackup], own: Sequence[ClusterBackup]) -> bool:
        """Returns whether there was anything to do. Another cluster's backups are never touched."""
        target = self.target
        status = target.record.status
        asked = [each for each in found if each.spec.remove]
        expired = [] if schedule.is_new(target.record, own) else schedule.expired(target.record.spec, own)
        doomed = [*asked, *expired]
        for backup in doomed:
            if not backup.status.snapshot or backup.status.owner != self._owner:
                await self._client.commit([operations.delete(backup)])
                return True
        if target.record.spec.append_only:
            await self._give_up_removing(asked)
            return False
        if (
            not (doomed or status.unswept)
            or target.readers
            or (status.cleanup_problem and not self._may_clean_again)
        ):
            return False
        self._may_clean_again = False
        try:
            async with target.cleaning:
                # Retention must not count on a backup that somebody has taken from the target.
                await self._mirror()
                if await self._backups() == found:
                    await self._remove(doomed)
        except (H9sError, OSError) as error:
            command = f"howbectl backup target set {target.record.metadata.name} --append-only"
            advice = f". If that is intended, run `{command}`" * isinstance(error, RemovalRefusedError)
            await self._note(cleanup_problem=f"old backups cannot be removed: {error}{advice}")
        else:
            await self._note(cleanup_problem="")
        return True

    async def _give_up_removing(self, asked: Sequence[ClusterBackup]) -> None:
        """Backups that cannot leave an append-only target count again, and say why they have stayed."""
        for backup in map(copy.deepcopy, asked):
            backup.spec.remove = False
            if (problem := backups.removal_problem(backup, self.target.record)) not in backup.status.warnings:
                backup.status.warnings.append(problem)
            await self._client.commit([operations.update(backup), operations.update_status(backup)])
        status = self.target.record.status
        if status.cleanup_problem or status.unswept:
            await self._note(cleanup_problem="", unswept=[])

    async def _remove(self, doomed: Sequence[ClusterBackup]) -> None:
        """The description goes first. The parts that none has any more go then, or after a failover."""
        target, cluster = self.target, self.target.repository()
        unswept = sorted(
            {*target.record.status.unswept, *(each.status.repository for each in doomed), CLUSTER} - {""}
        )
        await self._note(unswept=unswept)
        await target.locked(cluster, lambda it: it.forget([each.status.snapshot for each in doomed]))
        for backup in doomed:
            await self._client.commit([operations.delete(backup)])
        needed = {"", *(each.tag(UID_TAG) for each in await cluster.snapshots(all_or_none=True))}
        while unswept:
            name = unswept.pop()
            repository = cluster if name == CLUSTER else await target.for_nodes(name)
            stored = [] if name == CLUSTER else await repository.snapshots()
            unneeded = [it for it in stored if it.host == self._owner and it.tag(UID_TAG) not in needed]
            garbage = garbage_among(stored, unneeded)
            await target.locked(repository, partial(Repository.forget, snapshots=garbage))
            # restic refuses to prune a damaged repository while a snapshot needs what is missing.
            if name == backups.volumes_repository(target.record) or len(garbage) == len(stored):
                await target.locked(repository, Repository.prune)
            await self._note(unswept=unswept)
