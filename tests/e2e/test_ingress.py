"""Requests from outside, through howbe-ingress, while pods come and go behind it."""

from __future__ import annotations

import re
from pathlib import Path

import pytest

from h9s.ingress.haproxy import running_haproxies
from h9s.local_cluster.temporary import temporary_cluster
from tests.e2e.support import Howbectl, client_of, pods_of, until
from tests.integration.ingress.upstreams import constant_load, get

pytestmark = pytest.mark.haproxy

HOST = "hello.example"
WEB = """
apiVersion: apps/v1
kind: Deployment
metadata: { name: web }
spec:
  replicas: 3
  selector: { matchLabels: { app: web } }
  template:
    metadata: { labels: { app: web } }
    spec:
      terminationGracePeriodSeconds: 5
      containers:
      - name: web
        image: h9s-hello:1
        imagePullPolicy: IfNotPresent
        ports: [{ name: http, containerPort: 8080 }]
        readinessProbe: { httpGet: { port: http }, periodSeconds: 1 }
        env:
        - { name: POD_NAME, valueFrom: { fieldRef: { fieldPath: metadata.name } } }
        - { name: POD_IP, valueFrom: { fieldRef: { fieldPath: status.podIP } } }
---
apiVersion: v1
kind: Service
metadata: { name: web }
spec:
  selector: { app: web }
  ports: [{ name: http, port: 80, targetPort: http }]
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata: { name: web }
spec:
  rules:
  - host: hello.example
    http:
      paths:
      - { path: /, pathType: Prefix, backend: { service: { name: web, port: { name: http } } } }
"""


async def test_a_rolling_update_and_scaling_fail_no_request(tmp_path: Path):
    async with temporary_cluster(tmp_path / "state", workers=1, ingress=True) as running:
        cluster, howbectl = running.cluster, Howbectl(running.cluster)
        port, _ = cluster.layout.ingress_ports
        assert (await get(port, HOST))[0] == 404
        await howbectl.ok("apply", "-f", "-", stdin=WEB)
        await howbectl.rolled_out("deployment/web")

        async def missing() -> str:
            status, body = await get(port, HOST)
            return "" if status == 200 else f"{status} {body}"

        await until(missing, "an answer through the ingress")
        async with constant_load(port, HOST) as (failures, answers), client_of(cluster) as client:
            before = {pod.metadata.name for pod in await pods_of(client, "app=web")}
            await howbectl.ok("rollout", "restart", "deployment/web")
            await howbectl.rolled_out("deployment/web")
            await howbectl.ok("create", "ingress", "more", "--rule=more.example/*=web:80")
            await howbectl.ok("scale", "deployment/web", "--replicas=1")
            await howbectl.rolled_out("deployment/web")

            async def others() -> str:
                left = await pods_of(client, "app=web")
                names = {f"Hello from {pod.metadata.name}\n" for pod in left}
                recent = set(answers[-50:])
                return "" if len(left) == 1 and recent == names else f"answers of {names}, not of {recent}"

            async def too_few() -> str:
                return "" if len(answers) > 500 else f"more than {len(answers)} answers"

            await until(others, "answers of the one pod that is left")
            await until(too_few, "500 answers")
            assert not {pod.metadata.name for pod in await pods_of(client, "app=web")} & before
        assert failures == []
        await howbectl.ok("delete", "ingress", "web")

        async def left() -> str:
            status, body = await get(port, HOST)
            return "" if status == 404 else f"{status} {body}"

        await until(left, "nobody to be there any more")
        assert "web:80" in await howbectl.ok("describe", "ingress", "more")


async def test_replacing_the_only_pod_fails_no_request(tmp_path: Path):
    async with temporary_cluster(tmp_path / "state", workers=1, ingress=True) as running:
        howbectl = Howbectl(running.cluster)
        port, _ = running.cluster.layout.ingress_ports
        alone = WEB.replace("replicas: 3", "replicas: 1\n  strategy: { type: Recreate }")
        await howbectl.ok("apply", "-f", "-", stdin=alone)

        async def other_status_than(expected: int) -> str:
            status, body = await get(port, HOST)
            return "" if status == expected else f"{status} {body}"

        await until(lambda: other_status_than(200), "an answer through the ingress")
        async with constant_load(port, HOST, clients=2) as (failures, answers):
            await answers.renew()
            for command in ("rollout restart deployment/web", "delete pod -l app=web"):
                await howbectl.ok(*command.split())
                await howbectl.rolled_out("deployment/web")
                await answers.renew()
        assert failures == []
        assert len(set(answers)) == 3
        await howbectl.ok("scale", "deployment/web", "--replicas=0")
        await until(lambda: other_status_than(503), "an error from the stopped service")
        assert "-waiting-" not in await howbectl.ok("get", "endpointslices")


async def test_a_killed_ingress_is_started_again_and_leads_to_the_pods_that_there_are(tmp_path: Path):
    async with temporary_cluster(tmp_path / "state", workers=1, ingress=True) as running:
        cluster, howbectl = running.cluster, Howbectl(running.cluster)
        port, _ = cluster.layout.ingress_ports
        data_dir = cluster.layout.data_dir("ingress")
        await howbectl.ok("apply", "-f", "-", stdin=WEB)
        await howbectl.rolled_out("deployment/web")
        # Other pods than HAProxy's last configuration was made with.
        await howbectl.ok("rollout", "restart", "deployment/web")
        await howbectl.rolled_out("deployment/web")

        async def missing() -> str:
            status, body = await get(port, HOST)
            return "" if status == 200 else f"{status} {body}"

        await until(missing, "an answer through the ingress")
        async with client_of(cluster) as client:
            pods = await pods_of(client, "app=web")
        wanted = {pod.status.pod_ip for pod in pods if not pod.metadata.HasField("deletion_timestamp")}

        async def unsaved() -> str:
            text = (data_dir / "haproxy/current/haproxy.cfg").read_text()
            saved = set(re.findall(r"^ +server \S+ (\S+):8080\b", text, re.MULTILINE))
            return "" if saved == wanted else f"{saved}, not {wanted}"

        await until(unsaved, "the new pods in the configuration on disk")
        before = running_haproxies(data_dir)
        cluster.kill("ingress", "r1", "r2", "r3")
        async with constant_load(port, HOST) as (failures, answers):
            await answers.renew()
            cluster.start("ingress")

            async def same() -> str:
                now = running_haproxies(data_dir)
                return "" if len(now) == 1 and now != before else "the old HAProxy takes requests"

            await until(same, "another HAProxy")
            await answers.renew()
            assert failures == []
        assert set(cluster.start_all()) == {"r1", "r2", "r3"}
