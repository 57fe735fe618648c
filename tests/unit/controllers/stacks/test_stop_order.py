"""How long a stopped service of a stack keeps its pods for those that depend on it."""

import math

import pytest

from h9s.api.stacks.stack_labels import DEPENDS_ON, SERVICE_LABEL
from h9s.api.stacks.stopped_services import stopped
from h9s.controllers.stacks.stop_order import needed_until
from tests.builders.pods import pod
from tests.builders.workloads import deployment


def service(name, depends_on=""):
    made = deployment(name)
    made.metadata.labels[SERVICE_LABEL] = name
    if depends_on:
        made.spec.template.metadata.annotations[DEPENDS_ON] = f"{depends_on}=service_started"
        made.spec.template.spec.scheduling_gates.add(name=DEPENDS_ON)
    return made


def pod_of(name, *, phase="Running", grace_ends=0):
    made = pod(name, node="n1", phase=phase, labels={SERVICE_LABEL: name})
    made.metadata.owner_references.add(uid=name, controller=True)
    if grace_ends:
        made.metadata.deletion_timestamp.seconds = grace_ends
        made.metadata.deletion_grace_period_seconds = 10
    return made


DB = stopped(service("db"))


@pytest.mark.parametrize(
    ("web_pod", "until"),
    [
        (pod_of("web"), math.inf),
        (pod_of("web", grace_ends=100), 110),
        (pod_of("web", phase="Succeeded"), -math.inf),
        (pod_of("other"), -math.inf),
    ],
    ids=["running", "ending", "ended", "of another service"],
)
def test_a_database_outlasts_the_pods_that_depend_on_it_through_a_task(web_pod, until):
    workloads = [DB, service("migrate", "db"), stopped(service("web", "migrate")), stopped(service("other"))]
    assert needed_until(DB, workloads, [pod_of("db"), web_pod]) == until


def test_a_service_that_keeps_running_is_not_waited_for():
    assert needed_until(DB, [DB, service("web", "db")], [pod_of("web")]) == -math.inf


def test_services_that_depend_on_each_other_stop_together():
    workloads = [stopped(service("a", "b")), stopped(service("b", "a"))]
    assert [needed_until(each, workloads, [pod_of("a"), pod_of("b")]) for each in workloads] == [
        -math.inf
    ] * 2
