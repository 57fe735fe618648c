"""Whether a revision was up, and where a rollback returns to."""

import pytest

from h9s._pb.apps_pb2 import Deployment
from h9s._pb.core_pb2 import Pod
from h9s._pb.stack_history_pb2 import StackHistory, StackRevision
from h9s.api.stacks.stack_history import NOT_UP, UP, Change, Difference
from h9s.api.stacks.stopped_services import stopped
from h9s.stacks.history import revisions
from h9s.stacks.history.outcome import judged
from tests.unit.compose.conversions import objects
from tests.unit.compose.projects import web

NOW = 1000
OUTCOMES = {"+": UP, "-": NOT_UP, "?": ""}


def history(text):
    """Each word is a revision: its outcome, and for a rollback the number that it has brought back."""
    return StackHistory(
        revisions=[
            StackRevision(number=number, outcome=OUTCOMES[word[0]], restored=int(word[1:] or 0))
            for number, word in enumerate(text.split(), start=1)
        ]
    )


@pytest.mark.parametrize(
    ("text", "change", "expected"),
    [
        ("+ +", None, 1),
        ("+ - -", None, 1),
        ("+ ? -", None, 2),
        ("+", None, None),
        ("- -", None, None),
        ("+ + + +2", None, 1),
        ("+ + + +2 -", None, 4),
        ("+ + + +2 - +4", None, 1),
        ("+ +", Change.CHANGED, 2),
        ("+ +", Change.DELETED, 2),
        ("+ -", Change.ROLLED_BACK, 1),
        ("+ +", Change.SCALED, 2),
        ("+ ?", Change.SCALED, 1),
        ("+ ?", Change.CHANGED, 2),
    ],
)
def test_the_revision_that_a_rollback_returns_to(text, change, expected):
    gap = [Difference("deployment.apps/web", change)] if change else []
    target = revisions.rollback_target(history(text), gap)
    assert (target.number if target else None) == expected


def rolled_out(reason="NewReplicaSetAvailable"):
    (deployment,) = (each for each in objects(web()) if isinstance(each, Deployment))
    deployment.status.conditions.add(type="Progressing", status="True", reason=reason)
    return deployment


def running_pod(deployment, restarts=0, running_for=None):
    found = Pod(metadata=deployment.spec.template.metadata, spec=deployment.spec.template.spec)
    status = found.status.container_statuses.add(restart_count=restarts)
    if running_for is None:
        status.state.waiting.reason = "CrashLoopBackOff"
    else:
        status.state.running.started_at.seconds = NOW - running_for
    return found


def outcome(deployed, now, pods, earlier=""):
    revision = StackRevision(number=1, outcome=earlier, services=revisions.services_of([deployed], ()))
    return (
        judged(revisions.appended(StackHistory(), revision, [deployed]), [now], pods, (), NOW)
        .revisions[0]
        .outcome
    )


@pytest.mark.parametrize(
    ("restarts", "running_for", "expected"),
    [(0, 1, UP), (1, 1, UP), (5, 60, UP), (5, 1, NOT_UP), (1, None, NOT_UP)],
)
def test_a_service_that_keeps_crashing_was_not_up_even_if_it_seemed_so(restarts, running_for, expected):
    service = rolled_out()
    assert outcome(service, service, [running_pod(service, restarts, running_for)], earlier=UP) == expected


def test_a_finished_rollout_counts_although_its_machine_has_failed():
    assert outcome(rolled_out(), rolled_out(), []) == UP
    waiting = rolled_out("ReplicaSetUpdated")
    assert (outcome(waiting, waiting, []), outcome(waiting, waiting, [], earlier=UP)) == (NOT_UP, UP)


def test_a_service_that_was_stopped_or_changed_by_hand_tells_nothing():
    changed = rolled_out()
    changed.spec.template.spec.containers[0].image = "broken"
    assert outcome(rolled_out(), changed, [running_pod(changed, 9)]) == ""
    assert outcome(rolled_out(), stopped(rolled_out()), []) == ""


@pytest.mark.parametrize(("replicas", "expected"), [(0, ""), (2, UP)])
def test_a_service_that_was_scaled_counts_only_if_it_has_pods(replicas, expected):
    scaled = rolled_out()
    scaled.spec.replicas = replicas
    assert outcome(rolled_out(), scaled, []) == expected
