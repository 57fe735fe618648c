"""Prints the logs of a stack's services, as `docker compose logs` does.

Docker keeps one log for a container until the container is removed. Here, each *run* of a container has a log
of its own, and the pods of a stopped service are deleted. To show what Compose would, this prints in order:

1. The logs that nodes have saved of removed containers. With --since, these are all since then. Without it,
   only a stopped service or a job that has no pod gets one, that of its last run.
2. For each replica, the run before its last restart, unless only the last lines are wanted. Then its present
   run, which may have ended.
3. With --follow, each run that starts later, also in a new pod.
"""

from __future__ import annotations

import asyncio
import os
import sys
from collections.abc import Sequence
from contextlib import aclosing, suppress
from dataclasses import replace
from functools import partial
from typing import TYPE_CHECKING

import click

from h9s._pb.api_pb2 import LogsRequest
from h9s._pb.batch_pb2 import Job
from h9s._pb.core_pb2 import Pod
from h9s._pb.saved_logs_pb2 import FindSavedLogsRequest, SavedLog
from h9s.api import conditions
from h9s.api.stacks.stack_labels import SERVICE_LABEL
from h9s.cli.errors import print_warning
from h9s.cli.resources.log_sources import Source, find_saved_logs, has_run
from h9s.cli.resources.log_streams import LogLines, follow_log, read_log, read_saved_log, write_lines
from h9s.cli.resources.read import watch_selected
from h9s.cli.resources.waiting import first
from h9s.cli.stacks.containers import (
    Numbering,
    Replica,
    StackService,
    choose_services,
    own_number,
    require_replica,
    why_no_pods,
)
from h9s.cli.stacks.log_options import LogOptions
from h9s.concurrency.time_limit import time_limit
from h9s.errors import ForbiddenError, H9sError, InvalidError, NotFoundError, UnavailableError
from h9s.stacks.members import Stack, service_of
from h9s.syntax.control_characters import printable

if TYPE_CHECKING:
    from h9s.client.client import Client

_COLORS = ("cyan", "yellow", "green", "magenta", "blue")
#: The pause before the next attempt to follow a log whose node does not answer, in seconds.
_RETRY_SECONDS = 2.0
#: How long after the time of --until a line from before it may still arrive, in seconds.
_LATE_SECONDS = 1.0


