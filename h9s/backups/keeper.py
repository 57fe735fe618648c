"""Looks after one target: keeps an object for each of its backups, and makes, tests and removes backups.

The invariants: one backup is made at a time, with at most one trial restore beside it. No data is removed
while either runs or a restore reads the target, and nothing that another cluster has stored is ever removed.
"""

from __future__ import annotations

import asyncio
import copy
import logging
from collections.abc import Callable, Sequence
from contextlib import suppress
from datetime import UTC, datetime
from functools import partial
from pathlib import Path

from h9s._pb.cluster_backups_pb2 import BackupJobRequest, BackupTarget, BackupTargetSpec, ClusterBackup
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
from h9s.errors import ConflictError, DamagedError, H9sError, NotFoundError
from h9s.restic.credentials import CLUSTER
from h9s.restic.failures import RemovalRefusedError
from h9s.restic.repository import Repository, Snapshot

logger = logging.getLogger(__name__)

#: The pause between two rounds.
_ROUND_SECONDS = 20.0
#: The shorter pause while a node cannot open the target.
_NODE_SECONDS = 5.0
#: How often the target is opened and compared with its objects. A failed cleanup is repeated as often.
_CHECK_SECONDS = 3600.0
#: How soon that check is repeated if this server or a ready node could not open the target.
_RETRY_SECONDS = 300.0
#: The name of the task that always runs, and records who holds locks on the target. The other tasks are named
#: by the uids of their backups.
_HOLDERS = "holders"


