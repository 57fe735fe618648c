"""Prepares the checkpoint of an update: creates its SnapshotGroup, and waits until the volumes are staged.

An update that cannot have its checkpoint goes on with a warning, unless the file needs it. It does so with
`require`, and with `on_failure: rollback-with-data`. A rollback is never refused for its checkpoint, because
it may be the way out of an outage.
"""

from __future__ import annotations

from contextlib import AsyncExitStack
from typing import TYPE_CHECKING

from h9s._pb.apps_pb2 import DaemonSet
from h9s._pb.batch_pb2 import Job
from h9s._pb.snapshot_groups_pb2 import SnapshotGroup, UpdateCheckpoint
from h9s._pb.stack_history_pb2 import UpdatePolicy
from h9s.api.stacks.stack_history import ROLL_BACK
from h9s.api.stacks.stack_labels import STACK_LABEL
from h9s.api.stacks.stack_names import object_name
from h9s.api.stacks.updates import CHECKPOINT
from h9s.api.volumes import snapshot_groups, snapshots
from h9s.api.volumes.snapshot_groups import INCLUDE, LEFT_OUT, REQUIRE, STAGED
from h9s.api.workloads import pods
from h9s.client.objects.following import follow
from h9s.client.reporter import Reporter
from h9s.client.retry import is_retriable
from h9s.concurrency.time_limit import time_limit
from h9s.diagnosis.verdict import listed
from h9s.errors import H9sError
from h9s.stacks.deploying.existing import read_claims
from h9s.stacks.members import service_of
from h9s.stacks.updating.data_rollback import read_other_users
from h9s.stacks.updating.paused import deleted_unless_resumed
from h9s.stacks.updating.refusals import UpdateRefusedError, UpdateTimeoutError
from h9s.stacks.updating.update import Update
from h9s.stacks.updating.written_data import Choice, choose, written_data

if TYPE_CHECKING:
    from h9s.client.client import Client

#: The controller begins a group at once, or after waiting two minutes for another one.
_START_SECONDS = 150.0
_KEYS = "x-h9s-update.checkpoint"


async def prepare_checkpoint(
    client: Client,
    update: Update,
    reporter: Reporter,
    cleanup: AsyncExitStack,
    *,
    revision: int,
    failed: SnapshotGroup | None = None,
    timeout: float = 0.0,
) -> SnapshotGroup | None:
    """Return the paused group, or None if the update gets none. Raises UpdateRefusedError.

    `cleanup` deletes the group unless it has been resumed by then. `revision` is the one that the update
    makes, or 0. `failed` is the checkpoint of an earlier update, which has therefore not begun, and begins
    with this one. A `timeout` of 0 means no limit.
    """
    policy = _policy_for(update)
    if policy.no_checkpoint:
        return None
    claims = await read_claims(client, update.stack)
    choice = choose(written_data([*update.members, *update.members_after], claims), policy)
    if choice.missing:
        raise _refusal(update, f"{choice.missing[0]}. To do without it, list it under `{_KEYS}.exclude`")
    for each in choice.left_out:
        reporter.warn(f"the update's checkpoint leaves out {each}")
    if not choice.claims:
        if policy.rolls_back_data:
            reporter.warn("rollback-with-data has no effect on this update, because there is no data to save")
        return None

    wanted = _new_group(update, choice, policy, revision, failed, client.rng.randbytes(2).hex())
    is_needed = policy.rolls_back_data or any(each.policy == REQUIRE for each in choice.claims)
    try:
        group = await _staged(client, wanted, reporter, cleanup, timeout)
    except (H9sError, TimeoutError) as error:
        if isinstance(error, H9sError) and is_retriable(error):
            raise
        cause = error.message if isinstance(error, H9sError) else "its volumes were not copied in time"
        if is_needed:
            kind = UpdateTimeoutError if isinstance(error, TimeoutError) else UpdateRefusedError
            raise _refusal(update, cause, kind) from error
        reporter.warn(f"this update has no checkpoint: {cause}")
        return None
    if group.status.phase == snapshots.FAILED:
        advice = f". To decide on it, list it under `{_KEYS}.include` or `exclude`"
        is_large = any(each.state == LEFT_OUT for each in snapshot_groups.lacks(group))
        raise _refusal(update, group.status.message + (advice if is_large else ""))
    _report(group, reporter)
    if policy.rolls_back_data:
        await _warn_of_obstacles(client, update, group, reporter)
    return group


