"""What every long-running process needs: logging, the event loop, signals, exit codes, priority.

A daemon's `main` is one coroutine. SIGTERM and SIGINT cancel it and wait for it to clean up. If it ends for
another reason, the reason is logged and becomes the exit code. `h9s.programs.hangs` explains what happens if
its event loop stands still.
"""

from __future__ import annotations

import asyncio
import datetime
import gc
import logging
import os
import resource
import signal
import sys
import threading
import time
import traceback
from collections.abc import Callable, Coroutine, Sequence
from contextvars import ContextVar
from dataclasses import dataclass
from pathlib import Path
from typing import Any, NoReturn

import click
import uvloop

from h9s.clock import thread_seconds
from h9s.errors import H9sError, UsageError
from h9s.programs import heap
from h9s.programs.hangs.pulse import SUPERVISION
from h9s.programs.hangs.signals import hang_on_signal, show_stacks_on_signal
from h9s.programs.journal import with_priority

logger = logging.getLogger(__name__)

#: How often the garbage collector collects its three generations. With Python's default (700, 10, 10), a
#: process with many small long-lived objects spends several percent of its time on that. Nothing else runs
#: during a collection, so the two young generations are kept to some 50,000 objects (30 ms). A full
#: collection of a large state takes 0.3 s and more and hardly frees anything, so hours pass between two.
_GC_THRESHOLDS = (10_000, 5, 2_000)

#: How long one thread may keep the interpreter from another. gRPC hands calls over from a thread of its
#: own; with Python's default (5 ms) they trickle in one by one while the event loop is busy, instead of
#: arriving together.
_SWITCH_SECONDS = 0.00005

_LEVELS = ("DEBUG", "INFO", "WARNING", "ERROR", "CRITICAL")

#: The exit code after a second signal, which ends the process without waiting for its cleanup.
_EXIT_INTERRUPTED = 130


#: The daemon that the running task belongs to, where several share a process. Its name goes into log lines.
_writer = ContextVar("writer", default="")


@dataclass(frozen=True)
class Daemon:
    """A program that is ready to run. `name` is written into its log, and `nice` is as for `renice`."""

    name: str
    main: Callable[[], Coroutine[Any, Any, None]]
    nice: int = 0


class DaemonCommand(click.Command):
    """A command whose function returns a `Daemon`, which can then also share a process with others.

    It returns None if there is nothing left to do.
    """

    def invoke(self, ctx: click.Context) -> None:
        """Run the daemon alone in this process."""
        if (daemon := super().invoke(ctx)) is not None:
            run_together([daemon], name=daemon.name)


class LineFormatter(logging.Formatter):
    """A formatter that writes one line per record: time (UTC), level, logger and message, with any traceback
    folded in."""

    def format(self, record: logging.LogRecord) -> str:
        if writer := _writer.get():
            record.writer = writer
        return with_priority(super().format(record).replace("\n", "\\n"), record.levelno)

    def formatTime(self, record: logging.LogRecord, datefmt: str | None = None) -> str:
        """Return the record's time in ISO 8601 with milliseconds, in UTC."""
        del datefmt
        moment = datetime.datetime.fromtimestamp(record.created, tz=datetime.UTC)
        return moment.isoformat(timespec="milliseconds").replace("+00:00", "Z")


class _WithoutDepartedClients(logging.Filter):
    """Hides the traceback that grpcio logs if a client leaves while a message is being sent to it.

    That is an ordinary end of a watch or of `howbectl logs`. grpcio is silent about it only if it learns of
    the client's departure first. An operation that gRPC refuses to begin has another text, and is logged.
    """

    def filter(self, record: logging.LogRecord) -> bool:
        if not record.name.startswith("grpc.") or not record.exc_info:
            return True
        return not str(record.exc_info[1]).startswith('Failed "execute_batch"')


def configure_logging(name: str, *, level: str = "") -> None:
    """Log one line per record to stderr. `level` defaults to $H9S_LOG_LEVEL, then INFO. Raises UsageError."""
    wanted = (level or os.environ.get("H9S_LOG_LEVEL") or "INFO").strip().upper()
    if wanted not in _LEVELS:
        raise UsageError(f"H9S_LOG_LEVEL: unknown level {wanted!r}; valid levels are {', '.join(_LEVELS)}")
    handler = logging.StreamHandler(sys.stderr)
    line = "%(asctime)s %(levelname)s %(writer)s %(name)s: %(message)s"
    handler.setFormatter(LineFormatter(line, defaults={"writer": name}))
    handler.addFilter(_WithoutDepartedClients())
    # Setting a level writes to every logger, which costs a forked process a megabyte of shared memory.
    is_set = logging.getLevelName(logging.root.level) == wanted
    logging.basicConfig(level=None if is_set else wanted, handlers=[handler], force=True)
    logging.captureWarnings(True)


