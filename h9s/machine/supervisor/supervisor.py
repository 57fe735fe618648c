"""Starts, restarts and stops the components of a machine.

The supervisor forks them (`h9s.host.forking`), so it uses neither threads nor gRPC. Some share a process
to save memory. If that process fails, each of them gets its own, so that one cannot keep the others down.

Signals: SIGTERM and SIGINT stop everything, the apiserver last. SIGHUP does the same, and then the installed
version starts in this process. SIGUSR1, before the machine shuts down, has the howbelet end its pods.
"""

from __future__ import annotations

import ctypes
import enum
import logging
import os
import signal
from collections.abc import Callable, Iterable
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path

from h9s import __version__
from h9s.clock import Clock
from h9s.host.forking import fork_components, name_process
from h9s.host.layout import APISERVER, HOWBELET
from h9s.host.plan import Component
from h9s.kubelet import oom_scores
from h9s.machine.supervisor.state import TITLE, ComponentState, SupervisorState

logger = logging.getLogger(__name__)

#: Handled in one place, by `sigtimedwait`; components get them as usual.
_SIGNALS = frozenset({signal.SIGCHLD, signal.SIGTERM, signal.SIGINT, signal.SIGHUP, signal.SIGUSR1})
_STOP_GRACE_SECONDS = 20.0
#: How often it asks whether the components are outdated, and how long they may then take to stop. Their
#: connections are dead, so they would only wait for answers while the cluster misses this machine.
_CHECK_SECONDS, _OUTDATED_GRACE_SECONDS = 1.0, 0.5
_FIRST_DELAY, _LONGEST_DELAY = 0.1, 15.0
#: A component that ran for so long starts with the first delay again.
_STABLE_SECONDS = 60.0
#: See prctl(2).
_PR_SET_PDEATHSIG = 1


class Ending(enum.Enum):
    """Why a supervisor has stopped its components."""

    STOP = enum.auto()
    #: SIGHUP asked for the installed version.
    RELOAD = enum.auto()
    #: They have to be planned again.
    OUTDATED = enum.auto()


def restart_delay(failures: int) -> float:
    """How many seconds a component waits that has ended `failures` times in a row."""
    return min(_FIRST_DELAY * 2.0 ** min(failures - 1, 10), _LONGEST_DELAY)


@dataclass
class _Process:
    """One or more components and their process, if it runs."""

    name: str
    components: list[Component]
    pid: int = 0
    started_at: float = 0.0
    started_monotonic: float = 0.0
    failures: int = 0
    restarts: int = 0
    last_exit: int | None = None
    #: When it starts again, on the monotonic clock.
    restart_at: float | None = None
    is_wanted: bool = True


