"""Benchmark startup: how long many replicas take to start, update and end, compared with plain Docker and
Swarm.

All three use the same engine and image. Swarm needs an engine with a setting of its own, so with peers the
whole measurement runs on a host of a laboratory, which runs nothing else.
"""

from __future__ import annotations

import asyncio
import json
import os
import sys
from collections.abc import Awaitable, Callable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import asdict, dataclass
from pathlib import Path

import docker
import uvloop

from benchmarks.docker_and_swarm import COMMAND, OFFLINE_SWARM, Timings, plain_docker, swarm
from benchmarks.report import Result, at_most_times, median, ratio
from cluster.images.published import TEST_IMAGES, own_name
from cluster.lab.configuration import write_lab_configuration
from cluster.lab.engines import copy_images
from cluster.lab.laboratory import ENGINE, Laboratory
from cluster.lab.lifecycle import (
    LabOptions,
    claim_laboratory,
    lock_laboratories,
    remove_abandoned_laboratories,
    remove_laboratory,
)
from h9s._pb import apps_pb2, core_pb2
from h9s.api.manifests.codec import from_dict
from h9s.api.workloads.pods import is_ready
from h9s.client.client import Client
from h9s.client.informer import Informer
from h9s.clock import SystemClock
from h9s.concurrency.time_limit import time_limit
from h9s.concurrency.waiting import wait_until
from h9s.errors import NotFoundError, UnavailableError
from h9s.kubelet.docker import labels
from h9s.local_cluster.bring_up import open_client
from h9s.local_cluster.manager import LocalCluster
from h9s.local_cluster.temporary import temporary_cluster
from h9s.machine_parts.images.engine import ensure_images

_PUBLIC_IMAGE = "busybox:1.28"
IMAGE = own_name(_PUBLIC_IMAGE)
_CLOCK = SystemClock()
_TIMEOUT = 300.0
_NAME = "startup"
_HOST = "h1"
_ROOT = Path(__file__).resolve().parents[1]


@dataclass(frozen=True)
class StartupSettings:
    """The numbers of replicas, the repetitions, and how many containers plain Docker starts at a time."""

    replicas: tuple[int, ...] = (1, 30, 100)
    rounds: int = 3
    docker_at_a_time: int = 8
    workers: int = 2


async def run_startup(folder: Path, settings: StartupSettings, *, peer: bool) -> list[Result]:
    """Measure h9s on this machine's engine or, if `peer`, beside plain Docker and Swarm on a new engine,
    which needs root. Raises H9sError."""
    await asyncio.to_thread(ensure_images, {IMAGE: TEST_IMAGES[IMAGE]})
    if not peer:
        return await _measure(folder, settings, peer=False)
    with _host_with_engine() as lab:
        program = [sys.executable, "-P", "-m", "benchmarks.startup", str(Path.cwd() / folder)]
        process = await asyncio.create_subprocess_exec(
            *lab.machine(_HOST).inside(program),
            stdin=asyncio.subprocess.PIPE,
            stdout=asyncio.subprocess.PIPE,
            env=os.environ | {"PYTHONPATH": str(_ROOT), "DOCKER_HOST": "unix:///run/docker.sock"},
        )
        output, _ = await process.communicate(json.dumps(asdict(settings)).encode())
    if process.returncode != 0:
        raise UnavailableError(f"the measurement on {_HOST} ended with exit code {process.returncode}")
    return [Result(**result) for result in json.loads(output)]


@contextmanager
def _host_with_engine() -> Iterator[Laboratory]:
    """Yield a new laboratory in which only an engine with the image runs, on one host."""
    remove_abandoned_laboratories()
    with lock_laboratories():
        lab = Laboratory(*claim_laboratory(LabOptions(), None))
    try:
        write_lab_configuration(lab.layout, lab.settings)
        lab.environment.update(OFFLINE_SWARM)
        lab.start_network()
        lab.start_machine(_HOST)
        lab.start(_HOST, ENGINE)
        lab.await_engine(_HOST)
        copy_images(lab.engine_address(_HOST), {_PUBLIC_IMAGE: TEST_IMAGES[IMAGE]})
        yield lab
    finally:
        remove_laboratory(lab.layout)


