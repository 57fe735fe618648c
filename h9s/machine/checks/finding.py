"""The results of checks, and the refusal of a machine that has a fault. Pure."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass

from h9s.diagnosis.verdict import Subject, Verdict, one_line, warning
from h9s.errors import RefusedError
from h9s.machine.identity import SERVER, Role


@dataclass(frozen=True)
class Check:
    """The result of one check. `summary` says what was found, if nothing is wrong."""

    name: str
    summary: str
    findings: tuple[Verdict, ...] = ()


def elsewhere(subject: Subject, verdict: Verdict) -> Verdict:
    """Turn a verdict of `howbectl why` into a warning. It is no fault, since its cause may be on another
    machine."""
    return warning(f"{subject}: {one_line(verdict.cause or verdict.label)}", one_line(verdict.next_step))


def has_fault(findings: Iterable[Verdict]) -> bool:
    """Return whether any finding is worse than a warning."""
    return any(not finding.is_warning for finding in findings)


def refuse(findings: Iterable[Verdict], *, role: Role) -> None:
    """Raise RefusedError with all findings in one message; warnings do not count."""
    lines = [f"\n- {finding}" for finding in findings if not finding.is_warning]
    if lines:
        kind = "a server" if role == SERVER else "a worker"
        raise RefusedError(f"this machine cannot be {kind} yet; nothing was changed{''.join(lines)}")
