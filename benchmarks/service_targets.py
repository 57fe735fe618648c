"""The pods and services that the services benchmark sends requests to, and how to run commands in a pod's
network."""

from __future__ import annotations

import asyncio
import json
from collections.abc import AsyncIterator, Sequence
from contextlib import ExitStack, asynccontextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import docker
from docker.types import EndpointSpec

from benchmarks.wrk import run_wrk, wrk_command
from cluster.lab.laboratory import Laboratory
from h9s._pb import core_pb2, services_pb2
from h9s.api.manifests.codec import load_manifests
from h9s.api.workloads.pods import is_ready
from h9s.client import operations
from h9s.client.client import Client
from h9s.concurrency.waiting import wait_until
from h9s.errors import UnavailableError

IMAGE = "nginx:1.16.1"
CLIENT_HOST, SERVER_HOST = "h1", "h2"
TIMEOUT = 60.0
_PUBLISHED_PORT = 18080
_MESH_PORT = 18081


@dataclass(frozen=True)
class ServiceTargets:
    """The pod that sends the requests, and the URLs by name."""

    client: core_pb2.Pod
    urls: dict[str, str]


def manifest(name: str, host: str, kind: str) -> dict[str, Any]:
    """Return a pod on a host, or with kind Service the service in front of it."""
    labels = {"app": name}
    if kind == "Service":
        ports = [{"name": "http", "port": 80, "targetPort": 80}]
        spec: dict[str, Any] = {"selector": labels, "ports": ports, "type": "NodePort"}
        return {"apiVersion": "v1", "kind": kind, "metadata": {"name": name}, "spec": spec}
    container = {
        "name": "web",
        "image": IMAGE,
        "imagePullPolicy": "Never",
        "readinessProbe": {"tcpSocket": {"port": 80}, "periodSeconds": 1},
    }
    spec = {"nodeName": host, "terminationGracePeriodSeconds": 1, "containers": [container]}
    metadata = {"name": name, "labels": labels, "namespace": "default"}
    return {"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec}


async def create(client: Client, *documents: dict[str, Any]) -> None:
    """Create objects in the namespace default."""
    for document in documents:
        for one in load_manifests(json.dumps(document)):
            one.metadata.namespace = "default"
            await client.commit([operations.create(one)])


async def _ready_pod(client: Client, name: str) -> core_pb2.Pod:
    pod = core_pb2.Pod()

    async def missing() -> str:
        nonlocal pod
        pod = await client.get(core_pb2.Pod, name, "default")
        return "" if is_ready(pod) else f"pod {name} to be ready"

    await wait_until(missing, what=f"pod {name}", timeout=TIMEOUT)
    return pod


async def create_targets(lab: Laboratory, client: Client) -> ServiceTargets:
    """Create a client, a server on the same host and one on another host; wait until all answer."""
    await create(
        client,
        manifest("client", CLIENT_HOST, "Pod"),
        manifest("near", CLIENT_HOST, "Pod"),
        manifest("near", "", "Service"),
        manifest("server", SERVER_HOST, "Pod"),
        manifest("server", "", "Service"),
    )
    client_pod, near, server = [await _ready_pod(client, name) for name in ("client", "near", "server")]
    services = {name: await client.get(services_pb2.Service, name, "default") for name in ("near", "server")}
    node_port = services["server"].spec.ports[0].node_port
    urls = {
        "same host, pod": f"http://{near.status.pod_ip}/",
        "same host, ClusterIP": f"http://{services['near'].spec.cluster_ip}/",
        "other host, pod": f"http://{server.status.pod_ip}/",
        "other host, ClusterIP": f"http://{services['server'].spec.cluster_ip}/",
        "other host, node port": f"http://{lab.topology.host(SERVER_HOST).address}:{node_port}/",
    }
    targets = ServiceTargets(client_pod, urls)
    for url in urls.values():
        await await_answer(lab, client_pod, url)
    return targets


async def await_answer(lab: Laboratory, pod: core_pb2.Pod, url: str) -> None:
    """Wait until the URL answers requests from a pod. Raises TimeoutExpiredError."""

    async def missing() -> str:
        try:
            await run_wrk(in_pod_network(lab, pod, wrk_command(url, connections=1, seconds=1)))
        except UnavailableError as error:
            return error.message
        return ""

    await wait_until(missing, what=f"{url} to answer", timeout=TIMEOUT)


def in_pod_network(lab: Laboratory, pod: core_pb2.Pod, command: Sequence[str]) -> list[str]:
    """Return the command line that runs a command in the network of a pod."""
    container_id = pod.status.container_statuses[0].container_id.removeprefix("docker://")
    engine = docker.APIClient(lab.engine_address(pod.spec.node_name), version="1.40")
    try:
        pid = int(engine.inspect_container(container_id)["State"]["Pid"])
    finally:
        engine.close()
    return lab.command(pod.spec.node_name, ["nsenter", f"--target={pid}", "--net", "--", *command])


@asynccontextmanager
async def published(lab: Laboratory) -> AsyncIterator[str]:
    """Run the same server with a port that Docker publishes; yield its URL."""
    engine = docker.DockerClient(base_url=lab.engine_address(SERVER_HOST), version="1.40", timeout=60)
    try:
        container = await asyncio.to_thread(
            engine.containers.run, IMAGE, detach=True, ports={"80/tcp": _PUBLISHED_PORT}
        )
        try:
            yield f"http://{lab.topology.host(SERVER_HOST).address}:{_PUBLISHED_PORT}/"
        finally:
            await asyncio.to_thread(container.remove, force=True)
    finally:
        engine.close()


def has_ipvs() -> bool:
    """Return whether the kernel has IPVS, which Swarm's routing mesh needs."""
    return Path("/proc/net/ip_vs").exists()


@asynccontextmanager
async def routing_mesh(lab: Laboratory) -> AsyncIterator[str]:
    """Run the same server in a swarm of both hosts; yield a URL on the client's host, which forwards to
    the server's host."""
    with ExitStack() as stack:
        engines: dict[str, docker.DockerClient] = {}
        for name in (CLIENT_HOST, SERVER_HOST):
            engine = docker.DockerClient(base_url=lab.engine_address(name), version="1.40", timeout=60)
            stack.callback(engine.close)
            engines[name] = engine
        addresses = {name: lab.topology.host(name).address for name in engines}
        manager, worker = engines[CLIENT_HOST], engines[SERVER_HOST]

        def begin() -> None:
            manager.swarm.init(advertise_addr=addresses[CLIENT_HOST])
            stack.callback(manager.swarm.leave, force=True)
            manager.swarm.reload()
            token = manager.swarm.attrs["JoinTokens"]["Worker"]
            worker.swarm.join(
                [f"{addresses[CLIENT_HOST]}:2377"], token, advertise_addr=addresses[SERVER_HOST]
            )
            stack.callback(worker.swarm.leave, force=True)
            manager.services.create(  # type: ignore[no-untyped-call]
                IMAGE,
                constraints=["node.role==worker"],
                endpoint_spec=EndpointSpec(ports={_MESH_PORT: 80}),  # type: ignore[dict-item]
            )

        await asyncio.to_thread(begin)
        yield f"http://{addresses[CLIENT_HOST]}:{_MESH_PORT}/"
