"""`howbectl cluster`: status, state-snapshot and certificate; `members.py` has the changes of members."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Sequence
from contextlib import aclosing
from pathlib import Path
from typing import TYPE_CHECKING

import click

from h9s._pb import cluster_pb2, coordination_pb2, core_pb2, services_pb2
from h9s._pb.cluster_backups_pb2 import BackupTarget
from h9s.api.cluster.gateways import API_NAMESPACE, API_SERVICE, gateways_in
from h9s.api.network.services import SERVICE_NAME_LABEL
from h9s.cli.cluster_status import (
    Component,
    component_rows,
    components_of,
    disk_warnings,
    format_size,
    format_status,
    usage_rows,
)
from h9s.cli.commands.cluster import members, reboot, settings
from h9s.cli.options import command, group, output_option, pass_session
from h9s.cli.printers.tables import align
from h9s.cli.session import Session
from h9s.client.cluster.cluster_view import ClusterView
from h9s.concurrency.time_limit import time_limit
from h9s.errors import CommandError, ForbiddenError, H9sError
from h9s.files.durable import replacing
from h9s.files.state_snapshot import MAGIC, StateSnapshotCheck, StateSnapshotSummary, encode_frame
from h9s.presentation import backup_status
from h9s.syntax.control_characters import printable

if TYPE_CHECKING:
    from h9s.client.client import Client


#: How long one replica may take to answer, in seconds.
_REPLICA_TIMEOUT = 0.8
#: How long the list of the other components may take, in seconds.
_COMPONENTS_TIMEOUT = 3.0


@group("cluster")
def cluster_command() -> None:
    """Manage the cluster's settings and control plane, save state snapshots, and reboot machines."""


cluster_command.add(settings.settings_command)
cluster_command.add(reboot.reboot_command)
cluster_command.add(members.add_command)
cluster_command.add(members.promote_command)
cluster_command.add(members.remove_command)
cluster_command.add(members.transfer_leader_command)


@cluster_command.command("status")
@output_option("wide", "yaml", "json")
@pass_session
def _status(session: Session, output: str | None) -> None:
    """Show the status of each control plane replica. Fails if no leader has a majority.

    Also shows the age of backups and the status of the other components. In a large cluster, only unhealthy
    components are listed. LAG is the number of log entries that a replica is behind. With -o wide, it shows
    all components, the usage of all limited resources, and when each certificate expires.
    """

    from h9s.client.access.certificate_expiry import Certificates, read_certificates

    async def work(
        client: Client,
    ) -> tuple[ClusterView, list[Component], Certificates | None, list[BackupTarget] | None]:
        view = await read_cluster_view(
            client, tuple(dict.fromkeys((*session.config.servers, *client.servers)))
        )
        answering = [address for address, answer in view.answers.items() if answer is not None]
        if not answering:
            return view, [], None, None
        certificates = await read_certificates(client, answering, timeout=_REPLICA_TIMEOUT)
        components, targets = await asyncio.gather(list_components(client), _list_backup_targets(client))
        # A replica that has started without the others may have no objects yet. So an empty list of targets
        # counts as unknown unless the cluster is healthy.
        return view, components, certificates, targets if targets or view.is_healthy else None

    view, components, certificates, targets = session.run(work)
    if not any(view.answers.values()):
        raise CommandError(f"no replica responds (tried {', '.join(view.answers)}); is the cluster running?")
    if output in ("yaml", "json"):
        backups = None if targets is None else [backup_status.document(one, session.now) for one in targets]
        click.echo(format_status(view, components, output, backups=backups), nl=False)
    else:
        click.echo(align(view.rows()), nl=False)
        rows = component_rows(components, everything=output == "wide")
        if len(rows) > 1:
            click.echo("\n" + align(rows), nl=False)
    if output == "wide":
        click.echo("\n" + align(usage_rows(view)), nl=False)
        if certificates is not None:
            click.echo("\n" + align(certificates.rows()), nl=False)
    for address in view.stale_addresses:
        if address in session.config.servers:
            click.echo(
                f"warning: your configuration has the address {address}, but no replica is there", err=True
            )
    for shortage in disk_warnings(view):
        click.echo(f"warning: {shortage}", err=True)
    if certificates is not None:
        for ending in certificates.warnings(session.now):
            click.echo(f"warning: {ending}", err=True)
        click.echo(certificates.summary(session.now), err=True)
    if targets is not None:
        click.echo("\n".join(map(printable, backup_status.lines(targets, session.now))), err=True)
    if not view.is_healthy:
        raise CommandError(view.summary())
    click.echo(view.summary(), err=True)


