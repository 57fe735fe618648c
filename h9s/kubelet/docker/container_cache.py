"""Lists the containers and sandboxes of this node's pods, and caches their inspections.

An inspection is the engine's full description of one container. It is valid until the engine's list shows
another state, or an event for the container arrives.
"""

from __future__ import annotations

import asyncio
import itertools
import json
import logging
from collections import defaultdict
from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Any

from h9s.clock import Clock
from h9s.concurrency.time_limit import is_set_within
from h9s.kubelet.docker import engine_answers, health, labels, old_formats
from h9s.kubelet.docker.client import DockerClient
from h9s.kubelet.docker.oom_events import OomEvents
from h9s.kubelet.docker.request_coalescer import RequestCoalescer
from h9s.kubelet.network.pod_network import PodNetwork, PodNetworkError
from h9s.kubelet.runtime.interface import GoneError
from h9s.kubelet.runtime.observed import (
    HEALTHY,
    UNHEALTHY,
    ObservedContainer,
    ObservedPod,
    ObservedSandbox,
    PodIdentity,
)

logger = logging.getLogger(__name__)

_RUNNING = ("running", "paused")
#: How long listing all pods waits for a container that is being started.
_START_SECONDS = 5.0
#: After a delay, containerd first works off its backlog. For this long, a health check that times out is not
#: blamed on the container.
_BACKLOG_SECONDS = 10.0
#: In place of a uid, this requests the containers of all pods.
_ALL_PODS = ""


@dataclass(frozen=True)
class InspectedContainer:
    """The result of an inspection while the container was in `status`."""

    status: str
    pod: PodIdentity
    found: ObservedContainer | ObservedSandbox
    stop_signal: str
    tty: bool
    #: Whether it is a sandbox that an earlier howbelet version created in advance; see `old_formats`.
    is_legacy: bool
    #: The pid of its first process; 0 if it does not run.
    process_id: int
    #: The sequence number of the request. Lists are numbered by the same counter, which shows whether an
    #: inspection is newer than a list.
    number: int
    #: Why a running sandbox is not connected; "" for all others.
    problem: str = ""
    #: Where the engine writes its log; "" before its start.
    log_path: str = ""
    #: Whether its request or the engine's `default-ulimits` limit its open files.
    has_open_files_limit: bool = False
    #: Whether the engine could not run the health checks, so that `found` has the last known health. Such an
    #: inspection is repeated at each listing, because no event tells when the checks run again.
    is_health_outdated: bool = False

    @property
    def is_running(self) -> bool:
        """Whether it was running at that time. A paused container counts as running."""
        return self.status in _RUNNING


