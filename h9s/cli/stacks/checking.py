"""Prints the result of `stack check`."""

from __future__ import annotations

from collections.abc import Sequence

import click

from h9s.cli.printers.objects import print_document
from h9s.compose.files import shown
from h9s.stacks.installation.check import LOSES, REFUSED, RUNS, Checked
from h9s.syntax.control_characters import printable

_WORDS = {RUNS: "runs", LOSES: "loses a function", REFUSED: "refused"}


#: The exit code if a stack is refused.
_EXIT_REFUSED = 1
#: The exit code if no stack is refused, but one loses a function.
_EXIT_LOSES_FUNCTION = 3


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
        return _EXIT_REFUSED
    return _EXIT_LOSES_FUNCTION if counts[LOSES] else 0


def _lines(stack: Checked, *, notes: bool) -> list[str]:
    source = stack.found
    shown_notes = stack.notes
    if not notes:
        # Show warnings about unset variables even without --notes, because their values could change the
        # verdict.
        shown_notes = source.project.warnings if source.project else []
    return [
        f"{source.name}: {_WORDS[stack.verdict]}",
        *(f"  error: {each}" for each in stack.refusals),
        *(f"  lost: {each}" for each in stack.losses),
        *(f"  note: {each}" for each in shown_notes),
        *(f"  first: {each}" for each in stack.prerequisites),
        *([] if stack.refusals else [f"  {stack.command}"]),
    ]


def _document(stack: Checked) -> dict[str, object]:
    source = stack.found
    return {
        "name": source.name,
        "files": [*map(shown, source.files)],
        "verdict": stack.verdict,
        "command": stack.command,
        "prerequisites": stack.prerequisites,
        "errors": stack.refusals,
        "lostFunctions": stack.losses,
        "notes": stack.notes,
    }