def freeze_startup_objects() -> None:
    """Exempt all objects that exist now from garbage collection, and make collections rarer.

    Call it once the process has loaded its modules and state: a full collection then costs what
    was made since, not all that there is.
    """
    gc.collect()
    gc.freeze()
    gc.set_threshold(*_GC_THRESHOLDS)


def raise_file_limit() -> None:
    """Allow as many open files as the system does, for a process with many connections."""
    _, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (hard, hard))


def run_together(daemons: Sequence[Daemon], *, name: str) -> NoReturn:
    """Run daemons on one event loop, as `run_daemon` runs one. If one fails, the others are stopped too."""

    async def main() -> None:
        async with asyncio.TaskGroup() as group:
            for daemon in daemons:
                # A task keeps the value that the variable has when it is created.
                _writer.set(daemon.name)
                group.create_task(daemon.main(), name=daemon.name)

    # The daemons share one thread, which gets the highest priority that any of them asks for.
    renice(min(daemon.nice for daemon in daemons))
    run_daemon(main, name=name)


def run_daemon(main: Callable[[], Coroutine[Any, Any, None]], *, name: str, level: str = "") -> NoReturn:
    """Run `main()` until it ends or a signal comes, then leave the process.

    Exit codes: 0 after SIGTERM, SIGINT or a normal return; an `H9sError`'s own code (its message is
    logged, without a traceback); 1 for anything else. An error in h9s's code that nothing has awaited also
    ends the process.
    """
    try:
        configure_logging(name, level=level)
    except UsageError as error:
        sys.stderr.write(f"error: {error.message}\n")
        sys.exit(error.exit_code)
    code = _run(main, name)
    # `main` has cleaned up. Threads that still read or compute, and the memory of a large state, which takes
    # Python seconds to take apart, are left to the system.
    logging.shutdown()
    sys.stdout.flush()
    sys.stderr.flush()
    os._exit(code)


def _run(main: Callable[[], Coroutine[Any, Any, None]], name: str) -> int:
    """Run `main()` until it ends or a signal comes, and return the exit code."""
    try:
        asyncio.Runner(loop_factory=uvloop.new_event_loop).run(_supervise(main, name))
    except _StoppedError:
        logger.info("stopped")
        return 0
    except BaseException as error:  # noqa: BLE001  the process ends here, with the reason
        return _report(error)
    logger.info("finished")
    return 0


class _StoppedError(Exception):
    """A signal asked for the end, and main has cleaned up."""


async def _run_with_grpc(main: Callable[[], Coroutine[Any, Any, None]]) -> None:
    # Not at the top: programs that only log should not wait for gRPC.
    from h9s.programs.grpc_threads import grpc_timer_slack

    async with grpc_timer_slack():
        await main()


async def _supervise(main: Callable[[], Coroutine[Any, Any, None]], name: str) -> None:
    """Run `main()` with the handlers for signals and for errors that nothing awaited. Raises _StoppedError if
    a signal has ended it."""
    loop = asyncio.get_running_loop()
    fatal: list[BaseException] = []
    task = loop.create_task(_run_with_grpc(main), name=f"{name}-main")
    stopping = False

    def stop(number: signal.Signals) -> None:
        nonlocal stopping
        if stopping:
            logger.warning("%s again: exiting without waiting", number.name)
            os._exit(_EXIT_INTERRUPTED)
        stopping = True
        logger.info("%s: stopping", number.name)
        task.cancel()

    def fail(_loop: asyncio.AbstractEventLoop, context: dict[str, Any]) -> None:
        error = context.get("exception") or RuntimeError(str(context.get("message")))
        logger.error("nothing awaited this error: %s", context.get("message"), exc_info=error)
        if _is_ours(error):
            fatal.append(error)
            task.cancel()

    def fail_unraisable(unraisable: Any) -> None:
        error = unraisable.exc_value or RuntimeError(str(unraisable.err_msg))
        context = {"message": f"{unraisable.err_msg} {unraisable.object!r}", "exception": error}
        loop.call_soon_threadsafe(fail, loop, context)

    loop.set_exception_handler(fail)
    loop.add_signal_handler(signal.SIGTERM, stop, signal.SIGTERM)
    loop.add_signal_handler(signal.SIGINT, stop, signal.SIGINT)
    show_stacks_on_signal()
    hang_on_signal(loop)
    supervision = SUPERVISION.get()
    if supervision is not None:
        supervision.pulse.keep_beating(loop)
    previous_hook = sys.unraisablehook
    sys.unraisablehook = fail_unraisable
    freeze_startup_objects()
    heap.collect_regularly(loop)
    heap.trim_regularly(loop)
    sys.setswitchinterval(_switch_seconds())
    try:
        await task
    except asyncio.CancelledError:
        if fatal:
            raise fatal[0] from None
        if stopping:
            raise _StoppedError from None
        raise
    finally:
        sys.unraisablehook = previous_hook
        loop.remove_signal_handler(signal.SIGTERM)
        loop.remove_signal_handler(signal.SIGINT)


