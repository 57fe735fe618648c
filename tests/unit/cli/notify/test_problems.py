"""What `howbectl notify` takes for a problem, and which cause it names."""

import pytest
from google.protobuf.json_format import ParseDict

from h9s import pki
from h9s._pb import apps_pb2, batch_pb2, config_pb2, core_pb2, meta_pb2
from h9s.cli.commands.cluster.certificates import Certificate, Certificates
from h9s.cli.commands.notify import problems
from tests.unit.cli.fake_cluster import START, FixedClock

DAY = 86_400
READY = {"type": "Ready", "status": "True"}
LOST = {"type": "Ready", "status": "False", "reason": "NodeNotReady"}


def made(cls, name, owner="", *, created=0, **parts):
    found = ParseDict({"metadata": {"name": name, "namespace": "shop", "uid": name}, **parts}, cls())
    found.metadata.creation_timestamp.seconds = created
    if owner:
        found.metadata.owner_references.add(uid=owner, controller=True)
    return found


def pod(name, owner="", *, container=None, phase="Running", conditions=(READY,), node="n1"):
    statuses = [{"name": "app", **container}] if container else []
    status = {"phase": phase, "conditions": list(conditions), "containerStatuses": statuses}
    return made(core_pb2.Pod, name, owner, spec={"nodeName": node}, status=status)


def deployment(*its_pods, wanted=1, ready=0):
    return [
        made(apps_pb2.Deployment, "web", spec={"replicas": wanted}, status={"readyReplicas": ready}),
        made(apps_pb2.ReplicaSet, "web-1", "web", spec={"replicas": wanted}),
        *its_pods,
    ]


def job(name, end, owner="", *, created=0):
    condition = {"type": end, "status": "True", "message": "too many pods failed"}
    return made(batch_pb2.Job, name, owner, created=created, status={"conditions": [condition]})


def causes(workloads, *, now=START, warnings=None):
    events = [
        core_pb2.Event(involved_object=meta_pb2.ObjectReference(uid=uid), message=text)
        for uid, text in (warnings or {}).items()
    ]
    found = problems.workload_problems(workloads, events=events, now=now)
    return {str(subject): problem.cause for subject, problem in found.items()}


def backing_off(**ending):
    waiting = {"waiting": {"reason": "CrashLoopBackOff", "message": "back-off 10s"}}
    return {"state": waiting, "lastState": {"terminated": ending}, "restartCount": 4}


def test_ready_workloads_and_those_without_replicas_are_well():
    assert causes(deployment(pod("a", "web-1"), ready=1)) == {}
    assert causes(deployment(wanted=0)) == {}
    assert causes([pod("done", phase="Succeeded", conditions=())]) == {}


@pytest.mark.parametrize(
    ("details", "cause"),
    [
        ({"container": backing_off(exitCode=3)}, "container app exited with code 3 (restarts: 4)"),
        ({"container": backing_off(reason="OOMKilled")}, "container app ran out of memory (restarts: 4)"),
        (
            {"container": {"state": {"waiting": {"reason": "ErrImagePull", "message": "no such image"}}}},
            "container app cannot start: no such image",
        ),
        (
            {
                "conditions": [
                    {"type": "PodScheduled", "reason": "Unschedulable", "message": "too little cpu"}
                ]
            },
            "no node can take it: too little cpu",
        ),
        ({"conditions": [LOST]}, "its node n1 is not ready"),
        ({}, "Readiness probe failed: 500"),
    ],
)
def test_only_the_top_owner_has_the_problem_with_the_cause_of_its_pod(details, cause):
    workloads = deployment(pod("a", "web-1", **{"conditions": (), **details}))
    found = causes(workloads, warnings={"a": "Readiness probe failed: 500"})
    assert found == {"Deployment shop/web": f"0 of 1 pods are ready; pod a: {cause}"}


def test_pods_that_cannot_be_created_are_explained_by_the_event():
    found = causes(deployment(), warnings={"web-1": "exceeded quota"})
    assert found == {"Deployment shop/web": "0 of 1 pods are ready; exceeded quota"}


def test_a_stuck_rollout_is_a_problem_while_the_old_pods_serve():
    new = pod("b", "web-1", container=backing_off(exitCode=1), conditions=())
    assert "pod b: container app exited" in causes(deployment(pod("a", "web-1"), new, ready=1)).popitem()[1]


@pytest.mark.parametrize(
    ("last_run", "runs_for", "is_well"),
    [(1, 59, False), (1, 60, True), (200, 399, False), (200, 400, True), (3600, 1, True)],
)
def test_a_container_that_keeps_crashing_is_not_well_in_between(last_run, runs_for, is_well):
    running = pod("a", "web-1", container={"restartCount": 2})
    status = running.status.container_statuses[0]
    status.state.running.started_at.seconds = START - runs_for
    status.last_state.terminated.finished_at.seconds = last_run
    assert (causes(deployment(running, ready=1)) == {}) is is_well


def test_a_lost_node_is_not_reported_again_for_each_daemon_set():
    status = {"desiredNumberScheduled": 2, "numberReady": 1}
    daemon_set = made(apps_pb2.DaemonSet, "agent", status=status)
    well = pod("a", "agent")
    assert causes([daemon_set, well, pod("b", "agent", node="n2", conditions=[LOST])]) == {}
    assert list(causes([daemon_set, well, pod("b", "agent", node="n2", conditions=())])) == [
        "DaemonSet shop/agent"
    ]


def test_a_cron_job_is_as_well_as_its_last_job():
    cron_job = made(batch_pb2.CronJob, "backup")
    ended = {"state": {"terminated": {"exitCode": 2}}}
    failed = [job("one", "Failed", "backup", created=1), pod("p", "one", container=ended, phase="Failed")]
    assert causes([cron_job, *failed]) == {
        "CronJob shop/backup": "Job one: it has failed: too many pods failed; "
        "pod p: container app exited with code 2"
    }
    assert causes([cron_job, job("two", "Complete", "backup", created=2), *failed]) == {}
    cron_job.status.last_successful_time.seconds = 3
    assert causes([cron_job, *failed]) == {}


@pytest.mark.parametrize(
    ("days", "age", "is_reported"), [(90, 75, False), (90, 77, True), (6, 4.5, False), (6, 5, True)]
)
def test_a_certificate_is_reported_after_the_time_to_renew_it(days, age, is_reported):
    certificate = pki.create_ca("shop.example", days=days, clock=FixedClock()).certificate
    secret = made(config_pb2.Secret, "tls")
    secret.data["tls.crt"] = certificate
    empty = made(config_pb2.Secret, "empty")
    assert len(problems.secret_problems([empty, secret], now=START + age * DAY)) == is_reported


def test_the_clusters_own_certificates_are_reported():
    ends = {name: Certificate(name, START + days * DAY, "") for name, days in (("a", 400), ("node/n1", 9))}
    found = problems.certificate_problems(
        Certificates((ends["a"],), (ends["node/n1"],), ends["a"]), now=START
    )
    assert [str(subject) for subject in found] == ["Certificate node/n1"]
    assert "in 9 days" in found.popitem()[1].cause
