"""`howbectl volume`: snapshots, restores and copies of volumes, and their files.

Each command but `push` and `pull` creates an object and waits for its end. The cluster does the work, also
if howbectl is gone.
"""

from __future__ import annotations

import time
from contextlib import aclosing, suppress
from pathlib import Path
from typing import TYPE_CHECKING

import click

from h9s._pb import meta_pb2
from h9s._pb.core_pb2 import Pod, PodSpec
from h9s._pb.snapshots_pb2 import ClaimRestore, ClaimRestoreSpec, ClaimSnapshot, ClaimSnapshotSpec
from h9s._pb.volumes_pb2 import PersistentVolumeClaim
from h9s.api import snapshots, storage
from h9s.api.kinds import is_unknown_kind
from h9s.cli.commands import delete, get
from h9s.cli.completion import complete_nodes
from h9s.cli.errors import CommandError, print_warning
from h9s.cli.options import group, pass_session, timeout_option
from h9s.cli.printers.tables import printable
from h9s.cli.session import Session
from h9s.client.served_objects import get_object
from h9s.conventions import stack_volumes
from h9s.errors import AlreadyExistsError, CompactedError, InvalidError, NotFoundError
from h9s.presentation.columns.snapshots import size_of
from h9s.syntax.suggestions import suggestion

if TYPE_CHECKING:
    from h9s.client.client import Client

_RESOURCE = "claimsnapshots.h9s.io"
#: Leaves room in a name for what is appended.
_LONGEST_PREFIX = 200


@group("volume")
def volume_command() -> None:
    """Save, restore and copy volumes, and move files in and out. A volume is named by its claim."""


@volume_command.command("snapshot")
@click.argument("claim")
@click.argument("name", required=False)
@click.option("--node", default="", shell_complete=complete_nodes, help="Keep the snapshot on this node too.")
@pass_session
def take(session: Session, claim: str, name: str | None, node: str) -> None:
    """Save the content of a claim's volume. Its pods are frozen meanwhile.

    The default NAME is the claim's with the time in UTC. Without --node, the snapshot is lost together with
    the volume's machine.
    """
    claim = _claim_name(claim)
    name = name or f"{claim[:_LONGEST_PREFIX]}-{time.strftime('%Y%m%d-%H%M%S', time.gmtime(session.now))}"
    order = ClaimSnapshot(
        metadata=meta_pb2.ObjectMeta(name=name, namespace=session.namespace),
        spec=ClaimSnapshotSpec(claim_name=claim, node_name=node),
    )
    taken = session.run(lambda client: _carry_out(client, order))
    click.echo(
        f"snapshot/{name} taken: {size_of(taken)} on {' and '.join(snapshots.nodes_of(taken))}, "
        f"frozen for {taken.status.frozen_milliseconds / 1000:.2f}s"
    )


@volume_command.command("restore")
@click.argument("snapshot")
@click.argument("claim", required=False)
@click.option("--node", default="", shell_complete=complete_nodes, help="Move the claim to this node.")
@pass_session
def restore(session: Session, snapshot: str, claim: str | None, node: str) -> None:
    """Replace the content of a claim's volume with a snapshot. Its pods stop, and start again.

    The default CLAIM is the one that the snapshot was taken of; it is created if it does not exist. With
    --node, the claim gets a new volume there and its pods are deleted: use that when its machine is lost.
    """
    snapshot = snapshot.removeprefix("snapshot/")

    async def work(client: Client) -> ClaimRestore:
        target = (
            claim or (await get_object(client, ClaimSnapshot, snapshot, session.namespace)).spec.claim_name
        )
        spec = ClaimRestoreSpec(snapshot_name=snapshot, claim_name=_claim_name(target), node_name=node)
        return await _carry_out(client, _restore_order(session, spec))

    done = session.run(work)
    click.echo(f"persistentvolumeclaim/{done.spec.claim_name} restored on {done.status.node_name}")


