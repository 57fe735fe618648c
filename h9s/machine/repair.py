"""Installs the version in use again, for the Python that the system has now.

Each installed version has a folder (`folder` below), which keeps the wheel that it was installed from. When
the version's Python is gone, its launchers (such as `bin/h9s`) run this module straight from that wheel.
No libraries are available then, so this module may import nothing that needs one.
"""

from __future__ import annotations

import argparse
import asyncio
import fcntl
import logging
import os
import signal
import sys
from collections.abc import Awaitable, Callable, Iterator, Sequence
from itertools import chain, repeat
from pathlib import Path
from typing import NoReturn

from h9s.clock import SystemClock
from h9s.concurrency.waiting import becomes_true
from h9s.errors import H9sError, UsageError
from h9s.machine import environment
from h9s.machine.installation import NEWEST_PYTHON, Installation, InstallationError, missing_packages
from h9s.machine.launchers import SYSTEM_PYTHON, is_for_this_python, kept_wheel, repair_arguments
from h9s.machine.supervisor.state import load_supervisor
from h9s.machine.supervisor.stop_pods import stop_pods
from h9s.machine.upgrade.installed import InstalledVersions
from h9s.machine_parts.layout import Layout
from h9s.programs.runner import run_program, run_to_end

logger = logging.getLogger(__name__)

#: How often a running machine checks that its Python still exists.
_LOOK_SECONDS = 20.0
#: The timeout of one repair.
_REPAIR_SECONDS = 3600.0
#: How long the supervisor may take to start again after a repair.
_START_SECONDS = 300.0
#: With one of these options, a person runs `h9s server`. It then fails at once instead of retrying a repair.
_INTERACTIVE = frozenset({"-h", "--help", "--install"})


def _pauses() -> Iterator[int]:
    """Return the seconds between the service's attempts. The first may fail because apt is still at work."""
    return chain((15, 30, 60, 120, 300), repeat(600))


def newer_python() -> Path | None:
    """Return the system's Python if it has superseded that of this process, and h9s can use it."""
    system = SYSTEM_PYTHON.resolve()
    own = Path(sys.executable).resolve()
    later = range(sys.version_info.minor + 1, NEWEST_PYTHON[1] + 1)
    return system if any(system == own.with_name(f"python3.{minor}") for minor in later) else None


def repair(folder: Path, *, find_links: Sequence[str] = (), add: Sequence[str] = ()) -> None:
    """Make the version in use work with this Python, and restart a supervisor that runs the broken one.
    `folder` is that of any version, and `add` names further packages. Raises H9sError, OSError."""
    if os.geteuid() != 0:
        raise UsageError("only root can change the installation: run this command with sudo")
    installation = Installation(folder.parent)
    layout = Layout()
    environment.load(layout.environment, changes=environment.inherited())
    with os.fdopen(os.open(folder.with_name(".lock"), os.O_WRONLY | os.O_CREAT, 0o600), "w") as lock:
        print(f"preparing h9s for Python {sys.version.split()[0]} ...", flush=True)
        # The service may be running a repair at the same time.
        fcntl.flock(lock, fcntl.LOCK_EX)
        before = folder.with_name(installation.current or folder.name)
        after = folder.with_name(installation.install(str(kept_wheel(before)), find_links=find_links))
        # Flush the new files to the disk, because a reboot often follows an upgrade of the system.
        run_to_end(["sync", "--file-system", str(after)])
        installation.switch(after.name)
        print(f"h9s is installed in {after}", flush=True)
        restarted = None
        if state := load_supervisor(layout.supervisor_state):
            running = folder.with_name(InstalledVersions(layout, installation=installation).running())
            if after != before or not is_for_this_python(running):
                check = [f"{after}/bin/h9s", "check-files", "--feature-level=0"]
                run_to_end(check, what="h9s was not restarted")
                print("h9s is restarting; pods keep running", flush=True)
                # SIGHUP makes the supervisor start the installed version.
                os.kill(state.pid, signal.SIGHUP)
                restarted = state
        # Try the missing packages again, unless a new installation has just done that.
        again = missing_packages(after) if after == before else []
        installation.add_packages(after.name, [*add, *again], find_links=find_links)
    if restarted is not None:
        _await_start(layout, after=restarted.started_at)


