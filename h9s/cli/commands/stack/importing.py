"""`howbectl stack import`."""

from __future__ import annotations

import os
import sys
from collections.abc import Sequence
from contextlib import closing
from typing import TYPE_CHECKING, Any

import click

from h9s.cli.errors import confirm, format_error
from h9s.cli.options import command, pass_session, timeout_option
from h9s.cli.session import Session
from h9s.errors import CommandError, UsageError
from h9s.syntax.control_characters import printable

if TYPE_CHECKING:
    from h9s.api.kinds import Kind
    from h9s.cli.stacks.importing.engine import Engine
    from h9s.cli.stacks.importing.going_back import WayBack
    from h9s.cli.stacks.importing.plan import Plan
    from h9s.cli.stacks.importing.records import Records
    from h9s.cli.stacks.importing.selection import Wishes
    from h9s.client.client import Client


def _split(_context: click.Context, _option: click.Parameter, values: tuple[str, ...]) -> list[str]:
    return [name.strip() for value in values for name in value.split(",") if name.strip()]


@command("import")
@click.argument("projects", nargs=-1, metavar="[PROJECT...]")
@click.option(
    "--leave",
    multiple=True,
    callback=_split,
    metavar="PROJECT,...",
    help="Leave these projects where they are, although the others may then no longer reach them.",
)
@click.option("--name", default="", metavar="STACK", help="Give the stack of one project another name.")
@click.option(
    "--replicate-folders", is_flag=True, help="Copy the projects' own host folders into replicated volumes."
)
@click.option(
    "--hide-from",
    multiple=True,
    callback=_split,
    metavar="STACK,...",
    help="Replicate a folder although these stacks mount one above it, and then see only its old files.",
)
@click.option(
    "--without-backups", is_flag=True, help="Allow --hide-from in a cluster that has no backup target."
)
@click.option(
    "--copy-files",
    multiple=True,
    callback=_split,
    metavar="PATH,...",
    help="Let these single files of the host travel with the stacks that mount them.",
)
@click.option(
    "--replace-volumes", is_flag=True, help="Overwrite claims that exist already, as after an --undo."
)
@click.option("--undo", is_flag=True, help="Remove the imported stacks, and start the old containers again.")
@click.option("--dry-run", is_flag=True, help="Only show the plan.")
@click.option("--notes", is_flag=True, help="Also show harmless differences from Docker.")
@click.option("-y", "--yes", is_flag=True, help="Do not ask for confirmation.")
@timeout_option(300.0, "How long to wait for a stack to come up. The default is 5m, and 0 means no limit.")
@pass_session
def import_command(session: Session, /, undo: bool, notes: bool, yes: bool, **options: Any) -> None:
    """Move the Compose projects that run on this machine into the cluster.

    Run it as root, on a Docker host that is a node of the cluster. Without PROJECT, all running projects
    move. The command shows its plan, and asks. It refuses a project whose files and variables do not
    reproduce its containers.

    Volumes are copied while the containers run. Then the containers are stopped for good, the changes are
    copied, and the stack is deployed with the same images. If it does not come up, the containers are
    started again. Projects that share a network move together.

    Docker's volumes are never changed or deleted. If an import is interrupted, run the same command again.

    The exit code is 1 if a project is refused or does not come up.

    \b
    howbectl stack import --dry-run
    howbectl stack import --replicate-folders
    howbectl stack import --undo shop
    """
    if sys.platform != "linux" or os.geteuid() != 0:
        raise UsageError("the import reads Docker's volumes, so run it as root on the Docker host")
    from h9s.cli.stacks.importing.engine import Engine
    from h9s.cli.stacks.importing.records import locked_records
    from h9s.cli.stacks.importing.selection import Wishes

    wishes = Wishes(**options)
    _require_sensible(session, wishes, undo=undo)
    with closing(Engine()) as engine, locked_records() as records:
        run = _Run(session, engine, records, wishes, yes=yes)
        if undo:
            run.undo()
        else:
            run.move(notes=notes)