class ContainerCache:
    """The containers and sandboxes of one node. The cache belongs to one event loop.

    `remove` is called with the id of a container that will never run its program, to remove it.
    """

    def __init__(
        self,
        engine: DockerClient,
        *,
        owner: labels.Owner,
        clock: Clock,
        remove: Callable[[str], Awaitable[None]],
        oom_events: OomEvents,
        network: PodNetwork | None = None,
    ) -> None:
        self._engine = engine
        self._owner = owner
        self._clock = clock
        self._remove = remove
        self._oom_events = oom_events
        self._network = network
        #: The cached inspections, by container id.
        self._known: dict[str, InspectedContainer] = {}
        #: The last verdict of each health check, with its message.
        self._health: dict[str, tuple[str, str]] = {}
        #: Health checks that began before this time may have timed out because containerd was slow. It is in
        #: seconds since 1970.
        self._held_up_until = 0.0
        #: Containers that this howbelet has started, and whose start event has not arrived.
        self._starts: set[str] = set()
        #: Containers that are being started: the engine does not answer an inspection until they have
        #: started.
        self._starting: dict[str, asyncio.Event] = {}
        self._numbers = itertools.count()
        self._lists: RequestCoalescer[str, Sequence[Mapping[str, Any]]] = RequestCoalescer(
            self._ask, name="engine's lists"
        )
        #: The ids of legacy sandboxes by pod uid. They have no label with that uid, so the engine's list for
        #: one pod does not include them.
        self._legacy: defaultdict[str, set[str]] = defaultdict(set)

    def get(self, container_id: str) -> InspectedContainer | None:
        """Return the cached inspection, if there is one."""
        return self._known.get(container_id)

    def running(self) -> dict[str, InspectedContainer]:
        """Return the cached inspections of what was running, by id."""
        return {container_id: each for container_id, each in self._known.items() if each.is_running}

    def invalidate(self, container_id: str) -> None:
        """Drop the cached inspection of a container that has changed."""
        self._known.pop(container_id, None)

    def invalidate_all(self) -> None:
        """Drop all cached inspections, because events may have been missed."""
        self._known.clear()
        self._starts.clear()

    async def start(self, container_id: str, start: Callable[[], Awaitable[None]]) -> InspectedContainer:
        """Start a container or sandbox for the first time, and inspect it. The event of this start is then
        not reported as an external change."""
        self._starts.add(container_id)
        start_finished = self._starting[container_id] = asyncio.Event()
        try:
            try:
                await start()
            except BaseException:
                self._starts.discard(container_id)
                raise
            finally:
                self.invalidate(container_id)
            return await self.inspect(container_id)
        finally:
            del self._starting[container_id]
            start_finished.set()

    def is_external_change(self, container_id: str, action: str) -> bool:
        """Return whether an event reports something that this howbelet has not done itself. If so, the cached
        inspection is dropped.

        The howbelet's own event is the one "start" that follows a call of `start`. Any event uses up that
        expectation, so call this only once for each event.
        """
        if action == "start" and container_id in self._starts:
            self._starts.discard(container_id)
            return False
        self._starts.discard(container_id)
        self.invalidate(container_id)
        return True

    def forget_sandbox(self, sandbox_id: str) -> None:
        """Forget a sandbox that was removed."""
        for uid, sandbox_ids in list(self._legacy.items()):
            sandbox_ids.discard(sandbox_id)
            if not sandbox_ids:
                del self._legacy[uid]

    async def get_or_inspect(self, container_id: str) -> InspectedContainer:
        """Return the cached inspection, or else a new one. Raises GoneError."""
        return self._known.get(container_id) or await self.inspect(container_id)

    async def observe_pod(self, pod_uid: str) -> ObservedPod:
        """Return all sandboxes and containers of one pod."""
        legacy_sandboxes = await asyncio.gather(*map(self._get_legacy, self._legacy.get(pod_uid, ())))
        listed = await self._list(pod_uid)
        found = _by_pod([*listed, *(one for one in legacy_sandboxes if one is not None)])
        return found.get(pod_uid) or ObservedPod(PodIdentity(pod_uid, "", ""))

    async def observe_all(self) -> dict[str, ObservedPod]:
        """Return all sandboxes and containers of this node, by pod uid."""
        ids_with_oom_state = self._oom_events.containers()
        pods = _by_pod(await self._list(_ALL_PODS))
        existing_ids = {sandbox.id for pod in pods.values() for sandbox in pod.sandboxes}
        existing_ids |= {container.id for pod in pods.values() for container in pod.containers}
        for stale in self._known.keys() - existing_ids:
            del self._known[stale]
        self._oom_events.forget(ids_with_oom_state - existing_ids)
        self._health = {each: verdict for each, verdict in self._health.items() if each in existing_ids}
        return pods

    async def inspect(self, container_id: str) -> InspectedContainer:
        """Inspect a container or sandbox, and cache the result. Raises GoneError, also for a sandbox
        without a pod, and for a container that will never run its program."""
        number = next(self._numbers)
        inspected = await self._engine.call("inspect", "GET", f"/containers/{container_id}/json")
        config = inspected["Config"]
        state = inspected["State"]
        role = config["Labels"][labels.ROLE]
        is_sandbox = role != labels.CONTAINER_ROLE
        is_legacy = role == old_formats.ROLE
        if is_legacy and old_formats.is_unassigned(inspected["Name"]):
            raise GoneError(f"sandbox {container_id} has no pod")
        pod = engine_answers.identity_of(inspected)
        if is_legacy:
            self._legacy[pod.uid].add(container_id)
        if old_formats.waits_for_hostname(inspected):
            logger.warning("container %s waits for its host name forever: creating it again", container_id)
            await self._remove(container_id)
            raise GoneError(f"container {container_id} has never run its program")
        found: ObservedContainer | ObservedSandbox
        if is_sandbox:
            problem = await self._connect(inspected)
            found = _sandbox(inspected, problem)
        else:
            problem = ""
            state["OOMKilled"] = await self._oom_events.is_oom_killed(inspected)
            found = engine_answers.observed_container(
                inspected, now=self._clock.wall(), held_up_until=self._held_up_until
            )
        # Before a timeout makes a container unhealthy, check whether containerd was slow. If it was,
        # `_held_up_until` has moved, and a second inspection does not count the timeout.
        if (
            isinstance(found, ObservedContainer)
            and self._begins_to_time_out(found)
            and await self._probe_containerd_delay()
        ):
            return await self.inspect(container_id)
        inspection = self._known[container_id] = InspectedContainer(
            status=str(state["Status"]),
            pod=pod,
            found=self._with_known_health(found) if isinstance(found, ObservedContainer) else found,
            is_health_outdated=isinstance(found, ObservedContainer) and found.health == health.UNKNOWN,
            stop_signal=str(config.get("StopSignal") or "SIGTERM"),
            tty=bool(config.get("Tty")),
            is_legacy=is_legacy,
            process_id=int(state["Pid"]),
            number=number,
            problem=problem,
            log_path=str(inspected.get("LogPath") or ""),
            has_open_files_limit=engine_answers.has_open_files_limit(inspected),
        )
        return inspection

    def _begins_to_time_out(self, run: ObservedContainer) -> bool:
        """Return whether a timeout of its health check is about to make the container unhealthy, and no known
        delay of containerd explains it."""
        was_unhealthy = self._health.get(run.id, ("", ""))[0] == UNHEALTHY
        is_excused = self._clock.wall() < self._held_up_until
        return health.TIMED_OUT in run.health_message and not was_unhealthy and not is_excused

    async def _probe_containerd_delay(self) -> bool:
        """Return whether containerd, which runs the health checks, is unreachable or slow, and if so move
        `_held_up_until`. If containerd is frozen, the call waits for it."""
        began = self._clock.monotonic()
        # To answer with its version, the engine has to ask containerd.
        await self._engine.connect()
        is_late = self._engine.misses_containerd or self._clock.monotonic() - began > health.LATE_SECONDS
        if is_late:
            self._held_up_until = self._clock.wall() + _BACKLOG_SECONDS
        return is_late

    def _with_known_health(self, run: ObservedContainer) -> ObservedContainer:
        """Remember the container's health. If it is unknown, return the container with its last known health,
        or as healthy if there is none."""
        if run.health != health.UNKNOWN:
            self._health[run.id] = run.health, run.health_message
        verdict, message = self._health.get(run.id, (HEALTHY, ""))
        return replace(run, health=verdict, health_message=message)

    async def _connect(self, inspected: Mapping[str, Any]) -> str:
        """Connect a running sandbox to the pod network, if the howbelet does that. Return why it failed, ""
        if it did not."""
        address = engine_answers.address_of(inspected)
        state = inspected["State"]
        if self._network is None or address is None or not state["Running"]:
            return ""
        try:
            await self._network.connect(
                inspected["Id"], int(state["Pid"]), address, engine_answers.host_ports_of(inspected)
            )
        except PodNetworkError as error:
            return error.message
        return ""

    async def _get_legacy(self, sandbox_id: str) -> InspectedContainer | None:
        """Return the inspection of a legacy sandbox, or None if it is gone. The cached one is valid until an
        event for it arrives; every resync compares it with the engine's list."""
        known = self._known.get(sandbox_id)
        if known is not None and known.is_running:
            return known
        return await self._inspect_unless_gone(sandbox_id)

    async def _inspect_unless_gone(self, container_id: str) -> InspectedContainer | None:
        try:
            return await self.inspect(container_id)
        except GoneError:
            return None

    async def _ask(self, uids: frozenset[str]) -> dict[str, Sequence[Mapping[str, Any]]]:
        """Return the engine's list entries by pod uid, with one request for all pods of a batch. The engine's
        filters can select only one pod or the whole node."""
        selected_uid = next(iter(uids)) if len(uids) == 1 else _ALL_PODS
        label_filters = (
            self._owner.filters() if selected_uid == _ALL_PODS else self._owner.pod_filters(selected_uid)
        )
        listed: list[Mapping[str, Any]] = await self._engine.call(
            "list",
            "GET",
            "/containers/json",
            query={"all": 1, "filters": json.dumps({"label": label_filters})},
        )
        if selected_uid != _ALL_PODS:
            return {selected_uid: listed}
        by_pod: dict[str, list[Mapping[str, Any]]] = {uid: [] for uid in uids}
        for entry in listed:
            of_pod = by_pod.get(entry["Labels"].get(labels.POD_UID, _ALL_PODS))
            if of_pod is not None:
                of_pod.append(entry)
        return {**by_pod, _ALL_PODS: listed}

    async def _list(self, pod_uid: str) -> list[InspectedContainer]:
        """Return the inspections of the containers and sandboxes of one pod, or of `_ALL_PODS`."""
        number = next(self._numbers)
        listed = await self._lists.get(pod_uid)
        # A container that is being removed counts as gone.
        entries = [
            entry
            for entry in listed
            if entry["State"] != "removing" and not old_formats.is_unassigned(entry["Names"][0])
        ]
        # A container that starts slowly must neither make the engine look dead nor hide the others.
        timeout = _START_SECONDS if pod_uid == _ALL_PODS else None
        found = await asyncio.gather(*(self._get_listed(entry, number, timeout) for entry in entries))
        return [inspection for inspection in found if inspection is not None]

    async def _get_listed(
        self, entry: Mapping[str, Any], number: int, timeout: float | None
    ) -> InspectedContainer | None:
        """Return the inspection that belongs to a list entry: one made in the listed state, or after the list
        request `number`. Return None if the container has gone, or is still starting after `timeout`
        seconds."""
        start = self._starting.get(entry["Id"])
        if start is not None and not await is_set_within(start, timeout):
            return None
        known = self._known.get(entry["Id"])
        if known is not None:
            is_newer_than_list = known.number > number
            agrees_with_list = known.status == entry["State"] and not known.is_health_outdated
            if is_newer_than_list or agrees_with_list:
                if known.is_legacy:
                    self._legacy[known.pod.uid].add(entry["Id"])
                return known
        return await self._inspect_unless_gone(entry["Id"])


def _sandbox(inspected: Mapping[str, Any], problem: str) -> ObservedSandbox:
    """Return the sandbox of an inspection. If `problem` says why it is not connected, it is not ready."""
    found = engine_answers.observed_sandbox(inspected)
    return replace(found, ready=False) if problem else found


def _by_pod(found: Iterable[InspectedContainer]) -> dict[str, ObservedPod]:
    sandboxes: defaultdict[str, list[ObservedSandbox]] = defaultdict(list)
    containers: defaultdict[str, list[ObservedContainer]] = defaultdict(list)
    pods: dict[str, PodIdentity] = {}
    for inspection in found:
        pods[inspection.pod.uid] = inspection.pod
        if isinstance(inspection.found, ObservedSandbox):
            sandboxes[inspection.pod.uid].append(inspection.found)
        else:
            containers[inspection.pod.uid].append(inspection.found)
    return {
        uid: ObservedPod(
            pod,
            tuple(sorted(sandboxes[uid], key=lambda sandbox: sandbox.attempt)),
            tuple(sorted(containers[uid], key=lambda container: (container.name, container.attempt))),
        )
        for uid, pod in pods.items()
    }
