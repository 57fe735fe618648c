"""Restores a namespace, or a part or a copy of one, as a whole.

The invariant: the present program never runs on the restored data, nor the restored program on the present
data. So no claim gets another volume, and no object is replaced, before all data has arrived and all objects
have passed a dry run. The order follows from that:

1. Download the data into new volumes, while the application still runs. This takes longest, and is the most
   likely step to fail. Then load the images and fill the empty folders, whose claims follow their files.
2. Stop the pods of the claims that are replaced.
3. Check again what may have changed during the download. A failure up to here has replaced nothing, but the
   images and the files of folders stay.
4. Bind the claims that have no volume yet (`create_only`). If a StatefulSet were written first, it would
   create such a claim itself, with an empty volume.
5. Write the objects.
6. Bind the claims that are replaced. Only then can their pods start, and so they start with the restored
   spec.
"""

from __future__ import annotations

import copy
from collections.abc import Iterator, Sequence
from functools import partial

from h9s._pb.api_pb2 import Operation
from h9s._pb.cluster_backups_pb2 import BackupRestoreSpec
from h9s._pb.core_pb2 import Node
from h9s._pb.meta_pb2 import OwnerReference
from h9s.api.backups import backups
from h9s.api.details import Details, Fault
from h9s.api.kinds import ApiObject
from h9s.api.objects import kind_of_any
from h9s.backups import records, restore_reads
from h9s.backups.inventory import node_problem
from h9s.backups.restore_parts import PartWriter
from h9s.backups.restore_plan.plan import RestorePlan
from h9s.backups.restore_status import RestoreStatus
from h9s.client import operations
from h9s.client.client import Client
from h9s.client.objects.updates import read_merge_write
from h9s.errors import RefusedError

#: The limits of one commit. A transaction has room for twice as much.
_COMMIT_OBJECTS = 200
_COMMIT_BYTES = 700_000
#: Admission checks other objects against objects of these kinds.
_PREREQUISITES = ("CustomResourceDefinition", "ServiceAccount", "PriorityClass", "RuntimeClass")


async def check_namespace_plan(client: Client, spec: BackupRestoreSpec, plan: RestorePlan) -> None:
    """Raise H9sError unless the plan is complete, replaces only what it may, and passes a dry run."""
    if plan.missing:
        raise RefusedError("; ".join(records.at_most(plan.missing, 3)))
    if plan.replaced and spec.existing != backups.REPLACE:
        cause = f"it would replace {', '.join(records.at_most(plan.replaced, 3))}"
        # The web page of 0.4.0 looks for this advice.
        advice = (
            "Choose whether to replace what exists (--replace), keep it (--keep-existing), or restore a copy "
            "(--as NAMESPACE)"
        )
        raise Details(Fault.WOULD_REPLACE, text=cause).attach_to(RefusedError(f"{cause}. {advice}"))
    await _try_writes(client, plan, [] if plan.namespace is None else [operations.create(plan.namespace)])


