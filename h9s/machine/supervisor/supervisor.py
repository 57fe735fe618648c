"""Starts, restarts and stops the components of a machine.

The supervisor forks them (`h9s.machine_parts.forking`), so it uses neither threads nor gRPC. Some share a
process to save memory. If that process fails, each of them gets its own, so that one cannot keep the others
down.

A process that hangs shows its stacks, and is then killed and restarted (`h9s.programs.hangs`). The supervisor
itself is watched by the machine controller and by systemd (`watchdog`).

Signals: SIGTERM and SIGINT stop everything, the apiserver last. SIGHUP does the same, and then the installed
version starts in this process. SIGUSR1 comes before the machine shuts down. All components then hand over
their roles (`machine.controller.shutdown`). The machine controller reports the end of that with another
SIGUSR1, and then the howbelet ends its pods.
"""

from __future__ import annotations

import ctypes
import enum
import logging
import os
import signal
from collections.abc import Callable, Iterable
from dataclasses import dataclass, field, replace
from functools import partial
from pathlib import Path

from h9s import __version__
from h9s.clock import Clock
from h9s.kubelet.kernel import oom_scores
from h9s.machine.supervisor.state import TITLE, ComponentState, SupervisorState
from h9s.machine.supervisor.watchdog import WATCHDOG, Watchdog
from h9s.machine_parts.forking import fork_components, name_process
from h9s.machine_parts.inventory import Component
from h9s.machine_parts.layout import APISERVER, HOWBELET, MACHINE_CONTROLLER
from h9s.programs.hangs.pulse import SUPERVISION, Pulse, Supervision
from h9s.programs.hangs.records import HangRecords
from h9s.programs.hangs.signals import STACKS_SECONDS, STACKS_SIGNAL, show_stacks_on_signal
from h9s.programs.hangs.standstill import REPLAYING, STARTING
from h9s.programs.hangs.threads import read_activity
from h9s.programs.hangs.watch import HangWatch
from h9s.programs.processes import record_of
from h9s.programs.shutdown_notice import SHUTDOWN_NOTICE, ShutdownNotice

logger = logging.getLogger(__name__)

#: Handled in one place, by `sigtimedwait`; components get them as usual.
_SIGNALS = frozenset({signal.SIGCHLD, signal.SIGTERM, signal.SIGINT, signal.SIGHUP, signal.SIGUSR1})
_STOP_GRACE_SECONDS = 20.0
#: How long the pods wait at most for the machine to hand over its roles.
_HANDOVER_SECONDS = 4.0
#: How often the supervisor looks for hangs and for a change of the machine's address.
_CHECK_SECONDS = 1.0
#: How long components may take to stop after a change of address. It is short, because their connections are
#: dead: they would only wait for answers while the cluster cannot reach this machine.
_OUTDATED_GRACE_SECONDS = 0.5
#: The delay before a restart, in seconds, doubles with each failure from the first value to the longest.
_FIRST_DELAY = 0.1
_LONGEST_DELAY = 15.0
#: A component that ran for so long starts with the first delay again.
_STABLE_SECONDS = 60.0
#: See prctl(2).
_PR_SET_PDEATHSIG = 1


class Ending(enum.Enum):
    """Why a supervisor has stopped its components."""

    STOP = enum.auto()
    #: SIGHUP asked for the installed version.
    RELOAD = enum.auto()
    #: The machine's address has changed, so the components need new command lines.
    OUTDATED = enum.auto()


def restart_delay(failures: int) -> float:
    """Return how many seconds a component waits that has ended `failures` times in a row."""
    return min(_FIRST_DELAY * 2.0 ** min(failures - 1, 10), _LONGEST_DELAY)


@dataclass
class _Process:
    """One or more components and their process, if it runs."""

    name: str
    components: list[Component]
    pid: int = 0
    started_at: float = 0.0
    started_monotonic: float = 0.0
    #: How often it has ended in a row without running for `_STABLE_SECONDS`.
    failures: int = 0
    restarts: int = 0
    last_exit: int | None = None
    #: When it starts again, on the monotonic clock.
    restart_at: float | None = None
    #: False once it was told to stop, so that it is not restarted.
    is_wanted: bool = True
    #: A counter in shared memory that the process raises. `watch` notices when it stands still.
    pulse: Pulse = field(default_factory=Pulse)
    watch: HangWatch | None = None
    #: When it is killed because it hangs, on the monotonic clock.
    kill_at: float | None = None
    is_killed: bool = False