class Supervisor:
    """Runs components until a signal comes, or `is_outdated` says that their address has changed."""

    def __init__(
        self,
        components: Iterable[Component],
        *,
        state_file: Path,
        clock: Clock,
        is_outdated: Callable[[], bool] = lambda: False,
    ) -> None:
        self._is_outdated = is_outdated
        self._processes: dict[str, _Process] = {}
        for component in components:
            name = component.process or component.name
            self._processes.setdefault(name, _Process(name, [])).components.append(component)
        self._state_file = state_file
        self._clock = clock
        self._started_at = clock.wall()

    def run(self) -> Ending:
        """Run everything; return when it has stopped."""
        signal.pthread_sigmask(signal.SIG_BLOCK, _SIGNALS)
        oom_scores.protect()
        for process in self._processes.values():
            self._start(process)
        self._save()
        while True:
            received = signal.sigtimedwait(_SIGNALS, min(self._until_restart(), _CHECK_SECONDS))
            number = received.si_signo if received is not None else None
            if number in (signal.SIGTERM, signal.SIGINT, signal.SIGHUP):
                logger.info("%s: stopping", signal.Signals(number).name)
                self._stop_all(_STOP_GRACE_SECONDS)
                return Ending.RELOAD if number == signal.SIGHUP else Ending.STOP
            if number == signal.SIGUSR1:
                self._shut_down_pods()
            # On a machine that shuts down, a new howbelet would start the pods again.
            if all(each.is_wanted for each in self._processes.values()) and self._is_outdated():
                logger.info("this machine has a new address: restarting the components; pods keep running")
                self._stop_all(_OUTDATED_GRACE_SECONDS)
                return Ending.OUTDATED
            self._reap()
            self._restart_due()

    def _until_restart(self) -> float:
        due = [process.restart_at for process in self._processes.values() if process.restart_at is not None]
        return max(0.0, min(due) - self._clock.monotonic()) if due else _CHECK_SECONDS

    def _start(self, process: _Process) -> bool:
        """Return whether it runs. Otherwise it is tried again later."""
        process.started_at, process.started_monotonic = self._clock.wall(), self._clock.monotonic()
        process.restart_at = None
        try:
            process.pid = fork_components(
                process.name, process.components, partial(_prepare, process, os.getpid())
            )
        except OSError as error:
            # Too little memory, or too many processes. The other components must not suffer from that.
            delay = self._restart_later(process)
            logger.error("cannot start %s, trying again in %.1f s: %s", process.name, delay, error)
        return bool(process.pid)

    def _restart_due(self) -> None:
        now = self._clock.monotonic()
        due = [
            one for one in self._processes.values() if one.restart_at is not None and one.restart_at <= now
        ]
        for process in due:
            process.restarts += 1
            if self._start(process):
                logger.info("%s is running again, as process %d", process.name, process.pid)
        if due:
            self._save()

    def _reap(self) -> None:
        """Note which components have ended, and when they start again."""
        ended = [process for process in self._processes.values() if process.pid and self._has_ended(process)]
        for process in ended:
            name = process.name
            if not process.is_wanted:
                logger.info("%s has stopped", name)
                continue
            delay = self._restart_later(process)
            logger.warning("%s exited %s; it restarts in %.1f s", name, _how(process.last_exit), delay)
            # A single signal from outside says nothing against the components.
            if len(process.components) > 1 and (process.failures > 1 or (process.last_exit or 0) > 0):
                self._split(process)
        if ended:
            self._save()

    def _split(self, process: _Process) -> None:
        names = ", ".join(each.name for each in process.components)
        logger.warning("these components run in separate processes until h9s is restarted: %s", names)
        del self._processes[process.name]
        for each in process.components:
            self._processes[each.name] = replace(process, name=each.name, components=[each])

    def _restart_later(self, process: _Process) -> float:
        """Return in how many seconds it starts again."""
        now = self._clock.monotonic()
        is_stable = now - process.started_monotonic >= _STABLE_SECONDS
        process.failures = 1 if is_stable else process.failures + 1
        delay = restart_delay(process.failures)
        process.restart_at = now + delay
        return delay

    def _has_ended(self, process: _Process) -> bool:
        pid, status = os.waitpid(process.pid, os.WNOHANG)
        if pid:
            process.pid, process.last_exit = 0, os.waitstatus_to_exitcode(status)
        return bool(pid)

    def _shut_down_pods(self) -> None:
        """The howbelet ends its pods, has them replaced elsewhere, and then ends. It does not start again."""
        process = self._processes.get(HOWBELET)
        if process is None:
            return
        logger.info("the machine is shutting down: its pods stop, and start on other machines")
        if process.restart_at is not None:
            # It has just failed, but its pods run.
            self._start(process)
        process.is_wanted, process.restart_at = False, None
        if process.pid:
            os.kill(process.pid, signal.SIGUSR1)
        self._save()

    def _stop_all(self, seconds: float) -> None:
        """Stop everything that talks to the apiserver, then the apiserver."""
        for process in self._processes.values():
            process.is_wanted, process.restart_at = False, None
        self._stop((process for name, process in self._processes.items() if name != APISERVER), seconds)
        self._stop((process for name, process in self._processes.items() if name == APISERVER), seconds)
        self._state_file.unlink(missing_ok=True)
        logger.info("stopped")

    def _stop(self, processes: Iterable[_Process], seconds: float) -> None:
        running = [process for process in processes if process.pid]
        for process in running:
            os.kill(process.pid, signal.SIGTERM)
        deadline = self._clock.monotonic() + seconds
        while running := [process for process in running if not self._has_ended(process)]:
            left = deadline - self._clock.monotonic()
            if left <= 0:
                names = ", ".join(process.name for process in running)
                logger.warning("killing what did not stop within %g s: %s", seconds, names)
                for process in running:
                    os.kill(process.pid, signal.SIGKILL)
                    os.waitpid(process.pid, 0)
                return
            signal.sigtimedwait({signal.SIGCHLD}, left)

    def _save(self) -> None:
        components = tuple(
            ComponentState(
                name=component.name,
                pid=process.pid,
                started_at=process.started_at,
                restarts=process.restarts,
                last_exit=process.last_exit,
            )
            for process in self._processes.values()
            for component in process.components
        )
        try:
            SupervisorState(__version__, os.getpid(), self._started_at, components).save(self._state_file)
        except OSError as error:
            # `h9s status` shows old news then, but everything runs.
            logger.error("cannot write %s: %s", self._state_file, error)


def _how(code: int | None) -> str:
    if code is not None and code < 0:
        return f"by {signal.Signals(-code).name}"
    return f"with code {code}"


def stop_with(parent: int) -> None:
    """Have this process get SIGTERM when its parent ends, in whatever way."""
    ctypes.CDLL(None).prctl(_PR_SET_PDEATHSIG, signal.SIGTERM, 0, 0, 0)
    if os.getppid() != parent:
        # It has ended already.
        os._exit(1)


def _prepare(process: _Process, parent: int) -> None:
    # If the supervisor is killed, its components stop. Pods go on.
    stop_with(parent)
    name_process(process.name, [TITLE, *(each.name for each in process.components)])
    # The howbelet unblocks SIGUSR1 itself, when it can handle it.
    own = {signal.SIGUSR1} if process.name == HOWBELET else set()
    signal.pthread_sigmask(signal.SIG_UNBLOCK, _SIGNALS - own)
