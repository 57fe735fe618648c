"""Writes what the coordinator knows into the status of targets, backups and restores."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import asynccontextmanager
from typing import Any, TypeVar

from h9s._pb.cluster_backups_pb2 import BackupRestore, BackupTarget, ClusterBackup
from h9s.client.client import Client
from h9s.client.objects.updates import change_status
from h9s.concurrency.tasks import cancel_and_wait
from h9s.errors import H9sError

logger = logging.getLogger(__name__)

R = TypeVar("R", BackupTarget, ClusterBackup, BackupRestore)

#: Each progress report adds a revision to the history. So the pause between them grows by `_SLOWDOWN`, from
#: the first value up to `_REPORT_SECONDS`.
_FIRST_REPORT_SECONDS = 1.0
_REPORT_SECONDS = 15.0
_SLOWDOWN = 1.1
#: The most lines in one list of a status, such as its warnings. The whole object has to fit in about 1 MB.
_MOST_LINES = 1500


async def note(client: Client, obj: R, **fields: object) -> R:
    """Replace these fields of the status."""

    def edit(current: R) -> None:
        status: Any = current.status
        for name in fields:
            status.ClearField(name)
        status.MergeFrom(type(status)(**fields))

    return await change_status(client, obj, edit)


@asynccontextmanager
async def showing(client: Client, obj: R, progress: Callable[[], str]) -> AsyncIterator[None]:
    """Keep the object's message set to the progress while the block runs."""

    async def report() -> None:
        pause = _FIRST_REPORT_SECONDS
        while True:
            await asyncio.sleep(pause)
            pause = min(pause * _SLOWDOWN, _REPORT_SECONDS)
            try:
                await note(client, obj, message=progress())
            except H9sError as error:
                logger.info("the progress of %s was not written: %s", obj.metadata.name, error.message)

    reporting = asyncio.create_task(report())
    try:
        yield
    finally:
        await cancel_and_wait(reporting)


def at_most(lines: Sequence[str], count: int = _MOST_LINES) -> list[str]:
    """Return the first `count` lines. If there are more, add a line such as "and 7 more"."""
    return [*lines[:count], f"and {len(lines) - count} more"] if len(lines) > count else list(lines)
