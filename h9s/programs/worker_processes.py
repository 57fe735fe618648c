"""Child processes for work whose length a user decides: CEL, patterns, large schemas, Compose files.

A server's event loop must stay free, and a thread would hold the interpreter lock and cannot be stopped.
A child is a new interpreter that runs this module: it reads one pickled job at a time from a socket, and
writes the outcome back.
"""

from __future__ import annotations

import asyncio
import gc
import logging
import os
import pickle
import resource
import signal
import socket
import subprocess
import sys
import traceback
from collections import deque
from collections.abc import Callable
from typing import Any, Protocol, TypeVar, TypeVarTuple, cast

from h9s.concurrency.time_limit import time_limit
from h9s.errors import H9sError, InternalError, InvalidError, OverloadedError, UnavailableError

log = logging.getLogger(__name__)

R = TypeVar("R")
Arguments = TypeVarTuple("Arguments")

PROCESSES = 3
IDLE_SECONDS = 300.0
MEMORY_BYTES = 512 * 2**20
#: So many jobs of one queue may wait.
QUEUE_LENGTH = 1000
#: A queue counts as slow if its last job took longer than this. Slow queues together never take all
#: processes: they leave one to the other queues.
SLOW_SECONDS = 0.25
#: How much longer than its processor time a job may take on a busy machine.
_GRACE_SECONDS = 30.0
_NICENESS = 5
_LENGTH_BYTES = 4
_PR_SET_PDEATHSIG = 1


class WorkerLimitError(InvalidError):
    """A job needed more processor time or memory than it may have."""


class Workers(Protocol):
    """Something that runs pure module-level functions."""

    async def run(
        self, function: Callable[[*Arguments], R], *arguments: *Arguments, seconds: float, queue: str = ""
    ) -> R: ...


class WorkerProcesses:
    """A few processes of low priority. They start when needed, and end when idle and with this process."""

    def __init__(self, *, processes: int = PROCESSES, idle_seconds: float = IDLE_SECONDS) -> None:
        self._turns = _Turns(processes)
        self._idle_seconds = idle_seconds
        self._processes: set[_Process] = set()
        #: The idle processes, with the timers that end them. The last one is used first, because its caches
        #: are the warmest.
        self._idle: dict[_Process, asyncio.TimerHandle] = {}
        #: The exit statuses of killed processes that have not ended yet. `close` waits for them.
        self._endings: set[asyncio.Future[int]] = set()
        self._closed = False

    async def run(
        self, function: Callable[[*Arguments], R], *arguments: *Arguments, seconds: float, queue: str = ""
    ) -> R:
        """Return the result of `function(*arguments)`, or raise its H9sError.

        `queue` names the origin of the job. Jobs of one queue run one after the other, and queues take turns.
        Raises WorkerLimitError after `seconds` of processor time or beyond MEMORY_BYTES, and OverloadedError
        if the queue is full or the machine too busy.
        """
        loop = asyncio.get_running_loop()
        await self._turns.take(queue)
        started = loop.time()
        try:
            return cast("R", await self._run(pickle.dumps((function, arguments, seconds)), seconds))
        finally:
            self._turns.give_back(queue, slow=loop.time() - started > SLOW_SECONDS)

    async def close(self) -> None:
        """End all processes. Jobs that run or wait raise UnavailableError."""
        self._closed = True
        for process in list(self._processes):
            self._end(process)
        await asyncio.gather(*self._endings)

    async def _run(self, job: bytes, seconds: float, *, fresh: bool = False) -> Any:
        """Run a job in a child, which is a new one if `fresh` is set. The child answers with a result and an
        error. That error is None, an H9sError, a MemoryError, or the text of a bug's traceback."""
        process = self._process(fresh=fresh)
        is_first_job = not process.used
        try:
            async with time_limit(seconds + _GRACE_SECONDS):
                result, error = pickle.loads(await process.exchange(job))
        except TimeoutError:
            self._end(process)
            raise OverloadedError("the server is too busy to check this request") from None
        except (EOFError, OSError):
            raise self._why_ended(await asyncio.shield(self._end(process)), seconds) from None
        except BaseException:
            self._end(process)
            raise
        if isinstance(error, MemoryError):
            self._end(process)
            if not is_first_job:
                # What the jobs of others have left in its caches must not count against this one.
                return await self._run(job, seconds, fresh=True)
            raise WorkerLimitError(f"stopped: it needs more than {MEMORY_BYTES >> 20} MiB of memory")
        if not self._closed:
            self._idle[process] = asyncio.get_running_loop().call_later(
                self._idle_seconds, self._end, process
            )
        if isinstance(error, str):
            log.error("a job of a worker process failed:\n%s", error)
            raise InternalError(f"a job of a worker process failed: {error.splitlines()[-1]}")
        if error is not None:
            raise error
        return result

    def _process(self, *, fresh: bool) -> _Process:
        if self._closed:
            raise UnavailableError("the server is shutting down")
        while self._idle and not fresh:
            process, timer = self._idle.popitem()
            timer.cancel()
            if process.alive():
                return process
            self._end(process)
        try:
            process = _Process()
        except OSError as error:
            raise UnavailableError(f"the server cannot start a worker process: {error}") from error
        self._processes.add(process)
        return process

    def _end(self, process: _Process) -> asyncio.Future[int]:
        self._processes.discard(process)
        if timer := self._idle.pop(process, None):
            timer.cancel()
        ending = process.kill()
        self._endings.add(ending)
        ending.add_done_callback(self._endings.discard)
        return ending

    def _why_ended(self, status: int, seconds: float) -> H9sError:
        if self._closed:
            return UnavailableError("the server is shutting down")
        if status == -signal.SIGPROF:
            return WorkerLimitError(f"stopped: it needs more than {seconds:g} s of CPU time")
        return InternalError(f"a worker process of the server exited with status {status}")


