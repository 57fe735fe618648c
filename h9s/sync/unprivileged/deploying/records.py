"""What a folder owns, according to its record in the status. Pure.

- A folder with a Compose file owns its stack. Any other folder owns the objects of its manifests.
- What a folder has deployed and no longer has is an *orphan*, until it is pruned or is somebody else's.
- What a folder has only found running never becomes an orphan, because it is not the sync's to remove.
"""

from __future__ import annotations

import copy
from collections.abc import Iterable

from h9s._pb.sync_pb2 import SyncFolder, SyncObject
from h9s.api.stacks import syncs
from h9s.api.stacks.syncs import identity

Identity = tuple[str, str, str, str]


def identities(entries: Iterable[SyncObject]) -> set[Identity]:
    """Return the identity of each entry."""
    return {identity(entry) for entry in entries}


def owned(record: SyncFolder) -> list[SyncObject]:
    """Return the folder's stack, or else its objects."""
    return [record.stack] if record.HasField("stack") else list(record.objects)


def set_owned(record: SyncFolder, objects: Iterable[SyncObject], stack: SyncObject | None) -> None:
    """Record what the folder has now. Whatever else it had becomes an orphan."""
    earlier = [*record.orphans]
    if record.deployed_commit:
        earlier += copy.deepcopy(owned(record))
    record.ClearField("stack")
    record.ClearField("objects")
    record.ClearField("orphan_services")
    record.objects.extend(objects)
    if stack is not None:
        record.stack.CopyFrom(stack)
    still_owned = identities(owned(record))
    set_orphans(record, [entry for entry in earlier if identity(entry) not in still_owned])


def set_orphans(record: SyncFolder, orphans: Iterable[SyncObject]) -> None:
    """Replace the folder's orphans. Their order is always the same, so that a status changes only for
    news."""
    by_identity = {identity(entry): copy.deepcopy(entry) for entry in orphans}
    record.ClearField("orphans")
    for key in sorted(by_identity):
        by_identity[key].ClearField("digest")
        record.orphans.append(by_identity[key])


def may_lose_objects(record: SyncFolder) -> bool:
    """Return whether pruning could remove anything of the folder, now or when it is deployed again."""
    if record.orphans or record.orphan_services:
        return True
    if record.state == syncs.DIFFERS:
        # If the sync has deployed it before, a rollback keeps it from a later commit.
        return bool(record.deployed_commit)
    return record.state in (syncs.FAILED, syncs.SKIPPED) and bool(record.objects)
