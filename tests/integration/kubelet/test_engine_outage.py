"""A real Docker Engine is frozen and stopped under pods whose first failed check would restart them."""

from __future__ import annotations

import asyncio
import os
import signal
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import docker
import pytest

from cluster.slowness import scaled
from h9s._pb import core_pb2
from h9s.api import conditions
from h9s.api.cluster.components import RUNTIME_READY, RUNTIME_UNAVAILABLE
from h9s.api.stacks import stack_labels
from h9s.api.workloads.pods import is_ready
from tests.integration.kubelet.drivers import IMAGE
from tests.integration.kubelet.live import living, pod_on_n1
from tests.integration.kubelet.own_engine import own_engine
from tests.waiting import until

pytestmark = [pytest.mark.docker, pytest.mark.timeout(scaled(600))]

CHECKED = "h9s-test.invalid/checked:1"
#: Longer than the checks below may take, and than the engine needs to end one.
FREEZE_SECONDS = 17


def checked_pod(name: str) -> core_pb2.Pod:
    """A command runs in it most of the time, for its liveness probe and for its image's health check."""
    script = "trap 'exit 0' TERM; sleep 1000 & wait"
    container = core_pb2.Container(name="main", image=CHECKED, command=["sh", "-c", script])
    probe = container.liveness_probe
    probe.period_seconds, probe.timeout_seconds, probe.failure_threshold = 1, 4, 1
    probe.exec.command.extend(["sleep", "0.5"])
    pod = pod_on_n1(name, container)
    pod.metadata.annotations[stack_labels.HEALTH_CHECK] = "image,interval=1,timeout=4,retries=1,restart=1"
    return pod


def add_checked_image(client: docker.APIClient) -> None:
    container = client.create_container(IMAGE, ["true"])
    repository, tag = CHECKED.split(":")
    client.commit(container, repository, tag, changes="HEALTHCHECK CMD sleep 1")
    client.remove_container(container)


@contextmanager
def frozen(pid_file: Path) -> Iterator[None]:
    pid = int(pid_file.read_text())
    os.kill(pid, signal.SIGSTOP)
    try:
        yield
    finally:
        os.kill(pid, signal.SIGCONT)


async def test_pods_that_work_outlast_the_engine_and_those_that_do_not_are_given_up(tmp_path):
    async with (
        own_engine(live_restore=True) as engine,
        living("docker", tmp_path, engine=engine.address, options=("--pod-network", "cluster")) as live,
    ):
        folder = Path(engine.address.removeprefix("unix://")).parent
        await asyncio.to_thread(engine.provide_image)
        with docker.APIClient(engine.address) as client:
            await asyncio.to_thread(add_checked_image, client)
            well, dying = await asyncio.gather(*(live.run(checked_pod(name)) for name in ("well", "dying")))
            container_id = dying.status.container_statuses[0].container_id.rpartition("/")[2]
            pid = client.inspect_container(container_id)["State"]["Pid"]

        await check_a_frozen_engine_harms_no_pod(live, folder, well)

        await engine.stop()
        try:
            await check_only_the_dead_pod_is_given_up_without_an_engine(live, well, pid)
        finally:
            await engine.start(live_restore=True)
        await check_the_node_works_again_with_the_engine(live, well)


async def check_a_frozen_engine_harms_no_pod(live, folder, well):
    for pid_file in (folder / "exec/containerd/containerd.pid", folder / "docker.pid"):
        # An engine uses the machine's containerd if systemd runs one.
        if pid_file.exists():
            with frozen(pid_file):
                await asyncio.sleep(FREEZE_SECONDS)
            await assert_unharmed(live, well)


async def check_only_the_dead_pod_is_given_up_without_an_engine(live, well, pid):
    await until(lambda: node_says(live, RUNTIME_READY, "False"))
    await live.stop()
    await live.start()
    os.kill(pid, signal.SIGKILL)
    await live.until_pod(
        "dying", lambda pod: any(each.reason == RUNTIME_UNAVAILABLE for each in pod.status.conditions)
    )
    await live.client.delete(core_pb2.Pod, "dying")
    await live.gone("dying")
    assert await node_says(live, "Ready", "True")
    assert (await live.pod("well")).status == well.status


async def check_the_node_works_again_with_the_engine(live, well):
    await until(lambda: node_says(live, RUNTIME_READY, "True"))
    await assert_unharmed(live, well)
    assert is_ready(await live.run(checked_pod("new")))


async def node_says(live, kind: str, status: str) -> bool:
    found = conditions.get((await live.client.get(core_pb2.Node, "n1")).status.conditions, kind)
    return found is not None and found.status == status


async def assert_unharmed(live, well) -> None:
    # Time for several checks, and for a restart that one would cause.
    try:
        await live.exec("well", "sleep", "4")
    finally:
        events = [each.message for each in (await live.client.list(core_pb2.Event, "default")).items]
        assert (await live.pod("well")).status == well.status, events
