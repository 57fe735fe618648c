"""Pods find services by name, with a real howbelet, a real apiserver and the cluster's DNS between them."""

from __future__ import annotations

import asyncio
import os
import random
from contextlib import asynccontextmanager
from pathlib import Path

import pytest

from cluster.slowness import scaled
from h9s._pb import core_pb2, network_pb2, services_pb2
from h9s.api.manifests import codec
from h9s.apiserver.settings import new_network
from h9s.client import Informer
from h9s.clock import SystemClock
from h9s.proxy.dns.cluster_dns import ClusterDns
from tests.integration.kubelet.drivers import IMAGE
from tests.integration.kubelet.live import living, pod_on_n1
from tests.waiting import until

pytestmark = pytest.mark.skipif(os.geteuid() != 0, reason="only root answers at port 53")

NETWORK = new_network(
    network_pb2.ClusterNetworkSpec(
        service_cidr="127.78.0.0/16", dns_address="127.78.0.10", upstream_dns=["127.0.0.1:1"]
    ),
    source=Path("test"),
)
#: The DNS starts only once the node is Ready, which takes its time on a busy machine.
PATIENT = ("--dns-patience", str(scaled(90)))
SERVICE = """
apiVersion: v1
kind: Service
metadata: { name: web, namespace: default }
spec: { clusterIP: 127.78.0.70, ports: [{ port: 80 }] }
"""


def sleeper(**spec):
    container = core_pb2.Container(name="main", image=IMAGE, command=["sleep", "1000"])
    container.image_pull_policy = "IfNotPresent"
    return pod_on_n1("asking", container, **spec)


@asynccontextmanager
async def answering(live):
    """The cluster's DNS, as a proxy runs it."""
    names = ClusterDns(clock=SystemClock(), rng=random.Random(1))
    services = Informer(live.client, services_pb2.Service)
    slices = Informer(live.client, services_pb2.EndpointSlice)
    network = Informer(live.client, network_pb2.ClusterNetwork)
    services.add_handler(names.service_changed)
    slices.add_handler(names.slice_changed)
    network.add_handler(names.network_changed)
    tasks = [asyncio.create_task(each.run()) for each in (services, slices, network, names)]
    try:
        await asyncio.gather(services.synced.wait(), slices.synced.wait())
        names.mark_ready()

        async def listens():
            return names.address is not None

        await until(listens)
        yield names
    finally:
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)


async def resolver(live):
    out, _, _ = await live.exec("asking", "cat", "/etc/resolv.conf")
    return out.decode()


async def test_a_pod_finds_a_service_by_its_name_once_there_is_one(tmp_path):
    async with living("process", tmp_path, network=NETWORK, options=PATIENT) as live, answering(live):
        await live.run(sleeper())
        text = await resolver(live)
        assert text.startswith("nameserver 127.78.0.10\nsearch default.svc.cluster.local svc.cluster.local ")
        assert text.endswith("options ndots:5\n")

        (service,) = codec.load_manifests(SERVICE)
        await live.client.create(service)

        async def look_up():
            out, _, code = await live.exec("asking", "getent", "hosts", "web")
            return code == 0 and out.decode().split()

        assert await until(look_up) == ["127.78.0.70", "web.default.svc.cluster.local"]


@pytest.mark.docker
async def test_on_docker_the_pods_resolver_is_the_clusters(tmp_path):
    async with living("docker", tmp_path, network=NETWORK, options=PATIENT) as live, answering(live):
        await live.run(sleeper())
        text = await resolver(live)
        assert text.startswith("nameserver 127.78.0.10\nsearch default.svc.cluster.local svc.cluster.local ")


async def test_without_a_dns_on_its_node_a_pod_asks_whom_the_machine_asks(tmp_path):
    async with living("process", tmp_path, network=NETWORK) as live:
        await live.run(sleeper())
        assert await resolver(live) == Path("/etc/resolv.conf").read_text()
