"""Runs HAProxy as a child process, loads new configurations, and sends it commands.

It runs as a master with one worker. For a new configuration, a new worker takes over the listening sockets
from the old one, which finishes its connections: no connection is refused meanwhile.
"""

from __future__ import annotations

import asyncio
import contextlib
import hashlib
import logging
import os
import re
import signal
import tempfile
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import NamedTuple, NoReturn

from h9s.concurrency.time_limit import time_limit
from h9s.errors import H9sError
from h9s.ingress import metrics
from h9s.ingress.config_folder import ConfigFolder
from h9s.ingress.haproxy_config import IPV6_VARIABLE, MAIN
from h9s.ingress.haproxy_log import pipe_to_log
from h9s.ingress.ports import PortCheck
from h9s.programs.runner import run_program, start_program

logger = logging.getLogger(__name__)

_RELOAD_SECONDS = 30.0
_CHECK_SECONDS = 300.0
_ANSWER_SECONDS = 5.0
_POLL_SECONDS = 0.02
_RESTART_SECONDS = 1.0
_SIGNAL_SECONDS = 0.25
#: With more old workers than this, the oldest ones are ended although they have connections.
_MAX_OLD_WORKERS = 20
#: An old worker gets at least this long to finish its connections.
_OLD_WORKER_SECONDS = 30 * 60.0
#: The number of commands in one line: HAProxy reads at most 16 KiB.
_BATCH = 50
#: A socket's path may have 108 bytes; HAProxy temporarily appends some.
_MAX_SOCKET_PATH = 80
#: The most characters of HAProxy's error that are kept, because it becomes the message of a node's
#: condition.
_MAX_REASON = 1000
_SEE_LOG = "see the log of howbe-ingress for the reason"
_CERTIFICATE = "certificate.pem"
# Names in the data directory.
_FOLDER = "haproxy"
_PID_FILE = "haproxy.pid"
#: A configuration that only loads a certificate.
_CERTIFICATE_CHECK = f"""\
global
    ssl-default-bind-options ssl-min-ver TLSv1.2
defaults
    mode http
    timeout connect 1s
    timeout client 1s
    timeout server 1s
frontend check
    bind 127.0.0.1:1 ssl crt {_CERTIFICATE}
"""
#: In the answer to `show proc`: how many reloads have failed since the last one that has not.
_FAILED_RELOADS = re.compile(r"\[failed: *(\d+)\]")
#: An answer that contains one of these texts means that HAProxy has rejected a command.
_FAILURES = ("No such", "Unknown", "Invalid", "Can't", "not found", "Require", "Permission denied")


class HaproxyError(H9sError):
    """HAProxy does not start, or rejects a configuration or a command."""


class Workers(NamedTuple):
    """The process ids of the newest worker, and of the old ones that finish their connections."""

    current: int
    old: tuple[int, ...]
    failed_reloads: int = 0


