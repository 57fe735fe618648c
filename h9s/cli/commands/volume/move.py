"""`howbectl volume move`: requests the move, shows its steps, and cancels it on Ctrl-C."""

from __future__ import annotations

import sys
from contextlib import suppress
from typing import TYPE_CHECKING

import click

from h9s._pb.meta_pb2 import ObjectMeta
from h9s._pb.snapshots_pb2 import ClaimRestore, ClaimRestoreSpec
from h9s._pb.volumes_pb2 import PersistentVolumeClaim
from h9s.api.volumes import host_folders, snapshots
from h9s.cli.commands.volume.snapshot_requests import wait_for_end
from h9s.cli.errors import confirm, print_warning
from h9s.cli.session import Session
from h9s.client import operations
from h9s.client.cluster.releases import require_upgraded_servers
from h9s.client.objects.served_objects import get_object
from h9s.errors import CommandError, NotFoundError
from h9s.syntax.control_characters import printable

if TYPE_CHECKING:
    from h9s.client.client import Client

_STEPS = {
    snapshots.MEASURING: "measuring its files",
    snapshots.PREPARING: "preparing the new volume",
    snapshots.STOPPING: "stopping its pods",
    snapshots.READING: "reading the old volume",
    snapshots.UNPACKING: "writing the new volume",
    snapshots.SWITCHING: "its pods move as soon as that node has a current copy",
}


def move_volume(session: Session, spec: ClaimRestoreSpec, *, quiet: bool, yes: bool, dry_run: bool) -> None:
    """Move a volume, and wait until it has moved. Raises CommandError.

    The cluster's warnings are shown first. On a terminal, the user then has to agree, unless `yes` is set.
    """
    # The user has named a host folder. Use the claim that stands for it.
    if spec.claim_name.startswith("/"):
        spec.claim_name = host_folders.claim_name(host_folders.plain(spec.claim_name))
    if spec.hide_from:
        session.run(lambda client: require_upgraded_servers(client, "--hide-from"))
    if spec.pool:
        session.run(lambda client: require_upgraded_servers(client, "--pool"))
    request = ClaimRestore(metadata=ObjectMeta(generate_name="move-", namespace=session.namespace), spec=spec)
    trial = session.run(lambda client: client.commit([operations.create(request)], dry_run=True))
    for each in trial.warnings:
        print_warning(each.message)
    if dry_run:
        # Without this, a mistyped name would look like a move without any risk.
        session.run(
            lambda client: get_object(client, PersistentVolumeClaim, spec.claim_name, session.namespace)
        )
        click.echo(
            f"persistentvolumeclaim/{spec.claim_name} was not moved (dry run: only its risks were checked)"
        )
        return
    asks = bool(trial.warnings) and not yes and sys.stdin.isatty()
    if asks and not confirm("Move it?"):
        raise CommandError("nothing was moved")

    def show(now: ClaimRestore) -> None:
        if not quiet and now.status.phase != request.status.phase and now.status.phase in _STEPS:
            click.echo(f"{spec.claim_name}: {_STEPS[now.status.phase]}", err=True)
        # Keep the last phase for the next call, and the generated name for a Ctrl-C.
        request.CopyFrom(now)

    async def move(client: Client) -> ClaimRestore:
        return await wait_for_end(client, await client.create(request), show)

    try:
        status = session.run(move).status
    except KeyboardInterrupt:
        if request.metadata.name:
            with suppress(NotFoundError):
                session.run(
                    lambda client: client.delete(ClaimRestore, request.metadata.name, session.namespace)
                )
            print_warning("the move is cancelled, unless it has just ended: see `howbectl volume ls`")
        raise
    if status.message:
        print_warning(printable(status.message))
    of_class = f", in class {spec.storage_class_name}" if spec.storage_class_name else ""
    in_pool = f", in pool {pool}" if (pool := status.pool or spec.pool) else ""
    click.echo(f"persistentvolumeclaim/{spec.claim_name} is on {status.node_name}{of_class}{in_pool}")
