"""A pod that a Service selects leaves the traffic before it is told to stop: howbelet, controllers and
apiserver together, with a proxy that says how far it is."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator

from h9s import pki
from h9s._pb import core_pb2, meta_pb2, services_pb2
from h9s.api.manifests import codec
from h9s.client import BatchingClient
from h9s.controllers.manager import ControllerManager, Settings
from h9s.kubelet.containers.service_lister import ServicesFile
from tests.integration.kubelet.drivers import IMAGE
from tests.integration.kubelet.live import Live, living, pod_on_n1
from tests.waiting import until

SERVICE = """
apiVersion: v1
kind: Service
metadata: {name: web, namespace: default}
spec:
  selector: {app: web}
  ports: [{port: 80}]
"""


@contextlib.asynccontextmanager
async def controllers(live: Live) -> AsyncIterator[None]:
    client = live.cluster.client("manager", pki.ROLE_COMPONENT, cls=BatchingClient)
    async with client:
        manager = ControllerManager(client, Settings())
        tasks = [asyncio.create_task(manager.watch()), asyncio.create_task(manager.lead())]
        try:
            yield
        finally:
            for task in tasks:
                task.cancel()
            await asyncio.gather(*tasks, return_exceptions=True)


async def endpoint(live: Live) -> tuple[int, services_pb2.EndpointConditions] | None:
    """The revision of the only slice, and the conditions of its only endpoint."""
    for each in (await live.client.list(services_pb2.EndpointSlice, "default")).items:
        for found in each.endpoints:
            if found.target_ref.name == "web":
                return int(each.metadata.resource_version), found.conditions
    return None


async def test_a_pod_runs_until_the_last_proxy_has_let_it_go(tmp_path):
    async with living("process", tmp_path) as live, controllers(live):
        (service,) = codec.load_manifests(SERVICE)
        stored = await live.client.create(service)
        assert isinstance(stored, services_pb2.Service)
        command = core_pb2.Container(name="main", image=IMAGE, command=["sleep", "1000"])
        pod = pod_on_n1("web", command)
        pod.metadata.labels["app"] = "web"
        pod.spec.termination_grace_period_seconds = 30
        await live.run(pod)

        async def is_ready() -> int:
            found = await endpoint(live)
            return found[0] if found is not None and found[1].ready else 0

        async def counts() -> bool:
            return bool(live.cluster.server.proxies.active_proxies())

        revision = await until(is_ready)
        assert isinstance(revision, int)
        reporter = live.client.proxies.reporter("proxy of a machine")
        reporter.applied(revision)
        reporting = asyncio.create_task(reporter.run())
        try:
            await until(counts)
            await live.client.delete(core_pb2.Pod, "web")

            async def is_leaving() -> int:
                found = await endpoint(live)
                return found[0] if found is not None and found[1].terminating else 0

            withdrawn = await until(is_leaving)
            assert isinstance(withdrawn, int)
            # It still serves those who come over the old way.
            assert await live.exec("web", "true") == (b"", b"", 0)
            reporter.applied(withdrawn)
            await live.gone("web")
            assert not reporting.done()
        finally:
            reporting.cancel()
            await asyncio.gather(reporting, return_exceptions=True)


async def test_variables_of_services_are_there(tmp_path):
    async with living("process", tmp_path) as live:
        made = services_pb2.Service(
            metadata=meta_pb2.ObjectMeta(name="redis-leader", namespace="default"),
            spec=services_pb2.ServiceSpec(selector={"app": "redis"}),
        )
        made.spec.ports.add(port=6379)
        stored = await live.client.create(made)

        async def is_known():
            saved = ServicesFile(live.folder / "data" / "services").load() or ()
            return any(each.metadata.name == "redis-leader" for each in saved)

        # As in Kubernetes, Services and pods reach a node in no particular order.
        await until(is_known)
        await live.run(
            pod_on_n1("web", core_pb2.Container(name="main", image=IMAGE, command=["sleep", "1000"]))
        )
        output, _, code = await live.exec("web", "printenv", "REDIS_LEADER_PORT")
        assert (output.decode().strip(), code) == (f"tcp://{stored.spec.cluster_ip}:6379", 0)
