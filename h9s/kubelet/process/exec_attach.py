"""Exec and attach for the process driver."""

from __future__ import annotations

import asyncio
import fcntl
import os
import signal
import struct
import termios
from collections.abc import AsyncGenerator, Callable, Mapping, Sequence
from contextlib import aclosing, suppress
from functools import partial
from pathlib import Path
from subprocess import DEVNULL, PIPE

from h9s.concurrency.tasks import cancel_and_wait
from h9s.kubelet.kernel.kill_session import kill_session
from h9s.kubelet.kernel.oom_scores import OWN_FILE, is_protected
from h9s.kubelet.process.images import PYTHON
from h9s.kubelet.process.logs import read_log
from h9s.kubelet.process.records import read_json
from h9s.kubelet.runtime.interface import (
    AttachOptions,
    ExecOptions,
    ExecOutput,
    LogOptions,
    RuntimeFailureError,
)
from h9s.kubelet.runtime.observed import EXIT_KILLED
from h9s.programs.runner import start_program

_PIECE = 64 * 1024
_CANNOT_RUN = 127
#: This script makes its standard input the controlling terminal, and then becomes the given command.
_TERMINAL = Path(__file__).resolve().parent / "terminal.py"
#: Runs in the new process, before its program.
_Prepare = Callable[[], object]


class ProcessExec:
    """Another process in the container's environment and directory. It is killed when the session is
    closed."""

    def __init__(self) -> None:
        self._process: asyncio.subprocess.Process | None = None
        #: The descriptor of this side of the command's terminal, or -1 if it has none.
        self._terminal = -1
        #: None marks the end of the output.
        self._outputs: asyncio.Queue[ExecOutput | None] = asyncio.Queue(maxsize=64)
        #: The tasks that fill `_outputs`. Without a terminal, the first two copy stdout and stderr.
        self._readers: list[asyncio.Task[None]] = []

    @classmethod
    async def start(
        cls, options: ExecOptions, *, env: Mapping[str, str], cwd: Path, oom_score: int | None = None
    ) -> ProcessExec:
        """Run the command. If it cannot run, the session's output says so, and its exit code is 127, as in a
        shell. Without `oom_score`, the command inherits the howbelet's score."""
        session = cls()
        prepare = partial(_prepare_child, oom_score)
        try:
            await session._launch(options, env, cwd, prepare)
        except OSError as error:
            message = f"cannot run {options.command[0]!r}: {error.strerror}\n"
            session._outputs.put_nowait(ExecOutput(message.encode(), is_stderr=True))
            session._outputs.put_nowait(None)
        return session

    async def _launch(
        self, options: ExecOptions, env: Mapping[str, str], cwd: Path, prepare: _Prepare
    ) -> None:
        if options.tty:
            await self._launch_on_terminal(options, env, cwd, prepare)
            return
        self._process = await start_program(
            *options.command,
            stdin=PIPE if options.stdin else DEVNULL,
            stdout=PIPE,
            stderr=PIPE,
            env=dict(env),
            cwd=cwd,
            start_new_session=True,
            preexec_fn=prepare,
        )
        stdout, stderr = self._process.stdout, self._process.stderr
        assert stdout is not None
        assert stderr is not None
        self._readers = [
            asyncio.create_task(self._copy(stdout, is_stderr=False)),
            asyncio.create_task(self._copy(stderr, is_stderr=True)),
            asyncio.create_task(self._finish()),
        ]

    async def _launch_on_terminal(
        self, options: ExecOptions, env: Mapping[str, str], cwd: Path, prepare: _Prepare
    ) -> None:
        self._terminal, far_side = os.openpty()
        try:
            if options.columns and options.rows:
                await self.resize(options.columns, options.rows)
            self._process = await start_program(
                *PYTHON,
                str(_TERMINAL),
                *options.command,
                stdin=far_side,
                stdout=far_side,
                stderr=far_side,
                env={"TERM": "xterm", **env},
                preexec_fn=prepare,
                cwd=cwd,
            )
        finally:
            os.close(far_side)
        os.set_blocking(self._terminal, False)
        self._readers = [asyncio.create_task(self._copy_terminal())]

    async def started(self) -> None:
        """Return at once, because the process has started already."""

    async def output(self) -> AsyncGenerator[ExecOutput, None]:
        while (piece := await self._outputs.get()) is not None:
            yield piece

    async def write(self, data: bytes) -> None:
        try:
            if self._terminal >= 0:
                await self._write_terminal(data)
            # uvloop raises RuntimeError for a write to a pipe that it has closed.
            elif self._process is not None and self._process.stdin and not self._process.stdin.is_closing():
                await _write_pipe(self._process.stdin, data)
        except OSError:
            # The program has ended, or does not read its input any more.
            return

    async def close_stdin(self) -> None:
        if self._terminal >= 0:
            # On a terminal, Ctrl-D ends the input.
            await self.write(b"\x04")
        elif self._process is not None and self._process.stdin is not None:
            self._process.stdin.close()

    async def resize(self, columns: int, rows: int) -> None:
        if self._terminal >= 0:
            fcntl.ioctl(self._terminal, termios.TIOCSWINSZ, struct.pack("HHHH", rows, columns, 0, 0))

    async def exit_code(self) -> int:
        if self._process is None:
            return _CANNOT_RUN
        code = await self._process.wait()
        # A negative code is the signal that ended the process. Shells report 128 plus its number.
        return 128 - code if code < 0 else code

    async def kill(self) -> None:
        process = self._process
        if process is None:
            return
        try:
            is_gone = await asyncio.to_thread(
                kill_session,
                process.pid,
                # If the process has ended and its pid exists nevertheless, another process has got that pid.
                # Then nothing may be killed.
                is_meant=lambda _: process.returncode is None or not os.path.exists(f"/proc/{process.pid}"),
            )
        except PermissionError:
            is_gone = False
        if not is_gone:
            raise RuntimeFailureError(
                "the command is still running: some of its processes belong to another user or do not end"
            )

    async def close(self) -> None:
        await cancel_and_wait(*self._readers)
        if self._process is not None and self._process.returncode is None:
            try:
                os.killpg(self._process.pid, signal.SIGKILL)
            except ProcessLookupError:
                # It has not become a group of its own yet.
                self._process.kill()
            await self._process.wait()
        if self._terminal >= 0:
            os.close(self._terminal)
            self._terminal = -1

    # -- its output

    async def _copy(self, source: asyncio.StreamReader, *, is_stderr: bool) -> None:
        while piece := await source.read(_PIECE):
            await self._outputs.put(ExecOutput(piece, is_stderr=is_stderr))

    async def _finish(self) -> None:
        """Mark the end of the output once the readers of stdout and stderr are done."""
        await asyncio.gather(*self._readers[:2])
        await self._outputs.put(None)

    async def _copy_terminal(self) -> None:
        while True:
            await _ready(self._terminal, write=False)
            try:
                piece = os.read(self._terminal, _PIECE)
            except BlockingIOError:
                continue
            except OSError:
                # The last process has closed its side.
                break
            if not piece:
                break
            await self._outputs.put(ExecOutput(piece))
        await self._outputs.put(None)

    async def _write_terminal(self, data: bytes) -> None:
        while data:
            try:
                data = data[os.write(self._terminal, data) :]
            except BlockingIOError:
                await _ready(self._terminal, write=True)


