"""Exec and attach: the streams of a program in a container, over a hijacked connection to the engine."""

from __future__ import annotations

import asyncio
from abc import ABC, abstractmethod
from collections.abc import AsyncGenerator
from contextlib import AsyncExitStack, aclosing, suppress
from pathlib import Path
from typing import Any

from h9s.concurrency.tasks import abandon
from h9s.concurrency.time_limit import time_limit
from h9s.kubelet.docker.client import DockerClient, Response, says_not_running
from h9s.kubelet.docker.health import is_engine_failure
from h9s.kubelet.kernel.kill_session import kill_session
from h9s.kubelet.runtime.interface import (
    AttachOptions,
    ExecOptions,
    ExecOutput,
    GoneError,
    RuntimeFailureError,
    RuntimeUnavailableError,
)
from h9s.kubelet.runtime.observed import EXIT_KILLED

#: How often to check whether a program has ended although its stream is still open.
POLL_SECONDS = 1.0
#: How long to wait for more output after a program has ended.
_LAST_OUTPUT_SECONDS = 1.0


class HijackedSession(ABC):
    """The common part of exec and attach sessions: the program's streams."""

    def __init__(
        self,
        engine: DockerClient,
        container_id: str,
        *,
        tty: bool,
        connection: AsyncExitStack,
        response: Response,
    ) -> None:
        """Create the session. `tty` says that the program has a terminal. `connection` is closed with the
        session."""
        self._engine = engine
        self._container_id = container_id
        self._tty = tty
        self._connection = connection
        self._response = response
        #: The last piece of output. If a command cannot start, the engine sends the reason as its output.
        self._last_output = b""

    @abstractmethod
    async def _wait_for_end(self) -> None:
        """Return when the program has ended, even if its stream is still open."""

    async def output(self) -> AsyncGenerator[ExecOutput, None]:
        """Yield the program's output until it ends. The engine may keep the stream of an ended program open,
        so the program's state is polled too."""
        end = asyncio.create_task(self._wait_for_end())
        try:
            async with aclosing(self._stream()) as pieces:
                while (piece := await _next_before(end, pieces)) is not None:
                    self._last_output = piece.data
                    yield piece
        finally:
            end.cancel()
            await asyncio.wait([end])

    async def _stream(self) -> AsyncGenerator[ExecOutput, None]:
        if self._tty:
            async for piece in self._response.pieces():
                yield ExecOutput(piece)
        else:
            async for frame in self._response.frames():
                yield frame

    async def write(self, data: bytes) -> None:
        if self._response.writer.is_closing():
            return
        try:
            self._response.writer.write(data)
            await self._response.writer.drain()
        except ConnectionError:
            # The program has ended; the caller gets its output and exit code.
            return

    async def close_stdin(self) -> None:
        if not self._response.writer.is_closing():
            self._response.writer.write_eof()

    async def _resize(self, operation: str, path: str, columns: int, rows: int) -> None:
        # If it fails, the program has ended, or never started; the caller gets its output and exit code.
        with suppress(RuntimeFailureError):
            await self._engine.call(operation, "POST", f"{path}/resize", query={"h": rows, "w": columns})

    async def close(self) -> None:
        await self._connection.aclose()


async def _state_of(engine: DockerClient, container_id: str) -> dict[str, Any] | None:
    """Return the container's state, or None where the container is gone."""
    try:
        return dict((await engine.call("inspect", "GET", f"/containers/{container_id}/json"))["State"])
    except GoneError:
        return None


async def _next_before(
    end: asyncio.Task[None], pieces: AsyncGenerator[ExecOutput, None]
) -> ExecOutput | None:
    """Return the next piece of output; None at the end of the stream, or if none arrives soon after the
    program's end."""
    coming = asyncio.ensure_future(anext(pieces, None))
    try:
        await asyncio.wait([coming, end], return_when=asyncio.FIRST_COMPLETED)
        if not coming.done():
            end.result()
            await asyncio.wait([coming], timeout=_LAST_OUTPUT_SECONDS)
    except asyncio.CancelledError:
        # The stream may have broken at the same moment.
        abandon(coming)
        raise
    finally:
        if not coming.done():
            coming.cancel()
            await asyncio.wait([coming])
    return None if coming.cancelled() else coming.result()


#: How often to check whether a command has started, or its container has ended.
_QUICK_POLL_SECONDS = 0.1
#: How long `kill` waits for a command to start.
_LONGEST_START_SECONDS = 5.0
#: The exit codes of a process that was killed, or could not start, because its container ended.
_CODES_OF_ENDING = (126, 137)
#: How long the engine may take to notice that a container has ended.
_ENDING_SECONDS = 1.0
#: For how many polls the engine may be unaware that a process has exited. Its events can be seconds late.
_POLLS_FOR_LATE_EXIT = 15


