"""The Docker Engine restarts: with `live-restore` pods do not notice, without it they start again at once."""

from __future__ import annotations

import asyncio
import socket

import pytest

from cluster.slowness import scaled
from h9s._pb import core_pb2, probes_pb2
from h9s.api.workloads.pods import is_ready
from tests.integration.kubelet.drivers import IMAGE
from tests.integration.kubelet.live import living, pod_on_n1
from tests.integration.kubelet.own_engine import own_engine
from tests.waiting import until

pytestmark = pytest.mark.docker


def server() -> core_pb2.Container:
    """Answers at port 9000. One failed probe would restart it."""
    script = "trap 'exit 0' TERM; while true; do echo here | nc -l -p 9000; done"
    container = core_pb2.Container(name="main", image=IMAGE, command=["sh", "-c", script])
    container.liveness_probe.CopyFrom(
        probes_pb2.Probe(period_seconds=1, timeout_seconds=round(scaled(10)), failure_threshold=1)
    )
    container.liveness_probe.exec.command.append("true")
    return container


def restarts(pod: core_pb2.Pod) -> int:
    return pod.status.container_statuses[0].restart_count


def ask(address: str) -> bytes:
    try:
        with socket.create_connection((address, 9000), timeout=scaled(2)) as connection:
            return connection.recv(10)
    except OSError:
        return b""


async def test_pods_outlive_a_restart_of_the_engine_or_start_again(tmp_path):
    async with (
        own_engine(live_restore=True) as engine,
        living("docker", tmp_path, engine=engine.address) as live,
    ):
        await asyncio.to_thread(engine.provide_image)
        pod = await live.run(pod_on_n1("web", server()))

        async def answers() -> bytes:
            return await asyncio.to_thread(ask, pod.status.pod_ip)

        async def runs_commands() -> bool:
            return await live.exec("web", "true") == (b"", b"", 0)

        await engine.stop()
        assert await until(answers)
        # Long enough for several probes and comparisons.
        await asyncio.sleep(5)
        assert (await live.pod("web")).status == pod.status
        await engine.start(live_restore=True)
        assert await until(runs_commands)
        assert await until(answers)
        assert (await live.pod("web")).status == pod.status

        await engine.stop()
        # Without the setting, an engine that starts ends the containers that it finds.
        await engine.start(live_restore=False)
        await live.until_pod("web", lambda pod: is_ready(pod) and restarts(pod))
