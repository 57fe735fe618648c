"""The data's part of `stack rollback --with-data`: says what would happen, and has the new volumes filled."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from contextlib import AsyncExitStack
from dataclasses import dataclass
from typing import TYPE_CHECKING

from h9s._pb.apps_pb2 import DaemonSet, Deployment, StatefulSet
from h9s._pb.batch_pb2 import CronJob, Job
from h9s._pb.core_pb2 import Pod
from h9s._pb.networking_pb2 import Ingress
from h9s._pb.snapshot_groups_pb2 import GroupRestore, GroupVolume, SnapshotGroup
from h9s._pb.volumes_pb2 import PersistentVolumeClaim
from h9s.api.kinds import ApiObject
from h9s.api.managed_fields.steps import Action
from h9s.api.stacks.data_users import other_users
from h9s.api.stacks.stack_labels import STACK_LABEL
from h9s.api.stacks.updates import RESTORE
from h9s.api.volumes import host_folders, snapshot_groups, snapshots
from h9s.api.volumes.snapshot_groups import UNPACKED
from h9s.client.objects.following import follow
from h9s.client.objects.served_objects import list_if_visible
from h9s.client.reporter import Reporter
from h9s.concurrency.bounded import gather_bounded
from h9s.concurrency.time_limit import time_limit
from h9s.diagnosis.verdict import listed
from h9s.errors import CommandError, ForbiddenError, RefusedError
from h9s.stacks.deploying.existing import read_claims
from h9s.stacks.members import WORKLOAD_KINDS, Stack, read_members, service_of, stack_of
from h9s.stacks.updating.paused import deleted_unless_resumed
from h9s.stacks.updating.refusals import UpdateRefusedError, UpdateTimeoutError
from h9s.stacks.updating.update import Update
from h9s.stacks.updating.written_data import written_data

if TYPE_CHECKING:
    from h9s.client.client import Client

_USER_KINDS: tuple[type[ApiObject], ...] = (Deployment, StatefulSet, DaemonSet, Job, CronJob, Pod, Ingress)


@dataclass(frozen=True)
class DataRollback:
    """What the restore of a checkpoint would do."""

    checkpoint: SnapshotGroup
    #: The volumes that go back.
    restored: Sequence[GroupVolume]
    #: What does not go back, each with the reason.
    staying: Sequence[str]
    #: Who else uses the data, each with how.
    other_users: Sequence[str]
    #: False if the user may not look into other namespaces, so that there may be more.
    knows_all_users: bool


async def plan_data_rollback(client: Client, stack: Stack, checkpoint_name: str) -> DataRollback:
    """Return what restoring a checkpoint would do. Raises RefusedError if it cannot be restored."""
    groups = await client.list(SnapshotGroup, stack.namespace, label_selector=stack.selector)
    group = snapshot_groups.find_checkpoint(groups.items, checkpoint_name)
    if group is None:
        raise RefusedError(
            f"checkpoint {checkpoint_name} has expired or was deleted: `howbectl stack checkpoints"
            f" {stack.arguments}` lists the others, and `howbectl backup restore` brings back older data"
        )
    if not group.status.HasField("taken_time"):
        cause = group.status.message or "its update has not begun"
        raise RefusedError(f"checkpoint {checkpoint_name} was not taken: {cause}")
    claims = await read_claims(client, stack)
    restored, staying = sort_out(group, claims)
    if not restored:
        raise RefusedError(f"checkpoint {checkpoint_name} has no volume that can go back: {listed(staying)}")
    named = {each.name for each in group.spec.claims}
    for data in written_data(await read_members(client, stack, WORKLOAD_KINDS), claims):
        is_explained = any(each.startswith(f"{data}:") for each in group.spec.left_out)
        if data.claim not in named and not is_explained:
            staying.append(f"{data}: the stack did not use it yet")
    users, knows_all = await read_other_users(client, stack, [each.claim_name for each in restored])
    return DataRollback(group, restored, staying, users, knows_all)


def sort_out(
    group: SnapshotGroup, claims: Mapping[str, PersistentVolumeClaim]
) -> tuple[list[GroupVolume], list[str]]:
    """Return the group's volumes that go back, and what does not."""
    restored, staying = [], list(snapshot_groups.omissions(group))
    for volume in snapshot_groups.remaining(group):
        claim = claims.get(volume.claim_name)
        if claim is not None and host_folders.is_tie(claim):
            staying.append(
                f"host folder {host_folders.folder_of(claim)}: h9s never replaces a folder of a machine. Its"
                f" files are in snapshot/{volume.snapshot_name}, for `howbectl volume copy`"
            )
        else:
            restored.append(volume)
    return restored, staying


