"""Finds out whether a target that is called append-only really refuses to delete."""

from __future__ import annotations

import tempfile
from pathlib import Path

from h9s._pb.cluster_backups_pb2 import BackupTargetSpec, BackupTargetStatus
from h9s.api.backups import old_formats
from h9s.backups.state import UID_TAG
from h9s.backups.target import Target
from h9s.errors import H9sError
from h9s.restic.failures import RemovalRefusedError
from h9s.restic.repository import Repository

#: The prefix of each warning about the test. Coordinators of 0.4.0 look for this text.
_WARNING = "it is set to be append-only, but "
#: No backup has this uid, so the snapshot is pruned like the leftovers of a failed one.
_TAGS = (f"{UID_TAG}append-only-test",)


def is_untried(spec: BackupTargetSpec, status: BackupTargetStatus) -> bool:
    """Return whether an append-only target is new, was changed, or has failed the last attempt."""
    # An empty phase means that the target is new or was changed. Released versions recorded a failed test
    # only as a warning.
    has_failed = status.append_only_unproven or any(map(old_formats.warns_of_failed_test, status.warnings))
    return spec.append_only and (not status.phase or has_failed)


async def try_to_delete(target: Target, repository: Repository) -> str:
    """Store an empty snapshot, and try to remove it. Returns a warning unless the target refuses that."""
    owner = target.record.status.owner
    try:
        locks = await repository.locks()
        with tempfile.TemporaryDirectory() as name:
            folder = Path(name)
            stored = await target.locked(
                repository, lambda it: it.back_up(folder.parent, [folder.name], host=owner, tags=_TAGS)
            )
        if set(await repository.locks()).difference(locks):
            # The target does not let locks be deleted. Do not go on, because removing a snapshot takes an
            # exclusive lock, which would stay too and stop all backups.
            return f"{_WARNING}a new lock has stayed on it: it must allow deleting in the folders `locks`"
        await target.locked(repository, lambda it: it.forget([stored.id]))
    except RemovalRefusedError:
        return ""
    except H9sError as error:
        return f"{_WARNING}that could not be tested: {error.message}"
    command = f"howbectl backup target set {target.record.metadata.name} --no-append-only"
    return f"{_WARNING}it lets the cluster delete: forbid that on the target itself, or run `{command}`"
