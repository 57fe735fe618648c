"""Controllers whose pods are refused, over a real apiserver."""

from __future__ import annotations

import asyncio

from h9s._pb import apps_pb2, config_pb2, core_pb2
from h9s.api import conditions
from tests.integration.controllers.control_plane import DEPLOYMENT, control_plane
from tests.waiting import TIMEOUT_SECONDS

QUOTA = """
apiVersion: v1
kind: ResourceQuota
metadata: {name: few, namespace: default}
spec: {hard: {pods: "6"}}
"""


async def test_a_deployment_gets_as_many_pods_as_the_quota_allows_and_the_rest_when_it_is_raised():
    async with control_plane(managers=2) as plane:
        await plane.apply(QUOTA)
        await plane.apply(DEPLOYMENT % 16)
        await plane.until(lambda: plane.available() == 6)
        assert len(plane.all(core_pb2.Pod)) == 6

        def failing() -> bool:
            web = plane.get(apps_pb2.Deployment, "web")
            return conditions.is_true(web.status.conditions, "ReplicaFailure")

        await plane.until(failing)
        reasons: set[str] = set()
        async with asyncio.timeout(TIMEOUT_SECONDS):
            while "FailedCreate" not in reasons:
                reasons = {event.reason for event in (await plane.client.list(core_pb2.Event)).items}
                await asyncio.sleep(0.05)

        # Long enough for the waits between attempts to grow.
        await plane.until_quiet(seconds=1.5)
        await plane.edit(config_pb2.ResourceQuota, "few", lambda quota: quota.spec.hard.update({"pods": "8"}))
        await plane.until(lambda: plane.available() == 8)
        await plane.edit(
            config_pb2.ResourceQuota, "few", lambda quota: quota.spec.hard.update({"pods": "20"})
        )
        await plane.until(lambda: plane.available() == 16 and not failing())


WITHOUT_ACCOUNT = """
apiVersion: apps/v1
kind: %s
metadata: {name: %s, namespace: default}
spec:
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec: {serviceAccountName: ghost, containers: [{name: main, image: "app:v1"}]}
"""
JOB_WITHOUT_ACCOUNT = """
apiVersion: batch/v1
kind: Job
metadata: {name: once, namespace: default}
spec:
  template:
    spec: {serviceAccountName: ghost, restartPolicy: Never, containers: [{name: main, image: "app:v1"}]}
"""


async def test_workloads_without_their_service_account_count_up_one_event_and_go_on_when_it_is_there():
    async with control_plane(nodes=1) as plane:
        await plane.apply(WITHOUT_ACCOUNT % ("Deployment", "web"))
        await plane.apply(WITHOUT_ACCOUNT % ("DaemonSet", "agent"))
        await plane.apply(JOB_WITHOUT_ACCOUNT)
        refusals: list[core_pb2.Event] = []
        async with asyncio.timeout(TIMEOUT_SECONDS):
            while sum(event.count >= 3 for event in refusals) < 3:
                await asyncio.sleep(0.05)
                events = (await plane.client.list(core_pb2.Event)).items
                refusals = [event for event in events if event.reason == "FailedCreate"]
                assert len(refusals) <= 3
        await plane.apply(
            "{apiVersion: v1, kind: ServiceAccount, metadata: {name: ghost, namespace: default}}"
        )
        await plane.until(lambda: len(plane.running()) == 3)
