"""`howbectl stack`, with its listings `ls`, `services` and `ps`."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from functools import partial
from typing import TYPE_CHECKING

import click

from h9s._pb.core_pb2 import Pod
from h9s._pb.services_pb2 import Service
from h9s.api.stacks.stack_labels import STACK_LABEL
from h9s.api.stacks.stopped_services import is_stopped
from h9s.cli.commands.stack import checkpoints, controls, deploy, importing, revisions, stored
from h9s.cli.commands.stack.arguments import existing_stack, in_listed_namespaces, stack_argument
from h9s.cli.commands.stack.exec import exec_command
from h9s.cli.commands.stack.logs import logs_command
from h9s.cli.errors import print_warning
from h9s.cli.options import group, pass_session
from h9s.cli.printers.objects import print_document
from h9s.cli.printers.tables import align
from h9s.cli.session import Session
from h9s.diagnosis.verdict import Subject, one_line
from h9s.programs.command_line import combined
from h9s.stacks.members import (
    WORKLOAD_KINDS,
    Stack,
    Workload,
    list_labelled,
    no_such_stack,
    read_members,
    service_of,
    stack_of,
    was_deployed,
)
from h9s.syntax.control_characters import printable

if TYPE_CHECKING:
    from h9s.client.client import Client


_table_options = combined(
    click.option("-q", "--quiet", is_flag=True, help="Print only the names."),
    click.option(
        "-o",
        "--output",
        "--format",
        type=click.Choice(["table", "json", "yaml"]),
        default="table",
        help="The output format.",
    ),
)


@group("stack")
def stack_command() -> None:
    """Run Compose files, as `docker stack` does.

    A stack runs in the namespace of its name, unless -n names another.
    """


for _command in (
    deploy.deploy_command,
    deploy.check_command,
    importing.import_command,
    revisions.history_command,
    checkpoints.checkpoints_command,
    revisions.config_command,
    revisions.diff_command,
    stored.redeploy_command,
    stored.rollback_command,
    controls.stop_command,
    controls.start_command,
    controls.restart_command,
    controls.pull_command,
    controls.remove_command,
    logs_command,
    exec_command,
):
    stack_command.add_command(_command)


async def _warn_of_refusals(client: Client, stacks: Iterable[Stack]) -> None:
    """Warn of each stack whose last update was refused. Its services alone do not show that."""
    from h9s.diagnosis.reading import Reader
    from h9s.diagnosis.refused_updates import refusal_of

    subjects = sorted(Subject("Stack", each.namespace, each.name) for each in stacks)
    for subject, refusal in zip(subjects, await Reader(client).ask_each(refusal_of, subjects), strict=True):
        if refusal is not None:
            print_warning(f"stack {subject.name}: {one_line(refusal.cause)}")


@stack_command.command("ls")
@_table_options
@pass_session
def _list(session: Session, quiet: bool, output: str) -> None:
    """List the stacks of all namespaces, or of the one that -n names."""
    from h9s.cli.stacks import tables
    from h9s.cli.stacks.history import last_revisions
    from h9s.diagnosis.reading import Reader
    from h9s.diagnosis.stacks import is_up

    async def read(client: Client, namespace: str) -> list[list[str]]:
        found = await list_labelled(client, WORKLOAD_KINDS, namespace, STACK_LABEL)
        workloads = [each for each in found if isinstance(each, Workload) and was_deployed(each)]
        are_up = await Reader(client).ask_each(is_up, workloads)
        await _warn_of_refusals(
            client, {Stack(stack_of(each), each.metadata.namespace) for each in workloads if stack_of(each)}
        )
        return tables.stack_rows(workloads, are_up, await last_revisions(client, namespace), session.now)

    rows = session.run(lambda client: in_listed_namespaces(session, partial(read, client)))
    _print_rows(rows, quiet=quiet, output=output)


@stack_command.command("services")
@stack_argument
@_table_options
@pass_session
def _services(session: Session, name: str, quiet: bool, output: str) -> None:
    """List the services of a stack, with their published ports."""
    from h9s.cli.stacks import tables
    from h9s.diagnosis.reading import Reader

    async def work(client: Client) -> list[list[str]]:
        stack = await existing_stack(session, client, name)
        members = await read_members(client, stack, (*WORKLOAD_KINDS, Service))
        if not members:
            raise await no_such_stack(client, stack)
        return await Reader(client).ask(tables.service_rows, members)

    _print_rows(session.run(work), quiet=quiet, output=output)


@stack_command.command("ps")
@stack_argument
@_table_options
@pass_session
def _ps(session: Session, name: str, quiet: bool, output: str) -> None:
    """List the pods of a stack, and what keeps them from being ready."""
    from h9s.cli.stacks import tables
    from h9s.diagnosis.reading import Reader

    async def work(client: Client) -> None:
        stack = await existing_stack(session, client, name)
        pods = (await client.list(Pod, stack.namespace, label_selector=stack.selector)).items
        workloads = await read_members(client, stack, WORKLOAD_KINDS)
        if not (pods or workloads):
            raise await no_such_stack(client, stack)
        verdicts = await Reader(client).diagnose(pods)
        _print_rows(tables.pod_rows(pods, verdicts, session.now), quiet=quiet, output=output)
        await _warn_of_refusals(client, [stack])
        steps = {
            service_of(pod): each.next_step
            for pod, each in zip(pods, verdicts, strict=True)
            if each.is_unwell
        }
        if not quiet:
            for service, step in steps.items():
                click.echo(printable(f"Next step for {service}: {one_line(step)}"), err=True)
        if not quiet and (stopped := sorted(service_of(each) for each in workloads if is_stopped(each))):
            click.echo(printable(f"These services are stopped: {', '.join(stopped)}."), err=True)

    session.run(work)


def _print_rows(table: Sequence[Sequence[str]], *, quiet: bool, output: str) -> None:
    """Print a table whose first row has the titles. With `quiet`, print only the first column."""
    titles, *rows = table
    if quiet:
        click.echo("".join(f"{row[0]}\n" for row in rows), nl=False)
    elif output == "table":
        click.echo(align(table), nl=False)
    else:
        print_document([dict(zip(map(str.lower, titles), row, strict=True)) for row in rows], output)
