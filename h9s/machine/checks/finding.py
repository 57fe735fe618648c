"""Refuses a machine whose checks find a fault. Pure."""

from __future__ import annotations

from collections.abc import Iterable

from h9s.diagnosis.verdict import Verdict
from h9s.errors import RefusedError
from h9s.machine.identity import SERVER, Role


def refuse(findings: Iterable[Verdict], *, role: Role) -> None:
    """Raise RefusedError with all findings in one message; warnings do not count."""
    lines = [f"\n- {finding}" for finding in findings if not finding.is_warning]
    if lines:
        kind = "a server" if role == SERVER else "a worker"
        raise RefusedError(f"this machine cannot be {kind} yet; nothing was changed{''.join(lines)}")