class Keeper:
    """The coordinator's work for one target.

    `owner` is this cluster's name on the target, as in BackupTargetStatus. `is_rebuilding` returns whether
    the cluster still waits for its volumes.
    """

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
        #: Setting this starts the next round at once.
        self.woken = asyncio.Event()
        #: The name of the task that makes a backup, or "" if none does.
        self._creating_task = ""
        #: When the target is checked next, on the monotonic clock.
        self._next_check = 0.0
        #: Each successful check allows one more attempt at a cleanup that has failed.
        self._may_clean_again = True
        #: The names of the nodes that could not open the target, each with its `node_problem` at that time.
        self._failed_nodes: dict[str, str] = {}

    async def run(self) -> None:
        """Run until cancelled."""
        async with Tasks(self.woken) as tasks:
            tasks.start(_HOLDERS, self.target.record_holders)
            while True:
                self.woken.clear()
                try:
                    await self._round(tasks)
                except H9sError as error:
                    logger.warning("target %s: %s", self.target.record.metadata.name, error.message)
                due_in = schedule.next_backup_time(self.target.record) - self._client.clock.wall()
                pause = _NODE_SECONDS if self._failed_nodes else _ROUND_SECONDS
                if -1 < due_in < pause:
                    # Wake up in time for the next scheduled backup. One that is overdue by a second or more
                    # waits for something else, and does not shorten the pause.
                    pause = max(due_in, 1)
                await is_set_within(self.woken, pause)

    async def _round(self, tasks: Tasks) -> None:
        """Start whatever is due. The round ends early if a backup is being made or a removal was tried."""
        target, clock = self.target, self._client.clock
        # This is read before the objects, or a task that ends meanwhile would be started again.
        busy = tasks.running()
        if self._creating_task not in busy:
            self._creating_task = ""
        is_creating = bool(self._creating_task)

        # Stop the work on backups that were deleted, or are to be removed.
        await target.refresh()
        all_backups = await self._backups()
        wanted = {each.metadata.uid for each in all_backups if not each.spec.remove}
        for key in busy - wanted - {_HOLDERS}:
            await tasks.stop(key)

        # Bring the objects and the target's status up to date.
        if await self._is_check_due(all_backups, is_creating=is_creating):
            await self._check()
            all_backups = await self._backups()
        own = self._own(all_backups)
        await self._change(partial(schedule.sum_up, own=own, now=clock.wall()))

        # Make the backups that were asked for, in the order in which they were last written.
        if is_creating:
            return
        if waiting := _waiting(all_backups):
            first = min(waiting, key=lambda each: int(each.metadata.resource_version))
            self._creating_task = first.metadata.uid
            tasks.start(first.metadata.uid, Creation(target, first, self._apiserver_config).run)
            return

        # Remove old backups and start a trial, if no backup or trial runs. Both come before the next
        # scheduled backup. If backups take longer than the schedule's interval, one is always due, and in
        # the other order these two steps would never run.
        if busy == {_HOLDERS}:
            if await self._clean_up(all_backups, own):
                self.woken.set()
                return
            self._start_trial(tasks, all_backups, own)

        # A cluster that still waits for its volumes would make a backup without their data.
        if not self._is_rebuilding() and schedule.is_backup_due(target.record, own, clock.wall()):
            await self._schedule()

    async def _is_check_due(self, all_backups: Sequence[ClusterBackup], *, is_creating: bool) -> bool:
        """Return whether the target has to be opened and compared with its objects now.

        If a node that had failed has changed, this also resets `_next_check`, so that the check follows once
        no backup is being made.
        """
        phase = self.target.record.status.phase
        if await self._has_failed_node_changed():
            self._next_check = 0.0
        if not phase:
            # The target is new, or was changed.
            return True
        if is_creating:
            return False
        if self._client.clock.monotonic() >= self._next_check:
            return True
        # Before a backup, a target that has had trouble gets another chance.
        waiting = _waiting(all_backups)
        is_retried = any(each.status.attempts for each in waiting)
        had_trouble = phase != backups.READY or bool(self._failed_nodes) or is_retried
        return bool(waiting) and had_trouble

    def _start_trial(
        self, tasks: Tasks, all_backups: Sequence[ClusterBackup], own: Sequence[ClusterBackup]
    ) -> None:
        """Start the trial restore that a person has asked for, or else the one that is due, if any."""
        # A person asks for a trial by raising `spec.trial`, and the trial stores the number that it was for.
        asked = [each for each in _finished(all_backups) if each.spec.trial != each.status.trial.number]
        now = self._client.clock.wall()
        backup = asked[0] if asked else schedule.backup_to_try(self.target.record, own, now)
        if backup is not None:
            tasks.start(backup.metadata.uid, partial(try_backup, self.target, backup))

    async def _backups(self) -> list[ClusterBackup]:
        listed = await self._client.list(ClusterBackup)
        return [each for each in listed.items if each.spec.target_name == self.target.record.metadata.name]

    def _own(self, all_backups: Sequence[ClusterBackup]) -> list[ClusterBackup]:
        """Return this cluster's finished backups, the newest first."""
        return backups.newest_first(
            each for each in _finished(all_backups) if each.status.owner == self._owner
        )

    async def _change(self, edit: Callable[[BackupTarget], None]) -> None:
        self.target.record = await change_status(self._client, self.target.record, edit)

    async def _note(self, **fields: object) -> None:
        """Replace these fields in the target's stored status."""
        self.target.record = await records.note(self._client, self.target.record, **fields)

    async def _schedule(self) -> None:
        """Create a scheduled backup, in one transaction with its time, so that no failover repeats it."""
        record = copy.deepcopy(self.target.record)
        now = int(self._client.clock.wall())
        record.status.last_schedule_time.seconds = now
        backup = ClusterBackup()
        backup.metadata.name = f"{record.metadata.name}-{datetime.fromtimestamp(now, UTC):%Y%m%d-%H%M%S}"
        backup.spec.target_name, backup.spec.scheduled = record.metadata.name, True
        await self._client.commit([operations.update_status(record), operations.create(backup)])

    # -- what the target has

    async def _check(self) -> None:
        """Open the target from this server, and store the outcome in its status.

        All nodes open it too if it is new, was changed, or has warnings.
        """
        target, clock = self.target, self._client.clock
        before = target.record.status
        tested = target.settings_and_keys
        self._failed_nodes = {}
        if before.owner != self._owner:
            now = now_timestamp(clock)
            await self._note(owner=self._owner, owner_time=now, last_schedule_time=now)
        try:
            # `server` is set once the target has been opened. From then on, a missing repository is an error.
            await target.open(may_create=not before.server)
            await self._mirror()
            volumes = await target.for_nodes(backups.volumes_repository(target.record), may_create=True)
            nodes = (await self._client.list(Node)).items if before.warnings or not before.phase else []
            problems = await gather_bounded(self._problem_of(node, volumes) for node in nodes)
            problems += [await asyncio.to_thread(self._same_disk), self._coming_loss(await self._backups())]
            failed_test = ""
            if append_only.is_untried(target.record.spec, before):
                failed_test = await append_only.try_to_delete(target, volumes)
        except (H9sError, OSError) as error:
            await self._require_unchanged(tested)
            await self._note(phase=backups.FAILED, message=str(error))
            self._next_check = clock.monotonic() + _RETRY_SECONDS
        else:
            await self._require_unchanged(tested)
            await self._note(
                phase=backups.READY,
                message="",
                warnings=list(filter(None, (*problems, failed_test))),
                append_only_unproven=bool(failed_test),
                server=self._server,
            )
            # A failed node has the `node_problem` "" if it was ready. A node that is away is tried when it
            # returns, but nothing tells when a ready one is repaired, so the check is then repeated sooner.
            pause = _CHECK_SECONDS if all(self._failed_nodes.values()) else _RETRY_SECONDS
            self._next_check, self._may_clean_again = clock.monotonic() + pause, True

    async def _require_unchanged(self, tested: tuple[BackupTargetSpec, dict[str, bytes]]) -> None:
        """Raise ConflictError, and start the next round, if the target no longer has these settings and keys.
        Whoever has changed them waits for a result, and must not get that of the earlier ones."""
        await self.target.refresh()
        if self.target.settings_and_keys != tested:
            self.woken.set()
            raise ConflictError("it was changed while it was tested, so it is tested again")

    async def _has_failed_node_changed(self) -> bool:
        """Return whether a node that could not open the target has returned, been upgraded or left since."""
        for name, problem in self._failed_nodes.items():
            if node_problem((await self._client.look_up(Node, name))[0], name) != problem:
                return True
        return False

    def _same_disk(self) -> str:
        """Return a warning if the target is a folder on the disk of the cluster's data."""
        folder = Path(self.target.record.spec.url)
        if folder.is_absolute() and folder.stat().st_dev == self._apiserver_config.stat().st_dev:
            return f"{folder} is on the same disk as the cluster's data, and would be lost with it"
        return ""

    def _coming_loss(self, all_backups: Sequence[ClusterBackup]) -> str:
        """Return a warning if retention is about to remove backups from a target that was just added."""
        record, own = self.target.record, self._own(all_backups)
        if record.spec.append_only or not schedule.is_new(record, own):
            return ""
        count = len(schedule.expired(record.spec, own))
        if not count:
            return ""
        cure = "to keep them, change how many daily, weekly or monthly backups the target keeps"
        return (
            f"retention does not keep {count} of its backups, which go after the next scheduled one: {cure}"
        )

    async def _problem_of(self, node: Node, repository: Repository) -> str:
        """Let a node open the repository, and return why it could not, or ""."""
        name = node.metadata.name
        try:
            # An empty job only reads the repository's locks.
            await self.target.run_job(name, BackupJobRequest(), lambda _: None, repository)
        except H9sError as error:
            self._failed_nodes[name] = node_problem(node, name)
            return error.message
        return ""

    async def _mirror(self) -> None:
        """Give each backup on the target an object, and delete or fail the objects of backups that are
        gone."""
        all_backups = await self._backups()
        stored = {each.id: each for each in await self.target.repository().snapshots() if each.tag(UID_TAG)}
        # If a backup in `expected` is gone, its object is marked as failed. Any other just loses its object.
        # Old backups of an append-only target are meant to be removed from outside, so only the newest is
        # expected there.
        own = [each for each in self._own(all_backups) if each.status.snapshot]
        expected = own[:1] if self.target.record.spec.append_only else own
        for backup in all_backups:
            if backup.status.snapshot and stored.pop(backup.status.snapshot, None) is None:
                if backup in expected:
                    gone = "it is not on the target any more"
                    await records.note(self._client, backup, phase=backups.FAILED, message=gone, snapshot="")
                else:
                    await self._client.commit([operations.delete(backup)])
        # What is left in `stored` is on the target, but no object names its snapshot.
        unrecorded = {each.metadata.uid: each for each in all_backups if not each.status.snapshot}
        for snapshot in stored.values():
            await self._add(snapshot, unrecorded.pop(snapshot.tag(UID_TAG), None))
        await self._look_for_parts()

    async def _look_for_parts(self) -> None:
        """Mark the backups as damaged whose parts somebody has removed from the target, or has found
        damaged."""
        intact = [
            each for each in await self._backups() if each.status.phase in (backups.COMPLETE, backups.PARTIAL)
        ]
        for name in sorted({each.status.repository for each in intact if each.status.parts}):
            stored = []
            with suppress(NotFoundError):
                stored = await self.target.repository(name).snapshots()
            if any(each.tag(DAMAGED_TAG) for each in stored):
                await give_up_repository(self.target, name)
            for backup in intact:
                if backup.status.repository == name and (message := damage_of(backup, stored)):
                    await records.note(self._client, backup, phase=backups.DAMAGED, message=message)

    async def _add(self, snapshot: Snapshot, known: ClusterBackup | None) -> None:
        """Give a backup that was found on the target an object.

        `known` is its object if it has one, because a server was lost just before it could record the result.
        """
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
        # Repositories are named "volumes", "volumes-2" and so on, and each earlier one was given up as
        # damaged.
        given_up = int(backup.status.repository.partition("-")[2] or 1) - 1
        if given_up > self.target.record.status.damaged_repositories:
            await self._note(damaged_repositories=given_up)
        name = snapshot.tag(NAME_TAG)
        is_taken = (await self._client.look_up(ClusterBackup, name))[0] is not None
        backup.metadata.name = f"{name[:200].rstrip('.')}-{snapshot.id}" if is_taken else name
        backup.spec.target_name = self.target.record.metadata.name
        await self._client.commit([operations.create(backup), operations.update_status(backup)])

    # -- removing

    async def _clean_up(self, all_backups: Sequence[ClusterBackup], own: Sequence[ClusterBackup]) -> bool:
        """Remove the backups that have expired or that a person wants gone, and return whether it tried
        to."""
        target, status = self.target, self.target.record.status
        asked = [each for each in all_backups if each.spec.remove]
        expired = [] if schedule.is_new(target.record, own) else schedule.expired(target.record.spec, own)
        doomed = [*asked, *expired]

        # A backup without data, or that of another cluster, loses only its object. This comes first, so that
        # all that reaches `_remove` is this cluster's own.
        for backup in doomed:
            if not backup.status.snapshot or backup.status.owner != self._owner:
                await self._client.commit([operations.delete(backup)])
                return True
        if target.record.spec.append_only:
            await self._give_up_removing(asked)
            return False
        # `unswept` names the repositories that may still have data which no backup needs.
        has_work = doomed or status.unswept
        awaits_next_check = status.cleanup_problem and not self._may_clean_again
        if not has_work or target.readers or awaits_next_check:
            return False
        await self._try_to_remove(doomed, all_backups)
        return True

    async def _try_to_remove(
        self, doomed: Sequence[ClusterBackup], all_backups: Sequence[ClusterBackup]
    ) -> None:
        """Remove the doomed backups, and store any failure in the target's status.

        They were chosen from `all_backups`, so nothing is removed if that list has changed since.
        """
        self._may_clean_again = False
        try:
            async with self.target.cleaning:
                # Retention must not count on a backup that somebody has taken from the target.
                await self._mirror()
                if await self._backups() == all_backups:
                    await self._remove(doomed)
        except (H9sError, OSError) as error:
            problem = f"old backups cannot be removed: {error}"
            if isinstance(error, RemovalRefusedError):
                command = f"howbectl backup target set {self.target.record.metadata.name} --append-only"
                problem += f". If that is intended, run `{command}`"
            await self._note(cleanup_problem=problem)
        else:
            await self._note(cleanup_problem="")

    async def _give_up_removing(self, asked: Sequence[ClusterBackup]) -> None:
        """Take back the removal of backups from an append-only target, and say in each why it has stayed."""
        for backup in map(copy.deepcopy, asked):
            backup.spec.remove = False
            if (problem := backups.removal_problem(backup, self.target.record)) not in backup.status.warnings:
                backup.status.warnings.append(problem)
            await self._client.commit([operations.update(backup), operations.update_status(backup)])
        status = self.target.record.status
        if status.cleanup_problem or status.unswept:
            await self._note(cleanup_problem="", unswept=[])

    async def _remove(self, doomed: Sequence[ClusterBackup]) -> None:
        """Remove backups from the target: first their descriptions, and then the parts that no description
        names.

        So no backup is ever listed without its data. `status.unswept` lets another server finish after a
        failover.
        """
        target, cluster = self.target, self.target.repository()
        unswept = sorted(
            {*target.record.status.unswept, *(each.status.repository for each in doomed), CLUSTER} - {""}
        )
        await self._note(unswept=unswept)
        await target.locked(cluster, lambda it: it.forget([each.status.snapshot for each in doomed]))
        for backup in doomed:
            await self._client.commit([operations.delete(backup)])
        # These are the uids of the remaining backups. "" keeps the snapshots without that tag, which h9s has
        # not made. A snapshot's `host` is the cluster that made it, so those of other clusters stay too.
        needed = {"", *(each.tag(UID_TAG) for each in await cluster.snapshots(all_or_none=True))}
        while unswept:
            name = unswept.pop()
            repository = cluster if name == CLUSTER else await target.for_nodes(name)
            stored = [] if name == CLUSTER else await repository.snapshots()
            unneeded = [it for it in stored if it.host == self._owner and it.tag(UID_TAG) not in needed]
            garbage = garbage_among(stored, unneeded)
            await target.locked(repository, partial(Repository.forget, snapshots=garbage))
            # restic refuses to prune a damaged repository while a snapshot needs what is missing. So a
            # repository of volumes that was given up is pruned only once it has no snapshot left. For
            # CLUSTER, both lists are empty, so it is always pruned.
            if name == backups.volumes_repository(target.record) or len(garbage) == len(stored):
                await target.locked(repository, Repository.prune)
            await self._note(unswept=unswept)


def _waiting(all_backups: Sequence[ClusterBackup]) -> list[ClusterBackup]:
    """Return the backups that have yet to be made."""
    return [each for each in all_backups if backups.is_unfinished(each) and not each.spec.remove]


def _finished(all_backups: Sequence[ClusterBackup]) -> list[ClusterBackup]:
    """Return the backups that have ended, and that nobody wants removed."""
    return [each for each in all_backups if not backups.is_unfinished(each) and not each.spec.remove]