def _await_start(layout: Layout, *, after: float) -> None:
    def runs() -> bool:
        state = load_supervisor(layout.supervisor_state)
        return state is not None and state.started_at != after

    if not becomes_true(runs, timeout=_START_SECONDS, interval=0.2):
        raise InstallationError("h9s did not start again: `h9s doctor` shows why")


def repair_with(python: str, folder: Path, *, find_links: Sequence[str], add: Sequence[str]) -> NoReturn:
    """Replace this process by a repair with another Python. Raises UsageError."""
    run_to_end([python, "-IP", "-c", "pass"], error=UsageError, what=f"{python} is not Python 3.11 or later")
    options = [*(f"--find-links={each}" for each in find_links), *(f"--add={each}" for each in add)]
    os.execvp(python, [python, *repair_arguments(folder), "h9s", "repair", *options])


async def repair_when_needed(folder: Path, sleep: Callable[[float], Awaitable[None]] = asyncio.sleep) -> None:
    """Wait until the version that runs has lost its Python, and repair it. Without its Python, it can
    neither load further modules nor start its helper programs."""
    while is_for_this_python(folder):
        await sleep(_LOOK_SECONDS)
    for pause in _pauses():
        logger.warning("the system has replaced the Python of h9s; running `h9s repair`")
        try:
            done = await run_program([f"{folder}/bin/h9s", "repair"], seconds=_REPAIR_SECONDS)
            done.check(InstallationError, "it has failed")
            return
        except (H9sError, OSError) as error:
            logger.error("the repair will be retried in %d s: %s", pause, error)
        await sleep(pause)


def _repair_and_start(folder: Path, command: list[str]) -> NoReturn:
    """Try until a repair succeeds, here or by an administrator's command, and then run `command`."""
    current = folder.with_name("current")
    for pause in _pauses():
        try:
            repair(folder)
            break
        except (H9sError, OSError) as error:
            print(f"the repair will be retried in {pause} s: {error}", file=sys.stderr)
        if becomes_true(lambda: current.resolve() != folder, timeout=pause, interval=1.0):
            break
    # Through `current`, since the supervisor starts each later version by the same path.
    os.execv(current / "bin/h9s", command)


def _answer(folder: Path, command: list[str]) -> None:
    """Handle a command line of h9s whose Python is gone. Only a repair, `stop-pods` and the service's start
    work. Any other command fails with the advice to repair."""
    old = " and ".join(path.name.removeprefix("python") for path in folder.glob("lib/python*"))
    problem = (
        f"h9s was installed for Python {old}, which this system has replaced with {sys.version.split()[0]}. "
        "Run `sudo h9s repair` to reinstall it. It downloads libraries; without internet access, add "
        "--find-links with a folder of their wheels"
    )
    match Path(command[0]).name, *command[1:]:
        case "h9s", "repair", *words:
            parser = argparse.ArgumentParser(prog="h9s repair")
            parser.add_argument("--find-links", action="append", default=[], metavar="DIR")
            parser.add_argument("--add", action="append", default=[], metavar="PACKAGE")
            parser.add_argument("--python", metavar="PROGRAM")
            options = vars(parser.parse_args(words))
            if python := options.pop("python"):
                repair_with(python, folder, **options)
            repair(folder, **options)
        case "h9s", "stop-pods":
            stop_pods(Layout(), clock=SystemClock())
        case "h9s", "server" | "agent", *words if os.geteuid() == 0 and _INTERACTIVE.isdisjoint(words):
            print(problem, file=sys.stderr)
            _repair_and_start(folder, command)
        case _:
            raise InstallationError(problem)


def main() -> None:
    """Stand in for a program of h9s. The arguments are the kept wheel and the program's command line."""
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    # Other users read and run the new files.
    os.umask(0o022)
    try:
        _answer(Path(sys.argv[1]).resolve().parent, sys.argv[2:])
    except (H9sError, OSError) as error:
        sys.exit(f"error: {error}")
    except KeyboardInterrupt:
        sys.exit("interrupted")
