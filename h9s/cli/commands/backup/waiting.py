"""Waits for the coordinator of backups, and shows its progress."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Callable
from contextlib import aclosing, asynccontextmanager
from typing import TYPE_CHECKING, TypeVar

import click

from h9s._pb.cluster_backups_pb2 import BackupRestore, ClusterBackup
from h9s.api.backups import backups
from h9s.api.objects import object_name
from h9s.cli.resources.read import watch_object
from h9s.cli.resources.waiting import warn_of_silence
from h9s.concurrency.tasks import cancel_and_wait
from h9s.errors import NotFoundError
from h9s.syntax.control_characters import printable

if TYPE_CHECKING:
    from h9s.client.client import Client

R = TypeVar("R", ClusterBackup, BackupRestore)


async def until(client: Client, obj: R, is_over: Callable[[R], object]) -> R:
    """Wait until `is_over` holds for the object, and return the object. Prints its progress on stderr. The
    cluster's work goes on if this is interrupted. Raises NotFoundError if the object is deleted."""
    shown = ""
    states = watch_object(client, type(obj), obj.metadata.name, "")
    async with warning_of_silence(client), aclosing(states):
        async for current in states:
            if current is None or current.metadata.uid != obj.metadata.uid:
                break
            if is_over(current):
                return current
            status = current.status
            if status.phase in (backups.PENDING, backups.RUNNING) and status.message not in ("", shown):
                shown = status.message
                click.echo(f"  {printable(shown)}", err=True)
    raise NotFoundError(f"{object_name(obj)} was deleted meanwhile")


@asynccontextmanager
async def warning_of_silence(client: Client) -> AsyncIterator[None]:
    """Warn if no server coordinates backups while the block waits for one."""
    warning = asyncio.create_task(warn_of_silence(client, backups.LEASE))
    try:
        yield
    finally:
        await cancel_and_wait(warning)
