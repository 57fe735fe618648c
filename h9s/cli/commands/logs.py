"""`howbectl logs`."""

from __future__ import annotations

import asyncio
import re
import sys
from collections.abc import Sequence
from datetime import datetime
from functools import lru_cache
from typing import TYPE_CHECKING

import click

from h9s._pb import api_pb2
from h9s._pb.saved_logs_pb2 import ReadSavedLogRequest, SavedLog
from h9s.cli.completion import complete_pods
from h9s.cli.errors import print_warning
from h9s.cli.options import DURATION, command, container_option, pass_session, selector_option
from h9s.cli.resources.log_sources import Source, Wanted, find_sources
from h9s.cli.resources.object_arguments import parse_pod_argument
from h9s.cli.session import Session
from h9s.errors import CommandError, H9sError, UnavailableError, UsageError
from h9s.presentation.history import parse_time
from h9s.syntax.control_characters import printable

if TYPE_CHECKING:
    from h9s.client.client import Client

#: The pause before a broken log stream is opened again, in seconds.
_RETRY_SECONDS = 0.25
#: With --since-time, ask the node for this many seconds more: its clock may differ.
_CLOCK_SKEW = 60.0
#: The timestamp at the start of a line. Its groups are the second, its fraction, and the time zone.
_STAMPED = re.compile(rb"(\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d)(?:\.(\d{1,9}))?(Z|[+-]\d\d:\d\d) ")
#: How long before the last line a resumed stream starts, in seconds: the clocks of machines differ.
_OVERLAP = 60.0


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
    request = api_pb2.LogsRequest(
        namespace=session.namespace,
        follow=follow,
        previous=previous,
        timestamps=timestamps,
        tail_lines=tail if tail is not None and tail >= 0 else None,
        since_seconds=None if since is None else max(1, round(since)),
    )

    async def work(client: Client) -> None:
        earliest = None
        if since is not None:
            earliest = start or session.now - since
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
        if request.follow:
            await self._follow(request, self._prefix(source))
        else:
            try:
                await self._print_once(request, self._prefix(source))
            except UnavailableError as error:
                raise _connection_error(error) from error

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
        request = ReadSavedLogRequest(
            namespace=options.namespace,
            pod=saved.pod,
            node_name=saved.node_name,
            id=saved.id,
            timestamps=options.timestamps,
            tail_lines=options.tail_lines if options.HasField("tail_lines") else None,
            since_ms=int(1000 * since),
        )
        if data := (await self._client.read_saved_log(request)).data:
            # End every line with a newline. A crash may have cut the last one, and the next log must not
            # continue it.
            _write(self._prefix(source), [line + b"\n" for line in data.removesuffix(b"\n").split(b"\n")])

    async def _print_once(self, request: api_pb2.LogsRequest, prefix: bytes) -> None:
        if not prefix and not self._start:
            async for response in self._client.logs(request):
                _write(b"", [response.data])
            return
        # To drop the lines before `_start`, timestamps are requested, and removed again unless the user wants
        # them. Without `_start` none are added, so nothing must be removed.
        lines = LogLines(keep_timestamps=request.timestamps or not self._start, since=self._start)
        request.timestamps |= bool(self._start)
        async for response in self._client.logs(request):
            _write(prefix, lines.feed(response.data))
        _write(prefix, lines.end())

    async def _follow(self, request: api_pb2.LogsRequest, prefix: bytes) -> None:
        """Follow a log. If the connection breaks, continue through another replica without losing or
        repeating a line."""
        lines = LogLines(keep_timestamps=request.timestamps, since=self._start)
        # The timestamps tell which lines of a resumed stream were printed already.
        request.timestamps = True
        clock = self._session.clock
        broken_since: float | None = None
        while True:
            try:
                async for response in self._client.logs(request):
                    broken_since = None
                    _write(prefix, lines.feed(response.data))
            except UnavailableError as error:
                now = clock.monotonic()
                broken_since = now if broken_since is None else broken_since
                if now - broken_since > self._session.request_timeout:
                    raise _connection_error(error) from error
                self._resume(request, lines)
                await asyncio.sleep(_RETRY_SECONDS)
            else:
                _write(prefix, lines.end())
                return

    def _resume(self, request: api_pb2.LogsRequest, lines: LogLines) -> None:
        back = lines.resume(self._session.now)
        if back is not None:
            request.ClearField("tail_lines")
            request.since_seconds = back


def _connection_error(error: UnavailableError) -> CommandError:
    return CommandError(f"the connection to the log broke: {error.message}")


def _write(prefix: bytes, lines: Sequence[bytes]) -> None:
    if lines:
        sys.stdout.buffer.write(b"".join(prefix + line for line in lines))
        sys.stdout.buffer.flush()


class LogLines:
    """Splits a log stream with timestamps into lines, and drops lines that were printed before the stream
    broke.

    Only whole lines are printed: a stream may break anywhere.
    """

    def __init__(self, *, keep_timestamps: bool, since: float = 0.0) -> None:
        """Leave out the lines before `since`, which is in seconds since 1970."""
        self._keep_timestamps = keep_timestamps
        self._partial = b""
        #: The time of the last returned line, in nanoseconds since 1970; 0 before the first.
        self._last = 0
        #: Lines up to this time are dropped.
        self._resumed_at = int(since * 1e9) - 1

    def feed(self, data: bytes) -> list[bytes]:
        """Return the lines that this chunk completes, each with its line end."""
        *lines, self._partial = (self._partial + data).split(b"\n")
        return [line for raw in lines if (line := self._accept(raw + b"\n")) is not None]

    def end(self) -> list[bytes]:
        """Return what is left of an incomplete line at the end of the log."""
        rest, self._partial = self._partial, b""
        line = self._accept(rest) if rest else None
        return [] if line is None else [line]

    def resume(self, now: float) -> int | None:
        """Prepare for a new stream after one broke at `now` (seconds since 1970).

        Returns how many seconds back the new stream must begin. None means that no line was printed yet, so
        the original request can be repeated.
        """
        self._partial = b""
        self._resumed_at = max(self._resumed_at, self._last)
        if not self._last:
            return None
        return int(max(0.0, now - self._last / 1e9) + _OVERLAP)

    def _accept(self, line: bytes) -> bytes | None:
        match = _STAMPED.match(line)
        if match is None:
            return line
        moment = _nanoseconds(match)
        if moment <= self._resumed_at:
            return None
        self._last = max(self._last, moment)
        return line if self._keep_timestamps else line[match.end() :]


def _nanoseconds(match: re.Match[bytes]) -> int:
    return _second(match[1], match[3]) * 1_000_000_000 + int((match[2] or b"0").ljust(9, b"0"))


@lru_cache(maxsize=16)
def _second(moment: bytes, zone: bytes) -> int:
    """Convert a timestamp to seconds since 1970. The result is cached, because many lines have the same
    second."""
    return int(datetime.fromisoformat((moment + zone.replace(b"Z", b"+00:00")).decode("ascii")).timestamp())
