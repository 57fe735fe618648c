"""`howbectl stack rollback|redeploy`: the commands that deploy a stack from its stored files."""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING

import click

from h9s.cli.commands.stack.arguments import existing_stack, stack_argument, waiting_options
from h9s.cli.completion import complete_stacks
from h9s.cli.errors import confirm, format_error, print_warning
from h9s.cli.options import command, pass_session
from h9s.cli.plans import Question
from h9s.cli.session import Session
from h9s.errors import CommandError, H9sError, UsageError
from h9s.programs.command_line import combined
from h9s.stacks.members import Stack
from h9s.syntax.control_characters import printable

if TYPE_CHECKING:
    from h9s.client.client import Client
    from h9s.stacks.deploying.request import DeployRequest

_deploy_options = combined(
    click.option("--dry-run", is_flag=True, help="Show what would change, without changing anything."),
    click.option("--plan", is_flag=True, help="Show what would happen, as `howbectl plan` does."),
    waiting_options,
    click.option("-q", "--quiet", is_flag=True, help="Print only warnings and errors."),
    pass_session,
)


@command("rollback")
@stack_argument
@click.option(
    "--to",
    "number",
    type=click.IntRange(min=1),
    metavar="N",
    help="The revision to return to. Default: the last one that was up.",
)
@click.option(
    "--unmount-volumes", is_flag=True, help="Allow unmounting volumes that the revision did not have yet."
)
@click.option(
    "--with-data", is_flag=True, help="Also give the volumes the content that the revision left in them."
)
@click.option("-y", "--yes", is_flag=True, help="With --with-data, do not ask for confirmation.")
@_deploy_options
def rollback_command(
    session: Session,
    name: str,
    number: int | None,
    unmount_volumes: bool,
    dry_run: bool,
    plan: bool,
    detach: bool,
    timeout: float,
    quiet: bool,
    with_data: bool = False,
    yes: bool = False,
) -> None:
    """Return a stack to an earlier revision, and wait until its services are up.

    The stack gets the files, variables, options and images of that revision, as a new revision. Services that
    it did not have are removed. Volumes are kept.

    Data goes back only with --with-data. The command then says which volumes go back to which time, and asks
    for confirmation. What they have now is kept in new claims, until you delete those.

    If the stack was changed by hand since its last revision, the default is to return to that revision.

    \b
    howbectl stack rollback shop
    howbectl stack rollback shop --to 4 --plan
    howbectl stack rollback shop --with-data
    """
    from h9s.cli.stacks.checkpoints import print_data_rollback
    from h9s.cli.stacks.deploying import Output, run_deploy
    from h9s.stacks.deploying.stored import rollback_request
    from h9s.stacks.syncs import rollback_warnings

    async def prepare(client: Client) -> DeployRequest:
        stack = await existing_stack(session, client, name)
        request = await rollback_request(client, stack, number, with_data=with_data)
        assert request.rollback is not None
        if not quiet:
            click.echo(f"Returning to revision {request.rollback.revision.number}.", err=True)
        if request.rollback.data is not None:
            print_data_rollback(request.rollback.data, session.now)
        for warning in await rollback_warnings(client, request.stack):
            print_warning(warning)
        return replace(request, dry_run=dry_run, unmount_volumes=unmount_volumes)

    request = session.run(prepare)
    if with_data and not (yes or dry_run or plan or confirm("Roll back the data?")):
        raise CommandError("nothing was changed")
    output = Output(quiet, detach, timeout, Question() if plan else None)
    click.get_current_context().exit(session.run(lambda client: run_deploy(client, request, output)))


@command("redeploy")
@click.argument("names", nargs=-1, metavar="[STACK...]", shell_complete=complete_stacks)
@click.option(
    "--all", "every", is_flag=True, help="Deploy the stacks of all namespaces, or of the one that -n names."
)
@click.option(
    "--force",
    is_flag=True,
    help="Also deploy a stack that was changed, stopped or removed since its last revision.",
)
@_deploy_options
def redeploy_command(
    session: Session,
    names: tuple[str, ...],
    every: bool,
    force: bool,
    dry_run: bool,
    plan: bool,
    detach: bool,
    timeout: float,
    quiet: bool,
) -> None:
    """Deploy stacks again from their stored files, and wait until their services are up.

    This gives them what has changed around them, such as a new protection on a proxy's entry point. They keep
    their images, and a service whose objects stay the same is not restarted.

    A stack that cannot be deployed does not hold up the others. The exit code is then 1.

    \b
    howbectl stack redeploy shop wiki
    howbectl stack redeploy --all
    """
    from h9s.cli.stacks.deploying import Output, run_deploy
    from h9s.stacks.deploying.copies import CopiedRevisionError
    from h9s.stacks.deploying.stored import redeploy_request, running_stacks

    if bool(names) == every:
        raise UsageError("name the stacks to deploy, or use --all")
    if plan and len(names) != 1:
        raise UsageError("--plan is for one stack: use --dry-run for several")
    output = Output(quiet, detach, timeout, Question() if plan else None)

    async def redeploy(client: Client, stack: Stack) -> int:
        request = await redeploy_request(client, stack, force=force)
        return await run_deploy(client, replace(request, dry_run=dry_run), output)

    async def work(client: Client) -> int:
        if len(names) == 1:
            return await redeploy(client, await existing_stack(session, client, names[0]))
        if every:
            stacks = await running_stacks(client, session.explicit_namespace or "")
        else:
            stacks = [await existing_stack(session, client, name) for name in dict.fromkeys(names)]
        failed = []
        for stack in stacks:
            if not quiet:
                click.echo(printable(f"Stack {stack.arguments}:"), err=True)
            try:
                await redeploy(client, stack)
            except H9sError as error:
                if every and isinstance(error, CopiedRevisionError):
                    click.echo(printable(f"Skipped {stack.arguments}: it is a restored copy."), err=True)
                    continue
                click.echo(format_error(error), err=True)
                failed.append(stack.arguments)
        if failed:
            raise CommandError(f"{len(failed)} of {len(stacks)} stacks failed: {', '.join(failed)}")
        return 0

    click.get_current_context().exit(session.run(work))
