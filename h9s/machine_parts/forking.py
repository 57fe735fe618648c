"""Loads the modules of several components once, then forks their processes.

The forked processes share the memory of these modules and start within milliseconds. Threads do not survive a
fork, so the parent must use neither threads nor gRPC.
"""

from __future__ import annotations

import ctypes
import importlib
import logging
import os
import ssl
import sys
from collections.abc import Callable, Iterable, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import cache, partial
from pathlib import Path
from typing import Any

import click

from h9s import pki
from h9s.errors import H9sError
from h9s.machine_parts.inventory import PROGRAMS, Component
from h9s.machine_parts.layout import MACHINE_CONTROLLER, PROXY
from h9s.monitoring.certificates import problem_of
from h9s.monitoring.metrics import SCOPE, Scope
from h9s.programs import heap
from h9s.programs.daemon import Daemon, configure_logging, freeze_startup_objects, run_together

logger = logging.getLogger(__name__)

#: See prctl(2).
_PR_SET_NAME = 15
#: The exit code that shells use for Ctrl-C.
_EXIT_INTERRUPTED = 130


def preload(components: Iterable[Component]) -> None:
    """Do the start-up work in the parent, so that the forked processes need not repeat it.

    Using a Python object changes its reference count, and a forked process gets a private copy of every page
    that it writes to. So even a short step at its start would cost it megabytes.
    """
    for component in components:
        # The component's own process tries again, and reports the error.
        with suppress(click.ClickException, H9sError):
            _parse(component.module, component.arguments)
    for module in ("h9s.client.connection.grpc_transport", "h9s.programs.grpc_threads", "encodings.ascii"):
        importlib.import_module(module)
    # OpenSSL builds its tables when it is first used. Python and cryptography each have their own.
    ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    # This certificate is created and checked only to make cryptography build them.
    sample = pki.create_ca("sample")
    problem_of(sample, sample.certificate, now=0.0)
    # A garbage collection writes to every object that it sees, and would end the sharing of its memory.
    freeze_startup_objects()
    heap.prepare_for_forks()


def fork(work: Callable[[], object], *, failure: str) -> int:
    """Run `work` in a new process, which ends with it, and return the process's id. `failure` is logged with
    an error that is not one of h9s."""
    sys.stdout.flush()
    sys.stderr.flush()
    if pid := os.fork():
        return pid
    # This is the child. It must exit here in every case, or it would go on to run the parent's code.
    code = 1
    try:
        work()
        code = 0
    except SystemExit as error:
        code = error.code if isinstance(error.code, int) else 1
    except (H9sError, click.ClickException) as error:
        logger.critical("%s", error.message)
        code = error.exit_code
    except KeyboardInterrupt:
        code = _EXIT_INTERRUPTED
    except BaseException:
        logger.critical("%s", failure, exc_info=True)
    finally:
        sys.stderr.flush()
        os._exit(code)


def fork_components(name: str, components: Sequence[Component], prepare: Callable[[], None]) -> int:
    """Start components in one new process, which calls `prepare` first; return its id."""
    return fork(partial(_run, name, components, prepare), failure=f"{name} cannot run")


def name_process(name: str, command: Sequence[str]) -> None:
    """Set what `ps` and `top` show of this process. The kernel keeps 15 characters of the name, and the
    command line is cut to the length of the real one."""
    ctypes.CDLL(None).prctl(_PR_SET_NAME, name.encode(), 0, 0, 0)
    # The kernel shows the memory between arg_start and arg_end, fields 48 and 49 in proc_pid_stat(5).
    # The list begins after the process's name, with field 3, so these have the indexes 45 and 46.
    bounds = Path("/proc/self/stat").read_bytes().rpartition(b")")[2].split()[45:47]
    if not bounds:
        # An emulator such as QEMU's user mode makes up a shorter file. The command line then stays as it is.
        return
    start, end = map(int, bounds)
    words = b"\0".join(map(os.fsencode, command))[: end - start - 1]
    ctypes.memmove(start, words.ljust(end - start, b"\0"), end - start)


def _run(name: str, components: Sequence[Component], prepare: Callable[[], None]) -> None:
    # With a session of its own, the process does not get the terminal's Ctrl-C, which is for the parent. The
    # kernel also divides CPU time by session, which the priority of the control loops relies on.
    os.setsid()
    prepare()
    configure_logging(name)
    if len(components) > 1:
        # `run_together` never returns, so the lines below are for a single component.
        run_together([_with_own_metrics(each) for each in components], name=name)
    (component,) = components
    SCOPE.set(Scope(hidden=_metrics_of_others(component)))
    if (daemon := _parse(component.module, component.arguments)()) is not None:
        run_together([daemon], name=daemon.name)


@cache
def _parse(module: str, arguments: tuple[str, ...]) -> Callable[[], Any]:
    """Parse a program's arguments, and return its main function with them bound. For a `DaemonCommand`,
    calling that function returns the daemon to run. For any other command, the call runs the program. Raises
    ClickException."""
    command = importlib.import_module(module).main
    if isinstance(command, click.Group):
        command = command.commands[arguments[0]]
        arguments = arguments[1:]
    return partial(command.callback, **command.make_context(module, list(arguments)).params)


def _with_own_metrics(component: Component) -> Daemon:
    """Return the daemon of a component that shares its process. It counts and serves only its own metrics."""
    daemon: Daemon = _parse(component.module, component.arguments)()

    async def main() -> None:
        SCOPE.set(Scope(component.name, _metrics_of_others(component)))
        await daemon.main()

    return replace(daemon, main=main)


def _metrics_of_others(component: Component) -> tuple[str, ...]:
    """Return the prefixes of the metrics that belong to other components. All their modules are loaded in
    this process, but the component must not serve their metrics."""
    # The machine controller runs a part of the proxy's code, so it serves the proxy's metrics.
    own = PROXY if component.kind == MACHINE_CONTROLLER else component.kind
    return tuple(name for kind, other in PROGRAMS.items() if kind != own for name in other.metrics)