class DockerExec(HijackedSession):
    """A command in a running container. If it is not killed, it runs until its container ends."""

    def __init__(
        self,
        engine: DockerClient,
        exec_id: str,
        container_id: str,
        options: ExecOptions,
        connection: AsyncExitStack,
        response: Response,
    ) -> None:
        super().__init__(engine, container_id, tty=options.tty, connection=connection, response=response)
        self._id = exec_id
        #: The pid on the engine's machine, once it is known; the engine forgets it when the process ends.
        self._process_id = 0
        #: Whether the process has ended, but the engine has not noticed that in time.
        self._is_exit_missed = False

    @classmethod
    async def start(cls, engine: DockerClient, container_id: str, options: ExecOptions) -> DockerExec:
        try:
            wanted = {
                "Cmd": list(options.command),
                "AttachStdin": options.stdin,
                "AttachStdout": True,
                "AttachStderr": True,
                "Tty": options.tty,
            }
            created = await engine.call(
                "exec_create", "POST", f"/containers/{container_id}/exec", body=wanted
            )
        except RuntimeFailureError as error:
            if says_not_running(error):
                raise GoneError(error.message) from error
            raise
        exec_id = str(created["Id"])
        body = {"Detach": False, "Tty": options.tty}
        request = engine.stream("POST", f"/exec/{exec_id}/start", body=body, upgrade=True)
        async with AsyncExitStack() as connection:
            response = await connection.enter_async_context(request)
            session = cls(engine, exec_id, container_id, options, connection.pop_all(), response)
        if options.tty and options.rows and options.columns:
            await session.resize(options.columns, options.rows)
        return session

    async def started(self) -> None:
        """Wait until the process runs: the engine answers before it starts it."""
        while True:
            await asyncio.sleep(_QUICK_POLL_SECONDS)
            inspected = await self._inspect()
            if inspected is None or inspected["Pid"] or inspected["ExitCode"] is not None:
                return

    async def _wait_for_end(self) -> None:
        """Return when the command has ended. The engine can lose track of a command, so the process is
        watched too, if it is on this machine.

        That happens in two ways. The engine loses the stream of a process that shares another container's PID
        namespace when the process's own container ends. And containerd can miss an exit: a command that ends
        during a pause stays on its list, and takes the exit of a later one that gets the same pid.
        """
        was_container_visible = False
        polls_since_exit = 0
        while polls_since_exit < _POLLS_FOR_LATE_EXIT:
            await asyncio.sleep(POLL_SECONDS)
            try:
                inspected = await self._inspect()
                if inspected is None or (not inspected["Running"] and inspected["ExitCode"] is not None):
                    return
                if not (pid := int(inspected["Pid"])):
                    continue
                if _is_in(pid, self._container_id):
                    was_container_visible = True
                elif _is_in(await self._main_process(), self._container_id):
                    was_container_visible = True
                    # The container runs, but the command is not in its cgroup. A privileged process may
                    # merely have left the cgroup, so only a missing pid proves its exit. After that the count
                    # goes on even if the pid exists again, because it may have been reused.
                    if polls_since_exit or not _exists(pid):
                        polls_since_exit += 1
                elif was_container_visible:
                    # The container's processes have vanished, so the command has ended with them.
                    return
            except RuntimeUnavailableError:
                continue
        self._is_exit_missed = True

    async def _main_process(self) -> int:
        """Return the pid of the container's own program, or 0 if the engine knows that it has ended."""
        state = await _state_of(self._engine, self._container_id)
        return 0 if state is None else int(state["Pid"])

    async def _inspect(self) -> dict[str, Any] | None:
        """Inspect the command. Return None if the engine does not know it any more, as after the end of its
        container."""
        try:
            inspected = await self._engine.call("exec_inspect", "GET", f"/exec/{self._id}/json")
        except GoneError:
            return None
        except RuntimeFailureError as error:
            if says_not_running(error):
                return None
            raise
        self._process_id = int(inspected.get("Pid") or 0) or self._process_id
        return dict(inspected)

    async def resize(self, columns: int, rows: int) -> None:
        await self._resize("exec_resize", f"/exec/{self._id}", columns, rows)

    async def exit_code(self) -> int:
        inspected = await self._inspect()
        reported_code = None if inspected is None else inspected["ExitCode"]
        if reported_code is None and self._is_exit_missed:
            raise RuntimeUnavailableError("the command has ended, but the Docker Engine missed its exit code")
        code = EXIT_KILLED if reported_code is None else int(reported_code)
        # These codes may come from a failure of the engine or from the container's end instead of from the
        # command. A command without a pid has never started.
        if code in _CODES_OF_ENDING:
            last_output = self._last_output.decode(errors="replace").strip()
            if inspected is not None and not inspected["Pid"] and is_engine_failure(last_output):
                raise RuntimeUnavailableError(f"the Docker Engine cannot start commands: {last_output}")
            is_ending = await self._is_ending()
            if inspected is None and not is_ending:
                raise RuntimeUnavailableError("the Docker Engine restarted while the command ran")
            if is_ending and inspected is not None and not inspected["Pid"]:
                raise GoneError("the container ended before the command could be started in it")
        return code

    async def _is_ending(self) -> bool:
        """Return whether the command's container has ended, or ends within a second."""
        try:
            async with time_limit(_ENDING_SECONDS):
                while True:
                    state = await _state_of(self._engine, self._container_id)
                    if state is None or not state["Running"]:
                        return True
                    await asyncio.sleep(_QUICK_POLL_SECONDS)
        except TimeoutError:
            return False

    async def kill(self) -> None:
        """Kill the command's processes directly, since the engine cannot. Raises RuntimeFailureError if they
        still run, as they do unless the howbelet is root on the engine's machine."""
        try:
            # A command that has not started yet could not be killed, and would run later.
            async with time_limit(_LONGEST_START_SECONDS):
                await self.started()
        except TimeoutError:
            return
        await self._inspect()
        if not self._process_id:
            return
        try:
            is_gone = await asyncio.to_thread(
                kill_session, self._process_id, is_meant=lambda pid: _is_in(pid, self._container_id)
            )
        except PermissionError:
            is_gone = False
        if not is_gone or await self._is_running_elsewhere():
            raise RuntimeFailureError(
                "the command is still running: to kill it, the howbelet must run as root on the engine's "
                "machine"
            )

    async def _is_running_elsewhere(self) -> bool:
        """Return whether the command still runs, in a container on another machine. It is not enough that the
        engine reports the command as running, because it may learn of an exit seconds later."""
        inspected = await self._inspect()
        if inspected is None or not inspected["Running"]:
            return False
        main = await self._main_process()
        return bool(main) and not _is_in(main, self._container_id)


