"""What `howbectl notify` takes for a problem, and which cause it names."""

import pytest

from h9s import pki
from h9s._pb import apps_pb2, batch_pb2, config_pb2
from h9s.client.access.certificate_expiry import Certificate, Certificates
from h9s.diagnosis.alerts import problem_of
from h9s.diagnosis.rules import top_level
from h9s.diagnosis.verdict import subject_of
from h9s.notifier.observer import certificate_problems
from tests.builders.metadata import START
from tests.unit.cli.fake_cluster import FixedClock
from tests.unit.diagnosis.objects import (
    LOST,
    READY,
    backing_off,
    deployment,
    event,
    job,
    made,
    shop_pod,
    sized_node,
    snapshot_of,
)

DAY = 86_400


def causes(workloads, *, now=START, warnings=None):
    snapshot = snapshot_of([*workloads, *(event(*each) for each in (warnings or {}).items())], now=now)
    found = {str(subject_of(each)): problem_of(each, snapshot) for each in top_level(workloads)}
    return {subject: problem.cause for subject, problem in found.items() if problem}


def test_ready_workloads_and_those_without_replicas_are_well():
    assert causes(deployment(shop_pod("a", "web-1"), ready=1)) == {}
    assert causes(deployment(wanted=0)) == {}
    assert causes([shop_pod("done", phase="Succeeded", conditions=())]) == {}


@pytest.mark.parametrize(
    ("details", "cause"),
    [
        ({"container": backing_off(exitCode=3)}, "its pod crashes: container app exits with code 3"),
        (
            {"container": backing_off(reason="OOMKilled")},
            "its pod crashes: container app needs more memory than the node has",
        ),
        (
            {"container": {"state": {"waiting": {"reason": "ErrImagePull", "message": "no such image"}}}},
            "its pod cannot start: no such image",
        ),
        (
            {
                "node": "",
                "phase": "Pending",
                "conditions": [{"type": "PodScheduled", "status": "False", "message": "too little cpu"}],
            },
            "its pod finds no node: too little cpu",
        ),
        ({"conditions": [LOST]}, "its pod is out of reach: the node n1 is not ready"),
        ({"container": {"state": {"running": {}}}}, "Readiness probe failed: 500"),
    ],
)
def test_only_the_top_owner_has_the_problem_with_the_cause_of_its_pod(details, cause):
    workloads = deployment(shop_pod("a", "web-1", **{"conditions": (), **details}))
    found = causes(workloads, warnings={"a": "Readiness probe failed: 500"})
    assert found == {"Deployment shop/web": f"0 of 1 pod is ready; {cause}"}


def test_pods_that_cannot_be_created_are_explained_by_the_event():
    found = causes(deployment(), warnings={"web-1": "exceeded quota"})
    assert found == {"Deployment shop/web": "0 of 1 pod is ready; exceeded quota"}


def test_a_stuck_rollout_is_a_problem_while_the_old_pods_serve():
    new = shop_pod("b", "web-1", container=backing_off(exitCode=1), conditions=())
    assert (
        "1 of 2 pods crashes: container app"
        in causes(deployment(shop_pod("a", "web-1"), new, ready=1)).popitem()[1]
    )


@pytest.mark.parametrize(
    ("last_run", "runs_for", "is_well"),
    [(1, 59, False), (1, 60, True), (200, 399, False), (200, 400, True), (3600, 1, True)],
)
def test_a_container_that_keeps_crashing_is_not_well_in_between(last_run, runs_for, is_well):
    running = shop_pod("a", "web-1", container={"restartCount": 2})
    status = running.status.container_statuses[0]
    status.state.running.started_at.seconds = START - runs_for
    status.last_state.terminated.finished_at.seconds = last_run
    assert (causes(deployment(running, ready=1)) == {}) is is_well


def test_a_lost_node_is_not_reported_again_for_each_daemon_set():
    status = {"desiredNumberScheduled": 2, "numberReady": 1}
    daemon_set = made(apps_pb2.DaemonSet, "agent", status=status)
    well = shop_pod("a", "agent")
    assert causes([daemon_set, well, shop_pod("b", "agent", node="n2", conditions=[LOST])]) == {}
    assert list(causes([daemon_set, well, shop_pod("b", "agent", node="n2", conditions=())])) == [
        "DaemonSet shop/agent"
    ]


def test_a_daemon_set_that_matches_no_node_is_a_problem():
    assert causes([made(apps_pb2.DaemonSet, "agent")]) == {"DaemonSet shop/agent": "no node matches it"}


def test_a_pod_on_a_lost_node_does_not_count_as_ready_whatever_its_status_says():
    found = causes(deployment(shop_pod("a", "web-1"), sized_node("n1", conditions=[LOST]), ready=1))
    assert found["Deployment shop/web"].startswith("0 of 1 pod is ready; its pod is out of reach")


def test_a_cron_job_is_as_well_as_its_last_job():
    cron_job = made(batch_pb2.CronJob, "backup")
    ended = {"state": {"terminated": {"exitCode": 2}}}
    failed = [
        job("one", "Failed", "backup", created=1),
        shop_pod("p", "one", container=ended, phase="Failed"),
    ]
    assert causes([cron_job, *failed]) == {
        "CronJob shop/backup": "Job one: it has failed: too many pods failed: "
        "container app exited with code 2"
    }
    assert causes([cron_job, job("two", "Complete", "backup", created=2), *failed]) == {}
    cron_job.status.last_successful_time.seconds = 3
    assert causes([cron_job, *failed]) == {}


@pytest.mark.parametrize(
    ("days", "age", "is_reported"), [(90, 75, False), (90, 77, True), (6, 4.5, False), (6, 5, True)]
)
def test_a_certificate_is_reported_after_the_time_to_renew_it(days, age, is_reported):
    certificate = pki.create_ca("shop.example", days=days, clock=FixedClock()).certificate
    secret = made(config_pb2.Secret, "tls", type="kubernetes.io/tls")
    secret.data["tls.crt"] = certificate
    empty = made(config_pb2.Secret, "empty", type=secret.type)
    assert len(causes([empty, secret], now=START + age * DAY)) == is_reported


def test_the_clusters_own_certificates_are_reported():
    ends = {name: Certificate(name, START + days * DAY, "") for name, days in (("a", 400), ("node/n1", 9))}
    found = certificate_problems(Certificates((ends["a"],), (ends["node/n1"],), ends["a"]), now=START)
    assert [str(subject) for subject in found] == ["Certificate node/n1"]
    assert "in 9 days" in found.popitem()[1].cause


def test_what_passes_by_itself_is_no_message():
    restarting = sized_node("n1", conditions=[{**READY, "reason": "HowbeletRestarting"}])
    retrying = made(batch_pb2.Job, "migrate", status={"failed": 1})
    assert causes([restarting, sized_node("n2", unschedulable=True), retrying]) == {}


def test_an_object_that_cannot_be_judged_is_a_problem_and_hides_no_other():
    odd = made(apps_pb2.StatefulSet, "odd", spec={"selector": {"matchExpressions": [{"operator": "Near"}]}})
    found = causes([odd, *deployment()])
    assert found["StatefulSet shop/odd"].startswith("its diagnosis failed")
    assert "Deployment shop/web" in found