class StackLogs:
    """Prints the logs of one command line."""

    def __init__(self, client: Client, stack: Stack, options: LogOptions, *, patience: float) -> None:
        """With --follow, a broken connection is reported once it has lasted `patience` seconds."""
        if options.until is not None and options.until <= client.clock.wall():
            options = replace(options, follow=False)
        self._client, self._stack, self._options = client, stack, options
        self._output = _Output(options)
        self._new_log = partial(_ReplicaLog, client, options, self._output, patience=patience)
        self._numbering = Numbering()
        #: The names of the services to print. Without any, this also prints services that are added later.
        self._names: Sequence[str] = ()
        #: The log of each replica, by the uid of its pod and the name of its container.
        self._logs: dict[tuple[str, str], _ReplicaLog] = {}
        #: With --index, the uid of the pod that is printed, and of all pods that existed when it was chosen.
        self._indexed_pod = ""
        self._known_pods: set[str] = set()

    async def print(self, names: Sequence[str]) -> bool:
        """Print the logs of these services, or of all. A log that cannot be read is a warning, and the result
        says whether all could be read. Raises RefusedError for an unknown name, and ForbiddenError."""
        self._names = names
        services, pods = await choose_services(self._client, self._stack, names)
        replicas = self._replicas(pods)
        if replicas and self._options.index:
            require_replica(names[0], replicas, self._options.index)
        replicas = self._at_index(replicas)
        with_pods = {each.service for each in replicas}
        without_pods = [each for each in services if each.name not in with_pods]
        self._output.make_room([each.name for each in services] + [each.name for each in replicas])
        self._explain_missing_logs(without_pods, replicas)

        saved = await self._find_saved(services, without_pods)
        for service, log in saved:
            await self._print_saved(service, log)
        for replica in replicas:
            self._logs[_key(replica)] = self._new_log(replica, printed=[log for _, log in saved])
        if self._options.follow:
            await self._follow(services, pods)
        else:
            for replica in replicas:
                if has_run(replica.status):
                    await self._logs[_key(replica)].print_up_to(replica.status.restart_count)
        return self._output.is_complete

    def _replicas(self, pods: Sequence[Pod]) -> list[Replica]:
        replicas = self._numbering.replicas(pods)
        return [each for each in replicas if not self._names or each.service in self._names]

    def _at_index(self, replicas: list[Replica]) -> list[Replica]:
        """Keep only the replica of --index, if that is given.

        An update may start a new pod before it stops the old one, so the new pod has another number. If the
        chosen pod is gone and no pod has its number, a pod that has appeared since takes its place.
        """
        index = self._options.index
        if index is None:
            return replicas
        same = [each for each in replicas if each.pod.metadata.uid == self._indexed_pod]
        numbered = [each for each in replicas if each.number == index]
        new = [each for each in replicas if each.pod.metadata.uid not in self._known_pods]
        candidates = same or numbered or [each for each in new if own_number(each.pod) is None]
        if not candidates:
            return []
        if not same:
            self._indexed_pod = candidates[0].pod.metadata.uid
            self._known_pods = {each.pod.metadata.uid for each in replicas}
        return [replace(candidates[0], number=index)]

    def _explain_missing_logs(
        self, without_pods: Sequence[StackService], replicas: Sequence[Replica]
    ) -> None:
        for service in without_pods:
            print_warning(why_no_pods(self._stack, service))
        for replica in replicas:
            if not has_run(replica.status):
                hint = f"`howbectl stack ps {self._stack.arguments}` says why"
                print_warning(f"{replica.name} has not started yet ({replica.state}); {hint}")

    async def _find_saved(
        self, services: Sequence[StackService], without_pods: Sequence[StackService]
    ) -> list[tuple[StackService, SavedLog]]:
        """Return the saved logs of step 1, each with its service."""
        since, until = self._options.since, self._options.until
        if since is None:
            services = [each for each in without_pods if each.is_stopped or isinstance(each.workload, Job)]
        # A removed pod has no number, so --index never means one.
        if not services or self._options.index:
            return []
        request = FindSavedLogsRequest(
            namespace=self._stack.namespace,
            label_selector=f"{self._stack.selector},{SERVICE_LABEL}",
            since_ms=int(1000 * (since or 0)),
            until_ms=int(1000 * (until or 0)),
        )
        found = await find_saved_logs(self._client, request)
        saved = []
        for service in services:
            own = [log for log in found if log.container == service.container]
            if since is None:
                own = own[-1:]
            saved += [(service, log) for log in own]
        return saved

    async def _print_saved(self, service: StackService, log: SavedLog) -> None:
        title = Source(log.pod, log.container, log).title(self._client.clock.wall())
        click.echo(printable(f"==> {title} <=="), err=True)
        request = LogsRequest(namespace=self._stack.namespace, timestamps=True, tail_lines=self._options.tail)
        try:
            text = await read_saved_log(self._client, log, request, self._options.since or 0)
        except H9sError as error:
            self._output.warn_of_gap(service.name, error)
        else:
            self._output.write(service.name, _line_filter(self._options).feed(text))

    async def _follow(self, services: Sequence[StackService], pods: Sequence[Pod]) -> None:
        """Print until the time of --until, or until all services have ended if they are jobs."""
        until = self._options.until
        seconds = None if until is None else until - self._client.clock.wall() + _LATE_SECONDS
        try:
            with suppress(TimeoutError):
                async with time_limit(seconds), asyncio.TaskGroup() as tasks:
                    self._follow_new_runs(pods, tasks)
                    watch = tasks.create_task(self._watch_pods(tasks))
                    if all(isinstance(each.workload, Job) for each in services):
                        await self._wait_for_jobs(services)
                        watch.cancel()
                        await self._follow_last_runs(tasks)
        except ExceptionGroup as group:
            raise group.exceptions[0] from None

    async def _watch_pods(self, tasks: asyncio.TaskGroup) -> None:
        states = watch_selected(self._client, Pod, self._stack.namespace, self._stack.selector)
        async with aclosing(states):
            async for pods in states:
                self._follow_new_runs(pods, tasks)

    async def _wait_for_jobs(self, services: Sequence[StackService]) -> None:
        names = {each.name for each in services}

        def have_ended(jobs: Sequence[Job]) -> bool:
            return all(_has_ended(job) for job in jobs if service_of(job) in names)

        await first(
            watch_selected(self._client, Job, self._stack.namespace, self._stack.selector), have_ended
        )

    async def _follow_last_runs(self, tasks: asyncio.TaskGroup) -> None:
        """Read the pods once more, because their watch may have been behind that of the jobs."""
        listing = await self._client.list(Pod, self._stack.namespace, label_selector=self._stack.selector)
        self._follow_new_runs(listing.items, tasks)
        for log in self._logs.values():
            log.retries = False

    def _follow_new_runs(self, pods: Sequence[Pod], tasks: asyncio.TaskGroup) -> None:
        """Start a task for each run that has started since the last call."""
        replicas = {_key(each): each for each in self._at_index(self._replicas(pods))}
        for key in self._logs.keys() - replicas.keys():
            self._logs.pop(key).retries = False
        for key, replica in replicas.items():
            if key not in self._logs:
                self._output.make_room([replica.name])
                self._logs[key] = self._new_log(replica)
            log, status = self._logs[key], replica.status
            if has_run(status) and status.restart_count > log.followed_run:
                log.followed_run = status.restart_count
                tasks.create_task(log.print_up_to(status.restart_count))