class Haproxy:
    """One HAProxy process. Only one task may configure it at a time, while another one watches it."""

    def __init__(
        self,
        data_dir: Path,
        *,
        program: str,
        drain_seconds: float = 5.0,
        descriptors: Mapping[str, int] | None = None,
        check_ports: Callable[[], PortCheck] = PortCheck,
    ) -> None:
        """Prepare to run HAProxy.

        `drain_seconds` is how long connections may take to finish when HAProxy is stopped. `descriptors` are
        file descriptors for HAProxy to inherit, by the environment variable that tells it their number.
        `check_ports` is called before each start, and may block.
        """
        #: Called when HAProxy was restarted after a crash.
        self.on_restart: Callable[[], None] = lambda: None
        #: Called with why HAProxy does not serve the newest configuration, and with "" once it does.
        self.on_problem: Callable[[str], None] = lambda problem: None
        #: Called after a start with the warning of the port check, which says what HAProxy does not serve.
        self.on_warning: Callable[[str], None] = lambda warning: None
        #: Asked before each configuration: why the ports are not HAProxy's to take, or "".
        self.why_not_listen: Callable[[], str] = lambda: ""
        self._check_ports = check_ports
        #: Why HAProxy does not serve the newest configuration, or "".
        self._problem = ""
        #: Whether HAProxy reads a configuration just now.
        self.is_loading = False
        #: Why HAProxy does not answer, or "".
        self._hang = ""
        #: The workers as the master last listed them. `kill` needs them when it no longer answers.
        self._known_workers = Workers(0, ())
        self._data_dir = data_dir
        self._folder = ConfigFolder(data_dir.absolute() / _FOLDER)
        self._pid_file = data_dir / _PID_FILE
        self._socket = _socket_path(data_dir)
        self._program = program
        self._drain_seconds = drain_seconds
        self._process: asyncio.subprocess.Process | None = None
        self._descriptors = descriptors or {}
        #: Since when each old worker is known to be old, in the time of the event loop.
        self._old_since: dict[int, float] = {}
        #: Held while HAProxy is started or reloaded.
        self._lock = asyncio.Lock()
        #: Set once an HAProxy of this process has served. It stays set.
        self._started = asyncio.Event()

    async def start_with_last(self) -> None:
        """Start with the last configuration, if there is one; else only try the ports."""
        if self._folder.has_current():
            await self._try_start()
        else:
            self._set_problem((await asyncio.to_thread(self._check_ports)).problem)

    @property
    def is_serving(self) -> bool:
        """Whether an HAProxy runs, also one that a killed howbe-ingress has left."""
        if self._process is not None and self._process.returncode is None:
            return True
        return bool(running_haproxies(self._data_dir))

    @property
    def master(self) -> int | None:
        """The process id of the running master; None until an HAProxy has served, and after it has ended."""
        if self._process is None or self._process.returncode is not None or not self._started.is_set():
            return None
        return self._process.pid

    @property
    def processes(self) -> list[int]:
        """The process ids of the master and of the newest worker, which both take part in an answer."""
        return [pid for pid in (self.master, self._known_workers.current) if pid]

    async def is_answering(self) -> bool:
        """Return whether the newest worker answers a command. This waits for as long as HAProxy hangs."""
        try:
            # With `@1`, the master passes the command on to its current worker.
            answer = await self._ask("@1 show info", seconds=None)
        except OSError:
            # The master has no socket while it reloads.
            return False
        return "\nPid: " in answer

    def set_hang(self, hang: str) -> None:
        """Report why HAProxy does not answer. This hides any other problem until "" is passed."""
        if hang != self._hang:
            self._hang = hang
            self.on_problem(self._hang or self._problem)

    async def kill(self) -> None:
        """Kill the master and all workers, and wait until the master has ended."""
        if self._process is None:
            return
        # A hung worker would not notice that its master is gone, and would keep its share of the ports.
        for pid in (*self._known_workers.old, *self.processes):
            if _is_ours(pid, self._data_dir):
                with contextlib.suppress(ProcessLookupError):
                    os.kill(pid, signal.SIGKILL)
        await self._process.wait()

    async def configure(self, files: Mapping[str, bytes]) -> None:
        """Switch to a new configuration. Raises HaproxyError; then the last one stays in use."""
        try:
            await self._configure(files)
        except HaproxyError as error:
            self._set_problem(error.message)
            raise
        self._set_problem("")

    async def _configure(self, files: Mapping[str, bytes]) -> None:
        if refusal := self.why_not_listen():
            raise HaproxyError(refusal)
        folder = self._write(files)
        try:
            reason = await self._check(folder)
            if reason:
                metrics.RELOADS.labels("refused").inc()
                raise HaproxyError(f"HAProxy rejects the configuration: {reason}")
            self._make_current(folder)
        except HaproxyError:
            self._folder.discard(folder)
            raise
        async with self._lock:
            if self._process is None or self._process.returncode is not None:
                await self._start()
            else:
                before = await self._workers()
                self._end_surplus_workers(before.old)
                # This signal makes the master reload its configuration.
                self._process.send_signal(signal.SIGUSR2)
                await self._wait_for_worker(before)
        metrics.RELOADS.labels("done").inc()

    async def send_commands(self, commands: Sequence[str], for_old_workers: Sequence[str] = ()) -> None:
        """Send commands to the current worker, and others to the old ones. Raises HaproxyError if the current
        worker rejects them."""
        if not commands:
            return
        workers = await self._workers()
        metrics.COMMANDS.inc(len(commands))
        for worker in workers.old:
            # An old worker may have ended, or not have all the backends.
            with contextlib.suppress(OSError):
                for batch in _batches(for_old_workers):
                    await self._ask(_to_worker(worker, batch))
        for batch in _batches(commands):
            try:
                answer = await self._ask(_to_worker(workers.current, batch))
            except OSError as error:
                raise HaproxyError(f"HAProxy does not answer: {error}") from error
            if any(failure in answer for failure in _FAILURES):
                raise HaproxyError(f"HAProxy answers {answer.strip()!r}")

    async def describe_requests(self) -> str:
        """Return what all workers say of their requests in progress. Raises HaproxyError."""
        workers = await self._workers()
        try:
            answers = [
                await self._ask(_to_worker(each, ["show sess all"]))
                for each in (workers.current, *workers.old)
            ]
        except OSError as error:
            raise HaproxyError(f"HAProxy does not answer: {error}") from error
        return "".join(answers)

    async def save(self, files: Mapping[str, bytes]) -> None:
        """Store the configuration for the next start, without changing the running process. It may differ
        from the last one only in endpoints, so it needs no check. Raises HaproxyError."""
        folder = self._write(files)
        try:
            self._make_current(folder)
        except HaproxyError:
            self._folder.discard(folder)
            raise

    async def check_certificate(self, bundle: bytes) -> str:
        """Return why HAProxy rejects a certificate with its key, or "". Raises HaproxyError if it cannot be
        checked."""
        folder = self._write({MAIN: _CERTIFICATE_CHECK.encode(), _CERTIFICATE: bundle})
        try:
            reason = await self._check(folder)
        finally:
            self._folder.discard(folder)
        return "HAProxy rejects it: its key may be too short, or its chain damaged" if reason else ""

    async def run(self) -> NoReturn:
        """Restart HAProxy whenever it ends, until cancelled; then stop it gracefully."""
        try:
            while True:
                await self._started.wait()
                assert self._process is not None
                code = await self._process.wait()
                if not self._problem:
                    logger.error("HAProxy has exited with code %d: restarting it", code)
                    metrics.RESTARTS.inc()
                await asyncio.sleep(_RESTART_SECONDS)
                async with self._lock:
                    if self._process.returncode is not None and await self._try_start():
                        self.on_restart()
        finally:
            await self._stop()

    async def _start(self) -> None:
        ports = await asyncio.to_thread(self._check_ports)
        if ports.problem:
            raise HaproxyError(ports.problem)
        variables = {name: str(number) for name, number in self._descriptors.items()}
        if ports.has_ipv6:
            variables[IPV6_VARIABLE] = "1"
        # A howbe-ingress that was killed may have left HAProxies behind. They share the ports until the
        # new process accepts connections.
        previous = running_haproxies(self._data_dir)
        try:
            self._socket.unlink(missing_ok=True)
            with pipe_to_log() as log:
                self._process = await start_program(
                    self._program,
                    *("-W", "-C", str(self._folder.current), "-f", MAIN),
                    *("-S", f"{self._socket},mode,600"),
                    env={**os.environ, **variables},
                    pass_fds=tuple(self._descriptors.values()),
                    stderr=log,
                )
        except OSError as error:
            raise HaproxyError(f"HAProxy cannot be started: {error}") from error
        self._write_pids(*previous, self._process.pid)
        # A new master has had no workers before.
        await self._wait_for_worker(Workers(0, ()))
        self._started.set()
        if ports.warning:
            logger.warning("%s", ports.warning)
            self.on_warning(ports.warning)
        # SIGUSR1 lets an HAProxy finish its connections and then exit.
        for process in previous:
            logger.info("stopping the HAProxy of the last run, process %d", process)
            with contextlib.suppress(ProcessLookupError):
                os.kill(process, signal.SIGUSR1)
        self._write_pids(self._process.pid)

    def _end_surplus_workers(self, old: Sequence[int]) -> None:
        """End old workers if there are too many. Otherwise a single open WebSocket could keep an old worker,
        and its memory, for the 24 hours of `hard-stop-after`."""
        now = asyncio.get_running_loop().time()
        self._old_since = {worker: self._old_since.get(worker, now) for worker in old}
        for worker in surplus_workers(self._old_since, now):
            logger.warning("too many old workers of HAProxy: ending process %d and its connections", worker)
            with contextlib.suppress(ProcessLookupError):
                os.kill(worker, signal.SIGTERM)

    def _write_pids(self, *processes: int) -> None:
        """Store the process ids for the next howbe-ingress."""
        try:
            self._pid_file.write_text("\n".join(map(str, processes)), encoding="ascii")
        except OSError as error:
            logger.warning("cannot store the process ids %s of HAProxy: %s", processes, error)

    async def _try_start(self) -> bool:
        try:
            await self._start()
        except HaproxyError as error:
            self._set_problem(error.message)
            return False
        self._set_problem("")
        return True

    def _set_problem(self, problem: str) -> None:
        if problem != self._problem:
            self._problem = problem
            logger.log(logging.ERROR if problem else logging.INFO, "%s", problem or "HAProxy serves again")
            self.on_problem(self._hang or problem)

    async def _stop(self) -> None:
        process = self._process
        if process is None or process.returncode is not None:
            return
        try:
            async with time_limit(self._drain_seconds):
                while process.returncode is None:
                    # The signal is repeated, because a worker that has only just started misses it.
                    process.send_signal(signal.SIGUSR1)
                    with contextlib.suppress(TimeoutError):
                        async with time_limit(_SIGNAL_SECONDS):
                            await process.wait()
        except TimeoutError:
            process.terminate()
            await process.wait()
        self._socket.unlink(missing_ok=True)
        for left_over in running_haproxies(self._data_dir):
            os.kill(left_over, signal.SIGUSR1)
        self._pid_file.unlink(missing_ok=True)

    def _write(self, files: Mapping[str, bytes]) -> Path:
        try:
            return self._folder.write(files)
        except OSError as error:
            # A full disk must not stop the running HAProxy.
            raise HaproxyError(f"the configuration cannot be written: {error}") from error

    def _make_current(self, folder: Path) -> None:
        try:
            self._folder.make_current(folder)
        except OSError as error:
            raise HaproxyError(f"the configuration cannot be activated: {error}") from error

    async def _check(self, folder: Path) -> str:
        """Return why HAProxy rejects a configuration, or "". Raises HaproxyError if it cannot be started."""
        command = (self._program, "-c", "-q", "-C", str(folder), "-f", MAIN)
        done = await run_program(command, seconds=_CHECK_SECONDS, error=HaproxyError)
        if done.code == 0:
            return ""
        # The process id is removed, so that the reason is the same at every attempt.
        reason = re.sub(r" +\(\d+\) :", "", done.errors + done.output).strip()
        return reason[:_MAX_REASON] or f"it exits with code {done.code}"

    async def _wait_for_worker(self, before: Workers) -> None:
        """Wait until a new worker serves, which shows in that it answers commands.

        It is not enough that the worker is listed. Since version 3.1, HAProxy lists a worker before it has
        read its configuration and bound its ports.
        """
        assert self._process is not None
        self.is_loading = True
        try:
            async with time_limit(_RELOAD_SECONDS):
                while True:
                    if self._process.returncode is not None:
                        raise HaproxyError(
                            f"HAProxy has exited with code {self._process.returncode}: {_SEE_LOG}"
                        )
                    workers = before
                    with contextlib.suppress(OSError, HaproxyError):
                        workers = await self._workers()
                        if workers.current not in (0, before.current) and await self._answers(
                            workers.current
                        ):
                            return
                    if workers.failed_reloads > before.failed_reloads:
                        raise HaproxyError(f"HAProxy cannot load the new configuration: {_SEE_LOG}")
                    await asyncio.sleep(_POLL_SECONDS)
        except TimeoutError as error:
            raise HaproxyError(f"HAProxy has no new worker after {_RELOAD_SECONDS:.0f} s") from error
        finally:
            self.is_loading = False

    async def _answers(self, worker: int) -> bool:
        return f"Pid: {worker}" in (await self._ask(_to_worker(worker, ["show info"]))).splitlines()

    async def _workers(self) -> Workers:
        try:
            self._known_workers = parse_workers(await self._ask("show proc"))
        except OSError as error:
            raise HaproxyError(f"HAProxy does not answer: {error}") from error
        return self._known_workers

    async def _ask(self, line: str, *, seconds: float | None = _ANSWER_SECONDS) -> str:
        """Send a line to the master and return its answer. Raises OSError."""
        async with time_limit(seconds):
            reader, writer = await asyncio.open_unix_connection(str(self._socket))
            try:
                writer.write(line.encode() + b"\n")
                writer.write_eof()
                return (await reader.read()).decode(errors="replace")
            finally:
                writer.close()


