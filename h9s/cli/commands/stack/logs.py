"""`howbectl stack logs`."""

from __future__ import annotations

import re
from collections.abc import Sequence
from typing import TYPE_CHECKING

import click

from h9s._pb.core_pb2 import Pod
from h9s.cli.commands.stack.arguments import existing_stack, index_option, services_argument, stack_argument
from h9s.cli.options import command, pass_session
from h9s.cli.session import Session
from h9s.errors import ForbiddenError, RefusedError, UsageError

if TYPE_CHECKING:
    from h9s.cli.stacks.log_options import LogOptions
    from h9s.client.client import Client

#: The values of --tail. Docker takes a negative number for `all` too.
_TAIL = re.compile(r"all|-?[0-9]{1,18}")
_UNIX_TIME = re.compile(r"[0-9]{1,11}(\.[0-9]+)?")


@command("logs")
@stack_argument
@services_argument
@click.option("-f", "--follow", is_flag=True, help="Keep printing new lines, also of pods that start later.")
@click.option(
    "--tail",
    default="all",
    metavar="NUMBER",
    help="Print only this many of the last lines of each container. The default is all.",
)
@click.option("-t", "--timestamps", is_flag=True, help="Print the time of each line.")
@click.option(
    "--since",
    metavar="TIME",
    help="Only lines since this time, such as 42m (ago) or 2026-11-20T10:00:00Z, also of removed pods.",
)
@click.option("--until", metavar="TIME", help="Only lines up to this time.")
@index_option
@click.option("--no-color", is_flag=True, help="Do not color the prefixes.")
@click.option("--no-log-prefix", is_flag=True, help="Do not print the service and replica of each line.")
@pass_session
def logs_command(
    session: Session,
    name: str,
    services: tuple[str, ...],
    follow: bool,
    tail: str,
    timestamps: bool,
    since: str | None,
    until: str | None,
    index: int | None,
    no_color: bool,
    no_log_prefix: bool,
) -> None:
    """Print the logs of a stack's services, as `docker compose logs` does.

    Unlike in Compose, -n names the namespace, so write --tail in full. With --follow, the command runs until
    you press Ctrl-C, until the time of --until, or until all services have ended if they are jobs.

    \b
    howbectl stack logs shop
    howbectl stack logs shop web db -f --tail 20
    howbectl stack logs shop web --since 2h      also from pods that were replaced
    """
    from h9s.cli.stacks.log_options import LogOptions

    if index is not None and len(set(services)) != 1:
        raise UsageError("--index needs the name of exactly one service")
    options = LogOptions(
        follow=follow,
        tail=_parse_tail(tail),
        since=_parse_time("--since", since, session.now),
        until=_parse_time("--until", until, session.now),
        index=index,
        timestamps=timestamps,
        prefix=not no_log_prefix,
        color=not no_color,
    )
    if options.since is not None and options.until is not None and options.until < options.since:
        raise UsageError("the time of --until is before that of --since")
    try:
        print_stack_logs(session, name, services, options)
    except (RefusedError, ForbiddenError) as error:
        # A namespace may be called `20`, so this is taken for a mistake only once it has failed.
        if _TAIL.fullmatch(namespace := session.explicit_namespace or ""):
            raise UsageError(
                f"-n names the namespace; for the last lines, write --tail {namespace} ({error.message})"
            ) from error
        raise


def print_stack_logs(session: Session, name: str, services: Sequence[str], options: LogOptions) -> None:
    """Print the logs of these services, or of all. Exit with 1 at the end if a log could not be read."""
    from h9s.cli.stacks.logs import StackLogs

    async def work(client: Client) -> bool:
        stack = await existing_stack(session, client, name, needs=Pod)
        return await StackLogs(client, stack, options, patience=session.request_timeout).print(services)

    if not session.run(work):
        raise click.exceptions.Exit(1)


def _parse_tail(text: str) -> int | None:
    if not _TAIL.fullmatch(text):
        raise UsageError(f"--tail takes a number of lines or `all`, not {text!r}")
    return None if text == "all" or int(text) < 0 else int(text)


def _parse_time(option: str, text: str | None, now: float) -> float | None:
    """Parse a duration, a date with or without a time, or seconds since 1970. Raises UsageError."""
    from h9s.presentation.history import parse_time

    if text is None:
        return None
    if _UNIX_TIME.fullmatch(text):
        return float(text)
    try:
        return parse_time(text, now=now, may_be_ahead=True)
    except UsageError as error:
        raise UsageError(f"{option}: {error.message}") from error
