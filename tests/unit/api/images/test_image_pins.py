"""Which pods share a pin, and the warning about a claim whose image follows its tag."""

import pytest

from h9s._pb.core_pb2 import Pod
from h9s.api.advice import advice_for
from h9s.api.defaults import set_defaults
from h9s.api.images import image_pins
from tests.sim.planning import workload

NOW = 1_800_000_000
CLAIM = "volumes: [{name: v, persistentVolumeClaim: {claimName: data}}]"
TEMPLATES = "volumeClaimTemplates: [{metadata: {name: v}}]"


def pod_of(kind, owner, *, image="app:1", claim=True, **labels) -> Pod:
    pod: Pod = workload("p", kind="Pod", image=image, pod=CLAIM * claim)
    pod.metadata.creation_timestamp.seconds = NOW
    pod.metadata.labels.update({key.replace("_", "-"): value for key, value in labels.items()})
    pod.metadata.owner_references.add(kind=kind, name=owner, controller=True)
    return pod


@pytest.mark.parametrize(
    ("pod", "expected"),
    [
        (pod_of("ReplicaSet", "web-x1", pod_template_hash="x1", claim=False), ("Deployment", "web")),
        (pod_of("ReplicaSet", "web-x1"), ("ReplicaSet", "web-x1")),
        (pod_of("Job", f"dump-{NOW // 60}"), ("CronJob", "dump")),
        (pod_of("Job", "migrate-20270115"), ("Job", "migrate-20270115")),
        (pod_of("Job", "migrate", claim=False), None),
        (pod_of("Cluster", "postgres"), ("Cluster", "postgres")),
    ],
)
def test_a_pod_tells_its_workload(pod, expected):
    found = image_pins.workload_of(pod)
    assert (found and found[1:]) == expected


def test_the_jobs_of_a_cron_job_share_a_pin_until_its_template_changes():
    first, second = (pod_of("Job", f"dump-{NOW // 60 + each}") for each in (0, 1))
    second.spec.ephemeral_containers.add(name="debug", image="busybox")
    assert image_pins.pin_key(first) == image_pins.pin_key(second)
    assert image_pins.pin_key(first) != image_pins.pin_key(pod_of("Job", f"dump-{NOW // 60}", image="app:2"))


@pytest.mark.parametrize(
    ("options", "count"),
    [
        ({"image": "postgres", "pod": CLAIM}, 1),
        ({"image": "postgres", "pod": CLAIM, "kind": "Pod"}, 1),
        ({"image": "postgres:latest", "kind": "StatefulSet", "spec": TEMPLATES}, 1),
        ({"image": "postgres:latest", "kind": "StatefulSet", "spec": TEMPLATES, "pod": CLAIM}, 1),
        ({"image": "postgres:17", "pod": CLAIM}, 0),
        ({"image": "postgres:latest@sha256:" + "0" * 64, "pod": CLAIM}, 0),
        ({"image": "postgres"}, 0),
    ],
)
def test_always_with_a_claim_gets_a_warning(options, count):
    set_defaults(made := workload("db", **options))
    assert ["containers[0].imagePullPolicy: with Always" in each for each in advice_for(made, None)] == [
        True
    ] * count
