"""Runs trial restores, and records the damage that any restore meets.

A *trial restore* reads all of a backup to prove that it can be restored, and changes nothing in the cluster.
"""

from __future__ import annotations

import asyncio
import logging
import tempfile
from collections import deque
from collections.abc import Callable
from pathlib import Path

from h9s._pb.cluster_backups_pb2 import (
    BackupJobRequest,
    BackupJobResponse,
    BackupTarget,
    BackupTrial,
    ClusterBackup,
)
from h9s._pb.core_pb2 import Node
from h9s.api.backups import backups
from h9s.backups import records
from h9s.backups.inventory import node_problem
from h9s.backups.state import DAMAGED_TAG, UID_TAG, read_description, read_state
from h9s.backups.target import Target
from h9s.client.objects.updates import change_status
from h9s.clock import now_timestamp
from h9s.errors import DamagedError, H9sError, RefusedError

logger = logging.getLogger(__name__)

#: On how many nodes `download_anywhere` tries at most.
_NODES_TRIED = 3


async def give_up_repository(target: Target, name: str) -> None:
    """Give up a damaged repository of parts, so that the next backup begins a new one."""

    def count(record: BackupTarget) -> None:
        # The current repository is named after this count, so raising it begins a new one. If `name` is not
        # the current repository, it has been given up already.
        if backups.volumes_repository(record) == name:
            record.status.damaged_repositories += 1

    target.record = await change_status(target.client, target.record, count)


async def _mark_as_damaged(target: Target, backup: ClusterBackup, message: str) -> None:
    """Mark a backup as damaged on the target, where the mark outlives this cluster. The mark is removed with
    the last backup in its repository."""
    status = backup.status
    try:
        uid = (await read_description(target.repository(), status.snapshot)).metadata.uid
        tags = (UID_TAG + uid, DAMAGED_TAG + status.snapshot)
        with tempfile.TemporaryDirectory() as folder:
            await asyncio.to_thread(Path(folder, "damage").write_text, f"{message}\n")
            await target.locked(
                await target.for_nodes(status.repository),
                lambda it: it.back_up(Path(folder), ["damage"], host=status.owner, tags=tags),
            )
    except (H9sError, OSError) as error:
        logger.warning("the target has no note that %s is damaged: %s", backup.metadata.name, error)


async def download(
    target: Target,
    backup: ClusterBackup,
    node: str,
    job: BackupJobRequest.Download,
    on_news: Callable[[BackupJobResponse], None] = lambda _: None,
) -> None:
    """Have a node get a part. Damage is recorded, and raised."""
    try:
        repository = await target.for_nodes(backup.status.repository)
        try:
            await target.run_job(node, BackupJobRequest(download=job), on_news, repository)
        except DamagedError as error:
            # Reading takes no lock, so another cluster's cleanup may have moved the data meanwhile.
            logger.warning("%s is read once more: %s", backups.part_name(job.part), error.message)
            await target.run_job(node, BackupJobRequest(download=job), on_news, repository)
    except DamagedError as error:
        message = f"{backups.part_name(job.part)}: {error.message}"
        await give_up_repository(target, backup.status.repository)
        await records.note(target.client, backup, phase=backups.DAMAGED, message=message)
        await _mark_as_damaged(target, backup, message)
        raise DamagedError(message) from error
    except H9sError as error:
        raise RefusedError(f"{backups.part_name(job.part)}: {error.message}") from error


async def try_backup(target: Target, backup: ClusterBackup) -> None:
    """Restore the objects and one part after the other, and record the result."""
    client = target.client
    trial = BackupTrial(number=backup.spec.trial)
    verdict = {}
    try:
        async with target.reading():
            state = await read_state(target.repository(), backup)
            described = (await read_description(target.repository(), backup.status.snapshot)).status
            # A deque of length 0 only consumes the iterator. That decodes every object, and decrypts every
            # Secret with the backup's own keys.
            await asyncio.to_thread(deque, state.objects(), 0)
            for part in described.parts:
                # A part without a restic snapshot never arrived on the target.
                if part.snapshot:
                    await download_anywhere(target, backup, BackupJobRequest.Download(part=part, trial=True))
        # Go back to the backup's original phase, since one that was marked as damaged may have been repaired.
        verdict = {"phase": described.phase, "message": described.message}
    except (H9sError, OSError) as error:
        trial.problem = str(error)
        if isinstance(error, DamagedError):
            verdict = {"phase": backups.DAMAGED, "message": error.message}
    trial.time.CopyFrom(now_timestamp(client.clock))
    logger.info("trial restore of %s: %s", backup.metadata.name, trial.problem or "passed")
    await records.note(client, backup, trial=trial, **verdict)


async def download_anywhere(target: Target, backup: ClusterBackup, job: BackupJobRequest.Download) -> None:
    """Download a part on its own node, or else on another that may have more room. Raises RefusedError if
    none can."""
    nodes = (await target.client.list(Node)).items
    able = [node.metadata.name for node in nodes if not node_problem(node, "")]
    problems = []
    for name in sorted(able, key=lambda name: name != job.part.node_name)[:_NODES_TRIED]:
        try:
            return await download(target, backup, name, job)
        except RefusedError as error:
            problems.append(error.message)
    raise RefusedError(problems[0] if problems else "no node is ready")
