from __future__ import annotations

import pytest

from h9s._pb import autoscaling_pb2, batch_pb2, policy_pb2
from h9s._pb.pod_classes_pb2 import PriorityClass
from h9s.syntax import int_or_string
from tests.builders.metadata import START
from tests.builders.workloads import deployment
from tests.unit.cli.conftest import Howbectl
from tests.unit.cli.fake_cluster import FakeCluster


def job(
    name: str = "work", *, completions: int = 5, succeeded: int = 0, condition: str = ""
) -> batch_pb2.Job:
    made = batch_pb2.Job()
    made.metadata.name, made.metadata.namespace = name, "default"
    made.spec.completions = made.spec.parallelism = completions
    made.spec.template.spec.containers.add(name="main", image="perl")
    made.spec.template.spec.restart_policy = "Never"
    made.status.succeeded = succeeded
    made.status.start_time.seconds = START - 100
    if condition:
        added = made.status.conditions.add(type=condition, status="True", reason="Because")
        added.last_transition_time.seconds = START - 60
    if condition == "Complete":
        made.status.completion_time.seconds = START - 70
    return made


def cron_job(name: str = "nightly") -> batch_pb2.CronJob:
    made = batch_pb2.CronJob()
    made.metadata.name, made.metadata.namespace = name, "default"
    made.spec.schedule, made.spec.time_zone = "0 3 * * *", "Europe/Berlin"
    made.spec.job_template.metadata.labels["app"] = "nightly"
    template = made.spec.job_template.spec.template
    template.spec.containers.add(name="main", image="busybox")
    template.spec.restart_policy = "OnFailure"
    made.status.last_schedule_time.seconds = START - 60
    made.status.active.add(name="nightly-1", uid="u")
    return made


def budget() -> policy_pb2.PodDisruptionBudget:
    made = policy_pb2.PodDisruptionBudget()
    made.metadata.name, made.metadata.namespace = "web", "default"
    made.spec.selector.match_labels["app"] = "web"
    made.spec.max_unavailable.CopyFrom(int_or_string.of("25%"))
    made.status.disruptions_allowed, made.status.current_healthy = 1, 4
    return made


def autoscaler() -> autoscaling_pb2.HorizontalPodAutoscaler:
    made = autoscaling_pb2.HorizontalPodAutoscaler()
    made.metadata.name, made.metadata.namespace = "web", "default"
    made.spec.scale_target_ref.kind, made.spec.scale_target_ref.name = "Deployment", "web"
    made.spec.min_replicas, made.spec.max_replicas = 1, 10
    made.status.current_replicas = 3
    for name, kind in (("cpu", "Utilization"), ("memory", "AverageValue")):
        metric = made.spec.metrics.add(type="Resource")
        metric.resource.name, metric.resource.target.type = name, kind
    made.spec.metrics[0].resource.target.average_utilization = 50
    made.spec.metrics[1].resource.target.average_value = "100Mi"
    status = made.status.current_metrics.add(type="Resource").resource
    status.name, status.current.average_utilization, status.current.average_value = "cpu", 12, "24m"
    return made


@pytest.mark.parametrize(
    ("condition", "succeeded", "row"),
    [
        ("", 2, "work   Running   2/5           100s       3m12s"),
        ("Complete", 5, "work   Complete   5/5           30s        3m12s"),
        ("Failed", 1, "work   Failed   1/5           40s        3m12s"),
        ("Suspended", 0, "work   Suspended   0/5           100s       3m12s"),
    ],
)
def test_get_jobs(cluster: FakeCluster, howbectl: Howbectl, condition: str, succeeded: int, row: str) -> None:
    cluster.put(job(succeeded=succeeded, condition=condition))
    header, line = howbectl("get jobs").lines
    assert header.split() == ["NAME", "STATUS", "COMPLETIONS", "DURATION", "AGE"]
    assert line == row


def test_get_a_work_queue(cluster: FakeCluster, howbectl: Howbectl) -> None:
    queue = job()
    queue.spec.ClearField("completions")
    cluster.put(queue)
    assert "0/1 of 5" in howbectl("get jobs").lines[1]


def test_get_cron_jobs_budgets_and_autoscalers(cluster: FakeCluster, howbectl: Howbectl) -> None:
    for each in (cron_job(), budget(), autoscaler()):
        cluster.put(each)
    assert howbectl("get cj").lines == [
        "NAME      SCHEDULE    TIMEZONE        SUSPEND   ACTIVE   LAST SCHEDULE   AGE",
        "nightly   0 3 * * *   Europe/Berlin   False     1        60s             3m12s",
    ]
    assert howbectl("get pdb").lines[1].split() == ["web", "N/A", "25%", "1", "3m12s"]
    assert howbectl("get hpa").lines[1] == (
        "web    Deployment/web   cpu: 12%/50%, memory: <unknown>/100Mi   1         10        3          3m12s"
    )


