"""What a stack has to do with the sync that deploys it from Git.

A stack from Git can be rolled back, and its sync then leaves it alone until a commit changes its folder. The
stack's entry in the Sync's status has the number of its last revision at that change. So a rollback counts
if it has a higher number. A redeploy or a pull keeps the stack's files, and so keeps a rollback in force.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence
from contextlib import suppress
from functools import partial
from typing import TYPE_CHECKING, NamedTuple

from h9s._pb.config_pb2 import ConfigMap
from h9s._pb.stack_history_pb2 import StackHistory, StackRevision
from h9s._pb.sync_pb2 import Sync, SyncFolder, SyncObject
from h9s.api.kinds import ApiObject
from h9s.api.stacks import syncs
from h9s.api.stacks.stack_history import DEPLOY, HISTORY_LABEL, ROLL_BACK, history_name, history_of
from h9s.concurrency.bounded import gather_bounded
from h9s.diagnosis.reading import Reader
from h9s.diagnosis.snapshot import Query, Snapshot
from h9s.errors import ForbiddenError, InvalidError
from h9s.stacks.members import WORKLOAD_KINDS, Stack, read_members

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


def stack_named_by(entry: SyncObject) -> Stack:
    """Return the stack that an entry of a Sync's status stands for."""
    return Stack(entry.name, entry.namespace)


def find_origin(stack: Stack, members: Sequence[ApiObject], snapshot: Snapshot) -> Origin | None:
    """Return the sync that deploys the stack, or None.

    The annotation of its workloads outlives a sync, so it counts only for users who may not list Syncs.
    """
    if not snapshot.may_read(Query(Sync)):
        return _origin_in_annotations(members)
    entry = syncs.stack_entry(stack.namespace, stack.name)
    for sync in snapshot.find(Sync):
        for folder in sync.status.folders:
            if syncs.identity(folder.stack) == syncs.identity(entry):
                return Origin(sync.metadata.name, syncs.short(folder.deployed_commit), sync, folder)
    return None


def _origin_in_annotations(members: Sequence[ApiObject]) -> Origin | None:
    for member in members:
        name, _, commit = member.metadata.annotations.get(syncs.ORIGIN, "").partition("@")
        if commit:
            return Origin(name, commit)
    return None


async def sync_warnings(client: Client, stack: Stack, members: Sequence[ApiObject], effect: str) -> list[str]:
    """Return a warning if a sync would undo a manual change. `effect` says what its next deploy does."""
    origin = await Reader(client).ask(partial(find_origin, stack), members)
    if origin is None or origin.is_orphaned:
        return []
    return [
        f"sync {origin.name} deploys this stack from Git. The next commit that changes its folder {effect}"
    ]


async def rollback_warnings(client: Client, stack: Stack) -> list[str]:
    """Return what a user who rolls the stack back must know about its sync, if it has one."""
    workloads = await read_members(client, stack, WORKLOAD_KINDS)
    effect = "replaces this rollback with the repository's files. Until then, the sync leaves the stack alone"
    return await sync_warnings(client, stack, workloads, effect)


def revisions_since(history: StackHistory, number: int) -> list[StackRevision]:
    """Return the revisions that come after this number and after the last deploy of files, the newest first.

    These are rollbacks, redeploys and pulls.
    """
    found = []
    for revision in reversed(history.revisions):
        if revision.number <= number or revision.action == DEPLOY:
            break
        found.append(revision)
    return found


def rollback_since(history: StackHistory, number: int) -> StackRevision | None:
    """Return the rollback that is in force, if that came after the revision with this number."""
    for revision in revisions_since(history, number):
        if revision.action == ROLL_BACK:
            return revision
    return None


def describe_rollback(rollback: StackRevision) -> str:
    """Return the words with which a sync's messages name a rollback."""
    return f"the stack was rolled back to revision {rollback.restored} by {rollback.author}"


async def read_folder_histories(client: Client, folders: Sequence[SyncFolder]) -> dict[str, StackHistory]:
    """Return what `read_histories` does for those of the folders that have a stack, by their paths."""
    stacks = {folder.path: stack_named_by(folder.stack) for folder in folders if folder.HasField("stack")}
    histories = await read_histories(client, stacks.values())
    return {path: histories[stack] for path, stack in stacks.items()}


async def read_histories(client: Client, stacks: Collection[Stack]) -> dict[Stack, StackHistory]:
    """Return the history of each stack. One that is missing, damaged or forbidden is empty."""
    config_maps = await _history_config_maps(client, {stack.namespace for stack in stacks})
    by_name = {(each.metadata.namespace, each.metadata.name): each for each in config_maps}
    histories = {stack: StackHistory() for stack in stacks}
    for stack in stacks:
        if config_map := by_name.get((stack.namespace, history_name(stack.name))):
            with suppress(InvalidError):
                histories[stack] = history_of(config_map)
    return histories


async def _history_config_maps(client: Client, namespaces: Collection[str]) -> list[ConfigMap]:
    """Return the histories in these namespaces, with a single request if the user may list them all."""
    if len(namespaces) > 1:
        with suppress(ForbiddenError):
            return list((await client.list(ConfigMap, "", label_selector=HISTORY_LABEL)).items)

    found: list[ConfigMap] = []

    async def read(namespace: str) -> None:
        with suppress(ForbiddenError):
            found.extend((await client.list(ConfigMap, namespace, label_selector=HISTORY_LABEL)).items)

    await gather_bounded(read(namespace) for namespace in namespaces)
    return found
