"""`howbectl volume`: snapshots, restores and copies of volumes, and their files.

`push` and `pull` transfer the files themselves. All other changes only write an object, and the cluster does
the work even if howbectl exits.
"""

from __future__ import annotations

import time
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING

import click

from h9s._pb import meta_pb2
from h9s._pb.core_pb2 import Pod, PodSpec
from h9s._pb.snapshots_pb2 import ClaimRestore, ClaimRestoreSpec, ClaimSnapshot, ClaimSnapshotSpec
from h9s._pb.volumes_pb2 import PersistentVolumeClaim
from h9s.api.backups import restored_data
from h9s.api.stacks import stack_volumes
from h9s.api.volumes import host_folders, replication, snapshots
from h9s.api.workloads import pods
from h9s.cli.commands import delete, get
from h9s.cli.commands.volume.snapshot_requests import carry_out
from h9s.cli.completion import complete_nodes
from h9s.cli.errors import print_warning
from h9s.cli.options import group, pass_session, timeout_option
from h9s.cli.session import Session
from h9s.client.objects.served_objects import get_object, list_if_visible
from h9s.clock import now_timestamp
from h9s.errors import CommandError, ForbiddenError, NotFoundError, UsageError
from h9s.presentation.columns.snapshots import size_of
from h9s.syntax.control_characters import printable
from h9s.syntax.suggestions import suggestion

if TYPE_CHECKING:
    from h9s.client.client import Client

_RESOURCE, _GROUPS = "claimsnapshots.h9s.io", "snapshotgroups.h9s.io"
_GROUP = "snapshotgroup/"
#: How much of a claim's name goes into a snapshot's default name. The rest is room for the timestamp.
_LONGEST_PREFIX = 200


@group("volume")
def volume_command() -> None:
    """Manage volumes: list, snapshot, restore, copy and move them, and transfer their files.

    You refer to a volume by the name of its claim.
    """


@volume_command.command("snapshot")
@click.argument("claim", required=False)
@click.argument("name", required=False)
@click.option(
    "--node", default="", shell_complete=complete_nodes, help="Also store the snapshot on this node."
)
@click.option("--all", "every", is_flag=True, help="Take all volumes of the namespace at one instant.")
@click.option("-l", "--selector", default="", help="With --all, take only the claims with these labels.")
@pass_session
def take(
    session: Session, claim: str | None, name: str | None, node: str, every: bool, selector: str
) -> None:
    """Take a snapshot of a volume. Its pods are paused meanwhile.

    The default NAME is the name of the claim followed by the current time in UTC. Without --node, the
    snapshot is stored only on the volume's node, and is lost if that machine is lost.

    With --all, there is no CLAIM. The result is a group of snapshots, for `howbectl volume restore --all`.

    \b
    howbectl volume snapshot notes-data monday
    howbectl volume snapshot --all -n wiki before-upgrade
    """
    stamp = time.strftime("%Y%m%d-%H%M%S", time.gmtime(session.now))
    if every:
        from h9s.cli.commands.volume.groups import take_group

        if name:
            raise click.UsageError("--all takes no claim: give only the name of the snapshot")
        session.run(
            lambda client: take_group(client, session.namespace, claim or f"all-{stamp}", selector, node)
        )
        return
    if not claim or selector:
        raise click.UsageError("name a claim, or use --all")
    claim = _claim_name(claim)
    name = name or f"{claim[:_LONGEST_PREFIX]}-{stamp}"
    request = ClaimSnapshot(
        metadata=meta_pb2.ObjectMeta(name=name, namespace=session.namespace),
        spec=ClaimSnapshotSpec(claim_name=claim, node_name=node),
    )
    taken = session.run(lambda client: carry_out(client, request))
    click.echo(
        f"snapshot/{name} taken: {size_of(taken)} on {' and '.join(snapshots.nodes_of(taken))}, "
        f"frozen for {taken.status.frozen_milliseconds / 1000:.2f}s"
    )


