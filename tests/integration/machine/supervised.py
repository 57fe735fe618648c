"""Runs a supervisor with the components that its arguments name: NAME=FILE or NAME=FILE:EXIT_CODE. With the
variable NO_PROCESS set, the kernel refuses the first process. With SHARED set, all share a process, and the
number is the port of their metrics. With HANGS set, they are daemons that count as hung after two seconds."""

from __future__ import annotations

import errno
import os
import sys
from pathlib import Path

from h9s.clock import SystemClock
from h9s.machine.supervisor import supervisor
from h9s.machine.supervisor.supervisor import Ending, Supervisor
from h9s.machine_parts.forking import preload
from h9s.machine_parts.inventory import Component
from h9s.programs.daemon import configure_logging
from h9s.programs.hangs import standstill, watch
from h9s.programs.hangs.records import HangRecords

_MODULE = "tests.integration.machine.waiting_component"
_HANGING = "tests.integration.machine.hanging_component"
_SHARING = "tests.integration.machine.sharing_component"


def _refuse_first_process() -> None:
    fork = os.fork

    def refuse() -> int:
        os.fork = fork
        raise BlockingIOError(errno.EAGAIN, os.strerror(errno.EAGAIN))

    os.fork = refuse


def main() -> None:
    configure_logging("h9s")
    state_file = Path(sys.argv[1])
    components = []
    for argument in sys.argv[2:]:
        name, _, rest = argument.partition("=")
        file, _, code = rest.partition(":")
        if "SHARED" in os.environ:
            components.append(Component(name, _SHARING, (file, code), process="shared"))
        elif "HANGS" in os.environ:
            components.append(Component(name, _HANGING, (file,)))
        else:
            components.append(Component(name, _MODULE, (file, f"--fail={code or 0}")))
    if "NO_PROCESS" in os.environ:
        _refuse_first_process()
    if "HANGS" in os.environ:
        vars(watch)["RUNNING"] = standstill.Limits(waiting=2.0, computing=2.0)
        standstill.BLOCKED_SECONDS = 4.0
        watch.STARTING_BEATS = 1
    if "HANDOVER_SECONDS" in os.environ:
        vars(supervisor)["_HANDOVER_SECONDS"] = float(os.environ["HANDOVER_SECONDS"])
    preload(components)
    ending = Supervisor(
        components,
        state_file=state_file,
        hangs=HangRecords(state_file.with_name("hangs")),
        clock=SystemClock(),
    ).run()
    print("again" if ending is Ending.RELOAD else "stopped")


if __name__ == "__main__":
    main()