def test_describe(cluster: FakeCluster, howbectl: Howbectl) -> None:
    for each in (job(succeeded=5, condition="Complete"), cron_job(), budget(), autoscaler()):
        cluster.put(each)
    text = howbectl("describe job work").stdout
    assert "0 Active / 5 Succeeded / 0 Failed" in text
    assert "Duration:" in text
    text = howbectl("describe cronjob nightly").stdout
    assert "Schedule:" in text
    assert "nightly-1" in text
    text = howbectl("describe pdb web").stdout
    assert "Max Unavailable:" in text
    assert "Allowed Disruptions:" in text
    text = howbectl("describe hpa web").stdout
    assert "cpu: 12%/50%" in text
    assert "3 current / 0 desired" in text


def test_create_a_job(cluster: FakeCluster, howbectl: Howbectl) -> None:
    assert howbectl("create job pi --image=perl -- perl -e 1").lines == ["job.batch/pi created"]
    stored = cluster.stored(batch_pb2.Job, "pi")
    container = stored.spec.template.spec.containers[0]
    assert (container.name, container.image, list(container.command)) == ("pi", "perl", ["perl", "-e", "1"])
    assert stored.spec.template.spec.restart_policy == "Never"


def test_create_a_job_of_a_cron_job(cluster: FakeCluster, howbectl: Howbectl) -> None:
    cluster.put(cron_job())
    assert howbectl("create job now --from=cronjob/nightly").lines == ["job.batch/now created"]
    stored = cluster.stored(batch_pb2.Job, "now")
    assert stored.metadata.owner_references[0].name == "nightly"
    assert stored.metadata.annotations["cronjob.kubernetes.io/instantiate"] == "manual"
    assert stored.metadata.labels["app"] == "nightly"
    assert stored.spec.template.spec.containers[0].image == "busybox"
    assert howbectl("create job x --from=cronjob/none").exit_code == 1
    assert howbectl("create job x --from=pod/web").exit_code == 2
    assert howbectl("create job x").exit_code == 2


def test_create_a_cron_job_and_a_budget(cluster: FakeCluster, howbectl: Howbectl) -> None:
    assert howbectl("create cronjob tick --image=busybox --schedule=@hourly -- date").exit_code == 0
    stored = cluster.stored(batch_pb2.CronJob, "tick")
    assert stored.spec.schedule == "@hourly"
    assert stored.spec.job_template.spec.template.spec.restart_policy == "OnFailure"
    assert howbectl("create pdb web --selector=app=web --min-available=50%").exit_code == 0
    found = cluster.stored(policy_pb2.PodDisruptionBudget, "web")
    assert found.spec.min_available.string_value == "50%"
    assert found.spec.selector.match_labels["app"] == "web"
    assert howbectl("create pdb two --selector=app=web").exit_code == 2


def test_create_a_priority_class(cluster: FakeCluster, howbectl: Howbectl) -> None:
    assert howbectl("create pc low --value=-5 --global-default --preemption-policy=Never").exit_code == 0
    found = cluster.stored(PriorityClass, "low", "")
    assert (found.value, found.global_default, found.preemption_policy) == (-5, True, "Never")
    assert howbectl("create priorityclass huge --value=2147483648").exit_code == 2


def test_autoscale(cluster: FakeCluster, howbectl: Howbectl) -> None:
    cluster.put(deployment("web"))
    result = howbectl("autoscale deploy web --min=2 --max=5 --cpu=80% --memory=200Mi")
    assert result.lines == ["horizontalpodautoscaler.autoscaling/web created"]
    spec = cluster.stored(autoscaling_pb2.HorizontalPodAutoscaler, "web").spec
    assert (spec.min_replicas, spec.max_replicas) == (2, 5)
    reference = spec.scale_target_ref
    assert (reference.api_version, reference.kind, reference.name) == ("apps/v1", "Deployment", "web")
    assert [metric.resource.name for metric in spec.metrics] == ["cpu", "memory"]
    assert spec.metrics[0].resource.target.average_utilization == 80
    assert spec.metrics[1].resource.target.average_value == "200Mi"
    assert howbectl("autoscale deploy none --max=5").exit_code == 1
    assert howbectl("autoscale pod web --max=5").exit_code == 2