def _is_ours(error: BaseException) -> bool:
    """Return whether h9s's code was running when the error was raised.

    An error that comes only from a library, such as one in a destructor, is just logged. It must not end a
    replica.
    """
    frames = traceback.walk_tb(error.__traceback__)
    return any(str(frame.f_globals.get("__name__", "")).startswith("h9s.") for frame, _ in frames)


def _report(error: BaseException) -> int:
    """Log why the process ends and give its exit code."""
    cause = _innermost(error)
    if isinstance(cause, H9sError):
        logger.critical("%s", cause.message)
        return cause.exit_code
    if isinstance(cause, SystemExit):
        return cause.code if isinstance(cause.code, int) else 1
    logger.critical("%s: %s", type(cause).__name__, cause, exc_info=error)
    return 1


def _innermost(error: BaseException) -> BaseException:
    """Unwrap exception groups for as long as they contain only one error."""
    while isinstance(error, BaseExceptionGroup) and len(error.exceptions) == 1:
        error = error.exceptions[0]
    return error


#: The nice value of the scheduler and the controller manager. Each of their writes is work for the
#: apiservers. If they take CPU time from an apiserver on the same machine, all its clients wait longer.
CONTROL_LOOP_NICE = 5
NICE_HELP = (
    "The nice value of the process. With a higher value, it gets less CPU time when the machine is busy."
)

#: The kernel accepts only one write to an autogroup every tenth of a second from all unprivileged processes
#: together. Several daemons often start at once, so the write is retried.
_AUTOGROUP_ATTEMPTS = 20
_AUTOGROUP_ATTEMPT_SECONDS = 0.1


def _switch_seconds() -> float:
    """Return the interval at which threads take turns in the interpreter.

    Each thread that waits for the interpreter wakes up at this interval. It is `_SWITCH_SECONDS`, unless one
    wake-up costs more CPU time than that. Then it is five times that cost, so that a waiting thread spends
    only a fifth of its time waking up.
    """
    # Measure the CPU time that one wake-up costs, by waiting for a lock that is held already.
    costs = []
    held = threading.Lock()
    with held:
        for _ in range(5):
            began = thread_seconds()
            held.acquire(timeout=10 * _SWITCH_SECONDS)
            costs.append(thread_seconds() - began)
    return 5 * min(costs) if min(costs) > _SWITCH_SECONDS else _SWITCH_SECONDS


def renice(nice: int, *, autogroup: Path = Path("/proc/self/autogroup")) -> None:
    """Claim less processor time than others where there is too little for all: `nice` is from 0 to 19.

    A higher value that the process was started with stays. Call it before there are threads: each has a value
    of its own.

    Linux often shares processor time out among sessions first (sched(7), "The autogroup feature"). Then the
    value counts only within the process's session, and the session has one too, in the file `autogroup`.
    """
    nice = max(nice, os.getpriority(os.PRIO_PROCESS, 0))
    if nice <= 0:
        return
    os.setpriority(os.PRIO_PROCESS, 0, nice)
    if os.getsid(0) != os.getpid():
        # It was started from a shell, say, whose session is not ours to slow down.
        return
    try:
        _write_autogroup(autogroup, str(nice))
    except FileNotFoundError:
        # This kernel has no autogroups.
        return
    except OSError as error:
        logger.warning("the nice value %d has no effect relative to other sessions: %s", nice, error)


def _write_autogroup(autogroup: Path, value: str) -> None:
    for left in reversed(range(_AUTOGROUP_ATTEMPTS)):
        try:
            autogroup.write_text(value)
            return
        except BlockingIOError:
            if not left:
                raise
            time.sleep(_AUTOGROUP_ATTEMPT_SECONDS)
