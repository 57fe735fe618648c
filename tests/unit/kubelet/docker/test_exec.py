"""How a command in a container ended, by what the engine knows of it."""

from __future__ import annotations

import asyncio
from contextlib import nullcontext

import pytest

from h9s.kubelet.docker import exec_attach
from h9s.kubelet.docker.exec_attach import DockerAttach, DockerExec
from h9s.kubelet.runtime.interface import ExecOptions, GoneError, RuntimeFailureError, RuntimeUnavailableError
from tests.loose_errors import LooseErrors

GONE = GoneError("no such exec instance")


class ScriptedEngine:
    """Says the same of the command every time, and that its container runs for the first questions."""

    def __init__(self, inspected: object, *, running: list[bool]) -> None:
        self.inspected = inspected
        self.running = running

    async def call(self, operation, *_request, **_options):
        if operation == "inspect":
            return {"State": {"Running": self.running.pop(0)}}
        if isinstance(self.inspected, Exception):
            raise self.inspected
        return self.inspected


async def exit_code(inspected, *, running=()):
    engine = ScriptedEngine(inspected, running=list(running))
    return await DockerExec(engine, "exec", "box", ExecOptions(["true"]), None, None).exit_code()  # type: ignore[arg-type]


@pytest.mark.parametrize(
    "refusal",
    [
        "Container 5a6d2e43 is not running",
        "can only create exec sessions on running containers: container state improper",
    ],
)
async def test_where_the_container_does_not_run_no_command_is_started(refusal):
    engine = ScriptedEngine(RuntimeFailureError(refusal), running=[])
    with pytest.raises(GoneError):
        await DockerExec.start(engine, "box", ExecOptions(["true"]))  # type: ignore[arg-type]


async def test_a_command_whose_container_ended_before_it_started_has_no_exit_code():
    with pytest.raises(GoneError, match="the container ended"):
        await exit_code({"ExitCode": 126, "Pid": 0}, running=[True, False])


@pytest.mark.parametrize("inspected", [GONE, {"ExitCode": None, "Pid": 7}, {"ExitCode": 137, "Pid": 7}])
async def test_a_command_that_ended_with_its_container_was_killed(inspected):
    assert await exit_code(inspected, running=[False]) == 137


async def test_how_a_command_ended_that_a_restarted_engine_does_not_know_is_unknown():
    with pytest.raises(RuntimeUnavailableError, match="restarted"):
        await exit_code(GONE, running=[True] * 20)


async def test_any_other_exit_code_is_the_commands_own():
    assert await exit_code({"ExitCode": 3, "Pid": 7}) == 3


async def test_a_cancellation_is_not_lost_when_the_command_to_be_killed_has_just_started():
    class Engine:
        async def call(self, *_request, **_options):
            if not killing.cancelling():
                killing.cancel()
            return {"ExitCode": 0, "Pid": 0}

    session = DockerExec(Engine(), "exec", "box", ExecOptions(["true"]), None, None)  # type: ignore[arg-type]
    killing = asyncio.create_task(session.kill())
    await asyncio.wait([killing])
    assert killing.cancelled()


async def test_that_a_program_has_no_terminal_any_more_does_not_hide_what_it_said():
    engine = ScriptedEngine(RuntimeFailureError("exec process is not started"), running=[])
    options = ExecOptions(["missing"], tty=True)
    await DockerExec(engine, "exec", "box", options, None, None).resize(80, 24)  # type: ignore[arg-type]
    attached = DockerAttach(engine, "box", tty=True, connection=None, response=None)  # type: ignore[arg-type]
    await attached.resize(80, 24)


async def test_the_stream_may_break_just_as_its_reader_is_cancelled():
    class Breaking:
        async def frames(self):
            readers[0].cancel()
            raise RuntimeUnavailableError("the Docker Engine's answer is incomplete")
            yield

    async def read():
        return [piece async for piece in session.output()]

    loose = LooseErrors()
    session = DockerExec(None, "exec", "box", ExecOptions(["true"]), None, Breaking())  # type: ignore[arg-type]
    readers = [asyncio.create_task(read())]
    await asyncio.wait(readers)
    assert readers.pop().cancelled()
    assert await loose.collect() == []