async def _measure(folder: Path, settings: StartupSettings, *, peer: bool) -> list[Result]:
    results: list[Result] = []
    for count in settings.replicas:
        ours, plain, swarmed = [], [], []
        # Alternate, because the speed of a machine changes over time.
        for number in range(settings.rounds):
            ours.append(await _h9s(folder / f"h9s-{count}-{number}", count, settings))
            if peer:
                plain.append(
                    await asyncio.to_thread(plain_docker, IMAGE, count, at_a_time=settings.docker_at_a_time)
                )
                swarmed.append(await asyncio.to_thread(swarm, IMAGE, count))
        docker_alone, in_swarm = (_median(rounds) if rounds else None for rounds in (plain, swarmed))
        results += _results(count, _median(ours), docker_alone, in_swarm)
        if over_api := [each.start_over_api for each in ours if each.start_over_api]:
            name, base = "1 replica: API request to Ready", in_swarm.start if in_swarm else None
            results.append(at_most_times(name, median(over_api), "s", 1, base, "Swarm"))
    return results


def _results(count: int, ours: Timings, plain: Timings | None, swarmed: Timings | None) -> Sequence[Result]:
    what = f"{count} replica{'s' if count > 1 else ''}"
    assert ours.update is not None
    start = at_most_times(
        f"{what}: apply to all Ready", ours.start, "s", 1.0, plain.start if plain else None, "plain Docker"
    )
    if plain is None or swarmed is None:
        return [
            start,
            Result(f"{what}: rolling update", ours.update, "s"),
            Result(f"{what}: delete", ours.delete, "s"),
        ]
    return [
        start,
        at_most_times(
            f"{what}: apply to all Ready, beside Swarm", ours.start, "s", 1, swarmed.start, "Swarm"
        ),
        at_most_times(
            f"{what}: rolling update, beside Swarm's all at once",
            ours.update,
            "s",
            1,
            swarmed.update,
            "Swarm",
        ),
        at_most_times(f"{what}: delete, beside Swarm", ours.delete, "s", 1, swarmed.delete, "Swarm"),
        Result(
            f"{what}: delete, beside plain Docker",
            ours.delete,
            "s",
            plain.delete,
            ratio(ours.delete, plain.delete),
        ),
    ]


def _median(rounds: Sequence[Timings]) -> Timings:
    updates = [one.update for one in rounds if one.update is not None]
    return Timings(
        median([one.start for one in rounds]),
        median(updates) if updates else None,
        median([one.delete for one in rounds]),
    )


async def _h9s(folder: Path, count: int, settings: StartupSettings) -> Timings:
    single = _write(folder, 1, "single")
    first, second = (_write(folder, count, version) for version in ("first", "second"))
    async with (
        temporary_cluster(folder / "state", workers=settings.workers, runtime="docker") as running,
        open_client(running.cluster.layout, name="benchmark") as client,
    ):
        # Run everything once before, so that all components have started.
        await _apply(running.cluster, client, single, "single", 1)
        await _delete(client)
        start = await _apply(running.cluster, client, first, "first", count)
        update = await _apply(running.cluster, client, second, "second", count)
        delete = await _delete(client)
        return Timings(start, update, delete, await _create_one(client) if count == 1 else None)


async def _create_one(client: Client) -> float:
    begin = _CLOCK.monotonic()
    await client.create(from_dict(_deployment(1, "api")))
    await _await_ready(client, "api", 1)
    return _CLOCK.monotonic() - begin


def _write(folder: Path, count: int, version: str) -> Path:
    folder.mkdir(exist_ok=True)
    manifest = folder / f"{version}.yaml"
    # JSON is YAML.
    manifest.write_text(json.dumps(_deployment(count, version)))
    return manifest


