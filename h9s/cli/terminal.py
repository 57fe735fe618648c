"""The user's terminal, and the streams between it and a container: for `exec`, `attach` and `run -i`."""

from __future__ import annotations

import asyncio
import os
import signal
import sys
import threading
from collections.abc import AsyncIterator, Callable, Coroutine, Iterator, Sequence
from concurrent.futures import CancelledError
from contextlib import ExitStack, asynccontextmanager, contextmanager, suppress
from typing import TYPE_CHECKING, Any, NoReturn

import click

from h9s._pb import api_pb2, core_pb2
from h9s.api.workloads.pods import all_containers, is_terminal
from h9s.cli.resources.read import watch_object
from h9s.cli.resources.waiting import first, waiting_for
from h9s.concurrency.time_limit import time_limit
from h9s.errors import CommandError, H9sError, TimeoutExpiredError, UnavailableError
from h9s.presentation.columns.pods import pod_status

if TYPE_CHECKING:
    from h9s.client.connection.transport import Duplex

    Call = Duplex[api_pb2.ExecRequest, api_pb2.ExecResponse]
    from h9s.client.client import Client

_CHUNK_BYTES = 65536
_CHUNKS_AHEAD = 8
#: How long to ask whether a command was refused, after its connection has broken.
_REFUSAL_SECONDS = 3.0
_PROMPT = "If you don't see a command prompt, try pressing enter."


@contextmanager
def raw_mode(descriptor: int) -> Iterator[None]:
    """Make the terminal pass on every key, including Ctrl-C, until the block ends. Input that was typed
    earlier is not discarded."""
    # These are imported here, because Windows has neither.
    import termios
    import tty

    before = termios.tcgetattr(descriptor)
    try:
        tty.setraw(descriptor, termios.TCSADRAIN)
        yield
    finally:
        termios.tcsetattr(descriptor, termios.TCSADRAIN, before)


@contextmanager
def on_resize(changed: Callable[[], None]) -> Iterator[None]:
    """Call `changed` in the running loop whenever the terminal changes its size."""
    loop = asyncio.get_running_loop()
    loop.add_signal_handler(signal.SIGWINCH, changed)
    try:
        yield
    finally:
        loop.remove_signal_handler(signal.SIGWINCH)


def read_chunks(descriptor: int) -> asyncio.Queue[bytes]:
    """Read a file descriptor, chunk by chunk; b"" at its end.

    A thread reads a few chunks ahead, because event loops cannot wait for files. If nobody types any more,
    the thread stays blocked until the process ends.
    """
    loop = asyncio.get_running_loop()
    chunks: asyncio.Queue[bytes] = asyncio.Queue(maxsize=_CHUNKS_AHEAD)

    def read() -> None:
        # Any value that is not empty starts the loop.
        data = b"more"
        while data:
            try:
                data = os.read(descriptor, _CHUNK_BYTES)
            except OSError:
                data = b""
            handover = chunks.put(data)
            try:
                asyncio.run_coroutine_threadsafe(handover, loop).result()
            except RuntimeError:  # the loop is closed
                handover.close()
                return
            except CancelledError:  # the loop has ended while the queue was full
                return

    threading.Thread(target=read, name="stdin", daemon=True).start()
    return chunks


def can_use_tty(*, tty: bool, interactive: bool) -> bool:
    """Return whether the container can have a terminal: the user wants one, and standard input is one."""
    if tty and sys.platform == "win32":
        click.echo("Unable to use a TTY on Windows: use kubectl for that, or howbectl in WSL", err=True)
        return False
    if tty and not (interactive and sys.stdin.isatty()):
        click.echo("Unable to use a TTY: standard input is not a terminal", err=True)
        return False
    return tty


async def stream_until_exit(call: Call, *, tty: bool, interactive: bool) -> int:
    """Pass input and output on until the program exits; return its exit code. Ends the call. Raises
    CommandError if the connection breaks."""
    try:
        try:
            async with _raw_terminal(call, tty=tty), _sending_stdin(call, enabled=interactive):
                return await _print_output(call)
        finally:
            call.cancel()
    except UnavailableError as error:
        raise CommandError(f"the connection to the command was lost: {error.message}") from error


def exit_with(code: int, what: str, *, quiet: bool) -> NoReturn:
    """End howbectl with the exit code of a process in a container. `what` names that process in the message,
    as "program" or "command"."""
    if code and not quiet:
        click.echo(f"{what} terminated with exit code {code}", err=True)
    raise click.exceptions.Exit(code)


def local_terminal_size() -> api_pb2.TerminalSize:
    """Return the size of the user's terminal."""
    size = os.get_terminal_size(sys.stdin.fileno())
    return api_pb2.TerminalSize(columns=size.columns, rows=size.lines)


@asynccontextmanager
async def _raw_terminal(call: Call, *, tty: bool) -> AsyncIterator[None]:
    """Put the local terminal into raw mode, and report its size to the container."""
    if not tty:
        yield
        return
    resized = asyncio.Event()

    async def send_size() -> None:
        while True:
            await resized.wait()
            resized.clear()
            await call.write(api_pb2.ExecRequest(resize=local_terminal_size()))

    with ExitStack() as stack:
        stack.enter_context(on_resize(resized.set))
        stack.enter_context(raw_mode(sys.stdin.fileno()))
        async with _running_in_background(send_size()):
            yield


