"""Kubernetes' control plane with simulated nodes, as the peer of the benchmark scale."""

from __future__ import annotations

import asyncio
import datetime
import os
from collections.abc import AsyncIterator, Sequence
from contextlib import AsyncExitStack, asynccontextmanager, suppress
from pathlib import Path
from typing import Any

import aiohttp
import orjson

from benchmarks.simulated_nodes import new_node, node_name, running_status
from cluster.kubernetes_apiserver import kubernetes_apiserver, open_session
from h9s._pb import core_pb2
from h9s.api.kinds import ApiObject, kind_of
from h9s.api.manifests import json_mapping
from h9s.clock import SystemClock
from h9s.concurrency.time_limit import time_limit
from h9s.concurrency.waiting import wait_until
from h9s.errors import UnavailableError

_CLOCK = SystemClock()
#: With their defaults, the clients' rate limits would be all that is measured.
_QPS = 5000
SETUP = (
    "Kubernetes 1.34 with one apiserver and one etcd without fsync (h9s: three replicas with fsync); "
    f"scheduler and controller manager with QPS and burst {_QPS} and without leader election; "
    "its nodes report each pod in a request of JSON (h9s' nodes: in batches on one gRPC stream)"
)
_LEASES = "/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases"
_PODS = "/api/v1/namespaces/default/pods"
_MERGE = {"Content-Type": "application/merge-patch+json"}
#: A kubelet's default.
_RENEW_SECONDS = 10.0
_REPORTERS = 32
_LIMIT_SECONDS = 1800.0


async def seconds_until_all_run(
    folder: Path, objects: Sequence[ApiObject], *, nodes: int, pods: int
) -> float:
    """Start a cluster, create the objects and wait for their pods. Raises H9sError and TimeoutError."""
    async with _control_plane(folder) as session, time_limit(_LIMIT_SECONDS), asyncio.TaskGroup() as tasks:
        renewals = []
        for number in range(nodes):
            node = new_node(number)
            node.status.conditions.add(type="Ready", status="True")
            await _create(session, node)
            renewals.append(tasks.create_task(_renew(session, node_name(number))))

        async def missing() -> str:
            async with session.get("/api/v1/nodes") as answer:
                return "some are tainted" if b'"taints"' in await answer.read() else ""

        await wait_until(missing, what="Kubernetes' nodes", timeout=300.0, interval=2.0)
        await asyncio.sleep(_RENEW_SECONDS)
        running = tasks.create_task(_run_pods(session, pods))
        begin = _CLOCK.monotonic()
        for obj in objects:
            await _create(session, obj)
        await running
        for task in renewals:
            task.cancel()
        return _CLOCK.monotonic() - begin


@asynccontextmanager
async def _control_plane(folder: Path) -> AsyncIterator[aiohttp.ClientSession]:
    async with kubernetes_apiserver(folder, controllers=False) as kubeconfig, AsyncExitStack() as stack:
        programs = Path(os.environ.get("BIN") or folder / "programs" / "bin")
        for name, *options in (
            ["kube-scheduler"],
            ["kube-controller-manager", f"--flex-volume-plugin-dir={folder}/flex"],
        ):
            options += [f"--kubeconfig={kubeconfig}", "--leader-elect=false", "--secure-port=0"]
            options += [f"--kube-api-qps={_QPS}", f"--kube-api-burst={_QPS}"]
            log = stack.enter_context((folder / f"{name}.log").open("wb"))
            process = await asyncio.create_subprocess_exec(programs / name, *options, stdout=log, stderr=log)
            stack.push_async_callback(_end, process)
        async with open_session(
            kubeconfig, raise_for_status=True, timeout=aiohttp.ClientTimeout()
        ) as session:
            yield session


async def _end(process: asyncio.subprocess.Process) -> None:
    with suppress(ProcessLookupError):
        process.kill()
    await process.wait()


async def _send(session: aiohttp.ClientSession, method: str, path: str, body: Any) -> None:
    async with session.request(
        method, path, json=body, headers=_MERGE if method == "PATCH" else {}
    ) as answer:
        await answer.read()


async def _create(session: aiohttp.ClientSession, obj: ApiObject) -> None:
    kind = kind_of(obj)
    path = f"/apis/{kind.api_version}" if kind.group else "/api/v1"
    path += "/namespaces/default" if kind.namespaced else ""
    await _send(session, "POST", f"{path}/{kind.plural}", json_mapping.write(obj))


async def _renew(session: aiohttp.ClientSession, node: str) -> None:
    await _send(session, "POST", _LEASES, {"metadata": {"name": node}})
    while True:
        now = datetime.datetime.fromtimestamp(_CLOCK.wall(), datetime.UTC).isoformat(timespec="microseconds")
        await _send(session, "PATCH", f"{_LEASES}/{node}", {"spec": {"renewTime": now}})
        await asyncio.sleep(_RENEW_SECONDS)


async def _run_pods(session: aiohttp.ClientSession, count: int) -> None:
    """Report that so many pods run, each when it has a node."""
    seen, reporters = set[str](), asyncio.Semaphore(_REPORTERS)
    pod = core_pb2.Pod()
    pod.spec.containers.add(name="app", image="simulated")

    async def report(name: str, number: int) -> None:
        async with reporters:
            status = json_mapping.write(running_status(pod, number))
            await _send(session, "PATCH", f"{_PODS}/{name}/status", {"status": status})

    query = {"watch": "1", "resourceVersion": "0", "fieldSelector": "spec.nodeName!="}
    async with asyncio.TaskGroup() as tasks:
        # The apiserver ends a watch that falls behind.
        while True:
            async with session.get(_PODS, params=query) as events:
                async for line in events.content:
                    event = orjson.loads(line)
                    if event["type"] == "ERROR":
                        raise UnavailableError(f"Kubernetes ended the watch: {event['object']['message']}")
                    if (name := event["object"]["metadata"]["name"]) not in seen:
                        seen.add(name)
                        tasks.create_task(report(name, len(seen)))
                    if len(seen) == count:
                        return
