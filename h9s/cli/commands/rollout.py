"""`howbectl rollout status|history|undo|restart|pause|resume`."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from contextlib import aclosing
from datetime import UTC, datetime
from typing import TYPE_CHECKING, Any

import click

from h9s._pb import apps_pb2
from h9s.api.kinds import ApiObject
from h9s.api.labels import Selector
from h9s.cli.describe.containers import add_pod_template
from h9s.cli.describe.description import Section
from h9s.cli.errors import print_warning
from h9s.cli.history import rollouts
from h9s.cli.options import group, objects_argument, pass_session, selector_option, timeout_option
from h9s.cli.printers.objects import print_reports
from h9s.cli.printers.tables import align
from h9s.cli.printers.verdicts import verdict_text
from h9s.cli.resources.object_arguments import ObjectArgument, parse_object_arguments
from h9s.cli.resources.read import Query, check_query, read_arguments, watch_object
from h9s.cli.resources.waiting import waiting_for
from h9s.cli.resources.write import update_objects
from h9s.cli.session import Session
from h9s.client.objects.served_objects import get_object
from h9s.concurrency.tasks import abandon, cancel_and_wait
from h9s.diagnosis.last_lines import last_lines
from h9s.diagnosis.reading import Reader
from h9s.diagnosis.rollouts import RolledOut, progress
from h9s.diagnosis.verdict import State
from h9s.errors import CommandError, H9sError, NotFoundError, RefusedError, UsageError

if TYPE_CHECKING:
    from h9s.client.client import Client

_KINDS = (apps_pb2.Deployment, apps_pb2.StatefulSet, apps_pb2.DaemonSet)
#: A rollout that stands still is first diagnosed after this many seconds. The pause then doubles each time.
_FIRST_LOOK = 0.5
#: The longest pause between two diagnoses, in seconds.
_RAREST_LOOK = 8.0

_workloads_argument = objects_argument("KIND [NAME]... | KIND/NAME...", required=True)


@group("rollout")
def rollout_command() -> None:
    """Watch, roll back or restart rollouts of Deployments, StatefulSets and DaemonSets.

    Rollouts of Deployments can also be paused and resumed.
    """


def _parse_workloads(
    arguments: tuple[str, ...], session: Session, selector: str, *, only_deployments: str = ""
) -> list[ObjectArgument]:
    """Parse the arguments that name workloads. `only_deployments` names what can be done only to Deployments,
    such as "paused"."""
    parsed = parse_object_arguments(arguments)
    for argument in parsed:
        if argument.kind.message not in _KINDS:
            raise UsageError(
                f"only Deployments, StatefulSets and DaemonSets have rollouts, not {argument.kind.plural}"
            )
        if only_deployments and argument.kind.message is not apps_pb2.Deployment:
            raise UsageError(f"only Deployments can be {only_deployments}, not {argument.kind.plural}")
    check_query(parsed, Query(session.namespace, selector))
    return parsed


async def _read_workloads(
    client: Client, arguments: list[ObjectArgument], session: Session, selector: str
) -> list[ObjectArgument]:
    """Return the objects that are named, or all of a kind that match the selector."""
    found = await read_arguments(client, arguments, Query(session.namespace, selector))
    named = [ObjectArgument(each.argument.kind, obj.metadata.name) for each in found for obj in each.objects]
    if not named:
        raise CommandError(f"there are no such objects in namespace {session.namespace}")
    return named


def _title(argument: ObjectArgument) -> str:
    """Return the workload's name in messages, such as `deployment "web"`."""
    return f'{argument.kind.singular} "{argument.name}"'


async def _read_revisions(
    client: Client, argument: ObjectArgument, namespace: str
) -> dict[int, rollouts.Revision]:
    cls: Any = argument.kind.message
    rolled_out: RolledOut = await get_object(client, cls, argument.name, namespace)
    kept_in: Any = apps_pb2.ReplicaSet if cls is apps_pb2.Deployment else apps_pb2.ControllerRevision
    selector = str(Selector.from_label_selector(rolled_out.spec.selector))
    listing = await client.list(kept_in, rolled_out.metadata.namespace, label_selector=selector)
    return rollouts.history(rolled_out, listing.items)


