"""Refuses a deploy that would empty a variable unasked, as one from a folder without `.env` does. Pure."""

from __future__ import annotations

from collections.abc import Sequence

from h9s._pb.stack_history_pb2 import RevisionContent
from h9s.client.reporter import Reporter
from h9s.compose import Project
from h9s.diagnosis.verdict import listed
from h9s.errors import RefusedError


class LostVariablesError(RefusedError):
    """A deploy lacks variables that the stack has. A caller that is not howbectl adds its own advice to
    `fact`."""

    def __init__(self, names: Sequence[str], revision: int) -> None:
        self.names = names
        self.fact = f"the files use {listed(names)}, which revision {revision} has and this deploy lacks"
        super().__init__(
            f"{self.fact}. Nothing was changed. Is .env missing? To keep the stored values, add"
            f" --keep-variables. To clear one, set it to an empty value, as in `{names[0]}= howbectl stack"
            " deploy`"
        )


def require_variables(project: Project, last: RevisionContent, revision: int, reporter: Reporter) -> None:
    """Raise LostVariablesError if the last revision had a value that the project needs and lacks. A variable
    that becomes empty, or falls back to its default, gets a warning."""
    had = {name for name, variable in last.variables.items() if variable.value}
    had |= {name for name, value in last.included_variables.items() if value}
    if lost := sorted(had & project.lacking & project.missed):
        raise LostVariablesError(lost, revision)
    given = project.included_variables | project.variables
    if emptied := sorted(name for name in had if given.get(name) == ""):
        reporter.warn(
            f"revision {revision} has a value for {listed(emptied)}, and this deploy makes it empty"
        )
    if defaulted := sorted(had & project.missed):
        reporter.warn(
            f"revision {revision} has a value for {listed(defaulted)}, and this deploy has none: the default"
            " in the files takes its place"
        )
