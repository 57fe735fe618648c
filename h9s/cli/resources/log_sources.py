"""Finds the logs that `howbectl logs` prints: those of existing pods, and those that nodes have saved."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING

import click

from h9s._pb import core_pb2
from h9s._pb.saved_logs_pb2 import FindSavedLogsRequest, SavedLog
from h9s.api.workloads import pods
from h9s.api.workloads.saved_logs import gaps, owners_of
from h9s.cli.errors import print_warning
from h9s.cli.resources.object_arguments import ObjectArgument
from h9s.cli.resources.pods import NoPodsError, choose_container, find_pods, pod_selector
from h9s.cli.resources.read import Query, read_argument
from h9s.errors import CommandError, ForbiddenError, NotFoundError
from h9s.syntax.control_characters import printable
from h9s.syntax.durations import human_duration

if TYPE_CHECKING:
    from h9s.client.client import Client

#: The kinds that a saved log can name among its owners.
_OWNERS = ("Deployment", "ReplicaSet", "ReplicationController", "StatefulSet", "DaemonSet", "Job", "CronJob")
_HINT = "; add --since=1h to read the logs of pods that were removed in the last hour"


@dataclass(frozen=True)
class Wanted:
    """The logs that the user has asked for, by an argument or else by a selector. `since` is in seconds since
    1970."""

    namespace: str
    argument: ObjectArgument | None
    selector: str
    container: str
    all_containers: bool
    all_pods: bool
    previous: bool
    since: float | None

    @property
    def kind(self) -> str:
        """The kind that the argument names. It is empty for a selector."""
        return "" if self.argument is None else self.argument.kind.kind

    def takes(self, log: SavedLog) -> bool:
        """Return whether the log is of a container that was asked for."""
        if self.container:
            return log.container == self.container
        return self.all_containers or log.is_default_container


@dataclass(frozen=True)
class Source:
    """The log of one run of a container. If it `is_required`, the command fails when it cannot be read."""

    pod: str
    container: str
    #: The log that a node has saved, or None if the log is read from the pod. For a run that has ended,
    #: None means the run before the container's last restart.
    saved: SavedLog | None = None
    is_required: bool = True

    def title(self, now: float) -> str:
        """Describe a run that has ended."""
        subject, log = f"pod/{self.pod}, container {self.container}", self.saved
        if log is None:
            return f"{subject}: the run before its last restart"
        how = "was stopped" if log.was_stopped else f"exited with code {log.exit_code}"
        age = human_duration(max(int(now - log.ended_ms / 1000), 0))
        part = "only the end of its log was saved" if log.is_truncated else "its log was saved"
        return f"{subject}: {how} {age} ago, and {part} on {log.node_name}"


async def find_sources(client: Client, wanted: Wanted) -> tuple[list[Source], list[Source]]:
    """Return the runs that have ended, the oldest first, and the logs of existing containers. Raises
    NotFoundError or CommandError if there is no log at all."""
    if wanted.kind == "Pod":
        try:
            return [], _sources(await _pods(client, wanted), wanted)
        except NotFoundError:
            if saved := await _of_deleted_pod(client, wanted):
                return saved, []
            raise
    if wanted.since is None or wanted.previous:
        if wanted.kind == "CronJob":
            raise CommandError("name one of its Jobs, or add --since=24h to read the logs of all of them")
        try:
            return [], _sources(await _pods(client, wanted), wanted)
        except NoPodsError as error:
            raise NoPodsError(f"{error.message}{'' if wanted.previous else _HINT}") from error
    return await _since(client, wanted, wanted.since)


async def _since(client: Client, wanted: Wanted, since: float) -> tuple[list[Source], list[Source]]:
    """Return what `find_sources` does, for a workload or a selector with --since."""
    request = FindSavedLogsRequest(label_selector=wanted.selector)
    if wanted.argument is not None and wanted.kind in _OWNERS:
        request.owner = f"{wanted.kind}/{wanted.argument.name}"
    elif wanted.argument is not None:
        found = await read_argument(client, wanted.argument, Query(wanted.namespace))
        request.label_selector = pod_selector(found.objects[0])
    saved = list(filter(wanted.takes, await _find(client, request, wanted)))
    past = [Source(each.pod, each.container, each, is_required=False) for each in saved]
    try:
        existing = await _pods(client, wanted)
    except (NotFoundError, NoPodsError):
        if not past:
            raise
        return past, []
    saved_runs = {(each.pod_uid, each.container, each.attempt) for each in saved}
    live = []
    for pod in existing:
        statuses = {each.name: each for each in pods.container_statuses(pod.status)}
        for source in _sources([pod], wanted):
            status = statuses.get(source.container, core_pb2.ContainerStatus())
            # The container's present run has been saved already, so it is among the past ones.
            if (pod.metadata.uid, source.container, status.restart_count) in saved_runs:
                continue
            if status.restart_count and status.last_state.terminated.finished_at.seconds >= int(since):
                past.append(Source(source.pod, source.container, is_required=False))
            # Reading the log of a container that has never run fails. If there are saved logs, only warn,
            # so that a replacement that cannot start does not fail the command.
            if has_run(status) or not saved:
                live.append(source)
            else:
                print_warning(
                    printable(f"container {source.container} of pod/{source.pod} has not started yet")
                )
    return past, live


def has_run(status: core_pb2.ContainerStatus) -> bool:
    """Return whether a container has started at least once, so that it has a log."""
    if status.restart_count or status.last_state.HasField("terminated"):
        return True
    return status.state.HasField("running") or status.state.HasField("terminated")


async def _of_deleted_pod(client: Client, wanted: Wanted) -> list[Source]:
    """Return the saved logs of a pod that is gone: each container's last run, or with `previous` the one
    before. With `since` and without `previous`, return all runs since then."""
    assert wanted.argument is not None
    name = wanted.argument.name
    saved = await _find(client, FindSavedLogsRequest(pod=name), wanted)
    runs = list(filter(wanted.takes, saved))
    if saved and not runs:
        names = ", ".join(sorted({each.container for each in saved}))
        raise CommandError(f'pod "{name}" is gone, and only the logs of these containers were saved: {names}')
    if runs and (wanted.since is None or wanted.previous):
        # A StatefulSet reuses the names of its pods, so keep only the runs of the newest pod.
        runs = [each for each in runs if each.pod_uid == runs[-1].pod_uid]
        last = {each.container: each for each in runs}
        if wanted.previous:
            last = {each.container: each for each in runs if each is not last[each.container]}
        if not (runs := list(last.values())):
            raise CommandError(f'pod "{name}" is gone, and only its last run was saved: leave out --previous')
    return [Source(name, each.container, each) for each in runs]


async def _find(client: Client, request: FindSavedLogsRequest, wanted: Wanted) -> Sequence[SavedLog]:
    request.namespace, request.since_ms = wanted.namespace, int(1000 * (wanted.since or 0))
    return await find_saved_logs(client, request)


async def find_saved_logs(client: Client, request: FindSavedLogsRequest) -> Sequence[SavedLog]:
    """Return the saved logs that can be found, the oldest first, and warn about those that cannot."""
    try:
        found = await client.find_saved_logs(request)
    except NotFoundError:
        # The namespace does not exist, which the caller's own error says best.
        return ()
    except ForbiddenError as error:
        print_warning(printable(f"the logs of removed containers cannot be read: {error.message}"))
        return ()
    for text in gaps(found):
        print_warning(printable(text))
    return list(found.logs)


async def _pods(client: Client, wanted: Wanted) -> list[core_pb2.Pod]:
    argument, namespace = wanted.argument, wanted.namespace
    if argument is None:
        listing = await client.list(core_pb2.Pod, namespace, label_selector=wanted.selector)
        if not listing.items:
            raise NoPodsError(f"no pods match {wanted.selector!r} in namespace {namespace!r}")
        return listing.items
    if wanted.kind == "CronJob":
        await read_argument(client, argument, Query(namespace))
        found = (await client.list(core_pb2.Pod, namespace)).items
        own = [pod for pod in found if f"CronJob/{argument.name}" in owners_of(pod)]
        if not own:
            raise NoPodsError(f"{argument} has no pods")
        return sorted(own, key=lambda pod: pod.metadata.creation_timestamp.seconds)
    found = await find_pods(client, argument, namespace)
    if not wanted.all_pods and len(found) > 1:
        click.echo(f"Found {len(found)} pods, using pod/{found[0].metadata.name}", err=True)
        return found[:1]
    return found


def _sources(existing: Sequence[core_pb2.Pod], wanted: Wanted) -> list[Source]:
    sources = []
    for pod in existing:
        names = _all_names(pod) if wanted.all_containers else [choose_container(pod, wanted.container)]
        sources += [Source(pod.metadata.name, name) for name in names]
    return sources


def _all_names(pod: core_pb2.Pod) -> list[str]:
    """Return the names of all containers, in the order in which they start."""
    spec = pod.spec
    started = [each.name for each in (*spec.init_containers, *spec.containers)]
    return started + [each.name for each in spec.ephemeral_containers]