@pytest.mark.parametrize(("main", "is_elsewhere"), [(5, False), (0, False), (6, True)])
async def test_only_a_command_on_another_machine_is_said_to_outlive_its_kill(monkeypatch, main, is_elsewhere):
    class LateEngine:
        async def call(self, operation, *_request):
            return {"State": {"Pid": main}} if operation == "inspect" else {"Pid": 7, "Running": True}

    monkeypatch.setattr(exec_attach, "_is_in", lambda pid, _container: pid == 5)
    monkeypatch.setattr(exec_attach, "kill_session", lambda *_, **__: True)
    session = DockerExec(LateEngine(), "exec", "box", ExecOptions(["true"]), None, None)  # type: ignore[arg-type]
    with pytest.raises(RuntimeFailureError, match="is still running") if is_elsewhere else nullcontext():
        await session.kill()


MAIN, COMMAND = 5, 7


class UnawareEngine:
    """Says that the command runs, and keeps its stream open, until it has been asked `polls` times."""

    def __init__(self, polls):
        self.polls = polls

    async def call(self, operation, *_request):
        if operation == "inspect":
            return {"State": {"Pid": MAIN, "Running": True}}
        self.polls -= 1
        is_running = self.polls >= 0
        return {"Pid": COMMAND, "Running": is_running, "ExitCode": None if is_running else 3}

    async def frames(self):
        await asyncio.Event().wait()
        yield


async def run_to_its_end(monkeypatch, *, polls, in_container, exists=lambda _pid: False):
    """`in_container`: the pids in the container at each poll; the last ones stay."""
    engine = UnawareEngine(polls)

    def is_in(pid, _container):
        return pid in in_container[min(polls - engine.polls, len(in_container)) - 1]

    monkeypatch.setattr(exec_attach, "POLL_SECONDS", 0)
    monkeypatch.setattr(exec_attach, "_LAST_OUTPUT_SECONDS", 0)
    monkeypatch.setattr(exec_attach, "_is_in", is_in)
    monkeypatch.setattr(exec_attach, "_exists", exists)
    session = DockerExec(engine, "exec", "box", ExecOptions(["true"]), None, engine)  # type: ignore[arg-type]
    assert [piece async for piece in session.output()] == []
    return await session.exit_code()


@pytest.mark.parametrize("in_container", [[{MAIN}], [{MAIN, COMMAND}, {MAIN}]], ids=["short", "long"])
async def test_an_exit_that_the_engine_has_missed_is_an_error(monkeypatch, in_container):
    with pytest.raises(RuntimeUnavailableError, match="missed its exit code"):
        await run_to_its_end(monkeypatch, polls=100, in_container=in_container)


async def test_an_engine_that_is_only_late_gives_the_exit_code(monkeypatch):
    assert await run_to_its_end(monkeypatch, polls=10, in_container=[{MAIN, COMMAND}, {MAIN}]) == 3


async def test_a_command_that_leaves_its_control_group_has_not_ended(monkeypatch):
    in_container = [{MAIN, COMMAND}, {MAIN}]
    assert await run_to_its_end(monkeypatch, polls=100, in_container=in_container, exists=lambda _: True) == 3


async def test_a_missed_exit_is_noticed_although_another_process_takes_the_pid(monkeypatch):
    answers = iter([False])
    with pytest.raises(RuntimeUnavailableError, match="missed its exit code"):
        await run_to_its_end(
            monkeypatch, polls=100, in_container=[{MAIN}], exists=lambda _: next(answers, True)
        )


async def test_a_command_ends_with_its_container_although_its_stream_stays_open(monkeypatch):
    monkeypatch.setattr(exec_attach, "_ENDING_SECONDS", 0)
    assert await run_to_its_end(monkeypatch, polls=100, in_container=[{MAIN, COMMAND}, set()]) == 137


async def test_only_the_engine_knows_of_a_command_on_another_machine(monkeypatch):
    assert await run_to_its_end(monkeypatch, polls=100, in_container=[set()]) == 3