@volume_command.command("restore")
@click.argument("snapshot")
@click.argument("claim", required=False)
@click.option("--node", default="", shell_complete=complete_nodes, help="Move the claim to this node.")
@click.option("--all", "every", is_flag=True, help="Restore all volumes of a `volume snapshot --all`.")
@pass_session
def restore(session: Session, snapshot: str, claim: str | None, node: str, every: bool) -> None:
    """Restore a volume from a snapshot. This replaces its content and restarts its pods.

    By default, CLAIM is the claim that the snapshot was taken of. It is created if it does not exist. If the
    volume's machine is lost, use --node: the claim gets a new volume on that node, and its pods are deleted.

    With --all, SNAPSHOT is a group of snapshots. Its volumes go back all together, or none does. What they
    had is kept in new claims, until you delete those.
    """
    if every:
        from h9s.cli.commands.volume.groups import restore_group

        if claim or node:
            raise click.UsageError("--all restores each volume where it is: leave out CLAIM and --node")
        session.run(lambda client: restore_group(client, session.namespace, snapshot.removeprefix(_GROUP)))
        return
    snapshot = snapshot.removeprefix("snapshot/")

    async def work(client: Client) -> ClaimRestore:
        destination = claim or await _claim_of(client, snapshot, session.namespace)
        spec = ClaimRestoreSpec(snapshot_name=snapshot, claim_name=_claim_name(destination), node_name=node)
        try:
            active_pods = filter(pods.is_active, (await client.list(Pod, session.namespace)).items)
        except ForbiddenError:
            print_warning(
                "you may not list pods, so other data that they use is not named; it stays as it is"
            )
        else:
            # Warn of the other data that the claim's pods use. It may not match the restored data.
            if kept := restored_data.beside(active_pods, [restored_data.claim_place(spec.claim_name)]):
                print_warning(printable(restored_data.mixture(kept)))
        return await carry_out(client, _restore_request(session, spec))

    done = session.run(work)
    _warn_of(done)
    click.echo(f"persistentvolumeclaim/{done.spec.claim_name} restored on {done.status.node_name}")


async def _claim_of(client: Client, snapshot: str, namespace: str) -> str:
    """Return the claim that a snapshot was taken of. Raises CommandError if a group has that name instead."""
    try:
        return (await get_object(client, ClaimSnapshot, snapshot, namespace)).spec.claim_name
    except NotFoundError:
        from h9s._pb.snapshot_groups_pb2 import SnapshotGroup

        if any(
            each.metadata.name == snapshot for each in await list_if_visible(client, SnapshotGroup, namespace)
        ):
            raise CommandError(f"{snapshot} is a group of snapshots: add --all to restore it") from None
        raise


@volume_command.command("copy")
@click.argument("source")
@click.argument("new_claim")
@click.option("--node", default="", shell_complete=complete_nodes, help="Create the new volume on this node.")
@pass_session
def copy(session: Session, source: str, new_claim: str, node: str) -> None:
    """Create a new claim with a copy of a volume or a snapshot.

    SOURCE is the name of a claim, or snapshot/NAME. The pods of a source claim are paused while it is read.
    """
    spec = ClaimRestoreSpec(claim_name=_claim_name(new_claim), create_only=True, node_name=node)
    if source.startswith("snapshot/"):
        spec.snapshot_name = source.removeprefix("snapshot/")
    else:
        spec.source_claim_name = _claim_name(source)
    done = session.run(lambda client: carry_out(client, _restore_request(session, spec)))
    _warn_of(done)
    click.echo(f"persistentvolumeclaim/{spec.claim_name} created on {done.status.node_name}")


_timeout_option = timeout_option(300.0, "How long to wait for a node. The default is 5m.")
_quiet_option = click.option("-q", "--quiet", is_flag=True, help="Do not show progress.")
_yes_option = click.option("--yes", is_flag=True, help="Do not ask for confirmation.")