def _require_sensible(session: Session, wishes: Wishes, *, undo: bool) -> None:
    """Raise UsageError for options that would have no effect."""
    if session.explicit_namespace:
        raise UsageError("each stack gets the namespace of its name: leave out -n, and use --name")
    if wishes.name and len(wishes.projects) != 1:
        raise UsageError("--name needs exactly one PROJECT")
    if both := set(wishes.projects) & set(wishes.leave):
        raise UsageError(f"{min(both)} is named both as a PROJECT and in --leave")
    if (wishes.hide_from or wishes.without_backups) and not wishes.replicate_folders:
        raise UsageError("--hide-from and --without-backups need --replicate-folders")
    if undo and (wishes.name or wishes.replicate_folders or wishes.copy_files or wishes.replace_volumes):
        raise UsageError("--undo takes only PROJECT, --leave, --dry-run, --yes and --timeout")


class _Run:
    """One run of the command, which asks the user between its plan and its work."""

    def __init__(
        self, session: Session, engine: Engine, records: Records, wishes: Wishes, *, yes: bool
    ) -> None:
        self._session, self._engine, self._records, self._wishes = session, engine, records, wishes
        self._yes = yes

    def move(self, *, notes: bool) -> None:
        """Show the plan, and move the groups that can move. Raises H9sError."""
        import asyncio

        from h9s.cli.stacks.importing.plan import make_plan
        from h9s.cli.stacks.importing.printing import plan_lines

        session, records = self._session, self._records.by_project
        with asyncio.Runner() as runner:
            plan = session.run(lambda client: make_plan(client, self._engine, records, self._wishes), runner)
            if not plan.groups and not plan.moved:
                raise CommandError("no Compose project is running on this machine")
            for line in plan_lines(plan, notes=notes):
                click.echo(printable(line))
            moving = [name for group in plan.groups if group.can_move for name in group.names]
            staying = [name for group in plan.groups if not group.can_move for name in group.names]
            if moving and self._goes_on(f"Stop {', '.join(moving)} under Docker, and move to the cluster?"):
                custom_kinds = session.kinds.custom_kinds()
                staying += session.run(lambda client: self._move_groups(client, plan, custom_kinds), runner)
        if staying:
            raise CommandError(f"these projects are not imported: {', '.join(staying)}")

    async def _move_groups(self, client: Client, plan: Plan, custom_kinds: Sequence[Kind]) -> list[str]:
        """Move one group after another, and return the projects of those that have failed."""
        from h9s.cli.stacks.importing.images import ImageLoader
        from h9s.cli.stacks.importing.move import Move

        engine, timeout = self._engine, self._wishes.timeout
        loader, way_back = ImageLoader(client, engine), self._way_back(client, custom_kinds)
        failed, commands = [], []
        for group in plan.groups:
            if not group.can_move:
                continue
            try:
                await Move(client, engine, self._records, loader, way_back, group, plan.node, timeout).run()
            except CommandError as error:
                click.echo(format_error(error), err=True)
                failed += group.names
            else:
                commands += [each.command for each in group.plans]
        if commands:
            click.echo("From now on, update the stacks like this, and not with `docker compose up`:")
            click.echo(printable("\n".join(f"  {each}" for each in commands)))
        return failed

    def undo(self) -> None:
        """Say what going back does, and do it. Raises H9sError."""
        import asyncio

        from h9s.cli.stacks.importing.going_back import projects_to_undo

        session = self._session
        projects = projects_to_undo(self._records.by_project, self._wishes.projects, self._wishes.leave)

        async def describe(client: Client) -> None:
            for name in projects:
                lines = await self._way_back(client, ()).describe(
                    name, is_named=name in self._wishes.projects
                )
                for line in (f"{name}: goes back to Docker", *(f"  {each}" for each in lines)):
                    click.echo(printable(line))

        with asyncio.Runner() as runner:
            session.run(describe, runner)
            if self._goes_on(f"Give {', '.join(projects)} back to Docker?"):
                custom_kinds = session.kinds.custom_kinds()
                session.run(lambda client: self._way_back(client, custom_kinds).go(projects), runner)

    def _way_back(self, client: Client, custom_kinds: Sequence[Kind]) -> WayBack:
        from h9s.cli.stacks.importing.going_back import WayBack

        return WayBack(client, self._engine, self._records, custom_kinds, self._wishes.timeout)

    def _goes_on(self, question: str) -> bool:
        """Return whether to do more than a dry run. Raises CommandError if the user says no."""
        if self._wishes.dry_run:
            return False
        if not self._yes and not confirm(printable(question)):
            raise CommandError("nothing was changed")
        return True
