"""`howbectl stack stop|start|restart|pull|rm`: the commands that change a deployed stack."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Coroutine, Sequence
from functools import partial
from typing import TYPE_CHECKING, Any, TypeVar

import click

from h9s._pb.volumes_pb2 import PersistentVolumeClaim
from h9s.api.stacks.stopped_services import is_stopped
from h9s.api.volumes import host_folders
from h9s.cli.commands.stack.arguments import (
    existing_stack,
    services_argument,
    stack_argument,
    waiting_options,
)
from h9s.cli.completion import complete_stacks
from h9s.cli.errors import print_warning
from h9s.cli.interruptions import if_interrupted
from h9s.cli.options import command, pass_session
from h9s.cli.printers.objects import print_reports
from h9s.cli.session import Session
from h9s.errors import CommandError
from h9s.programs.command_line import combined, goes_on_despite
from h9s.stacks.members import (
    Stack,
    no_such_stack,
    read_members,
)
from h9s.syntax.control_characters import printable

if TYPE_CHECKING:
    from h9s.client.client import Client

T = TypeVar("T")

_yes_option = click.option(
    "-y", "--yes", is_flag=True, help="Do not ask for confirmation, even if unnamed volumes would be deleted."
)
_control_options = combined(
    stack_argument,
    services_argument,
    waiting_options,
    pass_session,
)


@command("stop")
@_yes_option
@_control_options
def stop_command(session: Session, /, **options: Any) -> None:
    """Stop the services of a stack without removing them.

    Their pods are deleted, along with any files that are not in a volume. Named volumes, published ports and
    the number of replicas are kept. `howbectl stack start` or the next deploy starts the services again.

    A service stops after those that depend on it.
    """
    _control(session, "Stop", **options)


@command("start")
@_control_options
def start_command(session: Session, /, **options: Any) -> None:
    """Start stopped services, and wait until they are up.

    Each service gets the number of replicas that it had before. Stopped services that it depends on are
    started too.
    """
    _control(session, "Start", **options)


@command("restart")
@_yes_option
@_control_options
def restart_command(session: Session, /, **options: Any) -> None:
    """Replace the pods of a stack's services, and wait until they are up.

    The new pods run the same images as the old ones, and replace them as `deploy.update_config` says. Stopped
    services are started. Jobs do not run again.
    """
    _control(session, "Restart", **options)


@command("pull")
@_yes_option
@_control_options
def pull_command(session: Session, /, **options: Any) -> None:
    """Pull the images of a stack, and update the services that have a newer one.

    This is like `docker compose pull` followed by `docker compose up`, but needs no Compose file. A stopped
    service stays stopped, and gets the newest image when it starts. Jobs do not run again. You need the
    permission to create pods.
    """
    from h9s.cli.stacks.rehearsals import showing_last_lines

    with showing_last_lines():
        _control(session, "Pull", **options)


def _control(
    session: Session,
    action: str,
    *,
    name: str,
    services: Sequence[str],
    detach: bool,
    timeout: float,
    yes: bool = False,
) -> None:
    """Stop, start, restart or pull services. A dry run comes first, so that the user can be asked before
    unnamed volumes are lost."""
    from h9s.cli.reporter import TerminalReporter
    from h9s.cli.stacks.removal import wait_until_stopped
    from h9s.cli.stacks.waiting import wait_for_services
    from h9s.client.reporter import ReporterWithoutRepeats
    from h9s.diagnosis.workloads import rolled_back
    from h9s.stacks.controls import Control, control_services

    control = Control(action)
    # The dry run and the real run give the same warnings.
    reporter = ReporterWithoutRepeats(TerminalReporter())

    async def preview(client: Client) -> tuple[Stack, bool]:
        stack = await existing_stack(session, client, name)
        outcomes = await control_services(client, stack, control, services, reporter, dry_run=True)
        return stack, any(each.loses_unnamed_volumes for each in outcomes)

    async def work(stack: Stack, client: Client) -> None:
        outcomes = await control_services(client, stack, control, services, reporter)
        for each in outcomes:
            click.echo(printable(f"{each.service}: {each.result}"))
        # `changed` is the service's workload, if the command has written it.
        running = {it.service: it.changed for it in outcomes if it.changed and not is_stopped(it.changed)}
        if control is Control.STOP and not detach:
            await wait_until_stopped(client, stack, [each.service for each in outcomes], timeout=timeout)
        elif running and not detach:
            # Rollbacks that happened before this command must not count as its failure.
            earlier = [service for service, workload in running.items() if rolled_back(workload)]
            await wait_for_services(
                client,
                stack,
                list(running),
                timeout=timeout,
                has_changed=True,
                quiet=False,
                rolled_back=earlier,
            )

    _run_if_agreed(session, preview, work, yes=yes)


@command("rm")
@_yes_option
@click.argument("names", nargs=-1, required=True, metavar="STACK...", shell_complete=complete_stacks)
@click.option("-v", "--volumes", is_flag=True, help="Also delete the stack's volumes and their data.")
@waiting_options
@pass_session
def remove_command(
    session: Session, names: tuple[str, ...], volumes: bool, yes: bool, detach: bool, timeout: float
) -> None:
    """Remove stacks, and wait until their pods are gone.

    A service stops after those that depend on it. With --detach, all stop at once.

    Volumes are kept unless you add --volumes. The exceptions are the unnamed volumes of a service with
    several replicas or with Swarm's `deploy` keys, and of a job that other services wait for. These are
    always deleted with their pods.

    The stack's history, stored files and checkpoints are deleted too, unless a volume is kept.
    """
    from h9s.cli.reporter import TerminalReporter
    from h9s.cli.stacks.removal import stop_in_order, wait_until_removed
    from h9s.stacks.data import forgetful_services, unnamed_volumes_warning
    from h9s.stacks.history.storage import history_objects
    from h9s.stacks.removal import remove_stack_in_batches

    custom_kinds = session.kinds.custom_kinds()

    async def preview(client: Client) -> tuple[list[Stack], bool]:
        may_lose_data = False
        stacks = [await existing_stack(session, client, name) for name in dict.fromkeys(names)]
        for stack in stacks:
            members = await read_members(client, stack)
            if not (members or await history_objects(client, stack)):
                raise await no_such_stack(client, stack)
            if not volumes and (forgetful := forgetful_services(members)):
                print_warning(f"stack {stack.name}: {unnamed_volumes_warning(forgetful)}")
                may_lose_data = True
        return stacks, may_lose_data

    async def work(stacks: Sequence[Stack], client: Client) -> None:
        removals = []
        for stack in stacks:
            if not detach:
                await stop_in_order(client, stack, timeout=timeout)
            removal = await remove_stack_in_batches(
                client, stack, TerminalReporter(), volumes=volumes, custom_kinds=custom_kinds
            )
            removals.append((stack, removal))
            print_reports([(each, "deleted") for each in removal.deleted])
            for claim in (each for each in removal.deleted if isinstance(each, PersistentVolumeClaim)):
                if folder := host_folders.folder_of(claim):
                    click.echo(printable(f"The folder {folder} stays on its machine."), err=True)
            if removal.kept_volumes:
                click.echo(
                    f"These volumes stay: {', '.join(removal.kept_volumes)}."
                    f" `howbectl stack rm --volumes {stack.arguments}` deletes them.",
                    err=True,
                )
            if removal.kept_checkpoints:
                checkpoints = ", ".join(removal.kept_checkpoints)
                click.echo(f"These checkpoints stay with the volumes: {checkpoints}.", err=True)
        if not detach:
            for stack, removal in removals:
                await wait_until_removed(client, stack, removal, timeout=timeout)

    _run_if_agreed(session, preview, work, yes=yes)


def _run_if_agreed(
    session: Session,
    preview: Callable[[Client], Coroutine[Any, Any, tuple[T, bool]]],
    work: Callable[[T, Client], Coroutine[Any, Any, None]],
    *,
    yes: bool,
) -> None:
    """Run `preview`, ask the user if data may be lost, and then run `work`. `preview` returns what to work
    on, and whether it has warned of a loss of data."""
    with asyncio.Runner() as runner:
        subject, may_lose_data = session.run(preview, runner)
        if may_lose_data and not goes_on_despite("Continue?", yes=yes):
            raise CommandError("nothing was changed")
        with if_interrupted("what has begun goes on, and the rest is not done: see `howbectl stack ls`"):
            session.run(partial(work, subject), runner)
