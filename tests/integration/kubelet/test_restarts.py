"""What dies is replaced because the runtime reports it: these nodes never compare their pods periodically."""

from __future__ import annotations

import asyncio
import os
import signal
from contextlib import closing

import docker
import pytest
import pytest_asyncio

from h9s._pb import core_pb2
from h9s.kubelet.docker import labels
from h9s.kubelet.process import records
from h9s.kubelet.runtime.observed import PodIdentity
from tests.integration.kubelet.drivers import IMAGE
from tests.integration.kubelet.live import living, pod_on_n1
from tests.waiting import TIMEOUT_SECONDS, until

pytestmark = pytest.mark.asyncio(loop_scope="module")

NO_RESYNC = ("--resync-seconds", str(100 * TIMEOUT_SECONDS))


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def process_node(tmp_path_factory):
    async with living("process", tmp_path_factory.mktemp("node"), options=NO_RESYNC) as live:
        yield live


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def docker_node(tmp_path_factory):
    async with living("docker", tmp_path_factory.mktemp("node"), options=NO_RESYNC) as live:
        yield live


@pytest.fixture(scope="module")
def engine():
    with closing(docker.APIClient()) as client:
        yield client


def sleeper(name="main"):
    """As process 1, it does not hear SIGTERM."""
    return core_pb2.Container(
        name=name, image=IMAGE, command=["sleep", "1000"], image_pull_policy="IfNotPresent"
    )


def container_id(pod):
    return pod.status.container_statuses[0].container_id.rpartition("/")[2]


def record(live, pod, name):
    parsed = records.ContainerId.parse(container_id(pod))
    folder = records.PodDirectory(live.folder / "data" / "process", parsed.pod_uid)
    found = records.read_json(folder.container(parsed.name, parsed.attempt) / name)
    assert found is not None
    return found


def sandboxes_of(engine, pod):
    named = labels.sandbox_name(PodIdentity(pod.metadata.uid, "default", pod.metadata.name), 0)
    wanted = {"name": [named.removesuffix("0")]}
    return [entry["Id"] for entry in engine.containers(all=True, filters=wanted)]


async def restarted(live, pod):
    """Return the pod once all its containers are ready after one restart."""
    return await live.until_pod(
        pod.metadata.name,
        lambda found: all(one.restart_count == 1 and one.ready for one in found.status.container_statuses),
    )


def last_end(pod):
    return pod.status.container_statuses[0].last_state.terminated


async def test_a_killed_program_comes_back(process_node):
    pod = await process_node.run(pod_on_n1("killed", sleeper()))
    os.kill(record(process_node, pod, "start.json")["pid"], signal.SIGKILL)
    again = await restarted(process_node, pod)
    assert again.status.pod_ip == pod.status.pod_ip
    assert last_end(again).exit_code == 137


async def test_a_killed_shim_takes_its_program_along_and_both_are_replaced(process_node):
    pod = await process_node.run(pod_on_n1("orphan", sleeper()))
    program = record(process_node, pod, "start.json")
    os.kill(record(process_node, pod, "shim.json")["pid"], signal.SIGKILL)
    ended = last_end(await restarted(process_node, pod))
    assert not records.is_alive(program)
    assert ended.exit_code == 137
    assert "its shim was killed" in ended.message


@pytest.mark.docker
async def test_a_killed_container_comes_back(docker_node, engine):
    pod = await docker_node.run(pod_on_n1("killed", sleeper()))
    await asyncio.to_thread(engine.kill, container_id(pod))
    again = await restarted(docker_node, pod)
    assert again.status.pod_ip == pod.status.pod_ip
    assert last_end(again).exit_code == 137


@pytest.mark.docker
async def test_a_removed_container_comes_back(docker_node, engine):
    pod = await docker_node.run(pod_on_n1("removed", sleeper()))
    await asyncio.to_thread(engine.remove_container, container_id(pod), force=True)
    assert (await restarted(docker_node, pod)).status.pod_ip == pod.status.pod_ip


@pytest.mark.docker
@pytest.mark.parametrize("how", ["kill", "remove"])
async def test_a_dead_sandbox_is_replaced_with_all_containers(docker_node, engine, how):
    end = engine.kill if how == "kill" else lambda found: engine.remove_container(found, force=True)
    pod = await docker_node.run(pod_on_n1(f"sandbox-{how}", sleeper(), sleeper("two")))
    (old,) = sandboxes_of(engine, pod)
    await asyncio.to_thread(end, old)
    await restarted(docker_node, pod)
    await until(lambda: len(sandboxes_of(engine, pod)) == 1)
    (new,) = sandboxes_of(engine, pod)
    assert new != old
