"""`howbectl why`."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from contextlib import suppress
from typing import TYPE_CHECKING, TypeAlias

import click

from h9s._pb.core_pb2 import Namespace
from h9s.api.stacks.stack_labels import STACK_LABEL
from h9s.cli.errors import print_warning
from h9s.cli.options import all_namespaces_option, command, objects_argument, output_option, pass_session
from h9s.cli.printers.objects import print_document
from h9s.cli.printers.verdicts import verdict_text
from h9s.cli.resources.object_arguments import ObjectArgument, parse_object_arguments
from h9s.cli.resources.read import Query, check_query, read_arguments
from h9s.cli.session import Session
from h9s.cli.silent_components import silent_components
from h9s.diagnosis.clocks import WRONG_CLOCK, without_nodes_of
from h9s.diagnosis.last_lines import last_lines
from h9s.diagnosis.network_paths import unexplained_servers
from h9s.diagnosis.reading import Reader
from h9s.diagnosis.verdict import Subject, Verdict, diagnosis_document, subject_of
from h9s.errors import (
    CommandError,
    ForbiddenError,
    NotFoundError,
    TimeoutExpiredError,
    UnavailableError,
    UsageError,
)

if TYPE_CHECKING:
    from h9s.client.client import Client

#: How long to look for the reason why no server answers.
_REASON_SECONDS = 1.0

_Found: TypeAlias = list[tuple[Subject, Verdict]]
#: The most crashes whose logs are read. Further crashes are listed without their last lines.
_MOST_LOGS = 20


@command("why")
@objects_argument("[KIND/NAME... | KIND [NAME]...]")
@all_namespaces_option
@output_option("json", "yaml")
@pass_session
def why_command(
    session: Session, arguments: tuple[str, ...], all_namespaces: bool, output: str | None
) -> None:
    """Troubleshoot: show why something is unhealthy, and how to fix it.

    It shows the cause, the evidence and the next step. For a container that has crashed, it also shows the
    last lines of its log. For a pod that fits on no node, it lists what each node lacks, and the smallest
    change that would make room. It reads only what you are allowed to read, and tells you what it could not
    see. The exit code is 0 whatever it finds.

    \b
    howbectl why                everything that is unhealthy; with -n, in one namespace
    howbectl why deploy/web     also pod, service, ingress, pvc, node and others
    howbectl why stack/shop
    howbectl why server/m1      whether it answers, stalls or lacks disk space
    howbectl why pods           all unhealthy pods
    """
    # This accepts both `KIND NAME` and `KIND/NAME`. Stacks and servers are not kinds of the API.
    kind, *names = "/".join(arguments).split("/")
    # The number of objects that the user has named. Those are shown even if they are healthy.
    named = 0
    if not arguments:
        verdicts = session.run(lambda client: _everything(client, session, all_namespaces))
    elif kind.lower() in ("stack", "stacks"):
        if (named := len(names)) != 1 or all_namespaces:
            raise UsageError("name one stack, as in `stack/NAME`, without --all-namespaces")
        verdicts = session.run(lambda client: _stack(client, session, names[0]))
    elif kind.lower() in ("server", "servers"):
        named = len(names)
        verdicts = session.run(lambda client: _servers(client, names))
    else:
        wanted = parse_object_arguments(arguments, session.kinds)
        query = Query("" if all_namespaces else session.namespace)
        check_query(wanted, query)
        named = sum(bool(each.name) for each in wanted)
        verdicts = [
            each
            for each in session.run(lambda client: _objects(client, wanted, query))
            if named or each[1].is_unwell or each[1].is_starting
        ]
    unwell_or_named = [each for each in verdicts if named or each[1].is_unwell]
    if output:
        _print_documents(unwell_or_named, output, named=named)
    else:
        _print_text(session, verdicts, unwell_or_named, brief=not named)


def _print_documents(verdicts: _Found, output: str, *, named: int) -> None:
    """Print a Diagnosis for each verdict: alone if the user has named one object, or else in a list."""
    items = [
        {
            "apiVersion": "h9s.io/v1",
            "kind": "Diagnosis",
            **diagnosis_document(subject, each if named else each.abridged()),
        }
        for subject, each in verdicts
    ]
    print_document(items[0] if named == 1 else {"apiVersion": "v1", "kind": "List", "items": items}, output)


def _print_text(session: Session, verdicts: _Found, unwell_or_named: _Found, *, brief: bool) -> None:
    """Print the verdicts in `unwell_or_named`. If there are none, print the other `verdicts`, whose objects
    are still starting."""
    shown = unwell_or_named or verdicts
    has_logs = any(verdict.log for _, verdict in shown)
    logs = session.run(lambda client: _logs(client, shown)) if has_logs else {}
    texts = [
        verdict_text(str(subject), verdict, brief=brief, log=logs.get(subject, ()))
        for subject, verdict in shown
    ]
    if verdicts and not unwell_or_named:
        # Show what is starting, because a slow deploy looks the same as one that is stuck for an unknown
        # reason.
        texts.insert(0, "Nothing has failed, but not everything is ready yet.\n")
    click.echo("\n".join(texts) or "Nothing is unhealthy.\n", nl=False)


async def _logs(client: Client, found: _Found) -> dict[Subject, list[str]]:
    crashed = [each for each in found if each[1].log][:_MOST_LOGS]
    lines = await asyncio.gather(*(last_lines(client, subject.namespace, each) for subject, each in crashed))
    return {subject: each for (subject, _), each in zip(crashed, lines, strict=True)}


async def _everything(client: Client, session: Session, all_namespaces: bool) -> _Found:
    """Return all that is unwell or starting, the servers first. Without -n, this covers the cluster, or else
    the user's own namespace if that is all they may see."""
    reader = Reader(client)
    namespace = session.explicit_namespace or ""
    if all_namespaces:
        namespace = ""
    servers = [] if namespace else await reader.unwell_servers()
    for subject, verdict in servers:
        if verdict.level == "error":
            # Warn now, because without a majority of the servers the lists below wait and then fail.
            print_warning(f"{subject}: {verdict}")
    try:
        verdicts = await reader.unwell(namespace, or_starting=True)
    except (UnavailableError, TimeoutExpiredError) as error:
        # The servers take a few seconds to notice a loss, so they may know more by now.
        lost = [each for each in await reader.unwell_servers() if each[1].level == "error"]
        if not lost:
            raise
        causes = "".join(f"\n{subject}: {verdict}" for subject, verdict in lost)
        raise CommandError(f"objects cannot be read without a majority of the servers{causes}") from error
    except ForbiddenError:
        if namespace or all_namespaces:
            raise
        namespace = session.namespace
        verdicts = await reader.unwell(namespace, or_starting=True)
        print_warning(f"this is only namespace {namespace}: you may not see the whole cluster")
    if not namespace and not servers:
        # Look for silent components only if all servers are well. A failed server already explains their
        # silence.
        servers = await silent_components(client)
    if namespace and not verdicts:
        # A mistyped namespace must not look healthy.
        with suppress(ForbiddenError):
            await client.get(Namespace, namespace)
    if left_out := reader.left_out(namespace):
        print_warning(left_out)
    wrong_clocks = [subject.name for subject, verdict in servers if verdict.label == WRONG_CLOCK]
    verdicts = without_nodes_of(wrong_clocks, verdicts)
    return unexplained_servers(servers, verdicts) + verdicts