@asynccontextmanager
async def _sending_stdin(call: Call, *, enabled: bool) -> AsyncIterator[None]:
    """Send standard input to the container."""

    async def send() -> None:
        chunks = read_chunks(sys.stdin.fileno())
        while data := await chunks.get():
            await call.write(api_pb2.ExecRequest(stdin=data))
        await call.write(api_pb2.ExecRequest(stdin_eof=True))

    if not enabled:
        yield
        return
    async with _running_in_background(send()):
        yield


async def _print_output(call: Call) -> int:
    """Print the output of the program until it exits; return its exit code."""
    while (response := await call.read()) is not None:
        match response.WhichOneof("message"):
            case "stdout":
                sys.stdout.buffer.write(response.stdout)
                sys.stdout.buffer.flush()
            case "stderr":
                sys.stderr.buffer.write(response.stderr)
                sys.stderr.buffer.flush()
            case "exit_code":
                return response.exit_code
    raise CommandError("the connection to the command ended before the command did")


@asynccontextmanager
async def _running_in_background(work: Coroutine[Any, Any, None]) -> AsyncIterator[None]:
    """Run `work` for as long as the block lasts.

    An H9sError of `work` is ignored on purpose. It means that the call broke, and the block then gets a
    better message when it reads from the call.
    """
    task = asyncio.create_task(work)
    try:
        yield
    finally:
        task.cancel()
        (result,) = await asyncio.gather(task, return_exceptions=True)
        if isinstance(result, Exception) and not isinstance(result, H9sError):
            raise result


async def execute(
    client: Client, pod: core_pb2.Pod, container: str, command: Sequence[str], *, tty: bool, interactive: bool
) -> int:
    """Run a command in a container, pass input and output on, and return its exit code. Raises CommandError
    if the connection breaks."""
    start = api_pb2.ExecRequest.Start(
        namespace=pod.metadata.namespace,
        pod=pod.metadata.name,
        container=container,
        command=command,
        stdin=interactive,
        tty=tty,
        size=local_terminal_size() if tty else None,
        # The command may end while input is still being sent, which must not lose its output.
        keep_open=interactive,
    )
    try:
        call = await client.exec(start)
    except UnavailableError as error:
        raise CommandError(f"the command could not be started: {error.message}") from error
    try:
        return await stream_until_exit(call, tty=tty, interactive=interactive)
    except CommandError:
        if interactive:
            await _raise_refusal(client, start)
        raise


async def _raise_refusal(client: Client, start: api_pb2.ExecRequest.Start) -> None:
    """Raise the error with which the apiserver refuses this command, if it does.

    If input is sent just after a refusal, gRPC reports a broken connection instead. A dry run sends no input.
    """
    dry_run = api_pb2.ExecRequest.Start()
    dry_run.CopyFrom(start)
    dry_run.dry_run, dry_run.keep_open = True, False
    # If no apiserver answers, the caller's error about the connection is the right one.
    with suppress(UnavailableError, TimeoutExpiredError, TimeoutError):
        async with time_limit(_REFUSAL_SECONDS):
            call = await client.exec(dry_run)
            try:
                await call.read()
            finally:
                call.cancel()


async def attach(
    client: Client, pod: core_pb2.Pod, container: str, *, tty: bool, interactive: bool, logs: bool = False
) -> int:
    """Pass input and output on until the container's program exits, and return its exit code. With `logs`,
    the earlier output is printed too. Raises CommandError if the connection breaks."""
    spec = next(each for each in all_containers(pod) if each.name == container)
    if interactive and not spec.stdin:
        click.echo(f"Container {container} has no standard input: its spec does not set stdin", err=True)
        interactive = False
    if tty and not spec.tty:
        click.echo(f"Unable to use a TTY: container {container} has none", err=True)
        tty = False
    tty = can_use_tty(tty=tty, interactive=interactive)
    start = api_pb2.ExecRequest.Start(
        namespace=pod.metadata.namespace,
        pod=pod.metadata.name,
        container=container,
        stdin=interactive,
        tty=tty,
        size=local_terminal_size() if tty else None,
        logs=logs,
    )
    if interactive and tty:
        click.echo(_PROMPT, err=True)
    try:
        call = await client.attach(start)
    except UnavailableError as error:
        raise CommandError(f"the container could not be reached: {error.message}") from error
    return await stream_until_exit(call, tty=tty, interactive=interactive)


async def wait_for_running_pod(client: Client, pod: core_pb2.Pod, *, timeout: float) -> core_pb2.Pod:
    """Wait until the pod runs or has ended, and return it. `timeout` is in seconds, and 0 means no limit.
    Raises CommandError after the timeout, and if the pod is deleted."""
    name, current = pod.metadata.name, pod

    def has_started(state: core_pb2.Pod | None) -> bool:
        nonlocal current
        if state is None or state.metadata.uid != pod.metadata.uid:
            raise CommandError(f'pod "{name}" was deleted')
        current = state
        return state.status.phase == "Running" or is_terminal(state)

    async with waiting_for(lambda: f'pod "{name}" to run: its status is {pod_status(current)}', timeout):
        await first(watch_object(client, core_pb2.Pod, name, pod.metadata.namespace), has_started)
    return current
