"""Decides whether and how a backup can be removed, for howbectl and the web page. Pure."""

from __future__ import annotations

import shlex
from collections.abc import Iterable
from typing import NamedTuple

from h9s._pb.cluster_backups_pb2 import BackupTarget, ClusterBackup
from h9s.api.backups import backups


class Removal(NamedTuple):
    """What would happen if a backup were removed, or why that is refused."""

    #: Whether the target has data to delete, or is getting some. Then `spec.remove` removes the backup.
    #: Otherwise it is enough to delete the object.
    deletes_data: bool = True
    #: Why this cluster cannot remove it; "" if it can.
    refusal: str = ""
    #: Whether the target would be left without a complete backup of this cluster.
    is_last_complete: bool = False


def removal_of(
    backup: ClusterBackup, target: BackupTarget | None, all_backups: Iterable[ClusterBackup]
) -> Removal:
    """Decide whether and how a backup can be removed. `target` is None if the backup's target was deleted."""
    name = backup.metadata.name
    # Without a target, or if the backup has ended without a snapshot, only the object is deleted.
    if target is None or not (backup.status.snapshot or backups.is_unfinished(backup)):
        return Removal(deletes_data=False)
    if problem := backups.removal_problem(backup, target):
        return Removal(refusal=problem)
    # `owner` identifies the cluster that makes a backup. A cluster gets a new one when it is restored.
    if backup.status.owner not in ("", target.status.owner):
        return Removal(
            refusal=f"another cluster has made {name}, or this one before it was restored. To remove it, run "
            f"`h9s prune-backups {shlex.quote(target.spec.url)} --backup {name}`"
        )
    complete = [
        each.metadata.name
        for each in all_backups
        if (each.spec.target_name, each.status.owner) == (backup.spec.target_name, backup.status.owner)
        if each.status.phase == backups.COMPLETE and not each.spec.remove
    ]
    return Removal(is_last_complete=complete == [name])