async def _servers(client: Client, names: Sequence[str]) -> _Found:
    found = {subject.name: (subject, verdict) for subject, verdict in await Reader(client).servers()}
    if not found:
        # If this machine rejects all certificates, as with a wrong clock, this says so at once.
        with suppress(TimeoutExpiredError):
            await client.cluster_status(timeout=_REASON_SECONDS)
        raise UnavailableError("no server answers")
    for name in names:
        if name not in found:
            raise NotFoundError(f'no server is named "{name}": there are {", ".join(found)}')
    return [found[name] for name in names] or [each for each in found.values() if each[1].is_unwell]


async def _objects(client: Client, arguments: Sequence[ObjectArgument], query: Query) -> _Found:
    objects = [obj for each in await read_arguments(client, arguments, query) for obj in each.objects]
    reader = Reader(client)
    verdicts = await reader.diagnose(objects)
    are_named = all(each.name for each in arguments)
    if are_named and any(STACK_LABEL in each.metadata.labels for each in objects):
        # This is imported here, because the other questions are answered sooner without it.
        from h9s.stacks.standing import of_object_with_history

        verdicts = await reader.ask_each(of_object_with_history, objects)
    return list(zip(map(subject_of, objects), verdicts, strict=True))


async def _stack(client: Client, session: Session, name: str) -> _Found:
    # This is imported here, because the other questions are answered sooner without it.
    from h9s.cli.commands.stack.arguments import existing_stack
    from h9s.diagnosis.stacks import STACK
    from h9s.stacks.members import no_such_stack
    from h9s.stacks.standing import of_stack_with_history

    stack = await existing_stack(session, client, name)
    subject = Subject(STACK, stack.namespace, name)
    try:
        return [(subject, await Reader(client).ask(of_stack_with_history, subject))]
    except NotFoundError:
        raise await no_such_stack(client, stack) from None
