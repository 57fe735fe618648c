"""Asks a running cluster whether its parts are ready.

Each `missing_*` function returns "" if all is well. Otherwise it returns what is still missing, as words that
fit after "waiting for", so that it can be passed to `wait_until`.
"""

from __future__ import annotations

import asyncio
import re
import ssl
from collections.abc import Awaitable, Callable, Collection, Sequence
from dataclasses import dataclass
from functools import partial
from typing import Any

from h9s._pb import apps_pb2, cluster_pb2, core_pb2
from h9s.api.workloads.pods import is_ready
from h9s.client.access.kubeconfig import GATEWAY_NAME, LOCAL_API_HOST
from h9s.client.client import Client
from h9s.client.cluster.gateways import list_gateways
from h9s.client.http.exchange import get, status_line
from h9s.concurrency.time_limit import time_limit
from h9s.concurrency.waiting import wait_until
from h9s.errors import H9sError, NotFoundError, UnavailableError
from h9s.programs.progress import Progress

_ASK_TIMEOUT = 2.0
_HTTP_TIMEOUT = 2.0
_ELECTION_TIMEOUT = 30.0

#: `wait_until`, with the arguments `timeout` and `watch` already bound.
Wait = Callable[..., Awaitable[float]]


async def replica_statuses(
    client: Client, servers: Collection[str]
) -> dict[str, cluster_pb2.ClusterStatusResponse]:
    """Return the status of each replica by address, without those that do not answer."""

    async def ask(server: str) -> cluster_pb2.ClusterStatusResponse | None:
        try:
            return await client.cluster_status(server, timeout=_ASK_TIMEOUT)
        except H9sError:
            return None

    answers = await asyncio.gather(*(ask(server) for server in servers))
    return {server: answer for server, answer in zip(servers, answers, strict=True) if answer is not None}


async def leader_of(client: Client, servers: Collection[str]) -> cluster_pb2.ClusterStatusResponse | None:
    """Return the leader. If several replicas say that they lead, the one with the highest term is right."""
    statuses = (await replica_statuses(client, servers)).values()
    leaders = [status for status in statuses if status.role == "leader"]
    return max(leaders, key=lambda status: status.term, default=None)


async def await_leader(client: Client, servers: Collection[str]) -> cluster_pb2.ClusterStatusResponse:
    """Wait for a leader and return it. Raises TimeoutExpiredError."""
    leader: cluster_pb2.ClusterStatusResponse | None = None

    async def missing() -> str:
        nonlocal leader
        leader = await leader_of(client, servers)
        return "" if leader is not None else "a replica that reports that it is the leader"

    await wait_until(missing, what="a leader", timeout=_ELECTION_TIMEOUT)
    assert leader is not None
    return leader


async def missing_from_control_plane(client: Client, servers: Collection[str]) -> str:
    """Check that all replicas answer and agree on the leader."""
    statuses = await replica_statuses(client, servers)
    silent = [server for server in servers if server not in statuses]
    if silent:
        return f"an answer from {', '.join(silent)}"
    leaders = {(status.leader_id, status.term) for status in statuses.values()}
    # If the one leader id is empty, all replicas agree that there is no leader.
    if len(leaders) != 1 or not next(iter(leaders))[0]:
        return "a leader that all replicas agree on"
    return ""


async def await_replicas(client: Client, servers: Collection[str], progress: Progress, wait: Wait) -> str:
    """Wait for three apiservers, as a step of a start; return the id of the leader."""
    with progress.step("control plane") as step:
        missing = partial(missing_from_control_plane, client, servers)
        await wait(missing, what="three apiservers with a leader", on_missing=step.waiting_for)
        leader = await leader_of(client, servers)
        leader_id = leader.replica_id if leader else ""
        step.result = f"three apiservers respond, and {leader_id or 'nobody'} is the leader"
    return leader_id


async def missing_listener(port: int, missing: str) -> str:
    """Check that a program of this machine accepts connections; if not, return `missing`."""
    try:
        _, writer = await asyncio.open_connection(LOCAL_API_HOST, port)
    except OSError:
        return missing
    writer.close()
    return ""


async def missing_nodes(client: Client, names: Sequence[str]) -> str:
    """Check that these nodes are Ready."""
    try:
        nodes = (await client.list(core_pb2.Node)).items
    except H9sError as error:
        return error.message
    ready = {
        node.metadata.name
        for node in nodes
        if any(
            condition.type == "Ready" and condition.status == "True" for condition in node.status.conditions
        )
    }
    waiting = [name for name in names if name not in ready]
    return f"node {', '.join(waiting)} to be ready" if waiting else ""