@volume_command.command("move")
@click.argument("claim")
@click.option("--class", "storage_class", default="", help="The new storage class, such as replicated.")
@click.option("--pool", default="", help="The new pool, or `default` for the disk of h9s' own data.")
@click.option(
    "--node", default="", shell_complete=complete_nodes, help="The new node. The pods move there too."
)
@click.option(
    "--hide-from",
    metavar="STACK,...",
    multiple=True,
    help="Adopt a host folder although these stacks mount a folder above it. They keep seeing its old files.",
)
@click.option(
    "--without-backups", is_flag=True, help="Allow --hide-from although h9s will not back the volume up."
)
@click.option("--dry-run", is_flag=True, help="Only show the warnings about the move.")
@_yes_option
@_quiet_option
@pass_session
def move_claim(
    session: Session,
    claim: str,
    storage_class: str,
    pool: str,
    node: str,
    hide_from: tuple[str, ...],
    without_backups: bool,
    dry_run: bool,
    yes: bool,
    quiet: bool,
) -> None:
    """Move a volume to another storage class, pool or node. Its pods stop while the files are copied.

    You do not need to change any manifests. If the move fails or you press Ctrl-C, the pods continue with
    the old volume.

    A replicated volume is copied while its pods run. If --node has neither of its copies, only one copy is
    current in that time. The command says so first, and on a terminal it asks for confirmation.

    CLAIM can also be a host folder that a stack mounts, such as /srv/app. The stack then gets a volume with
    a copy of the files, and the folder is left unchanged.

    If another stack mounts a folder above it, such as /srv, name that stack in --hide-from. It no longer
    sees changes of the files, so a backup job in it goes stale. h9s' own backups take over, which needs a
    backup target with a schedule, or else --without-backups.
    """
    from h9s.api.stacks.entry_points import split_list
    from h9s.cli.commands.volume.move import move_volume

    if not (storage_class or pool or node):
        raise click.UsageError("name at least one of --class, --node and --pool")
    stacks = split_list(",".join(hide_from))
    if without_backups and not stacks:
        raise click.UsageError("--without-backups needs --hide-from")
    spec = ClaimRestoreSpec(
        claim_name=_claim_name(claim),
        move=True,
        node_name=node,
        storage_class_name=storage_class,
        pool=pool,
        hide_from=stacks,
        without_backups=without_backups,
    )
    move_volume(session, spec, quiet=quiet, yes=yes, dry_run=dry_run)


@volume_command.command("push")
@click.argument("claim")
@click.argument("folder", type=click.Path(exists=True, resolve_path=True, path_type=Path))
@click.option(
    "--node",
    default="",
    shell_complete=complete_nodes,
    help="If the claim is new, create its volume on this node.",
)
@click.option("--replace", is_flag=True, help="Replace the whole content, and delete all other files.")
@_timeout_option
@_quiet_option
@pass_session
def push(
    session: Session, claim: str, folder: Path, node: str, replace: bool, timeout: float, quiet: bool
) -> None:
    """Copy a local folder into a volume. Its pods stop during the copy.

    Owners and permissions are preserved. Files with the same names are replaced. Other files are kept, and
    the command lists them. For a database, add --replace: it swaps the whole content in one step, which
    needs room for both the old and the new files.

    If the claim does not exist, it is created, and a stack with a volume of that name uses it. This is how
    you migrate existing data to h9s. If the claim holds a single file, FOLDER is that file.
    """
    from h9s.cli.reporter import TerminalReporter
    from h9s.stacks.deploying.volumes import on_node
    from h9s.transfers.transfer import Transfer

    name = _claim_name(claim)
    namespace = session.namespace
    is_file = folder.is_file()

    async def work(client: Client) -> None:
        claims = {
            each.metadata.name: each for each in (await client.list(PersistentVolumeClaim, namespace)).items
        }
        placement = on_node(node) if node else PodSpec()
        # Such a claim has no files of its own. It only stands for a folder of a machine.
        if name in claims and host_folders.is_tie(claims[name]):
            path = host_folders.folder_of(claims[name])
            raise CommandError(
                f"claim {name} is the folder {path} of its machine: copy the files there, or adopt it"
                " first with `howbectl volume move`"
            )
        if name in claims and is_file != (stack_volumes.IS_FILE in claims[name].metadata.annotations):
            raise CommandError(f"claim {name} holds a {'folder' if is_file else 'single file'}")
        if name not in claims:
            annotations = {stack_volumes.CONTENT: stack_volumes.PENDING, replication.AUTO_GROW: "true"}
            annotations |= {stack_volumes.IS_FILE: "true"} if is_file else {}
            metadata = meta_pb2.ObjectMeta(name=name, namespace=namespace, annotations=annotations)
            await client.create(stack_volumes.new_claim(metadata))
            click.echo(f"persistentvolumeclaim/{name} created{suggestion(name, claims)}")
            # Put the claim beside one that was pushed before, since a service may need both.
            pushed = [n for n, each in claims.items() if stack_volumes.CONTENT in each.metadata.annotations]
            if pushed and not node:
                placement.volumes.add().persistent_volume_claim.claim_name = pushed[0]
        transfer = Transfer(client, namespace, name, timeout, TerminalReporter(quiet), placement)
        await transfer.push(folder, replace=replace)

    session.run(work)


