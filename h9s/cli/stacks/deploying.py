"""Runs a deploy for howbectl: prints what it does, and waits until the services are up."""

from __future__ import annotations

from collections.abc import Collection
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING

import click

from h9s._pb.snapshot_groups_pb2 import GroupRestore, SnapshotGroup
from h9s._pb.volumes_pb2 import PersistentVolumeClaim
from h9s.api.managed_fields.steps import Step
from h9s.api.stacks import stack_volumes
from h9s.api.volumes import snapshot_groups
from h9s.cli.errors import print_warning
from h9s.cli.interruptions import if_interrupted
from h9s.cli.plans import Question
from h9s.cli.printers.objects import print_reports
from h9s.cli.reporter import TerminalReporter
from h9s.cli.stacks.builder import DockerBuilder
from h9s.cli.stacks.rehearsals import showing_last_lines
from h9s.compose import LOST
from h9s.errors import H9sError
from h9s.stacks.deploying.deploy import deploy
from h9s.stacks.deploying.plan import verb_of
from h9s.stacks.deploying.request import Caller, DeployRequest, DeployResult
from h9s.stacks.deploying.volumes import push_advice
from h9s.stacks.history.outcome import note_up
from h9s.stacks.members import Stack, read_members
from h9s.stacks.updating.data_rollback import wait_for_restore
from h9s.stacks.updating.paused import list_of_stack
from h9s.syntax.control_characters import printable

if TYPE_CHECKING:
    from h9s.client.client import Client


@dataclass(frozen=True)
class Output:
    """The options that decide what a deploy prints, and how long it waits."""

    quiet: bool
    detach: bool
    #: In seconds. 0 means no limit.
    timeout: float
    #: If set, a plan is printed instead of a deploy being made.
    question: Question | None = None


async def run_deploy(client: Client, request: DeployRequest, output: Output) -> int:
    """Deploy, or print a plan, and return the exit code. Raises H9sError, also if a service does not come
    up."""
    stack = request.stack
    request = replace(request, transfer_timeout=output.timeout)
    caller = Caller(TerminalReporter(output.quiet), builder=DockerBuilder(client, stack, quiet=output.quiet))

    async def run(request: DeployRequest) -> DeployResult:
        result = await deploy(client, request, caller)
        for folder, fact in result.changed_folders:
            print_warning(f"{fact}: {push_advice(stack, folder)}")
        return result

    async def planned_steps() -> list[Step]:
        return list((await run(replace(request, dry_run=True))).steps)

    if output.question is not None:
        return await output.question.answer(client, planned_steps)
    history = f"`howbectl stack history {stack.arguments}`"
    with showing_last_lines(), if_interrupted(f"the deploy is cancelled, unless {history} already shows it"):
        result = await run(request)
    if request.rehearse_only:
        return 0
    if not output.quiet:
        _print_result(request, result)
    if result.orphans:
        print_warning(
            f"services that the files do not have stay without --prune: {', '.join(result.orphans)}"
        )
    if not (request.dry_run or output.detach):
        with if_interrupted(f"the update goes on: see `howbectl stack ps {stack.arguments}`"):
            await _wait(client, stack, result, output)
    return 0


def _print_result(request: DeployRequest, result: DeployResult) -> None:
    reports = [(step.message, verb_of(step)) for step in result.steps]
    print_reports(reports, dry_run="server" if request.dry_run else "none")
    for note in result.notes:
        click.echo(printable(note), err=True)
    if request.basis is not None and result.revision is not None and not request.dry_run:
        if result.has_new_revision:
            outcome = (
                f"is at revision {result.revision.number} now, with the files of revision"
                f" {request.basis.number}"
            )
        else:
            outcome = f"is already as revision {request.basis.number} describes it"
        click.echo(printable(f"Stack {request.stack.name} {outcome}."), err=True)


async def _wait(client: Client, stack: Stack, result: DeployResult, output: Output) -> None:
    # A deploy that does not wait starts faster without the rules of `why`.
    from h9s.cli.stacks.waiting import wait_for_services

    if result.restore is not None:
        await _wait_for_data(client, result.restore)
    await wait_for_services(
        client,
        stack,
        result.conversion.order,
        timeout=output.timeout,
        has_changed=result.has_changes or result.restore is not None,
        quiet=output.quiet,
    )
    if result.revision is not None:
        try:
            await note_up(client, stack, result.revision.number)
        except H9sError as error:
            print_warning(f"cannot note in the history that the stack is up: {error.message}")
    if result.has_new_revision and result.revision is not None and result.revision.checkpoint:
        await _tell_of_checkpoint(client, stack, result.revision.checkpoint, quiet=output.quiet)
    if not output.quiet:
        await _tell_of_unnamed_volumes(client, stack, result.known_claims)
        if result.conversion.losses:
            print_warning(f"the stack does less than in Docker: see the lines with {LOST} above")


async def _wait_for_data(client: Client, restore: GroupRestore) -> None:
    from h9s.cli.stacks.checkpoints import print_kept_claims

    print_kept_claims(await wait_for_restore(client, restore))


async def _tell_of_checkpoint(client: Client, stack: Stack, name: str, *, quiet: bool) -> None:
    """Say how the update's checkpoint has turned out so far. Its archives may still be being written."""
    group = snapshot_groups.find_checkpoint(await list_of_stack(client, SnapshotGroup, stack), name)
    if group is None:
        return
    for fault in snapshot_groups.faults(group):
        print_warning(printable(f"checkpoint {name} is incomplete: {fault}"))
    if snapshot_groups.remaining(group) and not quiet:
        command = f"howbectl stack rollback {stack.arguments} --with-data"
        click.echo(
            printable(f"Checkpoint {name} has the data from before this update, for `{command}`."), err=True
        )


async def _tell_of_unnamed_volumes(client: Client, stack: Stack, known_claims: Collection[str]) -> None:
    """Name the claims that the cluster has made for images' VOLUMEs since the deploy."""
    for claim in await read_members(client, stack, [PersistentVolumeClaim]):
        if claim.metadata.name in known_claims:
            continue
        for folder in claim.metadata.annotations.get(stack_volumes.UNNAMED, "").splitlines():
            service = folder.rpartition("/")[0]
            text = f"{service}: its image keeps data in {stack_volumes.path_in_container(folder)}"
            click.echo(printable(f"{text}, which is the volume {claim.metadata.name}"), err=True)