def has_configuration(data_dir: Path) -> bool:
    """Return whether a howbe-ingress with this data directory has served before."""
    return ConfigFolder.current_of(data_dir / _FOLDER).exists()


def forget_configuration(data_dir: Path) -> None:
    """Make the next howbe-ingress ask the cluster before it listens. Raises OSError."""
    ConfigFolder.current_of(data_dir / _FOLDER).unlink(missing_ok=True)


def running_haproxies(data_dir: Path) -> list[int]:
    """Return the process ids of HAProxies that the last howbe-ingress with this data directory has started
    and not stopped, because it was killed. They still accept requests."""
    try:
        stored = (data_dir / _PID_FILE).read_text(encoding="ascii").split()
    except OSError:
        return []
    return [int(text) for text in stored if text.isdigit() and _is_ours(int(text), data_dir)]


def _is_ours(process: int, data_dir: Path) -> bool:
    try:
        command = Path(f"/proc/{process}/cmdline").read_bytes()
    except OSError:
        # The process has ended.
        return False
    return str(ConfigFolder.current_of(data_dir.absolute() / _FOLDER)).encode() in command.split(b"\0")


def surplus_workers(old_since: Mapping[int, float], now: float) -> list[int]:
    """Return the old workers that must end now, although they have connections."""
    oldest = sorted(old_since, key=lambda worker: old_since[worker])[:-_MAX_OLD_WORKERS]
    return [worker for worker in oldest if now - old_since[worker] > _OLD_WORKER_SECONDS]


