"""`howbectl volume snapshot --all` and `volume restore --all`: several volumes at one instant."""

from __future__ import annotations

from contextlib import suppress
from typing import TYPE_CHECKING

import click

from h9s._pb.snapshot_groups_pb2 import GroupRestore, SnapshotGroup
from h9s._pb.volumes_pb2 import PersistentVolumeClaim
from h9s.api.stacks.stack_volumes import IS_COPY
from h9s.api.volumes import host_folders, snapshot_groups, snapshots, storage
from h9s.api.volumes.snapshot_groups import KEPT_FOR, MAX_CLAIMS, REQUIRE
from h9s.cli.commands.volume.snapshot_requests import going_on
from h9s.cli.errors import print_warning
from h9s.cli.stacks.checkpoints import print_kept_claims
from h9s.client.objects.following import follow
from h9s.client.objects.served_objects import get_object
from h9s.errors import AlreadyExistsError, CommandError, NotFoundError
from h9s.presentation.snapshot_groups import archive_size, time_of
from h9s.stacks.updating.data_rollback import sort_out, wait_for_restore
from h9s.syntax.control_characters import printable

if TYPE_CHECKING:
    from h9s.client.client import Client


async def take_group(client: Client, namespace: str, name: str, selector: str, node: str) -> None:
    """Take the namespace's volumes at one instant, and say what was taken. Raises CommandError unless all
    that can have snapshots were taken."""
    wanted = SnapshotGroup()
    wanted.metadata.namespace, wanted.metadata.name, wanted.spec.node_name = namespace, name, node
    for claim in (await client.list(PersistentVolumeClaim, namespace, label_selector=selector)).items:
        if IS_COPY in claim.metadata.annotations or KEPT_FOR in claim.metadata.labels:
            # Neither has data that changes.
            continue
        if reason := _why_left_out(claim):
            wanted.spec.left_out.append(f"volume {claim.metadata.name}: {reason}")
            print_warning(printable(f"the snapshot leaves out {wanted.spec.left_out[-1]}"))
        else:
            wanted.spec.claims.add(name=claim.metadata.name, policy=REQUIRE)
    if not wanted.spec.claims:
        matching = f" that matches {selector}" if selector else ""
        raise CommandError(f"namespace {namespace} has no volume{matching} to take a snapshot of")
    if len(wanted.spec.claims) > MAX_CLAIMS:
        raise CommandError(f"one snapshot has at most {MAX_CLAIMS} volumes: choose some with --selector")
    try:
        created = await client.create(wanted)
    except AlreadyExistsError as error:
        raise CommandError(f"snapshot group {name!r} exists already") from error
    with going_on(created):
        group = await follow(client, created, snapshots.is_over)
    if group.status.phase == snapshots.FAILED:
        with suppress(NotFoundError):
            await client.delete(SnapshotGroup, name, namespace, uid=group.metadata.uid)
        raise CommandError(printable(group.status.message))
    for fault in snapshot_groups.faults(group):
        print_warning(printable(fault))
    volumes = ", ".join(each.claim_name for each in snapshot_groups.remaining(group))
    click.echo(f"snapshotgroup/{name} taken: {archive_size(snapshot_groups.size_of(group))} of {volumes}")


def _why_left_out(claim: PersistentVolumeClaim) -> str:
    if not claim.spec.volume_name or claim.metadata.HasField("deletion_timestamp"):
        return "it has no volume"
    if storage.class_of(claim) == "" and not host_folders.folder_of(claim):
        return "h9s did not create its volume"
    return ""


async def restore_group(client: Client, namespace: str, name: str) -> None:
    """Give the claims of a group their content back, all together. Raises CommandError if none has
    changed."""
    group = await get_object(client, SnapshotGroup, name, namespace)
    claims = {
        each.metadata.name: each for each in (await client.list(PersistentVolumeClaim, namespace)).items
    }
    for each in sort_out(group, claims)[1]:
        print_warning(printable(f"this does not go back: {each}"))
    wanted = GroupRestore()
    wanted.metadata.namespace, wanted.metadata.generate_name = namespace, "restore-"
    wanted.spec.group_name = name
    created = await client.create(wanted)
    with going_on(created):
        done = await wait_for_restore(client, created)
    for claim in done.status.claims:
        click.echo(f"persistentvolumeclaim/{claim.name} restored to {time_of(group) or name}")
        if claim.warning:
            print_warning(printable(claim.warning))
    print_kept_claims(done)