@cluster_command.command("renew-certificate")
@pass_session
def _renew_certificate(session: Session) -> None:
    """Renew the certificate in the current configuration. It must not have expired yet.

    Components renew their certificates automatically. An administrator's new certificate is valid for a year,
    and a user's for the same period as the old one.
    """
    from h9s.client.access.certificate_expiry import renew_admin_certificate

    # With contexts, this is the file of the cluster, not the one that lists the contexts.
    path = session.config.path or session.find_config()
    renewed = session.run(lambda client: renew_admin_certificate(client, path))
    click.echo(f"{path}: {renewed.holder} has a new certificate, which expires {renewed.expiry(session.now)}")


@command("state-snapshot")
@click.argument("file", type=click.Path(path_type=Path, dir_okay=False))
@click.option("--revision", type=click.IntRange(min=1), help="Save a past revision instead of the latest.")
@click.option(
    "--stale-ok", is_flag=True, help="Save the data of one replica, even if no majority can confirm it."
)
@pass_session
def _state_snapshot(session: Session, file: Path, revision: int | None, stale_ok: bool) -> None:
    """Save a state snapshot to FILE. It contains all objects, but no volumes or keys.

    The cluster keeps running meanwhile. To save volumes too, use `howbectl backup`.

    The file contains secrets. `howbe-apiserver restore` creates a new cluster from it.
    """

    async def work(client: Client) -> StateSnapshotSummary:
        async with aclosing(client.backup(revision=revision or 0, stale_ok=stale_ok)) as records:
            return await write_state_snapshot(records, file)

    summary = session.run(work)
    click.echo(
        f"{file}: revision {summary.header.revision} of cluster {summary.header.cluster_id}, "
        f"{summary.objects} objects, {format_size(summary.size_bytes)}"
    )


# `cluster backup` is an alias of `cluster state-snapshot`.
cluster_command.add(_state_snapshot, "backup")


async def read_cluster_view(client: Client, servers: Sequence[str]) -> ClusterView:
    """Ask all `servers` for their status at once. Then ask the members that the answers name and that are not
    among `servers`. The result has each replica once."""
    answers = await _read_statuses(client, servers)
    view = ClusterView(answers)
    unknown = [address for address in view.members if address not in answers]
    return ClusterView({**answers, **await _read_statuses(client, unknown)}).without_duplicates()


async def list_components(client: Client) -> list[Component]:
    """List all components except the apiservers, from any replica. Prints a warning and returns nothing if
    that fails: a replica that has just started without the others may have no objects yet."""
    try:
        async with time_limit(_COMPONENTS_TIMEOUT):
            nodes, leases, slices = await asyncio.gather(
                client.list(core_pb2.Node, stale_ok=True),
                client.list(coordination_pb2.Lease, "h9s-system", stale_ok=True),
                client.list(
                    services_pb2.EndpointSlice,
                    API_NAMESPACE,
                    label_selector=f"{SERVICE_NAME_LABEL}={API_SERVICE}",
                    stale_ok=True,
                ),
            )
    except (H9sError, TimeoutError) as error:
        why = error.message if isinstance(error, H9sError) else "no replica can list them now"
        click.echo(f"warning: the other components are not shown: {why}", err=True)
        return []
    return components_of(nodes.items, leases.items, gateways_in(slices.items), now=client.clock.wall())


async def _list_backup_targets(client: Client) -> list[BackupTarget] | None:
    """List the backup targets from any replica. Return None if they cannot be read."""
    try:
        async with time_limit(_COMPONENTS_TIMEOUT):
            return (await client.list(BackupTarget, stale_ok=True)).items
    except TimeoutError:
        why = "no replica can list them now"
    except H9sError as error:
        why = (
            "you are not allowed to list backuptargets"
            if isinstance(error, ForbiddenError)
            else error.message
        )
    click.echo(f"backups are not shown: {why}", err=True)
    return None


async def _read_statuses(
    client: Client, servers: Sequence[str]
) -> dict[str, cluster_pb2.ClusterStatusResponse | None]:
    async def ask(server: str) -> cluster_pb2.ClusterStatusResponse | None:
        try:
            return await client.cluster_status(server, timeout=_REPLICA_TIMEOUT)
        except H9sError:
            return None

    return dict(zip(servers, await asyncio.gather(*map(ask, servers)), strict=True))


async def write_state_snapshot(records: AsyncIterator[bytes], path: Path) -> StateSnapshotSummary:
    """Write the records to the file `path`, or replace it, safely even if the power fails.

    Raises what the records raise, DamagedError, and CommandError if the file cannot be written; `path` is
    then unchanged.
    """
    check = StateSnapshotCheck("what the replica sent")
    try:
        with replacing(path, sync="all", is_shared=True) as file:
            file.write(MAGIC)
            async for record in records:
                check.take(record)
                file.write(encode_frame(record))
            return check.finish()
    except OSError as error:
        raise CommandError(f"cannot write {path}: {error.strerror}") from error
