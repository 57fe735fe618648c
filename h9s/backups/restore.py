"""Carries out a BackupRestore: plans it, checks the plan, and hands it to the restore of its scope.

The invariant: a restore destroys only what its status has listed. A person can read that list before
confirming, and `h9s.api.backups.restore_steps` has its rules.

An attempt keeps nothing in memory that the next one needs. After a confirmation or a failover, the restore is
planned again from the cluster as it is then, and finds its earlier ClaimRestores by their names. An attempt
goes through these steps, of which only the last changes anything but the status:

1. Plan (`restore_plan`), from the backup and from what `restore_reads` finds in the cluster.
2. Check the plan. A restore that is not confirmed ends here.
3. Compare the plan with the one that was shown, and store it.
4. Restore a namespace (`restore_namespace`), or all that a cluster has lost (`restore_cluster`).
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Mapping, Sequence
from contextlib import suppress

from h9s._pb.cluster_backups_pb2 import BackupRestore, ClusterBackup
from h9s._pb.config_pb2 import ConfigMap, Secret
from h9s._pb.core_pb2 import Namespace, Pod
from h9s._pb.images_pb2 import LoadedImage
from h9s._pb.services_pb2 import Service
from h9s._pb.volumes_pb2 import PersistentVolumeClaim
from h9s.api.backups import backups, restore_steps
from h9s.api.details import NO_DETAILS, Details
from h9s.api.kinds import ApiObject
from h9s.backups import objects, records, restore_reads
from h9s.backups.restore_cluster import ClusterRestore
from h9s.backups.restore_namespace import NamespaceRestore, check_namespace_plan
from h9s.backups.restore_parts import PartWriter
from h9s.backups.restore_plan.plan import RestorePlan
from h9s.backups.restore_status import RestoreStatus
from h9s.backups.state import SavedState
from h9s.backups.target import Target
from h9s.client import operations
from h9s.client.client import Client
from h9s.errors import H9sError, NotFoundError, RefusedError, TimeoutExpiredError

logger = logging.getLogger(__name__)

#: How long a restore waits for as many nodes as its spec asks for.
_NODES_SECONDS = 600.0
_POLL_SECONDS = 1.0


class Restoration:
    """One attempt to carry out a BackupRestore. `targets` has the cluster's backup targets by name."""

    def __init__(self, client: Client, restore: BackupRestore, targets: Mapping[str, Target]) -> None:
        self._client, self._name, self._targets = client, restore.metadata.name, targets

    async def run(self) -> None:
        """Plan the restore, carry it out if it is confirmed, and store the outcome in its status.

        Raises H9sError if the apiservers fail. The restore then needs another attempt.
        """
        restore = await self._client.get(BackupRestore, self._name)
        has_ended = restore.status.phase in (backups.SUCCEEDED, backups.FAILED)
        # A pending restore still needs its plan, even if it is not confirmed.
        awaits_confirmation = restore.status.phase != backups.PENDING and not restore.spec.confirmed
        if has_ended or awaits_confirmation:
            return
        status = RestoreStatus(self._client, restore)
        try:
            backup = await self._client.get(ClusterBackup, restore.spec.backup_name)
            target = self._targets.get(backup.spec.target_name)
            if target is None:
                raise RefusedError(f"there is no target {backup.spec.target_name!r}")
            # This cluster removes no backup from the target meanwhile.
            async with target.reading():
                await self._plan_and_act(status, target, backup)
            phase = backups.SUCCEEDED if restore.spec.confirmed else backups.PLANNED
            message, failure = "", NO_DETAILS
        except TimeoutExpiredError:
            # The apiservers are away. The restore goes on when they are back.
            raise
        except (H9sError, OSError) as error:
            # `has_changed` says that the restore has begun to change what the cluster had.
            if status.restore.status.has_changed:
                outcome = "Only a part was restored: run the restore again"
            else:
                outcome = "Nothing was restored"
            phase, message = backups.FAILED, f"{error}. {outcome}"
            failure = Details.of_error(error) if isinstance(error, H9sError) and error.fault else NO_DETAILS
            await self._take_back(status.restore)
        logger.info("restore %s: %s %s", self._name, phase, message)
        await status.note_with_steps(phase=phase, message=message, fault=failure.fault, cause=failure.text)

    async def _plan_and_act(self, status: RestoreStatus, target: Target, backup: ClusterBackup) -> None:
        client, spec = self._client, status.restore.spec

        # Plan.
        state = await target.state_of(backup)
        if spec.nodes and status.restore.status.phase != backups.RUNNING:
            await self._await_nodes(status)
        chosen = await _choose_objects(status, backup, state)
        present = await restore_reads.read_present(client, status.restore, chosen)
        plan = await asyncio.to_thread(RestorePlan, status.restore, backup, state, chosen, present)
        # The plan's steps go before those that `_choose_objects` has added.
        status.steps[:0] = plan.steps

        # Check the plan. It is refused if the status has no room to list all that it would destroy.
        restore_steps.require_room(status.steps)
        if spec.namespace:
            await check_namespace_plan(client, spec, plan)
        if not spec.confirmed:
            return

        # Compare it with the one that was shown, before it takes that one's place in the status. A restore
        # that was created as confirmed has no earlier plan on its first attempt.
        if status.restore.status.phase != backups.PENDING:
            restore_steps.require_shown(status.steps, status.restore.status)
        made_namespace = status.restore.status.made_namespace or plan.namespace is not None
        await status.note_with_steps(phase=backups.RUNNING, message="", made_namespace=made_namespace)

        # Restore.
        parts = PartWriter(client, status, target, backup)
        async with records.showing(client, status.restore, lambda: parts.progress(plan)):
            if spec.namespace:
                await NamespaceRestore(client, status, parts, plan).run(chosen)
            else:
                await ClusterRestore(client, status, parts, plan, state).run()

    async def _await_nodes(self, status: RestoreStatus) -> None:
        """Wait for as many nodes as the spec asks for, and after `_NODES_SECONDS` for any node.

        Otherwise the first machine of a new cluster would get all volumes.
        """
        clock, wanted = self._client.clock, status.restore.spec.nodes
        deadline = clock.monotonic() + _NODES_SECONDS
        while True:
            count = len(await restore_reads.usable_nodes(self._client))
            needed = wanted if clock.monotonic() < deadline else 1
            if count >= needed:
                return
            await status.note(
                message=f"{count} of {wanted} nodes are ready; it waits up to 10 minutes for the others. To "
                f"go on now, delete backuprestore/{self._name} and restore with --lost"
            )
            await asyncio.sleep(_POLL_SECONDS)

    async def _take_back(self, restore: BackupRestore) -> None:
        """Remove what a failed restore has prepared: its ClaimRestores, and a namespace that is still
        empty."""
        # When a ClaimRestore is deleted, its node removes the new volume, and pods may use the old one again.
        for claim_restore in (await restore_reads.claim_restores_of(self._client, restore)).values():
            await self._client.commit([operations.delete(claim_restore)])
        if not restore.status.made_namespace or restore.status.has_changed:
            return
        # Somebody may have begun to use the namespace during the download.
        name = restore.spec.copy_to or restore.spec.namespace
        if await self._is_unused(name):
            with suppress(NotFoundError):
                await self._client.delete(Namespace, name)

    async def _is_unused(self, namespace: str) -> bool:
        for kind in (Pod, PersistentVolumeClaim, Secret, Service):
            if (await self._client.list(kind, namespace)).items:
                return False
        # Every namespace gets one ConfigMap, with the cluster's certificate.
        return len((await self._client.list(ConfigMap, namespace)).items) <= 1


async def _choose_objects(
    status: RestoreStatus, backup: ClusterBackup, state: SavedState
) -> Sequence[ApiObject]:
    """Return the saved objects that the plan has to consider, and add steps for those that are left out."""
    spec = status.restore.spec
    if not spec.namespace:
        # A whole cluster has its objects already. Only the data of claims and images can be lost.
        return [*state.of(PersistentVolumeClaim), *state.of(LoadedImage)]
    saved = await asyncio.to_thread(list, state.objects("", spec.namespace))
    parts = {part.name for part in backup.status.parts if part.namespace == spec.namespace}
    return objects.select(saved, spec, status.steps, parts)
