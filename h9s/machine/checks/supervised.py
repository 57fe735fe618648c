"""Checks the components that the supervisor runs, and finds what they have logged last."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping

from h9s.diagnosis.hangs import of_hangs
from h9s.diagnosis.verdict import Verdict, fault, listed, warning
from h9s.machine.supervisor.state import SupervisorState
from h9s.machine_parts.inventory import PROGRAMS
from h9s.programs.hangs.records import Hang
from h9s.programs.hangs.standstill import Trouble
from h9s.programs.runner import run_blocking

#: A component counts as crashing if it was restarted this often, and last within `_RECENT_SECONDS`.
_RESTARTS = 3
_RECENT_SECONDS = 600.0
#: How many lines are read from the journal.
_READ_LINES = 2000
#: How many of them are shown for each component.
_SHOWN_LINES = 3
_TIMEOUT_SECONDS = 30.0


def read_log() -> list[str]:
    """Return the newest lines of h9s's log in systemd's journal; none if the machine has no journal."""
    command = ["journalctl", "--unit=h9s.service", f"--lines={_READ_LINES}", "--output=cat", "--no-pager"]
    try:
        return run_blocking(command, seconds=_TIMEOUT_SECONDS).output.splitlines()
    except (FileNotFoundError, TimeoutError):
        return []


def last_lines(log: Iterable[str], components: Iterable[str]) -> dict[str, list[str]]:
    """Return the last lines of each component. The third word of a line names its writer: `howbe-proxy`."""
    by_component: dict[str, list[str]] = {component: [] for component in components}
    for line in log:
        words = line.split(" ", 3)
        writer = words[2].removeprefix("howbe-") if len(words) > 3 else ""
        if writer in by_component:
            by_component[writer].append(line)
    return {component: lines[-_SHOWN_LINES:] for component, lines in by_component.items()}


def restarting(state: SupervisorState, *, now: float) -> list[str]:
    """Return the components that do not run, or have ended again and again until a short time ago."""
    return [
        one.name
        for one in state.components
        if not one.pid or (one.restarts >= _RESTARTS and now - one.started_at < _RECENT_SECONDS)
    ]


def hang_findings(hangs: Iterable[Hang]) -> Iterator[Verdict]:
    """Yield a fault for each process that stands still, and a warning for each that was restarted."""
    for hang in hangs:
        verdict = of_hangs("this machine", trouble=hang.trouble, description=str(hang))
        # HUNG means that the process stood still for so long that it was restarted.
        finding = warning if hang.trouble is Trouble.HUNG else fault
        yield finding(verdict.cause, verdict.next_step)


def supervised_findings(
    state: SupervisorState | None, *, now: float, logged: Mapping[str, list[str]]
) -> Iterator[Verdict]:
    """Judge the components. `logged` has the last lines of those that `restarting` names."""
    if state is None:
        yield fault(
            "h9s is not running on this machine",
            "start it with `systemctl start h9s`, or with the command that you used before",
        )
        return
    names = restarting(state, now=now)
    for one in state.components:
        if one.name in names:
            lines = "".join(f"\n  {line}" for line in logged.get(one.name, ()))
            yield fault(
                f"{one.name} keeps crashing: {one.restarts} restarts, last exit code {one.last_exit}",
                f"fix the problem shown in its log{':' + lines if lines else ', in the output of h9s'}",
            )
    # Some components begin in one shared process. If they have different process ids now, the supervisor has
    # split that process after a failure.
    shared = {name: program.process for name, program in PROGRAMS.items() if program.process}
    for process in dict.fromkeys(shared.values()):
        ended = [one for one in state.components if one.restarts and shared.get(one.name) == process]
        if len({one.pid for one in ended}) > 1:
            yield warning(
                f"the shared process of {listed([one.name for one in ended], len(ended))} has failed, so "
                "each now runs in its own process, which uses more memory",
                "find the cause with `journalctl -u h9s -p warning`, then run `systemctl restart h9s`",
            )