def _policy_for(update: Update) -> UpdatePolicy:
    if update.action != ROLL_BACK:
        return update.policy
    volumes = {name: INCLUDE if each == REQUIRE else each for name, each in update.policy.volumes.items()}
    return UpdatePolicy(no_checkpoint=update.policy.no_checkpoint, volumes=volumes)


def _refusal(
    update: Update, cause: str, kind: type[UpdateRefusedError] = UpdateRefusedError
) -> UpdateRefusedError:
    return kind(update.stack, CHECKPOINT, f"it needs a checkpoint, and cannot have one: {cause}")


def _new_group(
    update: Update,
    choice: Choice,
    policy: UpdatePolicy,
    revision: int,
    failed: SnapshotGroup | None,
    token: str,
) -> SnapshotGroup:
    stack = update.stack
    earlier = UpdateCheckpoint() if failed is None else failed.spec.checkpoint
    revision = revision or earlier.revision
    group = SnapshotGroup()
    group.metadata.namespace = stack.namespace
    group.metadata.name = f"{object_name(stack.name)}-{revision}-{token}"
    group.metadata.labels[STACK_LABEL] = stack.name
    group.spec.paused = True
    group.spec.claims.extend(choice.claims)
    group.spec.left_out.extend([*choice.left_out, *choice.excluded])
    checkpoint = group.spec.checkpoint
    checkpoint.stack, checkpoint.revision = stack.name, revision
    checkpoint.services.extend(sorted({*map(service_of, update.renewed), *earlier.services}))
    if failed is not None:
        checkpoint.first_name = earlier.first_name or failed.metadata.name
    checkpoint.rolls_back_data = policy.rolls_back_data
    checkpoint.irreversible = earlier.irreversible or _why_irreversible(update)
    return group


async def _staged(
    client: Client, wanted: SnapshotGroup, reporter: Reporter, cleanup: AsyncExitStack, timeout: float
) -> SnapshotGroup:
    """Create the group, and return it when it is staged or has failed. Raises H9sError, TimeoutError."""
    group = await client.create(wanted)
    await cleanup.enter_async_context(deleted_unless_resumed(client, group))
    reporter.tell(f"Copying {listed([each.name for each in wanted.spec.claims])} for a checkpoint.")
    async with time_limit(timeout or None):
        async with time_limit(_START_SECONDS):
            group = await follow(client, group, lambda each: each.status.phase != snapshots.PENDING)
        return await follow(client, group, lambda each: each.status.phase in (STAGED, snapshots.FAILED))


def _report(group: SnapshotGroup, reporter: Reporter) -> None:
    for volume in group.status.volumes:
        if snapshot_groups.has_dropped_out(volume):
            advice = f"; `{_KEYS}.include` saves it anyway" if volume.state == LEFT_OUT else ""
            reporter.warn(
                f"the update's checkpoint leaves out volume {volume.claim_name}: {volume.message}{advice}"
            )


def _why_irreversible(update: Update) -> str:
    """Return why the cluster could not bring back the old version by itself, or "". It keeps the earlier
    templates only of Deployments."""
    running = {service_of(pod) for pod in update.pods if pods.is_active(pod)}
    for workload in update.renewed:
        service = service_of(workload)
        if isinstance(workload, DaemonSet):
            return f"the update replaces the global service {service}"
        if isinstance(workload, Job) and service in running:
            return f"the update replaces service {service}, which still runs and is never restarted"
    return ""


async def _warn_of_obstacles(
    client: Client, update: Update, group: SnapshotGroup, reporter: Reporter
) -> None:
    """Say now if the data would not go back by itself after a failure."""
    users, _ = await read_other_users(client, update.stack, [each.name for each in group.spec.claims])
    if reasons := list(filter(None, [group.spec.checkpoint.irreversible, *users])):
        reporter.warn(f"if this update fails, its data does not go back by itself: {listed(reasons)}")