async def missing_proxy(metrics_port: int) -> str:
    """Check that the proxy has applied the Services of the cluster."""
    try:
        metrics = await fetch(LOCAL_API_HOST, metrics_port, "/metrics")
    except (OSError, TimeoutError, ValueError):
        return "the proxy to respond"
    found = re.search(r"^h9s_proxy_applied_revision (\S+)$", metrics, re.MULTILINE)
    # A revision of 0 means that nothing was applied yet.
    return "" if found and float(found[1]) else "the proxy to apply the services"


async def missing_gateway(
    host: str, port: int, ca: bytes, *, path: str = "/readyz", timeout: float = _HTTP_TIMEOUT
) -> str:
    """Check that a gateway with a certificate of one of these CAs is ready at the address."""
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    tls.load_verify_locations(cadata=ca.decode())
    try:
        await fetch(host, port, path, timeout=timeout, ssl=tls, server_hostname=GATEWAY_NAME)
    except (OSError, TimeoutError, ValueError) as error:
        return f"a gateway at {host}:{port} ({str(error) or type(error).__name__})"
    return ""


async def missing_gateways(client: Client, addresses: Collection[tuple[str, int]]) -> str:
    """Check that these gateways are ready, and that the Service `kubernetes` leads to them."""
    for host, port in addresses:
        if await missing_gateway(host, port, client.config.ca):
            return f"the gateway at {host}:{port} to be ready"
    try:
        listed = await list_gateways(client)
    except H9sError as error:
        return error.message
    is_complete = set(addresses) <= set(listed)
    return "" if is_complete else "the Service kubernetes to point to all gateways"


@dataclass(frozen=True)
class PodAnswer:
    """The HTTP response of a pod. `problem` is "" if it answered."""

    pod: str
    node: str
    address: str
    text: str
    problem: str


async def deployment_pods(client: Client, name: str, namespace: str = "default") -> list[core_pb2.Pod]:
    """Return the pods of a Deployment, without those that are being deleted."""
    deployment = await client.get(apps_pb2.Deployment, name, namespace)
    labels = deployment.spec.selector.match_labels
    selector = ",".join(f"{key}={value}" for key, value in sorted(labels.items()))
    pods = (await client.list(core_pb2.Pod, namespace, label_selector=selector)).items
    return [pod for pod in pods if not pod.metadata.HasField("deletion_timestamp")]


async def missing_replicas(client: Client, name: str, namespace: str = "default") -> str:
    """Check that a Deployment has all its replicas, ready and up to date."""
    try:
        deployment = await client.get(apps_pb2.Deployment, name, namespace)
    except NotFoundError:
        return f"deployment {name}"
    desired = deployment.spec.replicas
    status = deployment.status
    if status.observed_generation < deployment.metadata.generation:
        return f"the controller to see deployment {name}"
    if status.ready_replicas < desired or status.updated_replicas < desired or status.replicas > desired:
        return f"{desired} pods of {name} ({status.ready_replicas} are ready)"
    return ""


async def ask_pods(pods: Collection[core_pb2.Pod], port: int) -> list[PodAnswer]:
    """Send an HTTP request to each pod, all at once."""

    async def ask(pod: core_pb2.Pod) -> PodAnswer:
        address = f"{pod.status.pod_ip}:{port}"
        text, problem = "", ""
        if not (is_ready(pod) and pod.status.pod_ip):
            problem = "not ready"
        else:
            try:
                text = await fetch(pod.status.pod_ip, port)
            except (OSError, TimeoutError, ValueError) as error:
                problem = str(error) or type(error).__name__
        return PodAnswer(pod.metadata.name, pod.spec.node_name, address, text, problem)

    return list(await asyncio.gather(*(ask(pod) for pod in pods)))


async def fetch(host: str, port: int, path: str = "/", *, timeout: float = _HTTP_TIMEOUT, **tls: Any) -> str:
    """Return the body of an HTTP response. `tls` is passed to `asyncio.open_connection`. Raises OSError,
    TimeoutError, and ValueError if the status is not 200."""
    try:
        async with time_limit(timeout), get(host, port, path, [("Host", host)], **tls) as exchange:
            if (head := await exchange.read_head()).status_code != 200:
                raise ValueError(f"answered {status_line(head)!r}")
            return (await exchange.read_all()).decode(errors="replace").strip()
    except UnavailableError as error:
        raise ConnectionError(error.message) from error