def _exists(pid: int) -> bool:
    return Path(f"/proc/{pid}").exists()


def _is_in(pid: int, container_id: str) -> bool:
    """Return whether a pid on this machine is a process of that container. `kill` relies on this check,
    because the engine's pids may be those of another machine, or may have been reused."""
    if pid <= 1 or not container_id:
        return False
    try:
        groups = Path(f"/proc/{pid}/cgroup").read_text(encoding="ascii")
    except OSError:
        return False
    return container_id in groups


class DockerAttach(HijackedSession):
    """A session that is attached to a container's own program. The program's input ends with this session if
    the container has `stdinOnce`."""

    @classmethod
    async def start(
        cls, engine: DockerClient, container_id: str, options: AttachOptions, *, tty: bool
    ) -> DockerAttach:
        """Attach to the container's program. `tty` says that the container has a terminal."""
        query = {
            "stream": "1",
            "stdout": "1",
            "stderr": "1",
            "stdin": str(int(options.stdin)),
            "logs": str(int(options.logs)),
        }
        path = f"/containers/{container_id}/attach"
        request = engine.stream("POST", path, query=query, upgrade=True)
        async with AsyncExitStack() as connection:
            response = await connection.enter_async_context(request)
            session = cls(engine, container_id, tty=tty, connection=connection.pop_all(), response=response)
        if tty and options.rows and options.columns:
            await session.resize(options.columns, options.rows)
        return session

    async def started(self) -> None:
        """Return at once, because the program runs already."""

    async def _wait_for_end(self) -> None:
        while True:
            try:
                state = await _state_of(self._engine, self._container_id)
            except RuntimeUnavailableError:
                # The container may outlive a restart of the engine, so keep polling.
                state = {"Running": True}
            if state is None or not state["Running"]:
                return
            await asyncio.sleep(POLL_SECONDS)

    async def resize(self, columns: int, rows: int) -> None:
        await self._resize("resize", f"/containers/{self._container_id}", columns, rows)

    async def exit_code(self) -> int:
        state = await _state_of(self._engine, self._container_id)
        return EXIT_KILLED if state is None else int(state["ExitCode"])

    async def kill(self) -> None:
        """Do nothing, because the program belongs to the pod."""
