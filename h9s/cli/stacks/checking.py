"""Prints the result of `stack check`."""

from __future__ import annotations

from collections.abc import Sequence

import click

from h9s.cli.printers.objects import print_document
from h9s.cli.printers.tables import printable
from h9s.compose.files import shown
from h9s.stacks.installation.check import LOSES, REFUSED, RUNS, Checked

_WORDS = {RUNS: "runs", LOSES: "loses a function", REFUSED: "refused"}


def print_check(stacks: Sequence[Checked], skipped: Sequence[str], output: str, *, notes: bool) -> int:
    """Print the result of the check, and return the exit code."""
    counts = {verdict: sum(each.verdict == verdict for each in stacks) for verdict in _WORDS}
    if output == "text":
        lines = [line for each in stacks for line in _lines(each, notes=notes)]
        lines += (f"not checked: {each}" for each in skipped)
        lines += ["", ", ".join(f"{_WORDS[verdict]}: {count}" for verdict, count in counts.items())]
        if not notes and any(each.notes for each in stacks):
            lines.append("Add --notes for the smaller differences.")
        click.echo("\n".join(map(printable, lines)))
    else:
        print_document(
            {"stacks": [*map(_document, stacks)], "summary": counts, "notChecked": list(skipped)}, output
        )
    if counts[REFUSED]:
        return 1
    return 3 if counts[LOSES] else 0


def _lines(stack: Checked, *, notes: bool) -> list[str]:
    # Variables that are not set are no difference from Docker, but the verdict may not hold with their
    # values.
    about_input = stack.found.project.warnings if stack.found.project else []
    return [
        f"{stack.found.name}: {_WORDS[stack.verdict]}",
        *(f"  error: {each}" for each in stack.refusals),
        *(f"  lost: {each}" for each in stack.losses),
        *(f"  note: {each}" for each in (stack.notes if notes else about_input)),
        *(f"  first: {each}" for each in stack.prerequisites),
        *([] if stack.refusals else [f"  {stack.command}"]),
    ]


def _document(stack: Checked) -> dict[str, object]:
    return {
        "name": stack.found.name,
        "files": [*map(shown, stack.found.files)],
        "verdict": stack.verdict,
        "command": stack.command,
        "prerequisites": stack.prerequisites,
        "errors": stack.refusals,
        "lostFunctions": stack.losses,
        "notes": stack.notes,
    }
