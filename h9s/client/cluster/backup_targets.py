"""Finds out whether the cluster makes backups by itself."""

from __future__ import annotations

from typing import TYPE_CHECKING

from h9s._pb.cluster_backups_pb2 import BackupTarget
from h9s.api.backups import backups
from h9s.errors import ForbiddenError

if TYPE_CHECKING:
    from h9s.client.client import Client


async def why_no_backups(client: Client) -> str:
    """Return why nobody can count on the cluster's backups, and what to do.

    Returns "" if the cluster has a target that a server could open, and that has a schedule.
    """
    try:
        targets = (await client.list(BackupTarget)).items
    except ForbiddenError:
        return "you may not see whether the cluster has a backup target: ask an administrator"
    if not targets:
        return "the cluster has no backup target: add one with `howbectl backup target add`"
    ready = [each for each in targets if each.status.phase == backups.READY]
    if not ready:
        return "no backup target is ready: see `howbectl backup target ls`"
    if all(each.spec.schedule == backups.NEVER for each in ready):
        return "no backup target that is ready has a schedule: set one with `howbectl backup target set`"
    return ""
