"""When a problem becomes an alert, and when the alert is resolved. Pure.

A subject is what a problem is about, such as one node. Its alert fires once the problem has lasted for a
while, and is resolved once the subject has been well for a while. A subject has one alert at a time, so an
object with independent problems has a subject NAME/TOPIC for each.
"""

from __future__ import annotations

from collections.abc import Mapping, Set
from dataclasses import dataclass, field

from h9s.diagnosis.verdict import Subject, Verdict

#: The kinds of subjects that are no objects.
CLUSTER, CERTIFICATE = "Cluster", "Certificate"
#: The longest wait, in seconds, before a lost node, a cluster that does not answer, or a recovery counts.
_SHORT_WAIT = 30.0


@dataclass(frozen=True)
class Observation:
    """What the cluster showed at one time. `existing` has all subjects that were seen, with or without a
    problem. `kinds` are the kinds of subjects that could be read. `idle` has the subjects that cannot have a
    problem because somebody has turned them off, each with words such as "was stopped"."""

    problems: Mapping[Subject, Verdict]
    existing: Set[Subject]
    kinds: Set[str]
    idle: Mapping[Subject, str] = field(default_factory=dict)

    def end_of(self, subject: Subject) -> str:
        """Return why a subject has no problem, or "" if it is well. For NAME/TOPIC, NAME counts."""
        whole = subject._replace(name=subject.name.split("/")[0])
        if subject not in self.existing and whole not in self.existing:
            return "no longer exists"
        return self.idle.get(whole, "")


@dataclass(frozen=True)
class Alert:
    """One line of a message."""

    subject: Subject
    is_firing: bool
    cause: str = ""
    next_step: str = ""
    evidence: tuple[str, ...] = ()
    #: For a resolved alert whose subject has not recovered: what became of it, such as "was stopped".
    ending: str = ""


class AlertTracker:
    """Remembers since when each subject is unwell or well. Times are monotonic seconds."""

    def __init__(self, *, after: float) -> None:
        """Begin without problems. `after` is the number of seconds for which a workload may be unwell."""
        self._after = after
        self._short = min(after, _SHORT_WAIT)
        #: Since when each subject is unwell, and the progress that its problem had then. Progress is a
        #: number that grows while a rollout advances.
        self._unwell_since: dict[Subject, tuple[float, int]] = {}
        self._well_since: dict[Subject, float] = {}

    def due(self, seen: Observation, *, firing: Set[Subject], now: float) -> list[Alert]:
        """Return the alerts to send. `firing` are the subjects whose problem is already reported."""
        # A subject whose kind could not be looked at keeps its state: it is neither new nor resolved.
        kept = {subject: at for subject, at in self._unwell_since.items() if subject.kind not in seen.kinds}
        self._unwell_since = kept | {
            subject: self._since(subject, problem, now) for subject, problem in seen.problems.items()
        }
        well = [subject for subject in firing if subject.kind in seen.kinds and subject not in seen.problems]
        self._well_since = {subject: self._well_since.get(subject, now) for subject in well}
        alerts = [
            Alert(subject, True, problem.cause, problem.next_step, problem.evidence)
            for subject, problem in seen.problems.items()
            if subject not in firing and now - self._unwell_since[subject][0] >= self._wait(subject, problem)
        ]
        alerts += [
            Alert(subject, is_firing=False, ending=seen.end_of(subject))
            for subject, since in self._well_since.items()
            if now - since >= self._short
        ]
        # Subjects without a namespace come first, because a lost node explains the alerts that follow it.
        return sorted(alerts, key=lambda alert: (alert.subject.namespace, alert.subject))

    def _since(self, subject: Subject, problem: Verdict, now: float) -> tuple[float, int]:
        """Return since when the subject is unwell, and its progress then. More progress restarts the wait."""
        known = self._unwell_since.get(subject)
        return known if known is not None and problem.progress <= known[1] else (now, problem.progress)

    def _wait(self, subject: Subject, problem: Verdict) -> float:
        """Return how many seconds the problem has to last before its alert fires."""
        if problem.is_final:
            return 0.0
        return self._short if subject.kind in ("Node", CLUSTER) else self._after
