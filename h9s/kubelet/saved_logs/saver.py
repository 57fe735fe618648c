"""Takes the end of a container's log before the container is removed, and reads saved logs back."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable
from concurrent.futures import Executor
from functools import partial
from typing import NoReturn, TypeVar

from h9s._pb import core_pb2
from h9s._pb.saved_logs_pb2 import (
    FindSavedLogsRequest,
    FindSavedLogsResponse,
    NamespaceCreation,
    ReadSavedLogRequest,
    ReadSavedLogResponse,
    SavedLog,
    SavedLogHeader,
)
from h9s.api.labels import Selector
from h9s.api.stacks import rehearsals
from h9s.api.workloads import pods, saved_logs
from h9s.clock import Clock
from h9s.concurrency.time_limit import time_limit
from h9s.errors import NotFoundError, RefusedError
from h9s.kubelet.runtime.interface import LogOptions, Runtime, RuntimeFailureError, end_of_log
from h9s.kubelet.runtime.observed import EXIT_KILLED, ObservedContainer, State
from h9s.kubelet.runtime.timestamps import parse_seconds
from h9s.kubelet.saved_logs.folder import SavedLogFolder, short_hash

logger = logging.getLogger(__name__)

T = TypeVar("T")

#: How long the removal of a container waits for its log.
_READ_SECONDS = 5.0
_PRUNE_SECONDS = 3600.0


class LogSaver:
    """The saved logs of one node. A failure to save a log never keeps its container from being removed."""

    def __init__(
        self, runtime: Runtime, folder: SavedLogFolder, *, node_name: str, clock: Clock, disk: Executor
    ) -> None:
        """Create the saver. `disk` does all work on the folder, in order. So a read finds every log that was
        saved before."""
        self._runtime = runtime
        self._folder = folder
        self._node_name = node_name
        self._clock = clock
        self._disk = disk

    async def save(self, pod: core_pb2.Pod, run: ObservedContainer) -> None:
        """Save the end of this run's log."""
        if run.state is State.CREATED:
            return
        try:
            async with time_limit(_READ_SECONDS):
                text = await end_of_log(
                    self._runtime,
                    run.id,
                    lines=saved_logs.LOG_LINES,
                    max_bytes=saved_logs.LOG_BYTES,
                    timestamps=True,
                )
        except (RuntimeFailureError, OSError) as error:
            _warn_of_loss(pod, run, error)
            return
        now = self._clock.wall()
        header = _header(pod, run, now)
        header.log.is_truncated = (
            len(text) >= saved_logs.LOG_BYTES or text.count(b"\n") >= saved_logs.LOG_LINES
        )
        if len(text) >= saved_logs.LOG_BYTES:
            # Its first line was cut.
            text = text.partition(b"\n")[2] or text

        def write() -> None:
            try:
                self._folder.add(rehearsals.original_of(pod.metadata.namespace), header, text, now=now)
            except OSError as error:
                _warn_of_loss(pod, run, error)

        self._disk.submit(write)

    async def find(self, request: FindSavedLogsRequest) -> FindSavedLogsResponse:
        """Return the logs that match. Raises InvalidError for a bad selector, and RefusedError."""
        selector = Selector.parse(request.label_selector)

        def matches(header: SavedLogHeader) -> bool:
            log = header.log
            # An `until_ms` of 0 and an `owner` of "" select everything.
            started_in_time = not request.until_ms or log.started_ms <= request.until_ms
            return (
                _is_visible(header, request.created, request.pod)
                and request.owner in ("", *log.owners)
                and selector.matches(header.pod_labels)
                and log.ended_ms >= request.since_ms
                and started_in_time
            )

        def search() -> FindSavedLogsResponse:
            found = filter(matches, self._folder.headers(request.namespace))
            return saved_logs.newest([self._described(each) for each in found])

        return await self._on_disk(search)

    async def read(self, request: ReadSavedLogRequest) -> ReadSavedLogResponse:
        """Return one log. Raises NotFoundError and RefusedError."""
        found = await self._on_disk(partial(self._folder.get, request.namespace, request.id))
        if found is None or not _is_visible(found[0], request.created, request.pod):
            raise NotFoundError(f"node {self._node_name} has no saved log {request.id!r}")
        options = LogOptions(
            timestamps=request.timestamps,
            tail_lines=max(request.tail_lines, 0) if request.HasField("tail_lines") else None,
            since=request.since_ms / 1000 or None,
        )
        return ReadSavedLogResponse(log=self._described(found[0]), data=selected_lines(found[1], options))

    async def of_pod(
        self, pod: core_pb2.Pod, container: str, options: LogOptions, *, previous: bool
    ) -> bytes | None:
        """Return the log of a container's last run, or of the one before, or None if that is not saved.

        This is for a pod that still exists although its containers were removed, as after an eviction.
        """

        def search() -> bytes | None:
            namespace, wanted = rehearsals.original_of(pod.metadata.namespace), (pod.metadata.uid, container)
            logs = (each.log for each in self._folder.headers(namespace))
            runs = sorted(
                (each.attempt, each.id) for each in logs if (each.pod_uid, each.container) == wanted
            )
            runs = runs[:-1] if previous else runs
            found = self._folder.get(namespace, runs[-1][1]) if runs else None
            return None if found is None else selected_lines(found[1], options)

        return await self._on_disk(search)

    async def give_way(self, spared: frozenset[str]) -> bool:
        """Delete all logs except those of the pods with these UIDs, because the disk runs short. Return
        whether any was deleted."""
        try:
            count = await self._on_disk(partial(self._folder.clear, spared))
        except RefusedError as error:
            # The node must still go on to free other space.
            logger.warning("%s", error.message)
            return False
        if count:
            logger.warning("the disk runs short: deleted the saved logs of %d removed containers", count)
        return bool(count)

    async def run(self) -> NoReturn:
        """Delete logs as they expire, until cancelled."""
        while True:
            try:
                await self._on_disk(partial(self._folder.prune, now=self._clock.wall()))
            except RefusedError as error:
                logger.warning("%s", error.message)
            await asyncio.sleep(_PRUNE_SECONDS)

    async def _on_disk(self, work: Callable[[], T]) -> T:
        try:
            return await asyncio.wrap_future(self._disk.submit(work))
        except OSError as error:
            raise RefusedError(f"node {self._node_name} cannot access its saved logs: {error}") from error

    def _described(self, header: SavedLogHeader) -> SavedLog:
        header.log.node_name = self._node_name
        return header.log


