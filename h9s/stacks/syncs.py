"""Finds the sync that deploys a stack from Git."""

from __future__ import annotations

from collections.abc import Sequence
from functools import partial
from typing import TYPE_CHECKING, NamedTuple

from h9s._pb.sync_pb2 import Sync, SyncFolder
from h9s.api.kinds import ApiObject
from h9s.api.stacks import syncs
from h9s.diagnosis.reading import Reader
from h9s.diagnosis.snapshot import Query, Snapshot
from h9s.stacks.members import Stack

if TYPE_CHECKING:
    from h9s.client.client import Client


class Origin(NamedTuple):
    """A sync's name and the deployed commit. The rest is None if the user may not list Syncs."""

    name: str
    commit: str
    sync: Sync | None = None
    folder: SyncFolder | None = None

    @property
    def is_orphaned(self) -> bool:
        """Whether the stack's folder has left the repository, so that no commit changes the stack any
        more."""
        return self.folder is not None and self.folder.state == syncs.ORPHANED


def find_origin(stack: Stack, members: Sequence[ApiObject], snapshot: Snapshot) -> Origin | None:
    """Return None if no sync deploys the stack. The annotation of its workloads outlives a sync, so it counts
    only for users who may not list Syncs."""
    if not snapshot.may_read(Query(Sync)):
        marks = (each.metadata.annotations.get(syncs.ORIGIN, "").partition("@") for each in members)
        return next((Origin(name, commit) for name, _, commit in marks if commit), None)
    entry = syncs.stack_entry(stack.namespace, stack.name)
    for sync in snapshot.find(Sync):
        for folder in sync.status.folders:
            if syncs.identity(folder.stack) == syncs.identity(entry):
                return Origin(sync.metadata.name, syncs.short(folder.deployed_commit), sync, folder)
    return None


async def sync_warnings(client: Client, stack: Stack, members: Sequence[ApiObject], effect: str) -> list[str]:
    """Return a warning if a sync would undo a manual change. `effect` says what its next deploy does."""
    origin = await Reader(client).ask(partial(find_origin, stack), members)
    if origin is None or origin.is_orphaned:
        return []
    return [
        f"sync {origin.name} deploys this stack from Git. The next commit that changes its folder {effect}"
    ]
