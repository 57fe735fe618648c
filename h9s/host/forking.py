"""Loads the modules of several components once, then forks one process for each.

They share the memory of these modules and start within milliseconds. For that, the process that forks them
uses neither threads nor gRPC.
"""

from __future__ import annotations

import ctypes
import importlib
import logging
import os
import sys
from collections.abc import Callable, Iterable
from functools import partial

from h9s.errors import H9sError
from h9s.host.layout import MACHINE_CONTROLLER, PROXY
from h9s.host.plan import PROGRAMS, Component
from h9s.monitoring.metrics import REGISTRY
from h9s.programs.daemon import freeze_startup_objects

logger = logging.getLogger(__name__)

#: See prctl(2).
_PR_SET_NAME = 15


def preload(components: Iterable[Component]) -> None:
    """Load the modules of all components, for the processes to share."""
    for component in components:
        importlib.import_module(component.module)
    # A garbage collection writes to every object that it sees, and would end the sharing of its memory.
    freeze_startup_objects()


def fork(work: Callable[[], object], *, failure: str) -> int:
    """Do something in a new process, which ends with it; return its id. `failure` is logged with an error
    that is not one of h9s."""
    sys.stdout.flush()
    sys.stderr.flush()
    if pid := os.fork():
        return pid
    # Nothing may return into the parent's code.
    code = 1
    try:
        work()
        code = 0
    except SystemExit as error:
        code = error.code if isinstance(error.code, int) else 1
    except H9sError as error:
        logger.critical("%s", error.message)
        code = error.exit_code
    except KeyboardInterrupt:
        code = 130
    except BaseException:
        logger.critical("%s", failure, exc_info=True)
    finally:
        sys.stderr.flush()
        os._exit(code)


def fork_component(component: Component, prepare: Callable[[], None]) -> int:
    """Start a component in a new process, which calls `prepare` first; return its id."""
    return fork(partial(_run, component, prepare), failure=f"{component.name} cannot run")


def set_process_name(name: str) -> None:
    """Set the name in `ps` and `top`, of which the kernel keeps 15 characters."""
    ctypes.CDLL(None).prctl(_PR_SET_NAME, name.encode(), 0, 0, 0)


def _run(component: Component, prepare: Callable[[], None]) -> None:
    # Ctrl-C reaches only the parent, and the priority of control loops counts among sessions.
    os.setsid()
    prepare()
    # The metrics of the others are loaded too, and would say 0 forever. The machine controller has a part of
    # the proxy.
    own = PROXY if component.kind == MACHINE_CONTROLLER else component.kind
    REGISTRY.hidden = tuple(name for kind, other in PROGRAMS.items() if kind != own for name in other.metrics)
    module = importlib.import_module(component.module)
    module.main.main(args=list(component.arguments), prog_name=f"h9s {component.name}")