@rollout_command.command("status")
@_workloads_argument
@selector_option
@click.option(
    "-w",
    "--watch/--no-watch",
    default=True,
    help="Wait until the rollout is complete. With --watch=false, only print its current status.",
)
@timeout_option(0.0, "How long to wait; 0 means no limit.")
@pass_session
def _status(session: Session, arguments: tuple[str, ...], selector: str, watch: bool, timeout: float) -> None:
    """Watch rollouts until they are complete. Fails if a rollout fails.

    If a rollout is stuck, the cause and the suggested fix are printed to standard error.
    """
    wanted = _parse_workloads(arguments, session, selector)

    async def work(client: Client) -> None:
        under_way = ", ".join(
            _title(argument) if argument.name else argument.kind.plural for argument in wanted
        )
        async with waiting_for(lambda: f"the rollout of {under_way}", timeout):
            for argument in await _read_workloads(client, wanted, session, selector):
                under_way = _title(argument)
                await _follow(client, argument, session.namespace, watch=watch)

    session.run(work)


async def _follow(client: Client, argument: ObjectArgument, namespace: str, *, watch: bool) -> None:
    """Print the progress of a rollout until it is complete, or only once without `watch`. Raises RefusedError
    if it has failed or cannot be followed, and NotFoundError if the workload is gone."""
    last_message = last_cause = ""
    kind: Any = argument.kind.message

    async def explain(workload: RolledOut) -> None:
        nonlocal last_cause
        try:
            [verdict] = await Reader(client).diagnose([workload])
        except H9sError as error:
            print_warning(f"cannot tell what is blocking {_title(argument)}: {error.message}")
            return
        is_blocked = verdict.is_unwell or verdict.state is State.PAUSED
        # Advice about pods that are merely starting is printed only if the command will not wait for them.
        has_advice = verdict.next_step and not watch
        is_news = is_blocked or has_advice
        if is_news and verdict.cause != last_cause:
            last_cause = verdict.cause
            log = await last_lines(client, workload.metadata.namespace, verdict)
            click.echo(verdict_text(_title(argument), verdict, brief=True, log=log), err=True, nl=False)

    async def keep_explaining(workload: RolledOut) -> None:
        pause = _FIRST_LOOK
        while True:
            await asyncio.sleep(pause)
            await explain(workload)
            pause = min(2 * pause, _RAREST_LOOK)

    async with aclosing(watch_object(client, kind, argument.name, namespace)) as states:
        current = await anext(states)
        while current is not None:
            try:
                state = progress(current)
            except RefusedError:
                await explain(current)
                raise
            if state.message != last_message:
                last_message = state.message
                click.echo(state.message)
            if state.done:
                return
            if not watch:
                await explain(current)
                return
            explaining = asyncio.create_task(keep_explaining(current))
            # Nobody reads this task's result, so an error of the cluster in it is only logged.
            abandon(explaining)
            try:
                current = await anext(states)
            finally:
                await cancel_and_wait(explaining)
    raise NotFoundError(f'{argument.kind.resource} "{argument.name}" not found')


@rollout_command.command("history")
@_workloads_argument
@selector_option
@click.option("--revision", type=click.IntRange(min=1), help="Show this revision's pod template.")
@pass_session
def _history(session: Session, arguments: tuple[str, ...], selector: str, revision: int | None) -> None:
    """List the revisions that `rollout undo` can roll back to."""
    wanted = _parse_workloads(arguments, session, selector)

    async def work(client: Client) -> None:
        for argument in await _read_workloads(client, wanted, session, selector):
            _print_history(argument, await _read_revisions(client, argument, session.namespace), revision)

    session.run(work)


def _print_history(
    argument: ObjectArgument, revisions: dict[int, rollouts.Revision], revision: int | None
) -> None:
    if revision is not None:
        found = rollouts.find_revision(_title(argument), revisions, revision)
        section = Section()
        add_pod_template(section, found.template)
        click.echo(f"{argument} with revision #{revision}")
        click.echo("\n".join(section.lines()))
        return
    rows = [[str(number), each.cause or "<none>"] for number, each in revisions.items()]
    click.echo(str(argument))
    click.echo(align([["REVISION", "CHANGE-CAUSE"], *rows]), nl=False)