def selected_lines(text: bytes, options: LogOptions) -> bytes:
    """Return the part of a log with time stamps that the options ask for."""
    lines, moment = [], 0.0
    *whole, rest = text.split(b"\n")
    for line in filter(None, [*(each + b"\n" for each in whole), rest]):
        stamp, _, without_stamp = line.partition(b" ")
        try:
            moment = parse_seconds(stamp.decode("ascii"))
        except (ValueError, OverflowError):
            # The rest of a long line has no time stamp, so it keeps the moment of the line before.
            without_stamp = line
        if options.since is None or moment >= options.since:
            lines.append(line if options.timestamps else without_stamp)
    wanted = len(lines) if options.tail_lines is None else options.tail_lines
    return b"".join(lines[max(len(lines) - wanted, 0) :])


def _header(pod: core_pb2.Pod, run: ObservedContainer, now: float) -> SavedLogHeader:
    metadata, is_running = pod.metadata, run.state is State.RUNNING
    log = SavedLog(
        id=short_hash(f"{metadata.uid}/{run.id}"),
        pod=metadata.name,
        pod_uid=metadata.uid,
        container=run.name,
        is_default_container=run.name == pods.default_container(pod),
        attempt=run.attempt,
        owners=saved_logs.owners_of(pod),
        started_ms=int(1000 * (run.started_at or run.created_at)),
        ended_ms=int(1000 * (run.finished_at or now)),
        # A container that still runs is killed by the removal that follows.
        exit_code=EXIT_KILLED if is_running else run.exit_code,
        was_stopped=is_running or run.was_stopped,
    )
    labels = dict(metadata.labels)
    if rehearsals.is_rehearsal(metadata.namespace):
        # The original keeps this log, where no search for the real service may find it.
        log.pod = rehearsals.saved_pod_name(metadata.namespace, metadata.name)
        del log.owners[:]
        labels = {rehearsals.LABEL: rehearsals.id_of(metadata.namespace)}
    return SavedLogHeader(
        log=log,
        pod_labels=labels,
        pod_created=metadata.creation_timestamp,
        pod_revision=int(metadata.resource_version or 0),
    )


def _is_visible(header: SavedLogHeader, created: NamespaceCreation, pod: str) -> bool:
    """Return whether a request may see the log. If `pod` is not "", the log must be of the pod of that name.

    `created` says when the request's namespace was created. The logs of a deleted namespace must not be shown
    to the users of a new one with the same name. So a log is hidden if its pod is older than the namespace.
    Times are whole seconds, so revisions are compared too. The pod's revision is 0 if it is unknown, as after
    a restart of the howbelet.
    """
    is_older = header.pod_created.seconds < created.time.seconds or 0 < header.pod_revision < created.revision
    return pod in ("", header.log.pod) and not is_older


def _warn_of_loss(pod: core_pb2.Pod, run: ObservedContainer, error: Exception) -> None:
    where = f"{pod.metadata.namespace}/{pod.metadata.name}"
    logger.warning("cannot save the log of container %s of pod %s: %r", run.name, where, error)
