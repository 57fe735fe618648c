"""`howbectl logs`."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from functools import partial
from typing import TYPE_CHECKING

import click

from h9s._pb import api_pb2
from h9s._pb.saved_logs_pb2 import SavedLog
from h9s.cli.completion import complete_pods
from h9s.cli.errors import print_warning
from h9s.cli.options import DURATION, command, container_option, pass_session, selector_option
from h9s.cli.resources.log_sources import Source, Wanted, find_sources
from h9s.cli.resources.log_streams import LogLines, follow_log, read_log, read_saved_log, write_lines
from h9s.cli.resources.object_arguments import parse_pod_argument
from h9s.cli.resources.stack_kind import is_stack_kind
from h9s.cli.session import Session
from h9s.errors import CommandError, H9sError, UnavailableError, UsageError
from h9s.presentation.history import parse_time
from h9s.syntax.control_characters import printable

if TYPE_CHECKING:
    from h9s.client.client import Client

#: With --since-time, ask the node for this many seconds more: its clock may differ.
_CLOCK_SKEW = 60.0


@command("logs")
@click.argument("arguments", nargs=-1, metavar="POD [CONTAINER] | KIND/NAME", shell_complete=complete_pods)
@click.option("-f", "--follow", is_flag=True, help="Keep printing new lines.")
@container_option
@click.option("--all-containers", is_flag=True, help="All containers of the pod, init containers too.")
@click.option("--all-pods", is_flag=True, help="All pods of the workload, instead of one.")
@click.option("-p", "--previous", is_flag=True, help="Print the log of the previous container.")
@click.option(
    "--tail",
    type=int,
    default=None,
    help="Print only this many of the last lines. The default is all, or 10 with -l.",
)
@click.option("--since", type=DURATION, metavar="DURATION", help="Only lines from this long ago, such as 5m.")
@click.option(
    "--since-time", metavar="TIME", help="Only lines since this time, such as 2026-11-20T10:00:00Z."
)
@click.option("--timestamps", is_flag=True, help="Print the time of each line.")
@click.option("--prefix", is_flag=True, help="Print the pod and container of each line.")
@selector_option
@pass_session
def logs_command(
    session: Session,
    arguments: tuple[str, ...],
    follow: bool,
    container: str,
    all_containers: bool,
    all_pods: bool,
    previous: bool,
    tail: int | None,
    since: float | None,
    since_time: str | None,
    timestamps: bool,
    prefix: bool,
    selector: str,
) -> None:
    """Print the logs of containers.

    When a container is removed, its node saves the end of its log for a week. You get that if you name a pod
    that no longer exists. For a workload or a selector, --since and --since-time include the saved logs and
    the runs before the last restart, the oldest first.

    \b
    howbectl logs web                     the pod's only or first container
    howbectl logs -f deploy/web           one of the Deployment's pods, as it is written
    howbectl logs deploy/web --all-pods   all of them, each line with its pod
    howbectl logs deploy/web --since=2h   also from pods that were replaced
    howbectl logs cronjob/sync --since=24h
    howbectl logs -l app=web --tail=20
    howbectl logs stack/shop              as `howbectl stack logs shop`; -c names a service
    """
    container = _chosen_container(arguments, selector, container, all_containers=all_containers)
    if since is not None and since_time is not None:
        raise UsageError("give --since or --since-time, not both")
    # With --since-time, the node is asked for a little too much (`since`, a duration in seconds), and the
    # lines before `start` (seconds since 1970) are dropped here. Without that option, `start` is 0.
    start = 0.0
    if since_time is not None:
        # The time may be from a log, and the clock of its node may be ahead of this one.
        start = parse_time(since_time, now=session.now, may_be_ahead=True)
        since = session.now - start + _CLOCK_SKEW
    if tail is None and selector:
        tail = 10
    if tail is not None and tail < 0:
        tail = None
    earliest = None
    if since is not None:
        earliest = start or session.now - since
    if stack := _stack_name(arguments):
        # This is imported here, because the logs of pods start sooner without it.
        from h9s.cli.commands.stack.logs import print_stack_logs
        from h9s.cli.stacks.log_options import LogOptions

        if previous:
            raise UsageError(
                "--previous is for a pod; a stack's logs include the runs before the last restart"
            )
        options = LogOptions(follow=follow, tail=tail, since=earliest, timestamps=timestamps)
        print_stack_logs(session, stack, [container] if container else [], options)
        return
    request = api_pb2.LogsRequest(
        namespace=session.namespace,
        follow=follow,
        previous=previous,
        timestamps=timestamps,
        tail_lines=tail,
        since_seconds=None if since is None else max(1, round(since)),
    )

    async def work(client: Client) -> None:
        wanted = Wanted(
            session.namespace,
            parse_pod_argument(arguments[0]) if arguments else None,
            selector,
            container,
            all_containers=all_containers,
            all_pods=all_pods,
            previous=previous,
            since=earliest,
        )
        past, sources = await find_sources(client, wanted)
        printer = _Printer(client, session, request, start, has_prefix=prefix or all_pods)
        for source in past:
            await printer.print_past(source)
        if follow and (all_pods or len({source.pod for source in sources}) > 1):
            await asyncio.gather(*map(printer.print_log, sources))
        else:
            for source in sources:
                await printer.print_log(source)

    session.run(work)


def _chosen_container(
    arguments: Sequence[str], selector: str, container: str, *, all_containers: bool
) -> str:
    """Check the arguments, and return the container that they or -c name, or "". Raises UsageError."""
    if bool(arguments) == bool(selector):
        raise UsageError("name a pod, a KIND/NAME, or a selector with -l")
    if len(arguments) > 2 or (len(arguments) == 2 and container):
        raise UsageError("name one pod, and at most one container")
    if len(arguments) == 2:
        container = arguments[1]
    if all_containers and container:
        raise UsageError("--all-containers and the name of a container do not go together")
    return container


def _stack_name(arguments: Sequence[str]) -> str:
    """Return the NAME of a first argument `stack/NAME`, or "" for any other."""
    if not arguments:
        return ""
    kind, _, name = arguments[0].partition("/")
    return name if is_stack_kind(kind) else ""


class _Printer:
    """A printer of logs. It prints line by line if several logs are mixed, or if a broken stream must be
    resumed."""

    def __init__(
        self,
        client: Client,
        session: Session,
        request: api_pb2.LogsRequest,
        start: float,
        *,
        has_prefix: bool,
    ) -> None:
        self._has_prefix = has_prefix
        # Once an ended run has been printed under a heading, the logs that follow get headings too.
        self._has_headings = False
        self._client = client
        self._session = session
        self._request = request
        #: The time of --since-time in seconds since 1970, or 0. Earlier lines are left out.
        self._start = start

    async def print_past(self, source: Source) -> None:
        """Print the log of a run that has ended. Its heading goes to stderr, so that stdout has only lines of
        logs. If it is one of several, a failure is a warning."""
        self._has_headings = True
        click.echo(printable(f"==> {source.title(self._session.now)} <=="), err=True)
        try:
            if source.saved is not None:
                await self._print_saved(source, source.saved)
            else:
                request = self._request_for(source)
                request.follow, request.previous = False, True
                await self._print_once(request, self._prefix(source))
        except H9sError as error:
            if source.is_required:
                raise
            print_warning(printable(f"this log cannot be read: {error.message}"))

    async def print_log(self, source: Source) -> None:
        """Print a log until it ends."""
        if self._has_headings:
            click.echo(printable(f"==> pod/{source.pod}, container {source.container} <=="), err=True)
        request = self._request_for(source)
        try:
            if request.follow:
                await self._follow(request, self._prefix(source))
            else:
                await self._print_once(request, self._prefix(source))
        except UnavailableError as error:
            raise CommandError(f"the connection to the log broke: {error.message}") from error

    def _request_for(self, source: Source) -> api_pb2.LogsRequest:
        request = api_pb2.LogsRequest()
        request.CopyFrom(self._request)
        request.pod, request.container = source.pod, source.container
        return request

    def _prefix(self, source: Source) -> bytes:
        return f"[pod/{source.pod}/{source.container}] ".encode() if self._has_prefix else b""

    async def _print_saved(self, source: Source, saved: SavedLog) -> None:
        options = self._request
        # This is the time of --since-time or of --since, or 0 if neither was given.
        since = self._start or (options.since_seconds and self._session.now - options.since_seconds)
        text = await read_saved_log(self._client, saved, options, since)
        write_lines(self._prefix(source), LogLines(keep_timestamps=True).feed(text))

    async def _print_once(self, request: api_pb2.LogsRequest, prefix: bytes) -> None:
        if not prefix and not self._start:
            async for response in self._client.logs(request):
                write_lines(b"", [response.data])
            return
        # To drop the lines before `_start`, timestamps are requested, and removed again unless the user wants
        # them. Without `_start` none are added, so nothing must be removed.
        lines = LogLines(keep_timestamps=request.timestamps or not self._start, since=self._start)
        request.timestamps |= bool(self._start)
        await read_log(self._client, request, lines, partial(write_lines, prefix))

    async def _follow(self, request: api_pb2.LogsRequest, prefix: bytes) -> None:
        lines = LogLines(keep_timestamps=request.timestamps, since=self._start)
        write = partial(write_lines, prefix)
        await follow_log(self._client, request, lines, write, patience=self._session.request_timeout)