class _ReplicaLog:
    """Prints the runs of one container, in order and each line once. A run is named by the number of restarts
    before it."""

    def __init__(
        self,
        client: Client,
        options: LogOptions,
        output: _Output,
        replica: Replica,
        *,
        patience: float,
        printed: Sequence[SavedLog] | None = None,
    ) -> None:
        """`printed` has the saved logs that were printed. It is None for a pod that is newer than the
        command."""
        self._client, self._options, self._output = client, options, output
        self._replica, self._patience = replica, patience
        self._lines = _line_filter(options)
        self._one_at_a_time = asyncio.Lock()
        #: The last run that was printed, or that is not wanted.
        self._done_run = -1
        #: --tail cuts only what was written before the command started.
        self._tail: int | None = None
        if printed is not None and has_run(replica.status):
            self._tail = options.tail
            if options.tail is not None:
                self._done_run = replica.status.restart_count - 1
            for log in printed:
                if (log.pod_uid, log.container) == _key(replica):
                    self._done_run = max(self._done_run, log.attempt)
        #: With --follow, the last run for which a task was started.
        self.followed_run = -1
        #: Whether a node that does not answer is asked again. This ends when the pod is gone.
        self.retries = True

    async def print_up_to(self, run: int) -> None:
        """Print a run, and first the one before it if that is still missing. A node has no earlier ones.
        Raises ForbiddenError."""
        async with self._one_at_a_time:
            try:
                if run - 1 > self._done_run:
                    await self._print_previous()
                if run > self._done_run:
                    await self._print_present()
            except ForbiddenError:
                raise
            except NotFoundError:
                print_warning(f"{self._replica.name} was removed before its log could be read")
            except H9sError as error:
                self._output.warn_of_gap(self._replica.name, error)
            self._done_run = max(self._done_run, run)
            self._tail = None

    async def _print_previous(self) -> None:
        request = self._request()
        request.previous = True
        # The node may have removed that run. If it does not answer, the present run reports that.
        with suppress(InvalidError, UnavailableError):
            await read_log(self._client, request, self._lines, self._write)

    async def _print_present(self) -> None:
        request = self._request()
        if not self._options.follow:
            await read_log(self._client, request, self._lines, self._write)
            return
        request.follow = True
        has_warned = False
        while True:
            try:
                await follow_log(self._client, request, self._lines, self._write, patience=self._patience)
            except UnavailableError as error:
                if not self.retries:
                    raise
                if not has_warned:
                    print_warning(f"waiting for the log of {self._replica.name}: {error.message}")
                    has_warned = True
                await asyncio.sleep(_RETRY_SECONDS)
            else:
                return

    def _request(self) -> LogsRequest:
        # A pod's status can be behind its node, so a request may get a run that was printed already. The
        # timestamps tell which lines to drop then.
        self._lines.resume(self._client.clock.wall())
        metadata, since = self._replica.pod.metadata, self._options.since
        return LogsRequest(
            namespace=metadata.namespace,
            pod=metadata.name,
            container=self._replica.container,
            timestamps=True,
            tail_lines=self._tail,
            since_ms=None if since is None else int(1000 * since),
        )

    def _write(self, lines: Sequence[bytes]) -> None:
        self._output.write(self._replica.name, lines)


class _Output:
    """Writes lines after prefixes of equal width, such as `web-1  | `."""

    def __init__(self, options: LogOptions) -> None:
        self._has_prefix = options.prefix
        self._has_color = options.color and sys.stdout.isatty() and not os.environ.get("NO_COLOR")
        self._width = 0
        self._colors: dict[str, str] = {}
        #: Whether all logs could be read so far.
        self.is_complete = True

    def make_room(self, names: Sequence[str]) -> None:
        """Widen the prefixes so that these names fit."""
        self._width = max([self._width, *map(len, names)])

    def write(self, name: str, lines: Sequence[bytes]) -> None:
        """Print lines of one log. Each gets a line end, because a line of another log may follow."""
        if lines:
            write_lines(self._prefix(name), [line.removesuffix(b"\n") + b"\n" for line in lines])

    def warn_of_gap(self, name: str, error: H9sError) -> None:
        """Say that a log cannot be read."""
        self.is_complete = False
        print_warning(f"the log of {name} cannot be read: {error.message}")

    def _prefix(self, name: str) -> bytes:
        if not self._has_prefix:
            return b""
        prefix = f"{printable(name).ljust(self._width)}  | "
        if self._has_color:
            color = self._colors.setdefault(name, _COLORS[len(self._colors) % len(_COLORS)])
            prefix = click.style(prefix, fg=color)
        return prefix.encode()


def _line_filter(options: LogOptions) -> LogLines:
    return LogLines(keep_timestamps=options.timestamps, since=options.since or 0, until=options.until)


def _key(replica: Replica) -> tuple[str, str]:
    return replica.pod.metadata.uid, replica.container


def _has_ended(job: Job) -> bool:
    return any(conditions.is_true(job.status.conditions, each) for each in ("Complete", "Failed"))
