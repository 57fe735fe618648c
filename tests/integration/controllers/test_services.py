"""What Services lead to, over a real apiserver, with several controller managers at once."""

from __future__ import annotations

from h9s._pb import apps_pb2, core_pb2, services_pb2
from h9s.api.network.services import SERVICE_NAME_LABEL
from tests.integration.controllers.control_plane import DEPLOYMENT, ControlPlane, control_plane

SERVICE = """
apiVersion: v1
kind: Service
metadata: {name: web, namespace: default}
spec:
  selector: {app: web}
  ports: [{port: 80, targetPort: 8080}]
"""

BY_HAND = """
apiVersion: v1
kind: Service
metadata: {name: db, namespace: default}
spec:
  ports: [{port: 5432}]
---
apiVersion: v1
kind: Endpoints
metadata: {name: db, namespace: default}
subsets:
- addresses: [{ip: 192.0.2.7}]
  ports: [{port: 5432}]
"""


def endpoints(plane: ControlPlane, service: str = "web") -> list[services_pb2.Endpoint]:
    return [
        endpoint
        for each in plane.all(services_pb2.EndpointSlice)
        if each.metadata.labels.get(SERVICE_NAME_LABEL) == service
        for endpoint in each.endpoints
    ]


def ready(plane: ControlPlane) -> set[str]:
    """The names of the pods that traffic is led to."""
    return {each.target_ref.name for each in endpoints(plane) if each.conditions.ready}


def told(plane: ControlPlane) -> set[str]:
    """The addresses that the Endpoints name."""
    found = plane.cache.of(services_pb2.Endpoints).get("default", "web")
    return set() if found is None else {a.ip for subset in found.subsets for a in subset.addresses}


async def test_slices_and_endpoints_follow_the_pods():
    async with control_plane(managers=2) as plane:
        await plane.apply(SERVICE)
        await plane.apply(DEPLOYMENT % 5)
        await plane.until(lambda: len(plane.running()) == 5)
        await plane.until(lambda: ready(plane) == {pod.metadata.name for pod in plane.running()})
        await plane.until(lambda: told(plane) == {pod.status.pod_ip for pod in plane.running()})
        (only,) = (
            each for each in plane.all(services_pb2.EndpointSlice) if each.endpoints[0].target_ref.name
        )
        assert [port.port for port in only.ports] == [8080]

        def scale(web: apps_pb2.Deployment) -> None:
            web.spec.replicas = 2

        await plane.edit(apps_pb2.Deployment, "web", scale)
        await plane.until(lambda: len(endpoints(plane)) == 2)
        await plane.client.delete(services_pb2.Service, "web")
        await plane.until(lambda: not endpoints(plane) and not told(plane))


async def test_nobody_is_led_to_a_node_that_is_silent():
    async with control_plane(nodes=2, node_grace_period_ms=1000) as plane:
        await plane.apply(SERVICE)
        await plane.apply(DEPLOYMENT % 6)
        await plane.until(lambda: len(ready(plane)) == 6)
        lost = {pod.metadata.name for pod in plane.running() if pod.spec.node_name == "n1"}
        assert lost
        await plane.silence("n1")
        await plane.until(lambda: not ready(plane) & lost)


async def test_endpoints_of_users_and_namespaces_that_go():
    async with control_plane(nodes=1) as plane:
        await plane.apply("{apiVersion: v1, kind: Namespace, metadata: {name: shop}}")
        await plane.apply(BY_HAND)
        await plane.until(
            lambda: [list(each.addresses) for each in endpoints(plane, "db")] == [["192.0.2.7"]]
        )
        await plane.client.delete(services_pb2.Endpoints, "db")
        await plane.until(lambda: not endpoints(plane, "db"))
        await plane.apply(SERVICE.replace("namespace: default", "namespace: shop"))
        await plane.apply(DEPLOYMENT.replace("namespace: default", "namespace: shop") % 2)
        await plane.until(lambda: len(ready(plane)) == 2)
        await plane.client.delete(core_pb2.Namespace, "shop")
        await plane.until(lambda: plane.cache.of(core_pb2.Namespace).get("", "shop") is None)
        assert not endpoints(plane)