@rollout_command.command("undo")
@_workloads_argument
@selector_option
@click.option(
    "--to-revision",
    type=click.IntRange(min=0),
    default=0,
    help="The revision to roll back to; default: the previous one.",
)
@pass_session
def _undo(session: Session, arguments: tuple[str, ...], selector: str, to_revision: int) -> None:
    """Roll back to an earlier revision."""
    # A rollback has its own field manager, because the next apply takes over the fields of a rollback, but
    # not those of a pause or a restart.
    session.field_manager = "howbectl-rollout-undo"
    wanted = _parse_workloads(arguments, session, selector)

    async def work(client: Client) -> list[tuple[ApiObject, str]]:
        named = await _read_workloads(client, wanted, session, selector)
        return [await _undo_rollout(client, argument, session, to_revision) for argument in named]

    print_reports(session.run(work))


async def _undo_rollout(
    client: Client, argument: ObjectArgument, session: Session, to_revision: int
) -> tuple[ApiObject, str]:
    revisions = await _read_revisions(client, argument, session.namespace)
    earlier = rollouts.find_revision(_title(argument), revisions, to_revision)

    def change(current: Any) -> None:
        _require_not_paused(current)
        if current.spec.template == earlier.template:
            return
        current.spec.template.CopyFrom(earlier.template)
        if earlier.cause:
            current.metadata.annotations[rollouts.CHANGE_CAUSE] = earlier.cause
        else:
            current.metadata.annotations.pop(rollouts.CHANGE_CAUSE, None)

    already = f"skipped rollback (the template already matches revision {earlier.number})"
    (report,) = await update_objects(
        client, [argument], change, session=session, done="rolled back", unchanged=already
    )
    return report


def _update_all(
    session: Session, arguments: list[ObjectArgument], selector: str, change: Callable[[Any], None], done: str
) -> None:
    async def work(client: Client) -> list[tuple[ApiObject, str]]:
        named = await _read_workloads(client, arguments, session, selector)
        return await update_objects(client, named, change, session=session, done=done)

    print_reports(session.run(work))


def _require_not_paused(current: RolledOut) -> None:
    if isinstance(current, apps_pb2.Deployment) and current.spec.paused:
        name = current.metadata.name
        raise CommandError(
            f'deployment "{name}" is paused: run `howbectl rollout resume deploy/{name}` first'
        )


@rollout_command.command("restart")
@_workloads_argument
@selector_option
@pass_session
def _restart(session: Session, arguments: tuple[str, ...], selector: str) -> None:
    """Restart a workload by replacing all its pods, following its update strategy."""
    wanted = _parse_workloads(arguments, session, selector)
    restarted_at = datetime.fromtimestamp(int(session.now), UTC).isoformat().replace("+00:00", "Z")

    def change(current: Any) -> None:
        _require_not_paused(current)
        annotations = current.spec.template.metadata.annotations
        if annotations.get(rollouts.RESTARTED_AT) == restarted_at:
            raise CommandError(f'"{current.metadata.name}" was restarted less than a second ago')
        annotations[rollouts.RESTARTED_AT] = restarted_at

    _update_all(session, wanted, selector, change, "restarted")


@rollout_command.command("pause")
@_workloads_argument
@selector_option
@pass_session
def _pause(session: Session, arguments: tuple[str, ...], selector: str) -> None:
    """Pause rollouts. Changes have no effect until the Deployment is resumed."""
    wanted = _parse_workloads(arguments, session, selector, only_deployments="paused")

    def change(deployment: apps_pb2.Deployment) -> None:
        if deployment.spec.paused:
            raise CommandError(f'deployment "{deployment.metadata.name}" is already paused')
        deployment.spec.paused = True

    _update_all(session, wanted, selector, change, "paused")


@rollout_command.command("resume")
@_workloads_argument
@selector_option
@pass_session
def _resume(session: Session, arguments: tuple[str, ...], selector: str) -> None:
    """Resume paused Deployments and roll out their changes."""
    wanted = _parse_workloads(arguments, session, selector, only_deployments="resumed")

    def change(deployment: apps_pb2.Deployment) -> None:
        if not deployment.spec.paused:
            raise CommandError(f'deployment "{deployment.metadata.name}" is not paused')
        deployment.spec.paused = False

    _update_all(session, wanted, selector, change, "resumed")
