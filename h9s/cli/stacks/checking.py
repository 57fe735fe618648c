"""Prints the result of `stack check`."""

from __future__ import annotations

from collections.abc import Sequence

import click

from h9s.cli.printers.objects import print_document
from h9s.compose.files import shown
from h9s.stacks.installation.check import LOSES, REFUSED, RUNS, Checked
from h9s.stacks.installation.dependencies import PROXY, SERVICE, SIGN_IN
from h9s.stacks.installation.findings import MOVE_FOLDER, Remedy
from h9s.stacks.installation.survival import AFTER_COMMANDS, SURVIVES, TIED, Reliance, Survival
from h9s.syntax.control_characters import printable

_WORDS = {RUNS: "runs", LOSES: "loses a function", REFUSED: "refused"}
_SURVIVAL_WORDS = {
    SURVIVES: "survives",
    AFTER_COMMANDS: "survives after commands",
    TIED: "tied to one machine",
}
_HEADINGS = {
    SURVIVES: "survives its machine",
    AFTER_COMMANDS: "survives its machine after these commands:",
    TIED: "tied to one machine:",
}
_ROLES = {PROXY: "the proxy", SIGN_IN: "the sign-in", SERVICE: "a service"}
_ASSUMED = (
    "Survival assumes a cluster with --default-storage replicated, and that network shares and whatever else"
    " is outside these stacks keep running."
)
_MOVED_FOLDERS = (
    "After `volume move`, a stack no longer uses its host folder. If other programs exchange files with it"
    " there, use a network share instead."
)
_EMPTY_VOLUMES = (
    "A deploy starts named volumes empty. `howbectl stack import` copies Docker's data into them."
)

#: The exit code if a stack is refused.
_EXIT_REFUSED = 1
#: The exit code if no stack is refused, but one loses a function.
_EXIT_LOSES_FUNCTION = 3


def print_check(stacks: Sequence[Checked], skipped: Sequence[str], output: str, *, notes: bool) -> int:
    """Print the result of the check, and return the exit code."""
    counts = {verdict: sum(each.verdict == verdict for each in stacks) for verdict in _WORDS}
    survivals = [each.survival.verdict for each in stacks if each.survival]
    survival_counts = {verdict: survivals.count(verdict) for verdict in _SURVIVAL_WORDS}
    if output == "text":
        lines = [line for each in stacks for line in _lines(each, notes=notes)]
        lines += (f"not checked: {each}" for each in skipped)
        lines += ["", ", ".join(f"{_WORDS[verdict]}: {count}" for verdict, count in counts.items())]
        if survivals:
            lines.append(", ".join(f"{_SURVIVAL_WORDS[each]}: {n}" for each, n in survival_counts.items()))
            lines.append(_ASSUMED)
        remedies = (remedy for each in stacks if each.survival for remedy in each.survival.remedies)
        if any(remedy.kind == MOVE_FOLDER for remedy in remedies):
            lines.append(_MOVED_FOLDERS)
        if any(each.has_named_volumes for each in stacks):
            lines.append(_EMPTY_VOLUMES)
        if not notes and any(each.notes for each in stacks):
            lines.append("Add --notes for the smaller differences.")
        click.echo("\n".join(map(printable, lines)))
    else:
        document = {
            "stacks": [*map(_document, stacks)],
            "summary": counts,
            "survivalSummary": survival_counts,
            "notChecked": list(skipped),
        }
        print_document(document, output)
    if counts[REFUSED]:
        return _EXIT_REFUSED
    return _EXIT_LOSES_FUNCTION if counts[LOSES] else 0


def survival_lines(survival: Survival) -> list[str]:
    """Return the lines that say whether a stack survives its machine. All but the first are indented.

    They may contain any text of a Compose file, so pass them through `printable`.
    """
    details = []
    for tie in survival.ties:
        details += [tie.cause, f"  to change that: {tie.advice}"]
    if survival.verdict == TIED:
        details += [_reliance_line(each) for each in survival.needs if each.verdict == TIED]
    # Commands do not help a stack that has ties of its own.
    if not survival.ties:
        if survival.verdict == TIED and survival.remedies:
            details.append("by itself, it survives after these commands:")
        details += [remedy.command for remedy in survival.remedies]
    if survival.verdict == AFTER_COMMANDS:
        for each in survival.needs:
            for remedy in each.remedies:
                details.append(f"{remedy.command}  # for {_ROLES[each.need.role]} in stack {each.need.stack}")
    if not survival.ties:
        consequences = dict.fromkeys(remedy.consequence for remedy in survival.remedies)
        details += [f"but: {each}" for each in consequences if each]
    if survival.verdict != TIED:
        details += [f"but: {each}" for each in survival.caveats]
    return [_HEADINGS[survival.verdict], *(f"  {each}" for each in details)]


def _reliance_line(reliance: Reliance) -> str:
    need = reliance.need
    who = f"stack {reliance.through}, which it depends on," if reliance.through else "it"
    state = "is refused, and so stays with Docker" if reliance.is_refused else "is tied"
    return f"{who} needs {_ROLES[need.role]} in stack {need.stack}, which {state} ({need.reason})"


def _lines(stack: Checked, *, notes: bool) -> list[str]:
    source = stack.found
    shown_notes = stack.notes
    if not notes:
        # Show warnings about unset variables even without --notes, because their values could change the
        # verdict.
        shown_notes = source.project.warnings if source.project else []
    renamed = f"  note: it gets this name because another stack is called {source.former_name} too"
    return [
        f"{source.name}: {_WORDS[stack.verdict]}",
        *([renamed] if source.former_name else []),
        *(f"  error: {each}" for each in stack.refusals),
        *(f"  lost: {each}" for each in stack.losses),
        *(f"  note: {each}" for each in shown_notes),
        *(f"  first: {each}" for each in stack.prerequisites),
        *([] if stack.refusals else [f"  {stack.command}"]),
        *(f"  {each}" for each in (survival_lines(stack.survival) if stack.survival else ())),
    ]


def _document(stack: Checked) -> dict[str, object]:
    source = stack.found
    return {
        "name": source.name,
        "formerName": source.former_name,
        "files": [*map(shown, source.files)],
        "verdict": stack.verdict,
        "command": stack.command,
        "prerequisites": stack.prerequisites,
        "errors": stack.refusals,
        "lostFunctions": stack.losses,
        "notes": stack.notes,
        "calls": [
            {"stack": each.callee, "hosts": list(each.hosts), "reason": each.reason} for each in stack.calls
        ],
        "survival": _survival_document(stack.survival) if stack.survival else None,
    }


def _survival_document(survival: Survival) -> dict[str, object]:
    return {
        "verdict": survival.verdict,
        "ties": [{"cause": each.cause, "advice": each.advice} for each in survival.ties],
        "commands": [*map(_remedy_document, survival.all_remedies)],
        "caveats": list(survival.caveats),
        "needs": [*map(_reliance_document, survival.needs)],
    }


def _remedy_document(remedy: Remedy) -> dict[str, object]:
    return {
        "kind": remedy.kind,
        "stack": remedy.stack,
        "namespace": remedy.namespace,
        "paths": list(remedy.paths),
        "hideFrom": list(remedy.hide_from),
        "command": remedy.command,
        "consequence": remedy.consequence,
    }


def _reliance_document(reliance: Reliance) -> dict[str, object]:
    return {
        "stack": reliance.need.stack,
        "role": reliance.need.role,
        "reason": reliance.need.reason,
        "through": reliance.through,
        "verdict": REFUSED if reliance.is_refused else reliance.verdict,
    }
