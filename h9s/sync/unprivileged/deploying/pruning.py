"""Removes the stacks and objects that have left the repository, and says in the records why the others stay.

An orphan is forgotten if it is gone, or if it is a folder's again. Any other stays:

1. while pruning is off or has stopped;
2. while it may only have moved. That holds for all orphans while a folder that has no stack yet cannot be
   read, and otherwise for those that a failed folder wants or may be a second copy of;
3. if it is a stack that somebody has deployed or rolled back since it left;
4. if data could go with it (`owned_data`).

A service that has left its stack's files is removed by a deploy of that stack. So such a folder becomes due,
unless the deploy would undo a rollback or a change by hand.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Sequence

from h9s._pb.stack_history_pb2 import StackHistory
from h9s._pb.sync_pb2 import SyncFolder, SyncObject
from h9s._pb.volumes_pb2 import PersistentVolumeClaim
from h9s.api.kinds import ApiObject
from h9s.api.managed_fields.ownership import DEFAULT_MANAGER, was_applied
from h9s.api.stacks import syncs
from h9s.api.stacks.stack_history import REDEPLOY
from h9s.api.stacks.syncs import identity
from h9s.client import operations
from h9s.client.client import Client
from h9s.client.reporter import CollectingReporter
from h9s.diagnosis.verdict import listed
from h9s.errors import H9sError
from h9s.stacks.members import Stack, read_members
from h9s.stacks.removal import remove_stack_in_batches
from h9s.stacks.synced_objects import changed_by_hand, entry_of, read_entries
from h9s.stacks.syncs import (
    describe_rollback,
    read_histories,
    revisions_since,
    rollback_since,
    stack_named_by,
)
from h9s.sync.unprivileged.deploying.owned_data import OwnedData
from h9s.sync.unprivileged.deploying.records import Identity, identities, set_orphans
from h9s.sync.unprivileged.deploying.run_state import RunState

_MAX_MESSAGE_LENGTH = 1000
_NEXT_DEPLOY = "the next deploy of the folder will prune it, because deploying now would"


async def folders_with_services_to_prune(state: RunState, client: Client) -> set[str]:
    """Return the paths of the folders that are due only so that their deploy removes services."""
    if not state.prunes:
        return set()
    data = OwnedData(client)
    paths = set()
    for record in state.records.values():
        if not record.orphan_services or record.state != syncs.SYNCED:
            continue
        history = await _read_history(client, stack_named_by(record.stack))
        if await _obstacle_to_services(data, record, history):
            continue
        if await _is_unchanged(client, record, history):
            paths.add(record.path)
    return paths


async def prune(state: RunState, client: Client) -> None:
    """Remove the orphans of all folders as far as the rules allow."""
    pruning = _Pruning(state, client)
    for record in list(state.records.values()):
        await pruning.prune_folder(record)


class _Pruning:
    """The pruning at the end of one round."""

    def __init__(self, state: RunState, client: Client) -> None:
        self._state = state
        self._client = client
        self._data = OwnedData(client)
        #: All that the folders of any sync have.
        self._deployed: set[Identity] = set()
        for record in state.other_records().values():
            self._deployed |= identities([record.stack, *record.objects])
        #: The path of a failed folder, by the kind and the name of each thing that it wants. The namespace
        #: does not count, because it may be what is wrong.
        self._wanted_by_failed: dict[tuple[str, str], str] = {}
        for due in state.due:
            if due.content is not None and due.record.state == syncs.FAILED:
                for entry in due.content.wanted:
                    self._wanted_by_failed[entry.kind, entry.name] = due.path

    async def prune_folder(self, record: SyncFolder) -> None:
        """Remove the folder's orphans, and update or delete its record."""
        staying = []
        titles_by_reason: dict[str, list[str]] = defaultdict(list)
        for orphan in record.orphans:
            reason = await self._remove(orphan)
            if reason is not None:
                staying.append(orphan)
                titles_by_reason[reason].append(syncs.title(orphan, with_namespace=True))
        set_orphans(record, staying)

        if record.state == syncs.ORPHANED and not staying:
            del self._state.records[record.path]
        # In any other state, the message says why the folder is not deployed.
        elif record.state in (syncs.SYNCED, syncs.ORPHANED):
            if record.orphan_services:
                reason = await self._why_services_stay(record)
                titles_by_reason[reason] += [f"service {name}" for name in record.orphan_services]
            sentences = []
            for reason, titles in titles_by_reason.items():
                sentences.append(f"the repository no longer has {listed(titles)}; {reason}")
            record.message = "; ".join(sentences)[:_MAX_MESSAGE_LENGTH]

    async def _remove(self, orphan: SyncObject) -> str | None:
        """Remove what the rules allow. Return why something stays, or None if the orphan can be forgotten."""
        is_deployed_again = identity(orphan) in self._deployed
        if is_deployed_again:
            return None
        try:
            if syncs.is_stack(orphan):
                return await self._remove_stack(orphan)
            return await self._remove_object(orphan)
        except H9sError as error:
            return error.message

    async def _remove_object(self, orphan: SyncObject) -> str | None:
        (obj,) = await read_entries(self._client, [orphan])
        if isinstance(obj, H9sError):
            raise obj
        if obj is None:
            return None
        # One that was not applied is somebody else's, and only has the same name.
        if not was_applied(obj, DEFAULT_MANAGER):
            return None
        if reason := await self._data.obstacle([obj]) or self._why_off() or self._why_maybe_moved(orphan):
            return reason
        await self._client.commit([operations.delete(obj, propagation_policy="Background")])
        self._state.note_pruned(syncs.title(orphan, with_namespace=True))
        return None

    async def _remove_stack(self, orphan: SyncObject) -> str | None:
        stack = stack_named_by(orphan)
        members = await read_members(self._client, stack)
        removable = [each for each in members if not isinstance(each, PersistentVolumeClaim)]
        # Its printed manifests may have taken the place of its Compose file.
        if any(identity(entry_of(each)) in self._deployed for each in removable):
            return None
        if removable:
            reason = (
                self._why_off()
                or self._why_maybe_moved(orphan)
                or await self._why_somebody_elses(orphan, members)
                or await self._data.obstacle(removable)
            )
            if reason:
                return reason
            await self._delete_stack(orphan)
        if len(removable) < len(members):
            return f"only its volumes are left, which `howbectl stack rm --volumes {stack.arguments}` deletes"
        return None

    async def _delete_stack(self, orphan: SyncObject) -> None:
        title = syncs.title(orphan, with_namespace=True)
        reporter = CollectingReporter()
        await remove_stack_in_batches(
            self._client, stack_named_by(orphan), reporter, volumes=False, custom_kinds=(), is_pruning=True
        )
        self._state.note_pruned(title)
        # The folder's record may end with the stack, so these go to the sync's own warnings.
        for warning in reporter.warnings:
            self._state.warn(f"pruning {title}: {warning}")

    def _why_off(self) -> str:
        """Apply rule 1."""
        if not self._state.spec.prune or self._state.spec.plan_only:
            return "pruning is off"
        if not self._state.prunes:
            return "pruning has stopped"
        return ""

    def _why_maybe_moved(self, orphan: SyncObject) -> str:
        """Apply rule 2."""
        if path := self._wanted_by_failed.get((orphan.kind, orphan.name)):
            return f"it may have moved to {path}"
        for due in self._state.due:
            if syncs.is_stack(orphan) and stack_named_by(orphan) in due.possible_originals:
                return f"it may have moved to {due.path}"
        for due in self._state.due:
            if due.content is None and not due.record.HasField("stack"):
                return f"it may have moved to {due.path}, which cannot be read"
        return ""

    async def _why_somebody_elses(self, orphan: SyncObject, members: Sequence[ApiObject]) -> str:
        """Apply rule 3."""
        stack = stack_named_by(orphan)
        advice = f"so only `howbectl stack rm {stack.arguments}` removes it"
        history = await _read_history(self._client, stack)
        if rollback := rollback_since(history, orphan.revision):
            return f"{describe_rollback(rollback)} since then, {advice}"

        origins = [each.metadata.annotations.get(syncs.ORIGIN, "") for each in members]
        is_from_sync = any(origin.startswith(f"{self._state.name}@") for origin in origins)
        if not is_from_sync or _was_brought_back(history, since=orphan.revision):
            return f"somebody else has deployed or deleted its services since then, {advice}"
        return ""

    async def _why_services_stay(self, record: SyncFolder) -> str:
        if reason := self._why_off():
            return reason
        history = await _read_history(self._client, stack_named_by(record.stack))
        obstacle = await _obstacle_to_services(self._data, record, history)
        return obstacle or f"{_NEXT_DEPLOY} revert a manual change"


