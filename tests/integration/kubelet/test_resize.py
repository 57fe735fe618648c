"""Resizing running containers, and limits of a pod as a whole, as the kernel sees them."""

from __future__ import annotations

import os
from pathlib import Path

import pytest

from h9s._pb import core_pb2
from h9s.api import conditions
from h9s.api.workloads import resize
from h9s.client import operations
from tests.integration.kubelet.drivers import IMAGE
from tests.integration.kubelet.live import pod_on_n1
from tests.waiting import until

pytestmark = pytest.mark.asyncio(loop_scope="module")

LIMITS = "cd /sys/fs/cgroup; cat memory.max cpu.max memory/memory.limit_in_bytes cpu/cpu.cfs_quota_us"


def container(name="main", script="exec sleep 1000", **fields):
    return core_pb2.Container(name=name, image=IMAGE, command=["sh", "-c", script], **fields)


def size(cpu, memory):
    return {"limits": {"cpu": cpu, "memory": memory}}


async def resized(live, name, cpu, memory):
    """The pod once its node has answered."""
    pod = await live.pod(name)
    for each in pod.spec.containers:
        each.resources.CopyFrom(core_pb2.ResourceRequirements(**size(cpu, memory)))
    pod.metadata.resource_version = ""
    operation = operations.update(pod)
    operation.subresource = "resize"
    await live.client.commit([operation])

    def has_answered(pod):
        is_done = conditions.get(pod.status.conditions, resize.IN_PROGRESS) is None
        is_ready = all(each.ready for each in pod.status.container_statuses)
        return pod.status.observed_generation == pod.metadata.generation and is_done and is_ready

    return await live.until_pod(name, has_answered)


async def limits(live, pod, name):
    """Memory and cpu quota, in either version of cgroups."""
    output, _, _ = await live.exec(pod, "sh", "-c", LIMITS, container=name)
    return [int(word) for word in output.split()[:2]]


async def warnings(live, name):
    events = (await live.client.list(core_pb2.Event, namespace="default")).items
    return [
        each.message for each in events if (each.involved_object.name, each.reason) == (name, "NotEnforced")
    ]


def restarts(pod):
    return [each.restart_count for each in pod.status.container_statuses]


async def test_a_resize_acts_on_running_containers_and_outlives_the_howbelet(live):
    policy = [{"resource_name": "memory", "restart_policy": "RestartContainer"}]
    strict = container("strict", resources=size("100m", "32Mi"), resize_policy=policy)
    await live.run(pod_on_n1("resized", container(resources=size("100m", "32Mi")), strict))
    assert restarts(await resized(live, "resized", "200m", "32Mi")) == [0, 0]
    await live.stop()
    await live.start()
    pod = await resized(live, "resized", "200m", "64Mi")
    assert restarts(pod) == [0, 1]
    for status in pod.status.container_statuses:
        assert status.allocated_resources == status.resources.limits == {"cpu": "200m", "memory": "64Mi"}
        if live.runtime == "docker":
            assert await limits(live, "resized", status.name) == [64 << 20, 20_000]
    pod = await resized(live, "resized", "10000", "64Mi")
    assert [each.reason for each in pod.status.conditions if each.type == resize.PENDING] == ["Infeasible"]
    assert pod.status.container_statuses[0].resources.limits["cpu"] == "200m"
    if live.runtime == "process":
        assert "does not enforce" in (await until(lambda: warnings(live, "resized")))[0]


async def test_the_containers_of_a_pod_share_its_limit(live):
    """Each alone stays below it."""
    holds = "dd if=/dev/zero bs=40M count=1 | sleep 1000"
    both = [container(name, holds if live.runtime == "docker" else "exec sleep 1000") for name in "ab"]
    pod = await live.client.create(pod_on_n1("shared", *both, resources=size("500m", "64Mi")))
    if live.runtime == "process" or os.geteuid():
        assert await until(lambda: warnings(live, "shared"))
        return
    name = f"*h9spod_*_{pod.metadata.uid.replace('-', '_')}*"

    def folders():
        return [
            each for above in ("", "*/", "*/h9spods*/") for each in Path("/sys/fs/cgroup").glob(above + name)
        ]

    def read(*names):
        files = (folder / each for folder in folders() for each in names)
        return [file.read_text().split() for file in files if file.exists()]

    def has_killed():
        counters = read(
            "memory.events",
            *(f"{each.name}/memory.oom_control" for f in folders() for each in f.iterdir() if each.is_dir()),
        )
        return any(words[words.index("oom_kill") + 1] != "0" for words in counters)

    await until(has_killed)
    assert read("memory.max", "memory.limit_in_bytes") == [[str(64 << 20)]]
    assert read("cpu.max", "cpu.cfs_quota_us")[0][0] == "50000"
    assert await warnings(live, "shared") == []
    await live.client.delete(core_pb2.Pod, "shared")
    await until(lambda: not folders())