class NamespaceRestore:
    """The execution of a plan for a namespace. The first failure ends it."""

    def __init__(self, client: Client, status: RestoreStatus, parts: PartWriter, plan: RestorePlan) -> None:
        self._client, self._status, self._parts, self._plan = client, status, parts, plan
        self._spec = status.restore.spec
        deliveries = [each for group in plan.groups for each in group]
        #: The deliveries into new volumes, and those into folders that exist: host paths and NFS exports.
        self._into_volumes = [each for each in deliveries if each.claim_restore]
        self._into_folders = [each for each in deliveries if not each.claim_restore]
        self._claim_restores = [each.claim_restore for each in deliveries if each.claim_restore]

    async def run(self, chosen: Sequence[ApiObject]) -> None:
        """Take the steps that the module lists. `chosen` has the saved objects that the plan was made for."""
        has_changed_before = self._status.restore.status.has_changed
        if self._plan.namespace is not None:
            await self._client.create(self._plan.namespace)

        # If an earlier attempt has already let pods stop, it had finished all downloads.
        if not any(each.status.backup.may_stop for each in self._claim_restores):
            await self._download()
        await self._parts.stop_pods(self._claim_restores)
        await self._check_again(has_changed_before=has_changed_before)

        await self._status.note(has_changed=True)
        await self._parts.bind([each for each in self._claim_restores if each.spec.create_only])
        for commit in _commits(self._plan.writes):
            await self._client.commit(commit)
        await self._parts.bind([each for each in self._claim_restores if not each.spec.create_only])

        for problem in await self._volumes_on_lost_nodes():
            self._status.warn(problem)
        await self._restore_owners(chosen)

    async def _download(self) -> None:
        """Download all parts. Folders come last, because their files cannot be taken back."""
        await self._parts.deliver_all(self._into_volumes)
        for digest, images in self._plan.images.items():
            await self._parts.load_images(digest, images)
        await self._parts.deliver_all(self._into_folders)

    async def _check_again(self, *, has_changed_before: bool) -> None:
        """Raise H9sError if a node was lost during the download, or others have written objects."""
        # A sound volume must not be replaced by one on a lost node. But if an earlier attempt has already
        # changed something, finish the restore rather than leave it half done.
        if not has_changed_before and (problems := await self._volumes_on_lost_nodes()):
            raise RefusedError(problems[0])
        if self._plan.helm_records:
            current = await restore_reads.helm_records(self._client, self._spec.namespace)
            self._plan.require_no_new_revision(current)
        await _try_writes(self._client, self._plan, [])

    async def _volumes_on_lost_nodes(self) -> list[str]:
        """Return a sentence for each new volume whose node cannot serve it now."""
        nodes = await restore_reads.by_name(self._client, Node)
        return [
            f"the new volume of {backups.part_name(each.part)} cannot be used: {problem}"
            for each in self._into_volumes
            if (problem := node_problem(nodes.get(each.node), each.node))
        ]

    async def _restore_owners(self, chosen: Sequence[ApiObject]) -> None:
        """Give the restored objects their owners again. This comes last, because the owners have new uids."""
        saved_by_uid = {each.metadata.uid: each for each in chosen}
        for saved in chosen:
            references = [each for each in saved.metadata.owner_references if each.uid in saved_by_uid]
            if not references:
                continue
            owners = []
            for reference in references:
                owner = await self._current(saved_by_uid[reference.uid])
                if owner is not None:
                    renewed = copy.deepcopy(reference)
                    renewed.uid = owner.metadata.uid
                    owners.append(renewed)
            read = partial(self._current, saved)
            write = partial(self._set_owners, owners)
            await read_merge_write(self._client, read, write)

    async def _current(self, saved: ApiObject) -> ApiObject | None:
        return await restore_reads.current_object(self._client, self._spec, saved)

    async def _set_owners(self, owners: Sequence[OwnerReference], current: ApiObject | None) -> None:
        """Give the object these owners, unless it is gone or has any already."""
        if current is not None and not current.metadata.owner_references:
            current.metadata.owner_references.extend(owners)
            await self._client.commit([operations.update_owners(current)])


async def _try_writes(client: Client, plan: RestorePlan, first: Sequence[Operation]) -> None:
    """Try all the plan's writes in dry runs, each after the operations `first`.

    A dry run stores nothing, so each one repeats the earlier writes that admission looks at.
    """
    prerequisites = list(first)
    claims = [[operations.create(claim)] for claim in plan.new_claims]
    for commit in _commits([*claims, *plan.writes]):
        await client.commit([*prerequisites, *commit], dry_run=True)
        prerequisites += filter(_is_prerequisite, commit)


def _is_prerequisite(operation: Operation) -> bool:
    return operation.HasField("object") and kind_of_any(operation.object).built_in_name in _PREREQUISITES


def _commits(writes: Sequence[Sequence[Operation]]) -> Iterator[list[Operation]]:
    """Yield the writes in as few transactions as can hold them, usually one. No object's writes are split."""
    commit: list[Operation] = []
    size = 0
    for write in writes:
        more = sum(each.ByteSize() for each in write)
        if commit and (len(commit) >= _COMMIT_OBJECTS or size + more > _COMMIT_BYTES):
            yield commit
            commit, size = [], 0
        commit += write
        size += more
    if commit:
        yield commit
