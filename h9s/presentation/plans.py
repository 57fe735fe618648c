"""Formats a plan as text or JSON. Pure.

A plan has one outcome for the planned change, and one for each *loss*: a simulated failure of some machines.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator, Sequence
from typing import Any

from google.protobuf.json_format import MessageToDict

from h9s._pb.api_pb2 import ObjectKey
from h9s._pb.plans_pb2 import PlanFinding, PlanOutcome, PlanResponse

#: The severities of findings, the worst first.
OUTAGE, DEGRADED, NOTICE = SEVERITIES = ("Outage", "Degraded", "Notice")
#: A pod's *fate* is what would happen to it.
LOST, PREEMPTED, ENDS, STARTS, PENDING = FATES = ("Lost", "Preempted", "Ends", "Starts", "Pending")

_FATE_WORDS = {LOST: "lost", PREEMPTED: "preempted", ENDS: "to end", STARTS: "to start", PENDING: "pending"}
_MOST_NAMES = 8


def problems(*outcomes: PlanOutcome) -> list[PlanFinding]:
    """Return the findings that say that something would not fit or would stop."""
    return [each for outcome in outcomes for each in outcome.findings if each.severity != NOTICE]


def severity_of(*outcomes: PlanOutcome) -> str:
    """Return the worst severity among the findings of these outcomes."""
    return min((each.severity for each in problems(*outcomes)), key=SEVERITIES.index, default=NOTICE)


def verdict(losses: Sequence[PlanOutcome], *, any_node: bool) -> str:
    """Return one sentence that says whether the cluster survives the losses. `any_node` says that the loss of
    every machine was simulated, one at a time."""
    worst = severity_of(*losses)
    named = _some([" and ".join(each.nodes) for each in losses if severity_of(each) == worst], last=" or ")
    if worst == OUTAGE:
        return f"Something would stop without {named}."
    survives = f"The cluster survives the loss of {'any one machine' if any_node else named}"
    if worst == DEGRADED:
        return f"{survives}, but {f'without {named} ' if any_node else ''}not all pods would run."
    return f"{survives}."


def document(plan: PlanResponse, *, any_node: bool) -> dict[str, Any]:
    """Return a plan as a document for JSON."""
    fields = MessageToDict(plan, always_print_fields_with_no_presence=True)
    fields |= {"revision": plan.revision, "severity": severity_of(plan.change, *plan.losses)}
    return fields | ({"verdict": verdict(plan.losses, any_node=any_node)} if plan.losses else {})


def title(key: ObjectKey) -> str:
    """Return what messages call an object, such as `deployment/web in shop`."""
    return f"{key.kind.lower()}/{key.name}" + (f" in {key.namespace}" if key.namespace else "")


def sentence(finding: PlanFinding) -> str:
    """Return a finding's message, after the name of its object."""
    return f"{title(finding.object)} {finding.message}" if finding.object.name else finding.message


def headline(loss: PlanOutcome) -> str:
    """Return the first line about a loss: how many servers are left, and how many pods have each fate."""
    fates = Counter(each.fate for each in loss.pods)
    pods = ", ".join(f"{fates[fate]} {_FATE_WORDS[fate]}" for fate in FATES if fates[fate]) or "none lost"
    majority = "a majority" if 2 * loss.voters_left > loss.voters else "no majority"
    servers = f"{loss.voters_left} of {loss.voters} servers, {majority}"
    return f"Without {' and '.join(loss.nodes)}: {servers}; pods: {pods}"


def pod_lines(outcome: PlanOutcome) -> Iterator[str]:
    """Yield a line for each workload, and below it the lines of its pods by their fate."""
    # For each workload and fate, count the pods by node and name. New pods have no name yet.
    by_workload: defaultdict[str, defaultdict[str, Counter[tuple[str, str]]]] = defaultdict(
        lambda: defaultdict(Counter)
    )
    for pod in outcome.pods:
        by_workload[title(pod.workload)][pod.fate][pod.node, pod.name] += 1
    for workload, fates in by_workload.items():
        yield f"  {workload}"
        for fate in filter(fates.__contains__, FATES):
            places = []
            for (node, name), count in sorted(fates[fate].items()):
                which = name or f"{count} new"
                places.append(f"{which} on {node}" if node else which)
            yield f"    {_FATE_WORDS[fate]:<10} {_some(places)}"


def finding_lines(findings: Iterable[PlanFinding]) -> Iterator[str]:
    """Yield the line of each finding, and one with its advice."""
    for each in findings:
        yield f"  {each.severity + ':':<9} {sentence(each)}"
        if each.advice:
            yield f"  {'':<9} Next: {each.advice}"


def _some(names: Sequence[str], *, last: str = ", ") -> str:
    """Join the names with commas, and the last one with `last`. A long list ends with the number of the
    rest."""
    if len(names) > _MOST_NAMES:
        names = [*names[: _MOST_NAMES - 1], f"{len(names) - _MOST_NAMES + 1} more"]
    if not names:
        return ""
    return last.join(filter(None, (", ".join(names[:-1]), names[-1])))
