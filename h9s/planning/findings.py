"""Puts verdicts into the form in which a plan sends them. Pure."""

from __future__ import annotations

from h9s._pb.api_pb2 import ObjectKey
from h9s._pb.plans_pb2 import PlanFinding
from h9s.api.kinds import ApiObject
from h9s.client import operations
from h9s.diagnosis.verdict import Verdict, sentence
from h9s.errors import H9sError
from h9s.presentation.plans import DEGRADED, NOTICE, OUTAGE

#: The severity for each level of a verdict. Any other level, such as "idle", gives a notice.
_SEVERITIES = {"error": OUTAGE, "warning": DEGRADED}


def finding(about: ApiObject | ObjectKey | None, verdict: Verdict) -> PlanFinding:
    """Return the verdict on an object, or on the whole cluster. Its label is one of the reasons in
    plans.proto, and its cause is worded to follow the object's name."""
    return PlanFinding(
        severity=_SEVERITIES.get(verdict.level, NOTICE),
        reason=verdict.label,
        object=about if about is None or isinstance(about, ObjectKey) else operations.key_of(about),
        message=verdict.cause,
        advice=sentence(verdict.next_step),
    )


def blocked_eviction(pod: ObjectKey, refusal: H9sError) -> PlanFinding:
    """Return the finding that a pod stays because the apiserver refuses to evict it."""
    found = finding(pod, Verdict("warning", "Blocked", f"stays: {refusal.message}"))
    found.fault = refusal.fault
    return found
