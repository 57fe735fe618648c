"""Makes one backup.

1. Take the cluster's objects and keys at one revision.
2. Decide from these which volumes and images to take (`inventory`).
3. Have the nodes upload them, all nodes at once, and one group of parts at a time on each.
4. If a replicated volume was missed because it has failed over, do these steps once more.
5. Store the objects, the keys and the description. This comes last, so the target lists no unfinished backup.
"""

from __future__ import annotations

import asyncio
import copy
import logging
import shutil
from functools import partial
from pathlib import Path

from h9s import __version__
from h9s._pb.cluster_backups_pb2 import (
    BackupJobRequest,
    BackupJobResponse,
    BackupPart,
    ClusterBackup,
)
from h9s.api.backups import backups
from h9s.api.images.loaded_images import size_text
from h9s.api.kinds import ALL_KINDS_LEVEL
from h9s.backups import records
from h9s.backups.failover import await_failover, uploaded
from h9s.backups.inventory import Group, Inventory, has_hooks
from h9s.backups.state import (
    ARCHIVE,
    DESCRIPTION,
    NAME_TAG,
    PHASE_TAG,
    REVISION_TAG,
    UID_TAG,
    SavedState,
    take_state,
)
from h9s.backups.target import Target
from h9s.backups.trial import give_up_repository
from h9s.client.objects.updates import change_status
from h9s.clock import now_timestamp
from h9s.concurrency.bounded import gather_bounded
from h9s.concurrency.threads import in_thread
from h9s.errors import DamagedError, H9sError, RefusedError
from h9s.restic.failures import TARGET_FULL, is_targets_fault
from h9s.restic.repository import Repository

logger = logging.getLogger(__name__)

_ATTEMPTS = 3


