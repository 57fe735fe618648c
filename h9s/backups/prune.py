"""Removes whole backups from a target without asking any cluster. All functions raise H9sError and OSError.

A target has several restic repositories. In the repository `CLUSTER`, each backup is one restic snapshot,
which contains its description: the ClusterBackup object. Its parts are snapshots in a repository of volumes.

An attacker in a cluster can add so many backups that retention no longer keeps the real ones. So retention
removes only backups that are older than `cutoff`, a time in seconds since 1970. A newer backup is removed
only if the user names it.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from typing import NamedTuple

from h9s._pb.cluster_backups_pb2 import BackupTargetSpec, ClusterBackup
from h9s.api.backups import backups
from h9s.backups import schedule
from h9s.backups.state import DAMAGED_TAG, NAME_TAG, UID_TAG, damage_of, garbage_among, read_description
from h9s.errors import DamagedError, NotFoundError, UsageError
from h9s.restic.credentials import CLUSTER
from h9s.restic.repository import Repository, Snapshot


class Contents(NamedTuple):
    """The backups and parts that a target has."""

    #: One snapshot for each backup.
    listed: Sequence[Snapshot]
    #: The backups whose descriptions can be read.
    described: Sequence[ClusterBackup]
    #: The snapshots in each repository of volumes.
    parts: Mapping[str, Sequence[Snapshot]]


async def read_contents(repository: Callable[[str], Repository]) -> Contents:
    """Read the backups and parts of a target. `repository` returns the target's repository of a given
    name."""
    listed = [each for each in await repository(CLUSTER).snapshots(all_or_none=True) if each.tag(UID_TAG)]
    described, parts = [], {}
    for snapshot in listed:
        # Skip a backup whose description is damaged. Retention neither counts on it nor removes it.
        with suppress(DamagedError):
            described.append(await read_description(repository(CLUSTER), snapshot.id))
    for name in {"volumes", *(each.status.repository for each in described)}:
        # The name comes from a description that a cluster has written, and becomes part of a URL.
        if re.fullmatch(r"volumes(-\d+)?", name):
            with suppress(NotFoundError):
                parts[name] = await repository(name).snapshots()
    for backup in described:
        if damage_of(backup, parts.get(backup.status.repository, ())):
            backup.status.phase = backups.DAMAGED
    return Contents(listed, described, parts)


def expired(contents: Contents, spec: BackupTargetSpec, cutoff: float) -> list[Snapshot]:
    """Return the backups from before the cutoff that retention does not keep. The backups of each cluster are
    counted apart."""
    ids: set[str] = set()
    for owner in {each.status.owner for each in contents.described}:
        own = backups.newest_first(each for each in contents.described if each.status.owner == owner)
        ids.update(each.status.snapshot for each in schedule.expired(spec, own))
    return [each for each in contents.listed if each.id in ids and each.time < cutoff]


def named(contents: Contents, name: str) -> Snapshot:
    """Return the backup with this name. As in `backup ls`, NAME-SNAPSHOT tells equal names apart."""
    found = [it for it in contents.listed if name in (it.tag(NAME_TAG), f"{it.tag(NAME_TAG)}-{it.id}")]
    if not found:
        raise UsageError(f"the target has no backup {name!r}")
    if len(found) > 1:
        raise UsageError(
            f"several backups have that name: say {' or '.join(f'{name}-{it.id}' for it in found)}"
        )
    return found[0]


def unneeded_parts(contents: Contents, doomed: Sequence[Snapshot], cutoff: float) -> dict[str, list[str]]:
    """Return the ids of the snapshots to remove, by repository: the parts of the `doomed` backups, and the
    parts that failed backups left before the cutoff."""
    # These are the uids of the backups that stay. "" keeps snapshots without that tag, which h9s has not
    # made.
    needed = {"", *(each.tag(UID_TAG) for each in contents.listed if each not in doomed)}
    removed = {each.tag(UID_TAG) for each in doomed}
    # This is the time of each cluster's newest backup. A snapshot's `host` is the cluster that made it.
    newest = {each.host: each.time for each in sorted(contents.listed, key=lambda each: each.time)}

    def is_unneeded(part: Snapshot) -> bool:
        # The parts of a backup that is still being made have no description yet, like those of a failed one.
        # They are told apart by time: only a failed backup is followed by a later one of the same cluster.
        is_old = part.time < min(cutoff, newest.get(part.host, 0))
        return part.tag(UID_TAG) not in needed and (is_old or part.tag(UID_TAG) in removed)

    return {
        name: garbage_among(stored, list(filter(is_unneeded, stored)))
        for name, stored in contents.parts.items()
    }


async def remove(
    repository: Callable[[str], Repository], contents: Contents, doomed: Sequence[Snapshot], cutoff: float
) -> None:
    """Remove these backups and the parts that are not needed any more. The descriptions go first, so that an
    interruption leaves no backup that lacks a part."""
    garbage = {CLUSTER: [each.id for each in doomed]} | unneeded_parts(contents, doomed, cutoff)
    for name, ids in garbage.items():
        await repository(name).remove_stale_locks()
        await repository(name).forget(ids)
    for name, ids in garbage.items():
        # restic refuses to prune a damaged repository while a snapshot needs what is missing.
        if not any(it.tag(DAMAGED_TAG) and it.id not in ids for it in contents.parts.get(name, ())):
            await repository(name).prune()
