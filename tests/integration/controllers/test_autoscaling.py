"""An autoscaler over a real apiserver, which asks a howbelet what its pods use."""

from __future__ import annotations

import contextlib
from collections.abc import AsyncIterator
from typing import Any

import grpc
import grpc.aio
import pytest

from h9s import pki
from h9s._pb import api_pb2, api_pb2_grpc, apps_pb2, autoscaling_pb2, core_pb2
from h9s.api import conditions
from h9s.controllers.manager import Settings
from h9s.errors import ForbiddenError
from tests.integration.apiserver.serving import CA
from tests.integration.controllers.control_plane import DEPLOYMENT, ControlPlane, control_plane

AUTOSCALER = """
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata: {name: web, namespace: default}
spec:
  scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: web}
  minReplicas: 1
  maxReplicas: 6
  metrics:
  - type: Resource
    resource: {name: memory, target: {type: AverageValue, averageValue: "100"}}
  behavior:
    scaleDown: {stabilizationWindowSeconds: 0}
"""
MANAGER = Settings(autoscaler_interval=0.2)


class Meter(api_pb2_grpc.MetricsServicer):
    """All pods that run share the same work."""

    def __init__(self, plane: ControlPlane) -> None:
        self.load = 0
        self._plane = plane

    async def Usage(self, request: api_pb2.UsageRequest, context: Any) -> api_pb2.UsageResponse:
        response = api_pb2.UsageResponse()
        response.nodes.add(name="n1", cpu_millis=1, memory_bytes=1)
        running = self._plane.running()
        for pod in running:
            used = response.pods.add(
                namespace=pod.metadata.namespace, name=pod.metadata.name, uid=pod.metadata.uid
            )
            used.containers.add(name="main", memory_bytes=self.load // len(running))
        return response

    async def UsageHistory(self, request: Any, context: Any) -> Any:
        raise AssertionError("autoscalers need no history")


@contextlib.asynccontextmanager
async def measured() -> AsyncIterator[tuple[ControlPlane, Meter]]:
    """A cluster whose one node measures, and two managers that both act."""
    credential = pki.issue(
        CA, common_name="n1", organization=pki.ROLE_NODE, dns_names=[pki.HOWBELET_NAME], server=True
    )
    async with control_plane(nodes=1, managers=2, settings=MANAGER) as plane:
        meter, server = Meter(plane), grpc.aio.server()
        api_pb2_grpc.add_MetricsServicer_to_server(meter, server)
        credentials = grpc.ssl_server_credentials(
            [(credential.key, credential.certificate)],
            root_certificates=CA.certificate,
            require_client_auth=True,
        )
        port = server.add_secure_port("127.0.0.1:0", credentials)
        await server.start()
        try:
            node = await plane.client.get(core_pb2.Node, "n1")
            node.status.addresses.add(type="InternalIP", address="127.0.0.1")
            node.status.daemon_endpoints.kubelet_endpoint.port = port
            await plane.client.update_status(node)
            yield plane, meter
        finally:
            await server.stop(None)


async def test_replicas_follow_what_the_pods_use_up_and_down():
    async with measured() as (plane, meter):
        meter.load = 100
        await plane.apply(DEPLOYMENT % 1)
        await plane.apply(AUTOSCALER)
        await plane.until(lambda: len(plane.running()) == 1)
        meter.load = 400
        await plane.until(lambda: len(plane.running()) == 4)
        meter.load = 150
        await plane.until(lambda: len(plane.running()) == 2)
        status = plane.get(autoscaling_pb2.HorizontalPodAutoscaler, "web").status
        assert conditions.is_true(status.conditions, "ScalingActive")
        assert plane.get(apps_pb2.Deployment, "web").spec.replicas == 2


async def test_what_a_node_measures_is_told_and_a_silent_node_is_named():
    async with measured() as (plane, meter):
        meter.load = 70
        await plane.apply(DEPLOYMENT % 1)
        await plane.until(lambda: len(plane.running()) == 1)
        usage = await plane.client.usage("default")
        assert [pod.containers[0].memory_bytes for pod in usage.pods] == [70]
        assert [node.name for node in usage.nodes] == ["n1"]
        lonely = core_pb2.Node()
        lonely.metadata.name = "n2"
        await plane.client.create(lonely)
        assert dict((await plane.client.usage()).missing) == {"n2": "the node is not ready"}
        async with plane.server.client("n1", pki.ROLE_NODE) as node:
            with pytest.raises(ForbiddenError):
                await node.usage()
