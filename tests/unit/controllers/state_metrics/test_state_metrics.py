"""The states of objects, with the names and labels of kube-state-metrics."""

from __future__ import annotations

import asyncio
from types import SimpleNamespace
from typing import Any

import pytest

from h9s._pb import batch_pb2, core_pb2
from h9s.api.defaults import set_defaults
from h9s.api.manifests.codec import load_manifests
from h9s.controllers.cluster import CLASSES
from h9s.controllers.state_metrics.exporter import KINDS, OBJECTS_PER_TURN, StateExporter
from h9s.monitoring.metrics import is_local
from tests.scrapes import Scrape
from tests.unit.api.example_manifests import EXAMPLES

OBJECTS = """
apiVersion: v1
kind: Pod
metadata:
  name: web-1
  namespace: shop
  uid: u1
  labels: {team: private}
  annotations: {note: private}
  ownerReferences: [{apiVersion: apps/v1, kind: ReplicaSet, name: web, uid: u0, controller: true}]
spec:
  nodeName: n1
  containers:
  - name: app
    image: shop:1
    env: [{name: PASSWORD, value: private}]
    resources: {requests: {cpu: 250m}, limits: {memory: 1Ki, nvidia.com/gpu: 1}}
status:
  phase: Running
  message: private
  conditions: [{type: Ready, status: "False"}, {type: PodScheduled, status: "True"}]
  containerStatuses:
  - name: app
    restartCount: 3
    state: {waiting: {reason: CrashLoopBackOff, message: private}}
    lastState: {terminated: {reason: OOMKilled, exitCode: 137}}
---
apiVersion: v1
kind: Pod
metadata: {name: bare, namespace: shop, uid: u2, deletionTimestamp: "1970-01-01T01:00:00Z"}
spec:
  initContainers: [{name: side, image: "shop:1", restartPolicy: Always}]
  containers: [{name: app, image: "shop:1"}]
status:
  phase: Pending
  conditions: [{type: PodScheduled, status: "False", reason: Unschedulable}]
  initContainerStatuses: [{name: side}]
---
apiVersion: v1
kind: Node
metadata: {name: n1}
spec: {unschedulable: true}
status:
  allocatable: {cpu: 1500m, ephemeral-storage: 1k}
  conditions: [{type: Ready, status: Unknown}]
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: web, namespace: shop}
spec: {replicas: 10}
status: {availableReplicas: 7, conditions: [{type: Progressing, status: "False", reason: Stuck}]}
---
apiVersion: batch/v1
kind: Job
metadata: {name: once, namespace: shop}
status: {failed: 2, conditions: [{type: Failed, status: "True", reason: BackoffLimitExceeded}]}
---
apiVersion: batch/v1
kind: CronJob
metadata: {name: hourly, namespace: shop}
spec: {schedule: "0 * * * *"}
status: {lastScheduleTime: "1970-01-01T01:00:00Z"}
---
apiVersion: v1
kind: Service
metadata: {name: web, namespace: shop, uid: u3}
---
apiVersion: v1
kind: ResourceQuota
metadata: {name: small, namespace: shop}
status: {hard: {requests.cpu: "2"}, used: {requests.cpu: 500m}}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata: {name: front, namespace: shop}
spec:
  tls: [{hosts: [a.test, a.test]}]
  rules:
  - http:
      paths:
      - {path: "/\\"\\\\.\\n", backend: {service: {name: web, port: {number: 80}}}}
      - {path: "/\\"\\\\.\\n", backend: {service: {name: web, port: {number: 80}}}}
"""


def exporter_of(objects: list[Any], audience: str = "local") -> StateExporter:
    def of(cls):
        return SimpleNamespace(items=lambda: [obj for obj in objects if isinstance(obj, cls)])

    exporter = StateExporter(SimpleNamespace(of=of), audience=audience)  # type: ignore[arg-type]
    exporter.is_active = True
    return exporter


def loaded(text: str) -> list[Any]:
    objects = load_manifests(text)
    for obj in objects:
        set_defaults(obj)
    return objects


async def text_of(objects: list[Any]) -> bytes:
    return b"".join(await exporter_of(objects).scrape(True))