def _deployment(replicas: int, version: str) -> dict[str, object]:
    container = {
        "name": "sleeper",
        "image": IMAGE,
        "command": COMMAND,
        "imagePullPolicy": "Never",
        "env": [{"name": "VERSION", "value": version}],
    }
    return {
        "apiVersion": "apps/v1",
        "kind": "Deployment",
        "metadata": {"name": _NAME, "namespace": "default"},
        "spec": {
            "replicas": replicas,
            "selector": {"matchLabels": {"app": _NAME}},
            "template": {
                "metadata": {"labels": {"app": _NAME, "version": version}},
                "spec": {"terminationGracePeriodSeconds": 0, "containers": [container]},
            },
        },
    }


async def _apply(cluster: LocalCluster, client: Client, manifest: Path, version: str, count: int) -> float:
    begin = _CLOCK.monotonic()
    apply = await asyncio.create_subprocess_exec(
        str(cluster.programs / "howbectl"),
        "--config",
        str(cluster.layout.admin_config),
        "apply",
        "-f",
        str(manifest),
        stdout=asyncio.subprocess.PIPE,
        stderr=asyncio.subprocess.STDOUT,
    )
    output, _ = await apply.communicate()
    if apply.returncode != 0:
        raise UnavailableError(f"howbectl apply failed: {output.decode()}")
    await _await_ready(client, version, count)
    return _CLOCK.monotonic() - begin


async def _await_ready(client: Client, version: str, count: int) -> None:
    # Watch instead of polling, which would use processor time of what is measured.
    changed = asyncio.Event()
    pods = Informer(client, core_pb2.Pod, namespace="default", label_selector=f"app={_NAME}")
    pods.add_handler(lambda _old, _new: changed.set())
    watching = asyncio.create_task(pods.run())

    def is_done() -> bool:
        found = pods.items()
        ready = sum(is_ready(pod) and pod.metadata.labels["version"] == version for pod in found)
        return ready == count and len(found) == count

    try:
        async with time_limit(_TIMEOUT):
            while not is_done():
                await changed.wait()
                changed.clear()
    except TimeoutError:
        raise UnavailableError(f"gave up waiting for {count} ready replicas") from None
    finally:
        watching.cancel()
        await asyncio.wait([watching])


async def _delete(client: Client) -> float:
    begin = _CLOCK.monotonic()
    await client.delete(apps_pb2.Deployment, _NAME)
    await _until(lambda: _left(client), "the replicas' end")
    await _until(_containers_left, "the containers' end")
    return _CLOCK.monotonic() - begin


async def _pods(client: Client) -> list[core_pb2.Pod]:
    return (await client.list(core_pb2.Pod, "default", label_selector=f"app={_NAME}", stale_ok=True)).items


async def _left(client: Client) -> str:
    try:
        await client.get(apps_pb2.Deployment, _NAME)
    except NotFoundError:
        pods = await _pods(client)
        return f"{len(pods)} pods to go" if pods else ""
    return "the deployment to go"


async def _containers_left() -> str:
    """Return the containers that are left. The engine may still remove them after the pods are gone from
    the API."""
    engine = docker.APIClient()
    try:
        wanted = {"label": f"{labels.ROLE}={labels.CONTAINER_ROLE}", "name": f"h9s_sleeper_{_NAME}-"}
        left = await asyncio.to_thread(engine.containers, all=True, filters=wanted)
        return f"{len(left)} containers to go" if left else ""
    finally:
        engine.close()


async def _until(check: Callable[[], Awaitable[str]], what: str) -> None:
    await wait_until(check, what=what, timeout=_TIMEOUT, interval=0.02)


def main() -> None:
    """Measure with peers on the host. Reads the settings and prints the results, both as JSON."""
    settings = StartupSettings(**json.load(sys.stdin))
    with asyncio.Runner(loop_factory=uvloop.new_event_loop) as runner:
        results = runner.run(_measure(Path(sys.argv[1]), settings, peer=True))
    print(json.dumps([asdict(result) for result in results]))


if __name__ == "__main__":
    main()