def _was_brought_back(history: StackHistory, *, since: int) -> bool:
    """Return whether `stack redeploy --force` may have brought the stack back after it was pruned.

    Its objects do not show that, because they get the sync's annotation again. But pruning makes no revision,
    so the redeploy after it records a gap.
    """
    return any(revision.action == REDEPLOY and revision.gap for revision in revisions_since(history, since))


async def _read_history(client: Client, stack: Stack) -> StackHistory:
    return (await read_histories(client, [stack]))[stack]


async def _obstacle_to_services(data: OwnedData, record: SyncFolder, history: StackHistory) -> str:
    """Return the data or the rollback for which the folder's orphan services stay, or ""."""
    stack = stack_named_by(record.stack)
    if obstacle := await data.obstacle_to_services(stack, lambda name: name in record.orphan_services):
        return obstacle
    if rollback_since(history, record.stack.revision):
        return f"{_NEXT_DEPLOY} undo a rollback"
    return ""


async def _is_unchanged(client: Client, record: SyncFolder, history: StackHistory) -> bool:
    """Return whether it is certain that nobody has changed the folder's objects by hand."""
    objects = await read_entries(client, record.objects)
    if any(isinstance(each, H9sError) for each in objects):
        return False
    return not await changed_by_hand(client, record, objects, history)
