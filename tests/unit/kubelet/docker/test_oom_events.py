"""The reason of a killed container, in whichever order the engine reports its exit and its OOM event."""

import asyncio
from contextlib import aclosing

import pytest

from cluster.slowness import scaled
from h9s.kubelet.docker import oom_events
from h9s.kubelet.docker.oom_events import OomEvents
from h9s.kubelet.runtime.configs import ContainerConfig, SandboxConfig
from tests.unit.kubelet.docker_world import POD, Node


@pytest.fixture
async def node(monkeypatch):
    # A wait that nothing ends would outlast `reason`.
    monkeypatch.setattr(oom_events, "_DELAY_SECONDS", 3600)
    node = Node()
    await node.runtime.prepare()
    return node


async def killed(node, *, limit=16 << 20):
    sandbox = await node.runtime.create_sandbox(SandboxConfig(POD, 0, "web"))
    config = ContainerConfig(POD, "main", 0, sandbox, "app", "i", ("x",), memory_limit_bytes=limit)
    container = node.engine.there[await node.runtime.create_container(config)]
    container.status, container.exit_code = "exited", 137
    node.engine.operations.clear()
    return container


async def reason(node):
    async with asyncio.timeout(scaled(30)):
        (container,) = (await node.runtime.observe(POD.uid)).containers
    return container.reason


async def send_oom_event(node, container):
    actor = {"ID": container.id, "Attributes": container.config["Labels"]}
    node.engine.events.put_nowait({"Action": "oom", "Actor": actor})
    async with aclosing(node.runtime.events()) as changed:
        assert [await anext(changed), await anext(changed)] == ["", POD.uid]


async def test_an_event_after_the_exit_is_awaited(node):
    container = await killed(node)
    observing = asyncio.create_task(reason(node))
    while "inspect" not in node.engine.operations:
        await asyncio.sleep(0)
    await send_oom_event(node, container)
    assert await observing == "OOMKilled"


async def test_the_event_is_remembered_for_later_inspections(node):
    await send_oom_event(node, await killed(node, limit=0))
    await node.runtime.observe_all()
    node.runtime._cache.invalidate_all()
    assert await reason(node) == "OOMKilled"


async def test_without_the_event_it_is_an_error_and_is_awaited_only_once(node, monkeypatch):
    await killed(node)
    with monkeypatch.context() as patch:
        patch.setattr(oom_events, "_DELAY_SECONDS", 0)
        assert await reason(node) == "Error"
    node.runtime._cache.invalidate_all()
    assert await reason(node) == "Error"


async def test_nothing_is_awaited_without_a_memory_limit(node):
    await killed(node, limit=0)
    assert await reason(node) == "Error"


async def test_nothing_is_awaited_after_the_howbelets_own_kill(node):
    await node.runtime.kill_container((await killed(node)).id)
    assert await reason(node) == "Error"


async def test_a_removed_container_is_forgotten(node):
    container = await killed(node)
    await send_oom_event(node, container)
    await node.runtime.remove_container(container.id)
    await node.runtime.observe_all()
    assert node.runtime._oom_events.containers() == set()


async def test_the_event_is_awaited_below_the_limit_of_all_pods():
    events = OomEvents()
    state = {"OOMKilled": False, "ExitCode": 137}
    asyncio.get_running_loop().call_soon(events.record, "c")
    assert await events.is_oom_killed({"Id": "c", "State": state, "HostConfig": {"CgroupParent": "/h9spods"}})


@pytest.mark.parametrize(("container_id", "is_killed"), [("5f0c", True), ("77aa", False)])
async def test_a_lost_event_is_found_in_the_kernels_log(tmp_path, monkeypatch, container_id, is_killed):
    monkeypatch.setattr(oom_events, "_DELAY_SECONDS", 0)
    (tmp_path / "kmsg").write_text(
        "6,9,1,-;oom-kill:constraint=CONSTRAINT_MEMCG,nodemask=(null),cpuset=docker-77aa.scope,mems_allowed=0,"
        "oom_memcg=/h9spods.slice,task_memcg=/h9spods.slice/docker-5f0c.scope,task=dd,pid=7,uid=0\n"
    )
    inspected = {
        "Id": container_id,
        "State": {"OOMKilled": False, "ExitCode": 137},
        "HostConfig": {"Memory": 1},
    }
    assert await OomEvents(tmp_path / "kmsg").is_oom_killed(inspected) is is_killed
    assert not await OomEvents(tmp_path / "none").is_oom_killed(inspected)
