"""A probe's command and its time, on virtual time, over a runtime that may be slow."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncGenerator

import pytest

from h9s._pb import core_pb2, probes_pb2
from h9s.concurrency.time_limit import time_limit
from h9s.kubelet.probes.handlers import ProbedContainer, run_probe
from h9s.kubelet.probes.http import ProbeError
from h9s.kubelet.runtime.interface import ExecOptions, ExecOutput, RuntimeUnavailableError
from h9s.testing.virtual_loop import run_virtual

FOREVER = 10_000.0


class SlowRuntime:
    """One command that takes its time: to be made, to be started, to run, and to be asked how it ended."""

    def __init__(self, *, making: float = 0, starting: float = 0, running: float = 0, telling: float = 0):
        self.making, self.starting, self.running, self.telling = making, starting, running, telling
        self.killing = 0.0
        self.exit = 0
        self.is_killed = self.is_closed = False

    async def exec(self, container_id: str, options: ExecOptions) -> SlowRuntime:
        await asyncio.sleep(self.making)
        return self

    async def started(self) -> None:
        await asyncio.sleep(self.starting)

    async def output(self) -> AsyncGenerator[ExecOutput, None]:
        await asyncio.sleep(self.starting + self.running)
        yield ExecOutput(b"said")

    async def exit_code(self) -> int:
        await asyncio.sleep(self.telling)
        return self.exit

    async def kill(self) -> None:
        await asyncio.sleep(self.killing)
        self.is_killed = True

    async def close(self) -> None:
        self.is_closed = True


async def probing(runtime: SlowRuntime) -> None:
    target = ProbedContainer(core_pb2.Container(name="main"), "id-0", "10.0.0.2")
    wanted = probes_pb2.Probe(exec=probes_pb2.ExecAction(command=["true"]))
    await run_probe(runtime, target, wanted, timeout_seconds=1.0)  # type: ignore[arg-type]


def probe(runtime: SlowRuntime) -> None:
    run_virtual(lambda: probing(runtime))


@pytest.mark.parametrize("slow", ["making", "starting", "telling"])
def test_the_time_of_the_runtime_is_not_the_containers(slow):
    runtime = SlowRuntime(running=0.9, **{slow: 5.0})
    probe(runtime)
    assert (runtime.is_killed, runtime.is_closed) == (False, True)


@pytest.mark.parametrize("starting", [0.0, 5.0])
def test_a_command_that_times_out_is_killed_and_fails(starting):
    runtime = SlowRuntime(starting=starting, running=1.1)
    with pytest.raises(ProbeError, match="no answer within 1s"):
        probe(runtime)
    assert (runtime.is_killed, runtime.is_closed) == (True, True)


def test_a_command_that_is_never_made_says_nothing_of_the_container():
    with pytest.raises(RuntimeUnavailableError, match="has not started"):
        probe(SlowRuntime(making=FOREVER))


def test_a_command_that_is_never_started_says_nothing_and_is_ended():
    runtime = SlowRuntime(starting=FOREVER)
    with pytest.raises(RuntimeUnavailableError, match="has not started"):
        probe(runtime)
    assert (runtime.is_killed, runtime.is_closed) == (True, True)


def test_an_error_has_the_exit_code_and_the_output():
    runtime = SlowRuntime()
    runtime.exit = 3
    with pytest.raises(ProbeError, match="exit code 3: said"):
        probe(runtime)
    assert not runtime.is_killed


def test_a_probe_that_is_cancelled_while_it_kills_its_command_ends_and_closes_the_session():
    runtime = SlowRuntime(running=FOREVER)
    runtime.killing = FOREVER

    async def cancel_while_killing():
        async with time_limit(5.0):
            await probing(runtime)

    with pytest.raises(TimeoutError):
        run_virtual(cancel_while_killing)
    assert (runtime.is_killed, runtime.is_closed) == (False, True)