@volume_command.command("copy")
@click.argument("source")
@click.argument("new_claim")
@click.option("--node", default="", shell_complete=complete_nodes, help="The node of the new volume.")
@pass_session
def copy(session: Session, source: str, new_claim: str, node: str) -> None:
    """Make a new claim with the content of SOURCE: a claim, or snapshot/NAME.

    The pods of a source claim are frozen while it is read.
    """
    spec = ClaimRestoreSpec(claim_name=_claim_name(new_claim), create_only=True, node_name=node)
    if source.startswith("snapshot/"):
        spec.snapshot_name = source.removeprefix("snapshot/")
    else:
        spec.source_claim_name = _claim_name(source)
    done = session.run(lambda client: _carry_out(client, _restore_order(session, spec)))
    click.echo(f"persistentvolumeclaim/{spec.claim_name} created on {done.status.node_name}")


_timeout_option = timeout_option(300.0, "How long to wait for a node; default 5m.")
_quiet_option = click.option("-q", "--quiet", is_flag=True, help="Show no progress.")


@volume_command.command("push")
@click.argument("claim")
@click.argument("folder", type=click.Path(exists=True, resolve_path=True, path_type=Path))
@click.option("--node", default="", shell_complete=complete_nodes, help="The node of a new volume.")
@_timeout_option
@_quiet_option
@pass_session
def push(session: Session, claim: str, folder: Path, node: str, timeout: float, quiet: bool) -> None:
    """Copy the content of FOLDER into a claim, with owners and modes. Its pods stop meanwhile.

    Files of the same names are replaced, and others stay. A claim that does not exist is created, and a stack
    with a volume of that name takes it: that is how an installation moves to h9s. For the claim of a single
    file, FOLDER is that file.
    """
    from h9s.cli.resources.transfers import Transfer
    from h9s.cli.stacks.volumes import on_node

    name, namespace, is_file = _claim_name(claim), session.namespace, folder.is_file()

    async def work(client: Client) -> None:
        claims = {
            each.metadata.name: each for each in (await client.list(PersistentVolumeClaim, namespace)).items
        }
        placement = on_node(node) if node else PodSpec()
        if name in claims and is_file != (stack_volumes.IS_FILE in claims[name].metadata.annotations):
            raise CommandError(f"claim {name} holds a {'folder' if is_file else 'single file'}")
        if name not in claims:
            annotations = {stack_volumes.CONTENT: stack_volumes.PENDING}
            annotations |= {stack_volumes.IS_FILE: "true"} if is_file else {}
            metadata = meta_pb2.ObjectMeta(name=name, namespace=namespace, annotations=annotations)
            await client.create(stack_volumes.new_claim(metadata))
            click.echo(f"persistentvolumeclaim/{name} created{suggestion(name, claims)}")
            # Beside the one pushed before, since a service may need both.
            pushed = [n for n, each in claims.items() if stack_volumes.CONTENT in each.metadata.annotations]
            for other in () if node else pushed[:1]:
                placement.volumes.add().persistent_volume_claim.claim_name = other
        await Transfer(client, namespace, name, timeout, quiet, placement).push(folder)

    session.run(work)


@volume_command.command("pull")
@click.argument("claim")
@click.argument("folder", type=click.Path(resolve_path=True, path_type=Path))
@click.option("--overwrite", is_flag=True, help="Write into a FOLDER that has files, and replace those.")
@_timeout_option
@_quiet_option
@pass_session
def pull(session: Session, claim: str, folder: Path, overwrite: bool, timeout: float, quiet: bool) -> None:
    """Copy the content of a claim into FOLDER; as root, with its owners. Its pods go on."""
    from h9s.cli.resources.transfers import Transfer
    from h9s.compose.files import is_empty

    name, namespace = _claim_name(claim), session.namespace
    if not (overwrite or is_empty(folder)):
        raise CommandError(f"{folder} is not empty: add --overwrite to replace files of the same names")

    async def work(client: Client) -> None:
        found = await get_object(client, PersistentVolumeClaim, name, namespace)
        running = (
            each for each in (await client.list(Pod, namespace)).items if each.status.phase == "Running"
        )
        if users := [each.metadata.name for each in running if name in storage.claim_names(each)]:
            advice = "for the files of a database, pull a `howbectl volume copy`"
            print_warning(f"{', '.join(users)} may change files while they are read: {advice}")
        transfer = Transfer(client, namespace, name, timeout, quiet)
        await transfer.pull(folder, is_file=stack_volumes.IS_FILE in found.metadata.annotations)

    session.run(work)