class Creation:
    """One attempt at a backup. If the server that makes it is lost, another attempt starts from the
    beginning, but does not upload the same data again."""

    def __init__(self, target: Target, backup: ClusterBackup, apiserver_config: Path) -> None:
        self._target, self._client = target, target.client
        self._backup = copy.deepcopy(backup)
        self._apiserver_config = apiserver_config
        self._tags = (NAME_TAG + backup.metadata.name, UID_TAG + backup.metadata.uid)
        #: How much of each group has been read, by the group's index.
        self._bytes_read: dict[int, int] = {}
        self._parts: list[BackupPart] = []
        #: The nodes that cannot use the target, each with the reason. Their remaining groups are skipped, so
        #: that no more pods are frozen in vain.
        self._given_up: dict[str, str] = {}

    async def run(self) -> None:
        """Make the backup, and record how it went. Raises H9sError if that cannot be recorded."""
        backup, target = self._backup, self._target.record
        status = backup.status
        status.phase, status.owner, status.message = backups.RUNNING, target.status.owner, ""
        status.version, status.feature_level = __version__, ALL_KINDS_LEVEL
        # Backups are sorted by revision. This value serves until `_make` knows that of the saved state.
        status.revision = int(backup.metadata.resource_version)
        status.attempts += 1
        status.start_time.CopyFrom(now_timestamp(self._client.clock))
        await self._record()
        try:
            if status.attempts > _ATTEMPTS:
                raise RefusedError(f"it was interrupted {_ATTEMPTS} times: are the servers overloaded?")
            if target.status.phase != backups.READY:
                raise RefusedError(target.status.message)
            if status.attempts > 1:
                status.warnings.append("it was begun again, because the server that was making it was lost")
            # Meanwhile, the backup's message shows the progress.
            async with records.showing(self._client, backup, self._progress):
                await self._make()
        except (H9sError, OSError) as error:
            status.phase, status.message = backups.FAILED, str(error)
            del status.parts[:], status.not_covered[:]
        logger.info("backup %s: %s %s", backup.metadata.name, status.phase, status.message)
        if any(TARGET_FULL in each for each in (status.message, *self._given_up.values())):
            # The target is full, so have the leftovers of this upload removed soon. After other failures,
            # they stay until the next cleanup, because the next backup need not send them again.
            await change_status(self._client, target, lambda it: it.status.unswept.append(status.repository))
        await self._record()

    async def _record(self) -> None:
        await change_status(self._client, self._backup, lambda it: it.status.CopyFrom(self._backup.status))

    def _progress(self) -> str:
        done = sum(bool(part.snapshot) for part in self._parts)
        read = size_text(sum(self._bytes_read.values()))
        return f"{done} of {len(self._parts)} volumes and images, {read}"

    async def _make(self) -> None:
        status = self._backup.status
        status.repository = backups.volumes_repository(self._target.record)
        repository = await self._target.for_nodes(status.repository, may_create=True)
        state, inventory = await self._take_and_upload(repository)
        if await await_failover(self._client, [part for part in inventory.parts if not part.snapshot]):
            status.warnings.append("it was begun again, because a replicated volume moved to another node")
            later_state, later = await self._take_and_upload(repository)
            # What the lost node had already uploaded may be the last copy of a local volume.
            if uploaded(later.parts) >= uploaded(inventory.parts):
                state, inventory = later_state, later
            else:
                status.warnings.append(
                    "the first try was kept, because the second one lacked some of its data"
                )
        status.revision, status.objects = state.summary.header.revision, state.summary.objects
        status.parts.extend(inventory.parts)
        status.not_covered[:] = records.at_most(inventory.not_covered)
        status.warnings[:] = records.at_most(list(dict.fromkeys((*status.warnings, *inventory.warnings))))
        # A part without a snapshot was not uploaded. The message groups such parts by their problem.
        by_cause: dict[str, list[str]] = {}
        for part in status.parts:
            if not part.snapshot:
                by_cause.setdefault(part.problem, []).append(backups.part_name(part))
        missing = [f"{', '.join(records.at_most(names, 3))}: {cause}" for cause, names in by_cause.items()]
        status.phase = backups.PARTIAL if missing else backups.COMPLETE
        status.message = "; ".join(records.at_most(missing, 3))
        status.snapshot = await self._store(state)

    async def _take_and_upload(self, repository: Repository) -> tuple[SavedState, Inventory]:
        """Take the cluster's present state, and have the nodes upload its volumes and images."""
        state = await take_state(self._client, self._apiserver_config)
        inventory = await asyncio.to_thread(Inventory, state)
        self._parts, self._bytes_read = inventory.parts, {}

        async def upload_all_of(node: str) -> None:
            for number, group in enumerate(inventory.groups):
                if group.parts[0].node_name == node:
                    await self._upload(number, group, repository)

        await gather_bounded(map(upload_all_of, {group.parts[0].node_name for group in inventory.groups}))
        return state, inventory

    async def _upload(self, number: int, group: Group, repository: Repository) -> None:
        """Have the group's node upload its parts, and write the outcome into each part. A failed job is not
        raised, but becomes the `problem` of the parts. `number` is the group's index."""
        arrived: dict[str, BackupPart] = {}

        def on_news(news: BackupJobResponse) -> None:
            if news.HasField("part"):
                arrived[news.part.name] = news.part
            elif news.warning:
                self._backup.status.warnings.append(news.warning)
            elif news.bytes_done:
                self._bytes_read[number] = news.bytes_done

        upload = BackupJobRequest.Upload(
            parts=group.parts,
            owner=self._backup.status.owner,
            tags=self._tags,
            freeze_seconds=self._target.record.spec.freeze_seconds,
            pod_uids=[pod.metadata.uid for pod in group.pods if has_hooks(pod)],
        )
        node = group.parts[0].node_name
        job = partial(self._target.run_job, node, BackupJobRequest(upload=upload), on_news)
        # This is the problem of each part for which the node sends no result.
        problem = self._given_up.get(node, "the node has not reported it")
        try:
            if node not in self._given_up:
                await self._target.locked(repository, job)
        except H9sError as error:
            problem = error.message
            if isinstance(error, DamagedError):
                await give_up_repository(self._target, self._backup.status.repository)
            elif is_targets_fault(error):
                self._given_up[node] = problem
        for part in group.parts:
            # Take only the outcome from the node's answer. A node must not be able to change what the part
            # is.
            result = arrived.get(part.name) or BackupPart(problem=problem)
            # `part.files` is still the count of the last backup. The folder itself counts as one file.
            if part.files > 1 and result.files == 1:
                self._backup.status.warnings.append(f"{backups.part_name(part)} is empty, but was not before")
            for name in (
                "snapshot",
                "path",
                "problem",
                "size_bytes",
                "files",
                "added_bytes",
                "frozen_milliseconds",
            ):
                setattr(part, name, getattr(result, name))

    async def _store(self, state: SavedState) -> str:
        """Store the description and the archive of the state on the target, and return the snapshot's id."""
        # The archive contains the cluster's keys. Write it beside the keys themselves, so that a crash leaves
        # them in no new place.
        folder = self._apiserver_config.absolute().with_name(f"backup-{self._target.record.metadata.name}")
        shutil.rmtree(folder, ignore_errors=True)
        folder.mkdir(0o700)
        try:
            await in_thread(state.write, self._backup, folder)
            names, status = (DESCRIPTION, ARCHIVE), self._backup.status
            tags = (*self._tags, PHASE_TAG + status.phase, f"{REVISION_TAG}{status.revision}")
            stored = await self._target.locked(
                self._target.repository(), lambda it: it.back_up(folder, names, host=status.owner, tags=tags)
            )
        finally:
            shutil.rmtree(folder)
        return stored.id