class _Turns:
    """The order of jobs: one job of a queue at a time, and the queues in rotation."""

    def __init__(self, processes: int) -> None:
        self._processes = processes
        #: In the order of their turns.
        self._waiting: dict[str, deque[asyncio.Future[None]]] = {}
        self._running: set[str] = set()
        self._slow: set[str] = set()

    async def take(self, queue: str) -> None:
        """Wait until a job of this queue may run. Call `give_back` when it has ended."""
        waiting = self._waiting.setdefault(queue, deque())
        if len(waiting) >= QUEUE_LENGTH:
            raise OverloadedError(f"{QUEUE_LENGTH} requests are already waiting for their checks ({queue})")
        turn = asyncio.get_running_loop().create_future()
        waiting.append(turn)
        self._grant()
        try:
            await turn
        except asyncio.CancelledError:
            # The turn may have been granted just before the cancellation.
            if not turn.cancelled():
                self.give_back(queue, slow=queue in self._slow)
            raise

    def give_back(self, queue: str, *, slow: bool) -> None:
        """End the turn of a queue, and move the queue to the end of the rotation."""
        self._running.remove(queue)
        if slow:
            self._slow.add(queue)
        else:
            self._slow.discard(queue)
        if queue in self._waiting:
            self._waiting[queue] = self._waiting.pop(queue)
        self._grant()

    def _grant(self) -> None:
        """Give the free processes to the first queues in the rotation that may run."""
        for queue, waiting in list(self._waiting.items()):
            if len(self._running) == self._processes:
                return
            while waiting and waiting[0].cancelled():
                waiting.popleft()
            if waiting and self._may_run(queue):
                self._running.add(queue)
                waiting.popleft().set_result(None)
            if not waiting:
                del self._waiting[queue]

    def _may_run(self, queue: str) -> bool:
        """Return whether a job of this queue may start. A slow queue must leave one process to the others."""
        if queue in self._running:
            return False
        return queue not in self._slow or len(self._running & self._slow) < max(1, self._processes - 1)


class _Process:
    """One child, and the socket to it."""

    def __init__(self) -> None:
        self._socket, theirs = socket.socketpair()
        self._socket.setblocking(False)
        self._streams: tuple[asyncio.StreamReader, asyncio.StreamWriter] | None = None
        with theirs:
            try:
                # Popen uses vfork. The event loop's own way forks, which copies the page tables and runs
                # gRPC's fork handlers.
                self._child = subprocess.Popen(
                    [sys.executable, "-P", "-m", __name__],
                    stdin=theirs.fileno(),
                    stdout=subprocess.DEVNULL,
                    env={**os.environ, "PYTHONPATH": os.pathsep.join(sys.path)},
                    # A process group of its own keeps Ctrl-C from reaching the child. A new session would do
                    # that too, but Linux would then ignore the child's niceness.
                    process_group=0,
                )
            except OSError:
                self._socket.close()
                raise

    @property
    def used(self) -> bool:
        """Whether the child has been given a job."""
        return self._streams is not None

    def alive(self) -> bool:
        return self._child.poll() is None

    async def exchange(self, job: bytes) -> bytes:
        if self._streams is None:
            self._streams = await asyncio.open_unix_connection(sock=self._socket)
        reader, writer = self._streams
        writer.write(_framed(job))
        return await reader.readexactly(int.from_bytes(await reader.readexactly(_LENGTH_BYTES)))

    def kill(self) -> asyncio.Future[int]:
        """Kill the child, and return the future of its exit status."""
        self._child.kill()
        if self._streams is None:
            self._socket.close()
        else:
            self._streams[1].close()
        return asyncio.get_running_loop().run_in_executor(None, self._child.wait)


def _framed(message: bytes) -> bytes:
    return len(message).to_bytes(_LENGTH_BYTES) + message


def _serve() -> None:
    """Answer jobs, in the child, until the socket is closed."""
    if sys.platform == "linux":
        import ctypes

        # Let the kernel kill this child when its parent ends. In the middle of a job, it would not notice the
        # closed socket.
        ctypes.CDLL(None).prctl(_PR_SET_PDEATHSIG, int(signal.SIGKILL))
        # A negative limit means that there is none.
        has_lower_limit = 0 <= resource.getrlimit(resource.RLIMIT_DATA)[0] < MEMORY_BYTES
        if not has_lower_limit:
            resource.setrlimit(resource.RLIMIT_DATA, (MEMORY_BYTES, MEMORY_BYTES))
    # Looking for garbage as often as by default takes a fifth of the time of imports and of large jobs.
    gc.set_threshold(50_000)
    os.nice(_NICENESS)
    with socket.socket(fileno=0) as connection, connection.makefile("rb") as jobs:
        while length := jobs.read(_LENGTH_BYTES):
            connection.sendall(_framed(_outcome(jobs.read(int.from_bytes(length)))))


def _outcome(job: bytes) -> bytes:
    try:
        function, arguments, seconds = pickle.loads(job)
        # The signal has no handler, so it also ends a call into C.
        signal.setitimer(signal.ITIMER_PROF, seconds)
        return pickle.dumps((function(*arguments), None))
    except (H9sError, MemoryError) as error:
        return pickle.dumps((None, error.with_traceback(None)))
    except Exception:  # noqa: BLE001 - the parent logs and raises it
        return pickle.dumps((None, traceback.format_exc(limit=-20)))
    finally:
        signal.setitimer(signal.ITIMER_PROF, 0)


if __name__ == "__main__":
    _serve()
