"""Starts containers with plain Docker and Docker Swarm, to compare h9s with."""

from __future__ import annotations

import concurrent.futures
import itertools
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import closing, contextmanager
from dataclasses import dataclass
from typing import Any, Literal

import docker
from docker.errors import APIError
from docker.models.services import Service
from docker.types import RestartPolicy, ServiceMode, UpdateConfig

from h9s.clock import SystemClock, system_random
from h9s.errors import UnavailableError, UsageError

_Order = Literal["stop-first", "start-first"]

COMMAND = ["sleep", "100000"]
#: The variables of a dockerd that runs Swarm's tasks. Without this one, each task first tries to pull its
#: image, even if the engine has it. `docker service create --no-resolve-image` does not prevent that.
OFFLINE_SWARM = {"DOCKER_SERVICE_PREFER_OFFLINE_IMAGE": "1"}
_CLOCK = SystemClock()
_TIMEOUT = 300.0
_POLL_SECONDS = 0.02


@dataclass(frozen=True)
class Timings:
    """Seconds until all containers run, run with the new template, or are gone. `update` is None if there
    is no update."""

    start: float
    update: float | None
    delete: float
    #: For one replica of h9s: `start` with a client that is already connected, as Swarm's is.
    start_over_api: float | None = None


def plain_docker(image: str, count: int, *, at_a_time: int) -> Timings:
    """Start containers on the default bridge, `at_a_time` at once."""
    client = docker.from_env(max_pool_size=at_a_time + 2)
    prefix = f"h9s-benchmark-{system_random().getrandbits(32):08x}-"

    def start(number: int) -> object:
        return client.containers.run(
            image, COMMAND, name=f"{prefix}{number}", detach=True, network_mode="bridge"
        )

    try:
        with concurrent.futures.ThreadPoolExecutor(at_a_time) as pool:
            begin = _CLOCK.monotonic()
            try:
                started = list(pool.map(start, range(count)))
                took = _CLOCK.monotonic() - begin
            finally:
                found = client.containers.list(all=True, filters={"name": prefix})
                begin = _CLOCK.monotonic()
                list(pool.map(lambda container: container.remove(force=True), found))
                deleted = _CLOCK.monotonic() - begin
    finally:
        client.close()
    if len(started) != count:
        raise UnavailableError("plain Docker did not start all containers")
    return Timings(took, None, deleted)


def swarm(image: str, count: int) -> Timings:
    """Run a service on a new swarm of this engine alone, and leave the swarm at the end. The engine must have
    been started with `OFFLINE_SWARM`.

    Swarm gets its fastest settings: it updates all replicas at once, in the order that turns out faster, and
    gives containers no time to stop. Raises UsageError if the engine is in a swarm.
    """
    client = docker.from_env(timeout=120)
    try:
        with _swarm(client):
            # As for h9s, everything has run once before.
            _run_service(client, image, 1, orders=())
            return _run_service(client, image, count, orders=("stop-first", "start-first"))
    finally:
        client.close()


def _run_service(client: docker.DockerClient, image: str, count: int, *, orders: Sequence[_Order]) -> Timings:
    """Create a service, update it once in each of the orders, and remove it."""
    name = f"h9s-benchmark-{system_random().getrandbits(32):08x}"
    label = f"com.docker.swarm.service.name={name}"

    def containers() -> int:
        return len(client.api.containers(all=True, filters={"label": label}))

    begin = _CLOCK.monotonic()
    with _awaiting_events(client, label, ["start"], count):
        service: Service = client.services.create(  # type: ignore[no-untyped-call]
            image,
            command=COMMAND,
            name=name,
            mode=ServiceMode("replicated", replicas=count),
            restart_policy=RestartPolicy(condition="any"),
            stop_grace_period=0,
        )
    _wait(lambda: len(_running(service)) == count, "the service's start")
    start = _CLOCK.monotonic() - begin
    updates = []
    for order in orders:
        updates.append(_update(client, service, label, order))
        # Otherwise the removal of the old containers would count towards the next step.
        _wait(lambda: containers() == count, "the removal of the old containers")
        _wait(lambda: _update_state(service) == "completed", "the end of the update's monitoring")
    begin = _CLOCK.monotonic()
    with _awaiting_events(client, label, ["destroy"], count):
        service.remove()  # type: ignore[no-untyped-call]
    _wait(lambda: not containers(), "the service's end")
    return Timings(start, min(updates, default=None), _CLOCK.monotonic() - begin)


def _update(client: docker.DockerClient, service: Service, label: str, order: _Order) -> float:
    """Return the seconds until the new containers run and the old ones have ended, as it is for h9s."""
    old = _running(service)
    begin = _CLOCK.monotonic()
    with _awaiting_events(client, label, ["start", "die"], 2 * len(old)):
        service.update(  # type: ignore[no-untyped-call]
            env=[f"ORDER={order}"],
            update_config=UpdateConfig(parallelism=0, order=order),
            fetch_current_spec=True,
        )
    _wait(lambda: len(_running(service) - old) == len(old), "the service's update")
    return _CLOCK.monotonic() - begin


@contextmanager
def _awaiting_events(
    client: docker.DockerClient, label: str, actions: list[str], count: int
) -> Iterator[None]:
    """After the block, wait until containers with the label have had so many of these events since its start.

    Polling all the while would take processor time from Swarm, and h9s is watched too.
    """
    wanted = {"type": "container", "label": label, "event": actions}
    with closing(
        client.api.events(until=int(_CLOCK.wall() + _TIMEOUT), filters=wanted, decode=True)
    ) as events:
        yield
        if len(list(itertools.islice(events, count))) < count:
            raise UnavailableError(f"gave up waiting for Swarm's containers to {' and '.join(actions)}")


def _update_state(service: Service) -> str:
    """Read the service again. Each change of this state gives it a new version, which an update must name."""
    service.reload()
    return str(service.attrs.get("UpdateStatus", {}).get("State", ""))


def _running(service: Service) -> set[str]:
    wanted = {"desired-state": "running"}
    tasks: list[dict[str, Any]] = service.tasks(filters=wanted)  # type: ignore[no-untyped-call]
    return {task["ID"] for task in tasks if task["Status"]["State"] == "running"}


@contextmanager
def _swarm(client: docker.DockerClient) -> Iterator[None]:
    if client.info()["Swarm"]["LocalNodeState"] != "inactive":
        raise UsageError("the Docker Engine is in a swarm already: it is not measured beside it")
    # By default Swarm keeps the containers of earlier tasks, and a deletion would have to remove them too.
    client.swarm.init(
        advertise_addr="127.0.0.1", listen_addr="127.0.0.1:2377", task_history_retention_limit=1
    )
    try:
        yield
    finally:
        try:
            client.swarm.leave(force=True)
        except APIError as error:
            raise UnavailableError(f"the engine does not leave the swarm: {error}") from error


def _wait(condition: Callable[[], bool], what: str) -> None:
    deadline = _CLOCK.monotonic() + _TIMEOUT
    while not condition():
        if _CLOCK.monotonic() > deadline:
            raise UnavailableError(f"gave up waiting for {what}")
        time.sleep(_POLL_SECONDS)