@volume_command.command("pull")
@click.argument("claim")
@click.argument("folder", type=click.Path(resolve_path=True, path_type=Path))
@click.option(
    "--overwrite",
    is_flag=True,
    help="Allow a FOLDER that is not empty, and replace files with the same names.",
)
@_timeout_option
@_quiet_option
@pass_session
def pull(session: Session, claim: str, folder: Path, overwrite: bool, timeout: float, quiet: bool) -> None:
    """Copy the content of a volume into a local folder. Its pods keep running.

    Owners are preserved if you run the command as root.
    """
    from h9s.cli.reporter import TerminalReporter
    from h9s.compose.files import is_empty
    from h9s.transfers.transfer import Transfer

    name, namespace = _claim_name(claim), session.namespace
    if not (overwrite or is_empty(folder)):
        raise CommandError(f"{folder} is not empty: add --overwrite to replace files of the same names")

    async def work(client: Client) -> None:
        stored_claim = await get_object(client, PersistentVolumeClaim, name, namespace)
        running = (
            each for each in (await client.list(Pod, namespace)).items if each.status.phase == "Running"
        )
        if using_pods := [each.metadata.name for each in running if name in stack_volumes.used_claims(each)]:
            advice = "for the files of a database, pull a `howbectl volume copy`"
            print_warning(f"{', '.join(using_pods)} may change files while they are read: {advice}")
        transfer = Transfer(client, namespace, name, timeout, TerminalReporter(quiet))
        await transfer.pull(folder, is_file=stack_volumes.IS_FILE in stored_claim.metadata.annotations)

    session.run(work)


@volume_command.command("ls")
@click.option("-A", "--all-namespaces", is_flag=True, help="List the volumes of all namespaces.")
@click.option(
    "-o",
    "--output",
    help="`wide` adds status messages. The other formats of `howbectl get` list only snapshots.",
)
@click.pass_context
def list_all(ctx: click.Context, all_namespaces: bool, output: str | None) -> None:
    """List volumes with their copies, followed by snapshots and their groups."""
    from h9s.cli.commands.volume import views

    has_groups = False
    if output in (None, "wide"):
        session = ctx.ensure_object(Session)
        seen = session.run(
            lambda client: views.read_storage(client, "" if all_namespaces else session.namespace)
        )
        for plural in sorted({"persistentvolumeclaims", "claimsnapshots"}.intersection(seen.forbidden)):
            print_warning(f"{plural} are left out: you may not list them")
        has_groups = bool(seen.groups)
        if seen.claims:
            table = views.table(seen, session.now, namespaces=all_namespaces, wide=bool(output))
            click.echo(table, nl=bool(seen.snapshots or has_groups))
            if not (seen.snapshots or has_groups):
                return
    # `howbectl get` prints the snapshots, or says that there are none.
    options = [*(["-A"] if all_namespaces else []), *(["-o", output] if output else [])]
    _invoke(ctx, get.get_command, [_RESOURCE, *options])
    if has_groups:
        click.echo()
        _invoke(ctx, get.get_command, [_GROUPS, *options])


@volume_command.command("describe")
@click.argument("claim")
@pass_session
def describe(session: Session, claim: str) -> None:
    """Show a volume's status, copies and snapshots."""
    from h9s.cli.commands.volume import views

    async def work(client: Client) -> str:
        found = await get_object(client, PersistentVolumeClaim, _claim_name(claim), session.namespace)
        return views.description(await views.read_storage(client, session.namespace), found, session.now)

    click.echo(session.run(work))


@volume_command.command("promote")
@click.argument("claim", required=False)
@click.option(
    "--lost-node",
    default="",
    shell_complete=complete_nodes,
    help="Instead of CLAIM, promote all volumes that wait for this node, in all namespaces.",
)
@click.option(
    "--node",
    default="",
    shell_complete=complete_nodes,
    help="The node whose copy to use, if several are ready.",
)
@_yes_option
@_timeout_option
@pass_session
def promote(
    session: Session, claim: str | None, lost_node: str, node: str, yes: bool, timeout: float
) -> None:
    """Start an unavailable replicated volume from a copy that may lack recent writes.

    Use this when the machine with the current copy is permanently lost. The command shows which data you
    would lose, and asks for confirmation.
    """
    from h9s.cli.commands.volume import replication_changes, replication_commit

    if bool(claim) == bool(lost_node) or (lost_node and node):
        raise click.UsageError("name a claim, or give --lost-node without --node")
    if not claim:
        replication_commit.promote_all(session, lost_node, yes=yes, timeout=timeout)
        return
    claim = _claim_name(claim)
    make_change = partial(replication_changes.promotion, node=node, now=now_timestamp(session.clock))
    # The last argument is the question that the user must confirm. With "", nothing is asked.
    promoted = replication_commit.change(session, claim, make_change, "" if yes else "Promote it?")
    replication_commit.wait_until_mounted(session, promoted, timeout)
    click.echo(f"persistentvolumeclaim/{claim} promoted on {promoted.status.primary}")


