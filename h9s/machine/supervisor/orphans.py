"""Ends the components that have outlived their supervisor."""

from __future__ import annotations

import logging
from pathlib import Path

from h9s.concurrency.waiting import becomes_true
from h9s.errors import UsageError
from h9s.machine.supervisor.state import TITLE, SupervisorState
from h9s.programs.hangs.signals import STACKS_SECONDS, STACKS_SIGNAL
from h9s.programs.processes import ProcessRecord, record_of

logger = logging.getLogger(__name__)

#: As long as a supervisor gives its own components to stop.
_GRACE_SECONDS = 20.0


def end_orphans(state_file: Path, *, grace: float = _GRACE_SECONDS) -> None:
    """Wait until the components of a killed supervisor have ended, and kill those that take too long.

    They got SIGTERM when it died. One that hangs never handles that, and it holds the lock and the ports that
    the next supervisor needs.
    """
    try:
        state = SupervisorState.load(state_file)
    except UsageError as error:
        logger.warning("cannot look for processes of the last supervisor: %s", error.message)
        return
    # There are orphans only if the last supervisor has left its file, and no longer runs.
    if state is None or record_of(state.pid) is not None:
        return
    orphans = _find_orphans(state)
    becomes_true(lambda: not any(process.is_alive() for process in orphans), timeout=grace)
    for process, name in orphans.items():
        # A process that still runs writes its stacks to the log before it is killed.
        if process.signal(STACKS_SIGNAL) and not process.wait(STACKS_SECONDS):
            logger.warning("killing %s, which has not stopped after its supervisor ended", name)
            process.kill()


def _find_orphans(state: SupervisorState) -> dict[ProcessRecord, str]:
    """Return the processes that still run, each with the name of one of its components."""
    orphans = {}
    for component in state.components:
        process = record_of(component.pid) if component.pid else None
        # Another program may have got its id since.
        if process is not None and process.command()[:1] == [TITLE]:
            orphans[process] = component.name
    return orphans