class Supervisor:
    """Runs components until a signal comes, or `is_outdated` says that their address has changed."""

    def __init__(
        self,
        components: Iterable[Component],
        *,
        state_file: Path,
        hangs: HangRecords,
        clock: Clock,
        is_outdated: Callable[[], bool] = lambda: False,
        watchdog: Watchdog | None = None,
    ) -> None:
        self._hangs = hangs
        self._watchdog = watchdog
        self._pulse = Pulse()
        #: The ids of killed processes that `waitpid` does not report yet, because a debugger traces them.
        self._held_by_debugger: set[int] = set()
        self._is_outdated = is_outdated
        self._shutdown_notice = ShutdownNotice()
        self._is_shutting_down = False
        #: While the machine hands over its roles: when its pods stop at the latest, on the monotonic clock.
        self._handover_ends_at: float | None = None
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
        show_stacks_on_signal()
        # Make the kernel prefer other processes when it kills one for lack of memory.
        oom_scores.protect()
        # The processes of an earlier supervisor are gone, so none of them stands still any more.
        for hang in self._hangs.load():
            self._hangs.withdraw(hang.process)
        for process in self._processes.values():
            self._start(process)
        self._save()
        try:
            return self._supervise()
        finally:
            if self._watchdog is not None:
                self._watchdog.stop_timer()

    def _supervise(self) -> Ending:
        while True:
            received = signal.sigtimedwait(_SIGNALS, self._until_next_step())
            number = received.si_signo if received is not None else None
            if number in (signal.SIGTERM, signal.SIGINT, signal.SIGHUP):
                logger.info("%s: stopping", signal.Signals(number).name)
                self._stop_all(_STOP_GRACE_SECONDS)
                return Ending.RELOAD if number == signal.SIGHUP else Ending.STOP
            self._advance_shutdown(is_signalled=number == signal.SIGUSR1)
            # Ignore a new address while the machine shuts down, because a new howbelet would start the pods
            # again.
            if not self._is_shutting_down and self._is_outdated():
                logger.info("this machine has a new address: restarting the components; pods keep running")
                self._stop_all(_OUTDATED_GRACE_SECONDS)
                return Ending.OUTDATED
            self._reap()
            self._restart_due()
            self._look_for_hangs()

    def _until_next_step(self) -> float:
        now = self._clock.monotonic()
        due = [now + _CHECK_SECONDS]
        if self._handover_ends_at is not None:
            due.append(self._handover_ends_at)
        for process in self._processes.values():
            due += [time for time in (process.restart_at, process.kill_at) if time is not None]
        return max(0.0, min(due) - now)

    def _start(self, process: _Process) -> bool:
        """Start a process, and return whether it runs. If not, it is tried again later."""
        process.started_at = self._clock.wall()
        process.started_monotonic = self._clock.monotonic()
        process.restart_at = None
        try:
            process.pulse = Pulse()
            prepare = partial(self._prepare, process, os.getpid())
            process.pid = fork_components(process.name, process.components, prepare)
        except OSError as error:
            # Too little memory, or too many processes. The other components must not suffer from that.
            delay = self._restart_later(process)
            logger.error("cannot start %s, trying again in %.1f s: %s", process.name, delay, error)
            return False
        names = [component.name for component in process.components]
        process.watch = HangWatch(
            process.name,
            read_activity=partial(read_activity, [process.pid]),
            records=self._hangs,
            clock=self._clock,
            components=names if len(names) > 1 else (),
            limits_at_start=REPLAYING if process.name == APISERVER else STARTING,
        )
        return True

    def _prepare(self, process: _Process, parent: int) -> None:
        """Set up the new process from within, before its components start."""
        # If the supervisor is killed, its components stop. Pods go on.
        stop_with(parent)
        name_process(process.name, [TITLE, *(each.name for each in process.components)])
        has_node = HOWBELET in self._processes
        SUPERVISION.set(Supervision(process.pulse, self._pulse, self._hangs, has_node))
        SHUTDOWN_NOTICE.set(self._shutdown_notice)
        WATCHDOG.set(self._watchdog)
        # The howbelet unblocks SIGUSR1 itself, when it can handle it.
        own = {signal.SIGUSR1} if process.name == HOWBELET else set()
        signal.pthread_sigmask(signal.SIG_UNBLOCK, _SIGNALS - own)

    def _look_for_hangs(self) -> None:
        """Show that the supervisor itself does not hang, and end the processes that do."""
        self._pulse.beat()
        self._tend_watchdog()
        now = self._clock.monotonic()
        for process in self._processes.values():
            if process.watch is None:
                continue
            process.watch.look(process.pulse.beats)
            if process.is_killed or not process.watch.is_hung:
                continue
            if process.kill_at is None:
                os.kill(process.pid, STACKS_SIGNAL)
                # A stopped process would not handle that signal.
                os.kill(process.pid, signal.SIGCONT)
                process.kill_at = now + STACKS_SECONDS
            elif now >= process.kill_at:
                _kill(process)

    def _tend_watchdog(self) -> None:
        """Have systemd's timer watch the supervisor while the machine controller cannot."""
        if self._watchdog is None:
            return
        controller = self._processes.get(MACHINE_CONTROLLER)
        if controller is not None and controller.watch is not None and not controller.watch.is_suspect:
            self._watchdog.stop_timer()
        else:
            self._watchdog.restart_timer()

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
        self._held_by_debugger = {pid for pid in self._held_by_debugger if not os.waitpid(pid, os.WNOHANG)[0]}
        ended = [process for process in self._processes.values() if process.pid and self._has_ended(process)]
        for process in ended:
            name = process.name
            if not process.is_wanted:
                logger.info("%s has stopped", name)
                continue
            delay = self._restart_later(process)
            logger.warning("%s exited %s; it restarts in %.1f s", name, _how(process.last_exit), delay)
            # One death by a signal may have come from outside, so it is no reason to split the process.
            is_faulty = process.failures > 1 or (process.last_exit or 0) > 0
            if len(process.components) > 1 and is_faulty:
                self._split(process)
        if ended:
            self._save()

    def _split(self, process: _Process) -> None:
        """Give each component of a shared process its own process from now on."""
        names = ", ".join(each.name for each in process.components)
        logger.warning("these components run in separate processes until h9s is restarted: %s", names)
        del self._processes[process.name]
        for each in process.components:
            self._processes[each.name] = replace(process, name=each.name, components=[each])

    def _restart_later(self, process: _Process) -> float:
        """Schedule the restart of a process, and return in how many seconds it starts."""
        now = self._clock.monotonic()
        is_stable = now - process.started_monotonic >= _STABLE_SECONDS
        process.failures = 1 if is_stable else process.failures + 1
        delay = restart_delay(process.failures)
        process.restart_at = now + delay
        return delay

    def _has_ended(self, process: _Process) -> bool:
        """Return whether the process has ended. If so, also record its exit code, and reset its `pid` and its
        watch."""
        pid, status = os.waitpid(process.pid, os.WNOHANG)
        if pid:
            process.last_exit = os.waitstatus_to_exitcode(status)
        elif process.is_killed and record_of(process.pid) is None:
            # The process is dead, but a debugger traces it. `waitpid` reports its end only after the debugger
            # has taken note. Its files are closed already, so it counts as ended, and `_reap` collects it.
            self._held_by_debugger.add(process.pid)
            process.last_exit = -signal.SIGKILL
        else:
            return False
        if process.watch is not None:
            process.watch.end()
        process.pid, process.watch, process.kill_at, process.is_killed = 0, None, None, False
        return True

    def _advance_shutdown(self, *, is_signalled: bool) -> None:
        """Begin the handover at the first SIGUSR1. End the pods at the second one, or when the handover has
        had its time."""
        now = self._clock.monotonic()
        if is_signalled and not self._is_shutting_down:
            logger.info("the machine is shutting down: it hands over its roles")
            self._is_shutting_down = True
            self._shutdown_notice.give()
            controller = self._processes.get(MACHINE_CONTROLLER)
            will_report = controller is not None and controller.pid != 0
            self._handover_ends_at = now + _HANDOVER_SECONDS if will_report else now
        elif self._handover_ends_at is not None and (is_signalled or now >= self._handover_ends_at):
            self._handover_ends_at = None
            self._shut_down_pods()

    def _shut_down_pods(self) -> None:
        """Tell the howbelet to end its pods, have them replaced elsewhere, and then end. It is not started
        again."""
        process = self._processes.get(HOWBELET)
        if process is None:
            return
        logger.info("the machine's pods stop, and start on other machines")
        if process.restart_at is not None:
            # The howbelet has just failed, but its pods still run. Start it now, so that it can end them.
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
            alive = [process for process in running if not process.is_killed]
            if left <= 0 and alive:
                names = ", ".join(process.name for process in alive)
                logger.warning("killing what did not stop within %g s: %s", seconds, names)
                for process in alive:
                    _kill(process)
            # Wait even for killed processes. One that is blocked on its disk ends only when the disk answers,
            # and its successor needs its files and ports.
            signal.sigtimedwait({signal.SIGCHLD}, min(left, _CHECK_SECONDS) if left > 0 else _CHECK_SECONDS)
            self._look_for_hangs()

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
            # Keep running. The only harm is that `h9s status` shows outdated information.
            logger.error("cannot write %s: %s", self._state_file, error)


def _kill(process: _Process) -> None:
    os.kill(process.pid, signal.SIGKILL)
    process.kill_at, process.is_killed = None, True


def _how(code: int | None) -> str:
    """Describe an exit status. A negative one is the number of the signal that ended the process."""
    if code is None or code >= 0:
        return f"with code {code}"
    try:
        return f"by {signal.Signals(-code).name}"
    except ValueError:
        # Most real-time signals have no name.
        return f"by signal {-code}"


def stop_with(parent: int) -> None:
    """Have this process get SIGTERM when its parent ends, in whatever way."""
    ctypes.CDLL(None).prctl(_PR_SET_PDEATHSIG, signal.SIGTERM, 0, 0, 0)
    if os.getppid() != parent:
        # The parent ended before the call above, so no signal will come.
        os._exit(1)