def parse_workers(text: str) -> Workers:
    """Parse the answer to `show proc`. The id of the current worker is 0 if there is none."""
    current, old, is_old = 0, [], False
    for line in text.splitlines():
        words = line.split()
        if line.startswith("#"):
            is_old = "old workers" in line
        elif len(words) > 1 and words[1] == "worker" and words[0].isdigit():
            if is_old:
                old.append(int(words[0]))
            else:
                current = int(words[0])
    failed = _FAILED_RELOADS.search(text)
    return Workers(current, tuple(old), int(failed[1]) if failed else 0)


def _batches(commands: Sequence[str]) -> list[Sequence[str]]:
    return [commands[first : first + _BATCH] for first in range(0, len(commands), _BATCH)]


def _to_worker(worker: int, commands: Sequence[str]) -> str:
    """Return a line that makes the master pass the commands on to the worker with this process id."""
    return "; ".join(f"@!{worker} {command}" for command in commands)


def _socket_path(data_dir: Path) -> Path:
    path = data_dir.absolute() / "master.sock"
    if len(str(path)) <= _MAX_SOCKET_PATH:
        return path
    digest = hashlib.sha256(str(path).encode()).hexdigest()[:12]
    return Path(tempfile.gettempdir()) / f"h9s-ingress-{digest}.sock"
