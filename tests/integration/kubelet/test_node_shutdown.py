"""What a restart of the howbelet, a shutdown of its machine and the next start leave of a node's pods."""

from __future__ import annotations

import signal

import docker
import pytest

from h9s._pb import core_pb2
from h9s.api import conditions
from h9s.errors import UnavailableError
from h9s.kubelet.docker import labels
from tests.integration.kubelet.drivers import IMAGE
from tests.integration.kubelet.live import Live, living, pod_on_n1
from tests.waiting import until

pytestmark = pytest.mark.docker


def sleeper() -> core_pb2.Container:
    # As process 1 it ends on SIGTERM only where it says so.
    command = ["sh", "-c", "trap 'exit 0' TERM; while true; do sleep 0.1; done"]
    return core_pb2.Container(name="main", image=IMAGE, command=command)


async def ready_reason(live: Live) -> str:
    node = await live.client.get(core_pb2.Node, "n1")
    ready = conditions.get(node.status.conditions, "Ready")
    return f"{ready.status} {ready.reason}" if ready is not None else ""


async def is_serving(live: Live) -> bool:
    try:
        return await live.exec("web", "true") == (b"", b"", 0)
    except UnavailableError:
        return False


async def test_a_restart_leaves_pods_alone_and_a_shutdown_ends_them(tmp_path):
    engine = docker.APIClient()
    async with living("docker", tmp_path) as live:
        pod = pod_on_n1("web", sleeper())
        # On a busy machine, one second may not be enough to end with 0.
        pod.spec.termination_grace_period_seconds = 20
        pod = await live.run(pod)
        container_id = pod.status.container_statuses[0].container_id.removeprefix("docker://")
        started_at = engine.inspect_container(container_id)["State"]["StartedAt"]
        await check_a_restart_leaves_the_container_running(engine, live, container_id)
        pod = await check_a_shutdown_ends_the_pod_gracefully(engine, live, container_id, started_at)
        await check_the_next_start_runs_new_pods_but_not_the_ended_one(engine, live, pod)
    engine.close()


async def check_a_restart_leaves_the_container_running(engine, live, container_id):
    assert await live.stop() == 0
    assert engine.inspect_container(container_id)["State"]["Running"]
    await live.start()
    await until(lambda: is_serving(live))


async def check_a_shutdown_ends_the_pod_gracefully(engine, live, container_id, started_at):
    howbelet, live.howbelet = live.howbelet, None
    assert howbelet is not None
    howbelet.send_signal(signal.SIGUSR1)
    assert await howbelet.wait() == 0, live.log.read_text()
    ended = engine.inspect_container(container_id)["State"]
    assert (ended["StartedAt"], ended["Running"], ended["ExitCode"]) == (started_at, False, 0)
    pod = await live.pod("web")
    assert (pod.status.phase, pod.status.reason) == ("Failed", "Terminated")
    assert await ready_reason(live) == "False NodeShutdown"
    return pod


async def check_the_next_start_runs_new_pods_but_not_the_ended_one(engine, live, pod):
    # The scheduler did not know it yet.
    await live.client.create(pod_on_n1("new", sleeper()))
    await live.start()
    await live.until_pod("new", lambda pod: pod.status.phase == "Running")

    async def is_removed() -> bool:
        found = {"label": f"{labels.POD_UID}={pod.metadata.uid}"}
        return not engine.containers(all=True, filters=found)

    await until(is_removed)
    assert (await live.pod("web")).status.phase == "Failed"
