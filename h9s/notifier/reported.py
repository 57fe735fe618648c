"""The list of the subjects whose problem is reported, as a notifier's ConfigMap has it. Pure.

The list has one subject on each line: `KIND/NAMESPACE/NAME`. Some names come from a repository and can be
any text, so a subject gets a name that fits on one short line before a notifier compares or stores it.
"""

from __future__ import annotations

import hashlib
from collections.abc import Iterable, Set

from h9s.diagnosis.verdict import Subject
from h9s.notifier.alerts import Alert, Observation

#: In bytes. The name of any object fits, also as `NAME/TOPIC`, which names one of its several problems.
_LONGEST_NAME = 300
#: In bytes. A ConfigMap holds 1 MiB, and the rest is kept for the cluster's own subjects.
_ROOM = 900 * 1024


def storable(subject: Subject) -> Subject:
    """Return the subject with a name that fits on one short line. Different names stay different."""
    name = subject.name
    if name.isprintable() and len(name.encode()) <= _LONGEST_NAME:
        return subject
    ending = f"~{hashlib.sha256(name.encode()).hexdigest()[:8]}"
    printable = "".join(each if each.isprintable() else "?" for each in name)
    beginning = printable.encode()[: _LONGEST_NAME - len(ending)].decode(errors="ignore")
    return subject._replace(name=beginning + ending)


def with_storable_subjects(seen: Observation) -> Observation:
    """Return the observation with `storable` subjects."""
    problems = {storable(subject): problem for subject, problem in seen.problems.items()}
    return Observation(problems, set(map(storable, seen.existing)), seen.kinds, seen.idle)


def to_text(subjects: Iterable[Subject]) -> str:
    """Return the list of these `storable` subjects."""
    return "".join(f"{'/'.join(subject)}\n" for subject in sorted(subjects))


def from_text(text: str) -> set[Subject]:
    """Return the subjects of a list. It skips the stray lines that earlier versions wrote for odd names."""
    lines = (line.split("/", 2) for line in text.splitlines())
    return {storable(Subject(*parts)) for parts in lines if len(parts) == 3}


def fitting(alerts: Iterable[Alert], firing: Set[Subject]) -> list[Alert]:
    """Return the alerts for which the list has room. One that cannot be recorded would be sent without end.

    `firing` has the subjects that are in the list already. Only users and repositories can cause enough
    alerts to fill it, so alerts about the cluster's own subjects, such as nodes, are never left out.
    """
    size = len(to_text(firing).encode())
    found = []
    for alert in alerts:
        if alert.is_firing:
            needed = len(to_text([alert.subject]).encode())
            is_of_users = bool(alert.subject.namespace) or alert.subject.kind == "Sync"
            if is_of_users and size + needed > _ROOM:
                continue
            size += needed
        found.append(alert)
    return found
