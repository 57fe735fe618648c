"""Both runtimes pause a container with all its processes."""

from __future__ import annotations

import asyncio
from pathlib import Path

import pytest

from h9s.kubelet.runtime.configs import Mount
from h9s.kubelet.runtime.interface import ExecOptions, Runtime
from h9s.kubelet.runtime.observed import State
from tests.integration.kubelet.drivers import CLOCK, Bench, Driver
from tests.waiting import expiring, until

COUNTER = "(while :; do echo >> {0}/count; done) & wait"


async def test_a_paused_container_writes_nothing_until_it_is_unpaused(
    bench: Bench, runtime: Runtime, tmp_path: Path
):
    folder = tmp_path / "volume"
    folder.mkdir()
    count = folder / "count"
    count.touch()
    inside = "/data" if runtime.has_own_files else str(folder)
    mounts = (Mount(str(folder), inside),) if runtime.has_own_files else ()
    container_id = await bench.run("sh", "-c", COUNTER.format(inside), mounts=mounts)

    async def grows_beyond(size: int) -> None:
        async def has_grown() -> bool:
            return count.stat().st_size > size

        await until(has_grown)

    await grows_beyond(0)
    await runtime.pause_container(container_id)
    size = count.stat().st_size
    await runtime.pause_container(container_id)
    assert (await bench.look(container_id)).state is State.RUNNING
    assert count.stat().st_size == size
    for _ in range(2):
        await runtime.unpause_container(container_id)
    await grows_beyond(size)
    await runtime.kill_container(container_id)
    await bench.ended(container_id)
    await runtime.pause_container(container_id)
    await runtime.unpause_container(container_id)


async def test_a_command_that_has_just_been_started_does_not_keep_a_container_paused(
    bench: Bench, runtime: Runtime
):
    container_id = await bench.run("sleep", "1000")
    for _ in range(3):
        session = await runtime.exec(container_id, ExecOptions(["true"]))
        await runtime.pause_container(container_id)
        await runtime.unpause_container(container_id)
        assert not [piece async for piece in session.output()]
        assert await session.exit_code() == 0
        await session.close()


@pytest.mark.parametrize("driver", [pytest.param("docker", marks=pytest.mark.docker)], indirect=True)
async def test_pauses_in_quick_succession_hold_while_the_engines_events_are_late(
    bench: Bench, runtime: Runtime
):
    container_id = await bench.run("sleep", "1000")
    # The engine waits 2 s for the end of this output, and the container's later events wait with it.
    session = await runtime.exec(container_id, ExecOptions(["sh", "-c", "sleep 1000 &"]))
    try:
        end = CLOCK.monotonic() + 3
        while CLOCK.monotonic() < end:
            # After a change that did not happen, containerd refuses the next one.
            await runtime.pause_container(container_id)
            await runtime.unpause_container(container_id)
    finally:
        await session.close()
    assert await bench.exec(container_id, "true") == (b"", b"", 0)


async def test_another_howbelet_finds_a_container_paused_already_or_not_paused(
    bench: Bench, runtime: Runtime, driver: Driver
):
    container_id = await bench.run("sleep", "1000")
    async with driver.opened(keep=True) as other:
        await other.unpause_container(container_id)
        await runtime.pause_container(container_id)
        await other.pause_container(container_id)
        await runtime.unpause_container(container_id)
    assert await bench.exec(container_id, "true") == (b"", b"", 0)


async def test_following_a_log_outlasts_a_pause(bench: Bench, runtime: Runtime):
    container_id = await bench.run("sh", "-c", "trap 'echo two; exit' TERM; echo one; sleep 1000 & wait")
    await until(lambda: bench.output(container_id))
    await runtime.pause_container(container_id)
    await bench.look(container_id)
    following = asyncio.create_task(bench.output(container_id, follow=True))
    ended, _ = await asyncio.wait([following], timeout=expiring(0.5))
    await runtime.unpause_container(container_id)
    await runtime.terminate_container(container_id)
    assert (await following, ended) == (b"one\ntwo\n", set())
