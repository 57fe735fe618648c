"""What howbectl prints about a stack's checkpoints, and about a rollback with data."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING

import click

from h9s._pb.snapshot_groups_pb2 import GroupRestore, SnapshotGroup
from h9s._pb.volumes_pb2 import PersistentVolumeClaim
from h9s.api.volumes import snapshot_groups
from h9s.api.volumes.snapshot_groups import KEPT_FOR, KEPT_FROM
from h9s.cli.errors import print_warning
from h9s.cli.printers.tables import align
from h9s.diagnosis.verdict import listed
from h9s.presentation.columns.column import NONE, age
from h9s.presentation.snapshot_groups import archive_size, notes_on, outcome_of, state_of, time_of
from h9s.stacks.members import WORKLOAD_KINDS, Stack, no_such_stack, read_members
from h9s.stacks.updating.data_rollback import DataRollback
from h9s.syntax.control_characters import printable
from h9s.syntax.durations import human_duration

if TYPE_CHECKING:
    from h9s.client.client import Client


async def print_checkpoints(client: Client, stack: Stack, now: float) -> None:
    """Print the table of `stack checkpoints`, what each lacks, and the claims that keep replaced volumes."""
    groups = (await client.list(SnapshotGroup, stack.namespace, label_selector=stack.selector)).items
    checkpoints = [each for each in groups if snapshot_groups.is_checkpoint(each) and not each.spec.paused]
    checkpoints.sort(key=lambda it: (it.metadata.creation_timestamp.seconds, it.spec.checkpoint.revision))
    kept = await client.list(
        PersistentVolumeClaim, stack.namespace, label_selector=f"{KEPT_FOR}={stack.name}"
    )
    if checkpoints:
        click.echo(align(_rows(checkpoints, now)), nl=False)
    elif kept.items or await read_members(client, stack, (PersistentVolumeClaim, *WORKLOAD_KINDS)):
        _say(f"Stack {stack.name} has no checkpoints. It gets one when a service gets another image.")
    else:
        raise await no_such_stack(client, stack)
    for group in checkpoints:
        for note in notes_on(group):
            click.echo(printable(f"{group.metadata.name}: {note}"))
    for claim in kept.items:
        origin = claim.metadata.annotations.get(KEPT_FROM, "")
        click.echo(
            printable(
                f"Claim {claim.metadata.name} keeps what volume {origin} had when it was rolled back,"
                f" {age(claim.metadata.creation_timestamp, now)} ago, until you delete it."
            )
        )


def _rows(checkpoints: Sequence[SnapshotGroup], now: float) -> list[list[str]]:
    rows = [["NAME", "BEFORE REVISION", "AGE", "STATUS", "SIZE", "VOLUMES", "UPDATE"]]
    for group in checkpoints:
        size = snapshot_groups.size_of(group)
        rows.append(
            [
                group.metadata.name,
                str(group.spec.checkpoint.revision or NONE),
                age(group.metadata.creation_timestamp, now),
                state_of(group),
                archive_size(size) if size else NONE,
                ",".join(each.claim_name for each in snapshot_groups.remaining(group)) or NONE,
                outcome_of(group),
            ]
        )
    return rows


def print_data_rollback(rollback: DataRollback, now: float) -> None:
    """Say which volumes go back to which time, which do not, and who else uses them."""
    group = rollback.checkpoint
    ago = human_duration(max(now - group.status.taken_time.seconds, 0))
    _say(f"These volumes go back to {time_of(group)}, {ago} ago (checkpoint {group.metadata.name}):")
    for volume in rollback.restored:
        _say(
            f"  {volume.claim_name}" + (f" ({archive_size(volume.size_bytes)})" if volume.size_bytes else "")
        )
    if rollback.staying:
        _say("These do not go back:")
        for each in rollback.staying:
            _say(f"  {each}")
    for user in rollback.other_users:
        print_warning(printable(f"the data also goes back for others: {user}"))
    if not rollback.knows_all_users:
        print_warning("you may not list the workloads of other namespaces, which may use this data too")
    _say("All services stop meanwhile. What was written since is kept in new claims, until you delete them.")


def print_kept_claims(restore: GroupRestore) -> None:
    """Name the claims that keep the volumes which a restore has replaced."""
    if kept := [each.kept_name for each in restore.status.claims if each.kept_name]:
        command = f"howbectl delete pvc -n {restore.metadata.namespace} {' '.join(kept)}"
        _say(
            f"The replaced data is in {listed(kept, len(kept))}. When you no longer need it, run `{command}`."
        )


def _say(text: str) -> None:
    click.echo(printable(text), err=True)