@volume_command.command("ls")
@click.option("-A", "--all-namespaces", is_flag=True, help="Of all namespaces.")
@click.option("-o", "--output", help="As in `howbectl get`; wide shows why a snapshot has failed.")
@click.pass_context
def list_snapshots(ctx: click.Context, all_namespaces: bool, output: str | None) -> None:
    """List snapshots."""
    options = [*(["-A"] if all_namespaces else []), *(["-o", output] if output else [])]
    _invoke(ctx, get.get_command, [_RESOURCE, *options])


@volume_command.command("rm")
@click.argument("names", metavar="SNAPSHOT...", nargs=-1, required=True)
@click.pass_context
def remove(ctx: click.Context, names: tuple[str, ...]) -> None:
    """Delete snapshots. A node that is away frees its disk when it is back."""
    _invoke(ctx, delete.delete_command, [_RESOURCE, *(name.removeprefix("snapshot/") for name in names)])


def _invoke(ctx: click.Context, command: click.Command, arguments: list[str]) -> None:
    with command.make_context(command.name, arguments, parent=ctx) as inner:
        command.invoke(inner)


def _claim_name(text: str) -> str:
    kind, slash, name = text.partition("/")
    return name if slash and kind in ("pvc", "claim", "persistentvolumeclaim") else text


def _restore_order(session: Session, spec: ClaimRestoreSpec) -> ClaimRestore:
    metadata = meta_pb2.ObjectMeta(generate_name="restore-", namespace=session.namespace)
    return ClaimRestore(metadata=metadata, spec=spec)


async def _carry_out(client: Client, order: snapshots.S) -> snapshots.S:
    """Create the object and return it as it ends. Only a snapshot that is ready stays. Raises CommandError
    if it has failed."""
    try:
        created = await client.create(order)
    except AlreadyExistsError as error:
        raise CommandError(f"snapshot {order.metadata.name!r} exists already") from error
    except InvalidError as error:
        if is_unknown_kind(error):
            raise CommandError("the cluster runs a version of h9s without snapshots: upgrade it") from error
        raise
    ended = await _end_of(client, created)
    metadata = ended.metadata
    if ended.status.phase != snapshots.READY:
        with suppress(NotFoundError):
            await client.delete(type(ended), metadata.name, metadata.namespace, uid=metadata.uid)
    if ended.status.phase == snapshots.FAILED:
        raise CommandError(printable(ended.status.message))
    return ended


async def _end_of(client: Client, order: snapshots.S) -> snapshots.S:
    from h9s.client.results import EventType

    cls, name, namespace = type(order), order.metadata.name, order.metadata.namespace
    after = int(order.metadata.resource_version)
    while not snapshots.is_over(order):
        try:
            async with aclosing(client.watch(cls, namespace, name=name, after_revision=after)) as changes:
                async for batch in changes:
                    for event in batch.events:
                        if event.type is EventType.DELETED:
                            raise CommandError(f"{cls.__name__.lower()} {name!r} was deleted meanwhile")
                        if snapshots.is_over(event.object):
                            return event.object
        except CompactedError:
            listing = await client.list(cls, namespace, field_selector=f"metadata.name={name}")
            if not listing.items:
                raise CommandError(f"{cls.__name__.lower()} {name!r} was deleted meanwhile") from None
            order, after = listing.items[0], listing.revision
    return order