@volume_command.command("compare")
@click.argument("claim")
@timeout_option(0.0, "How long to wait for the result. By default, there is no limit.")
@pass_session
def compare(session: Session, claim: str, timeout: float) -> None:
    """Compare the two copies of a replicated volume. Its pods keep running.

    The exit code is 1 if the copies differ. `howbectl volume ls` shows the progress.
    """
    from h9s.cli.commands.volume import replication_changes, replication_commit, views

    claim = _claim_name(claim)
    asked = replication_commit.change(session, claim, replication_changes.comparison)
    result = replication_commit.wait_until_compared(session, asked, timeout).status.comparison
    if result.differing_bytes:
        command = f"howbectl volume discard -n {session.namespace} {claim} --node NODE"
        raise CommandError(f"{views.outcome(result)}: find the bad disk, then run `{command}`")
    click.echo(f"persistentvolumeclaim/{claim} compared: {views.outcome(result)}")


@volume_command.command("discard")
@click.argument("claim")
@click.option("--node", required=True, shell_complete=complete_nodes, help="The node that has the bad copy.")
@_yes_option
@pass_session
def discard(session: Session, claim: str, node: str, yes: bool) -> None:
    """Discard one of two copies that differ. A new copy is made from the other one."""
    from h9s.cli.commands.volume import replication_changes, replication_commit

    claim = _claim_name(claim)
    make_change = partial(replication_changes.discarding, node=node, now=now_timestamp(session.clock))
    replication_commit.change(session, claim, make_change, "" if yes else "Discard it?")
    click.echo(f"persistentvolumeclaim/{claim}: the copy on {node} is discarded")


@volume_command.command("rm")
@click.argument("names", metavar="SNAPSHOT...", nargs=-1, required=True)
@click.pass_context
def remove(ctx: click.Context, names: tuple[str, ...]) -> None:
    """Delete snapshots, groups of snapshots, or checkpoints. A node that is offline frees the space when it
    returns.

    If a snapshot and a group have the same name, write snapshotgroup/NAME for the group.
    """
    from h9s.cli.commands.volume import views

    session = ctx.ensure_object(Session)
    seen = session.run(lambda client: views.read_snapshots(client, session.namespace))
    only_groups = {it.metadata.name for it in seen.groups} - {it.metadata.name for it in seen.snapshots}
    references = []
    for name in names:
        if name.startswith(_GROUP) or name in only_groups:
            references.append(f"{_GROUPS}/{name.removeprefix(_GROUP)}")
        else:
            references.append(f"{_RESOURCE}/{name.removeprefix('snapshot/')}")
    try:
        _invoke(ctx, delete.delete_command, references)
    except (click.exceptions.Exit, UsageError):
        known = {it.metadata.name for it in seen.snapshots} | only_groups
        _warn_of_claims(session, [name for name in names if name not in known])
        raise


def _warn_of_claims(session: Session, names: list[str]) -> None:
    """Say which of these names are claims, because `docker volume rm` takes those."""
    claims = session.run(lambda client: list_if_visible(client, PersistentVolumeClaim, session.namespace))
    for name in sorted({it.metadata.name for it in claims} & set(map(_claim_name, names))):
        delete_claim = f"howbectl delete pvc {name} -n {session.namespace}"
        print_warning(f"{name} is a claim, not a snapshot: `{delete_claim}` deletes it, with its data")


def _invoke(ctx: click.Context, command: click.Command, arguments: list[str]) -> None:
    """Run another command of howbectl with these arguments, in the same session."""
    with command.make_context(command.name, arguments, parent=ctx) as inner:
        command.invoke(inner)


def _claim_name(text: str) -> str:
    kind, slash, name = text.partition("/")
    return name if slash and kind in ("pvc", "claim", "persistentvolumeclaim") else text


def _warn_of(done: ClaimRestore) -> None:
    if done.status.message:
        print_warning(printable(done.status.message))


def _restore_request(session: Session, spec: ClaimRestoreSpec) -> ClaimRestore:
    metadata = meta_pb2.ObjectMeta(generate_name="restore-", namespace=session.namespace)
    return ClaimRestore(metadata=metadata, spec=spec)