async def start_script(arguments: Sequence[str]) -> ProcessExec:
    """Run a Python file with its arguments on this machine, outside of any container."""
    # The script must not inherit the howbelet's protection from the OOM killer, if that has any.
    score = 0 if is_protected() else None
    return await ProcessExec.start(ExecOptions([*PYTHON, *arguments]), env={}, cwd=Path("/"), oom_score=score)


def _prepare_child(oom_score: int | None) -> None:
    """Run in the child process, before it becomes the command."""
    if oom_score is not None:
        OWN_FILE.write_bytes(b"%d" % oom_score)
    # uvloop leaves further copies of the standard streams open. A background process would inherit them even
    # if its output is redirected, and the session would last as long as that process.
    for descriptor in map(int, os.listdir("/dev/fd")):
        if descriptor > 2:
            # The list includes the descriptor with which it was read.
            with suppress(OSError):
                os.set_inheritable(descriptor, False)


async def _write_pipe(pipe: asyncio.StreamWriter, data: bytes) -> None:
    """Write to a pipe. Raises OSError if the pipe breaks."""
    pipe.write(data)
    try:
        await pipe.drain()
    except OSError:
        # Python 3.11.2 (Debian 12) keeps the error for `wait_closed` too, and reports it if nobody asks.
        await pipe.wait_closed()
        raise


async def _ready(descriptor: int, *, write: bool) -> None:
    """Wait until a descriptor can be read or written."""
    loop = asyncio.get_running_loop()
    # The event loop cannot wait for reading and writing on the same descriptor.
    own = os.dup(descriptor)
    event = asyncio.Event()
    add, remove = (loop.add_writer, loop.remove_writer) if write else (loop.add_reader, loop.remove_reader)
    add(own, event.set)
    try:
        await event.wait()
    finally:
        remove(own)
        os.close(own)


class ProcessAttach:
    """The output of a container's program, in whole lines, and its exit code. There is no input."""

    def __init__(self, directory: Path, options: AttachOptions) -> None:
        self._directory = directory
        self._options = LogOptions(follow=True, tail_lines=None if options.logs else 0)

    async def started(self) -> None:
        """Return at once, because the program runs already."""

    async def output(self) -> AsyncGenerator[ExecOutput, None]:
        """Yield the program's standard output and standard error as one stream."""
        async with aclosing(read_log(self._directory, self._options)) as pieces:
            async for piece in pieces:
                yield ExecOutput(piece)

    async def write(self, data: bytes) -> None:
        """Do nothing, because the program's input is not connected."""

    async def close_stdin(self) -> None:
        pass

    async def resize(self, columns: int, rows: int) -> None:
        pass

    async def exit_code(self) -> int:
        ended = read_json(self._directory / "exit.json")
        return EXIT_KILLED if ended is None else int(ended["exit_code"])

    async def kill(self) -> None:
        """Do nothing, because the program belongs to the pod."""

    async def close(self) -> None:
        """Do nothing, because there is nothing to close."""