@pytest.mark.parametrize(
    ("name", "labels", "expected"),
    [
        (
            "kube_pod_info",
            {"uid": "u1", "node": "n1", "host_network": "false", "created_by_name": "web"},
            [1],
        ),
        ("kube_pod_owner", {"pod": "web-1", "owner_kind": "ReplicaSet", "owner_is_controller": "true"}, [1]),
        ("kube_pod_owner", {"pod": "bare", "owner_kind": "", "owner_name": ""}, [1]),
        ("kube_pod_status_phase", {"phase": "Running"}, [1, 0]),
        ("kube_pod_status_ready", {"condition": "false"}, [1]),
        ("kube_pod_status_unschedulable", {"pod": "bare"}, [1]),
        ("kube_pod_start_time", {}, []),
        ("kube_pod_status_reason", {"reason": "NodeLost"}, [0]),
        ("kube_pod_init_container_info", {"restart_policy": "Always"}, [1]),
        ("kube_deployment_status_condition", {"reason": "Stuck"}, [0, 1, 0]),
        ("kube_pod_container_status_restarts_total", {"container": "app"}, [3]),
        ("kube_pod_container_status_waiting_reason", {"reason": "CrashLoopBackOff"}, [1]),
        ("kube_pod_container_status_last_terminated_reason", {"reason": "OOMKilled"}, [1]),
        ("kube_pod_container_resource_requests", {"resource": "cpu", "unit": "core", "node": "n1"}, [0.25]),
        ("kube_pod_container_resource_limits", {"resource": "memory", "unit": "byte"}, [1024]),
        ("kube_pod_container_resource_limits", {"resource": "nvidia_com_gpu", "unit": "integer"}, [1]),
        ("kube_node_status_condition", {"node": "n1", "condition": "Ready"}, [0, 0, 1]),
        ("kube_node_status_allocatable", {"resource": "ephemeral_storage", "unit": "byte"}, [1000]),
        ("kube_node_spec_unschedulable", {}, [1]),
        ("kube_deployment_spec_replicas", {"namespace": "shop", "deployment": "web"}, [10]),
        ("kube_deployment_status_replicas_available", {}, [7]),
        ("kube_deployment_spec_strategy_rollingupdate_max_unavailable", {}, [2]),
        ("kube_deployment_spec_strategy_rollingupdate_max_surge", {}, [3]),
        ("kube_job_failed", {"job_name": "once", "condition": "true"}, [1]),
        ("kube_job_status_failed", {"reason": "BackoffLimitExceeded"}, [2]),
        ("kube_cronjob_next_schedule_time", {"cronjob": "hourly"}, [7200]),
        ("kube_service_labels", {"service": "web", "uid": "u3"}, [1]),
        ("kube_resourcequota", {"resource": "requests.cpu"}, [2, 0.5]),
        ("kube_ingress_path", {"path": '/"\\.\n', "service_name": "web", "service_port": "80"}, [1]),
    ],
)
async def test_a_state_has_its_name_labels_and_value(name, labels, expected):
    assert Scrape(await text_of(loaded(OBJECTS))).values(name, **labels) == expected


async def test_labels_annotations_messages_and_variables_stay_out():
    assert b"private" not in await text_of(loaded(OBJECTS))


@pytest.mark.parametrize("cls", KINDS, ids=lambda cls: cls.__name__)
async def test_each_kind_is_in_the_cache_and_gives_valid_text(cls):
    assert cls in CLASSES
    examples = [obj for text in EXAMPLES.values() for obj in loaded(text) if isinstance(obj, cls)]
    assert Scrape(await text_of(examples[:1] or [cls()])).samples


async def test_an_object_that_cannot_be_read_fails_no_scrape(caplog):
    objects = loaded(OBJECTS)
    next(obj for obj in objects if isinstance(obj, batch_pb2.CronJob)).spec.time_zone = "Far/Away"
    assert "kube_ingress_info" in Scrape(await text_of(objects)).names
    assert "CronJob shop/hourly" in caplog.text


@pytest.mark.parametrize(
    ("audience", "local", "is_given"),
    [("local", True, True), ("local", False, False), ("all", False, True), ("none", True, False)],
)
async def test_only_the_audience_gets_states(audience, local, is_given):
    text = b"".join(await exporter_of(loaded(OBJECTS), audience).scrape(local))
    assert bool(Scrape(text).samples) == is_given


def test_a_pod_or_another_machine_is_not_local():
    assert is_local("10.0.0.1", "10.0.0.1")
    assert is_local("::ffff:127.0.0.1", "::ffff:127.0.0.2")
    assert not is_local("10.244.0.5", "10.0.0.1")
    assert not is_local("::ffff:10.0.0.2", "::ffff:10.0.0.1")


async def test_other_tasks_run_during_a_scrape_and_one_that_has_lost_the_lease_gives_nothing():
    exporter = exporter_of([core_pb2.Pod()] * (10 * OBJECTS_PER_TURN))
    scrape = asyncio.create_task(exporter.scrape(True))
    for _ in range(10):
        await asyncio.sleep(0)
    assert not scrape.done()
    exporter.is_active = False
    assert await scrape == []