async def read_other_users(client: Client, stack: Stack, claims: Collection[str]) -> tuple[list[str], bool]:
    """Return who else uses these claims of the stack, and whether the user could look everywhere."""
    objects: list[ApiObject] = []
    knows_all = True

    async def read(cls: type[ApiObject]) -> None:
        nonlocal knows_all
        for namespace in ("", stack.namespace):
            try:
                objects.extend((await client.list(cls, namespace)).items)
                return
            except ForbiddenError:
                knows_all = False

    await gather_bounded(map(read, _USER_KINDS))
    return other_users(stack.namespace, stack.name, claims, objects), knows_all


async def prepare_restore(
    client: Client,
    update: Update,
    rollback: DataRollback,
    reporter: Reporter,
    cleanup: AsyncExitStack,
    *,
    timeout: float = 0.0,
) -> GroupRestore:
    """Return the paused restore when its new volumes are filled. Raises UpdateRefusedError.

    `cleanup` deletes the restore unless it has been resumed by then. A `timeout` of 0 means no limit.
    """
    stack, names = update.stack, [each.claim_name for each in rollback.restored]
    await _require_stoppable_pods(client, update, names)
    wanted = GroupRestore()
    wanted.metadata.namespace = stack.namespace
    wanted.metadata.generate_name = f"{rollback.checkpoint.metadata.name}-restore-"
    wanted.metadata.labels[STACK_LABEL] = stack.name
    wanted.spec.group_name, wanted.spec.stack = rollback.checkpoint.metadata.name, stack.name
    wanted.spec.paused = True
    restore = await client.create(wanted)
    await cleanup.enter_async_context(deleted_unless_resumed(client, restore))
    reporter.tell(f"Unpacking {listed(names)} into new volumes, while the stack keeps running.")
    try:
        async with time_limit(timeout or None):
            restore = await follow(
                client, restore, lambda it: it.status.phase in (UNPACKED, snapshots.FAILED)
            )
    except TimeoutError:
        cause = f"its data cannot be restored: it was not unpacked within {timeout:.0f} seconds"
        raise UpdateTimeoutError(stack, RESTORE, cause) from None
    if restore.status.phase == snapshots.FAILED:
        raise _refusal(stack, restore.status.message)
    for claim in restore.status.claims:
        if claim.warning:
            reporter.warn(claim.warning)
    return restore


async def _require_stoppable_pods(client: Client, update: Update, names: Sequence[str]) -> None:
    """Refuse now what would make the restore fail once the stack is stopped."""
    pruned = [step.message for step in update.steps if step.action is Action.PRUNE]
    ending = {service_of(each) for each in (*update.renewed, *pruned) if isinstance(each, Job)}
    users = await list_if_visible(client, Pod, update.stack.namespace)
    staying = [pod for pod in users if stack_of(pod) != update.stack.name or service_of(pod) not in ending]
    if obstacle := snapshot_groups.why_not_stoppable(staying, names):
        advice = "wait until it has ended, or stop its service with `howbectl stack stop`"
        raise _refusal(update.stack, f"{obstacle}: {advice}")


def _refusal(stack: Stack, cause: str) -> UpdateRefusedError:
    return UpdateRefusedError(stack, RESTORE, f"its data cannot be restored: {cause}")


async def wait_for_restore(client: Client, restore: GroupRestore) -> GroupRestore:
    """Wait until a restore has replaced its volumes, and return it. Raises CommandError if it has failed."""
    ended = await follow(client, restore, snapshots.is_over)
    if ended.status.phase == snapshots.FAILED:
        raise CommandError(f"no volume was replaced, because the restore has failed: {ended.status.message}")
    return ended
