"""Kubernetes' client libraries, unmodified, while the leader and the gateways are killed.

Each library has a program in `libraries/`. They all work at once, so that each fault is needed only once.
"""

from __future__ import annotations

import asyncio
import itertools
import os
import sys
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import dataclass
from pathlib import Path
from subprocess import PIPE

import pytest
from kubernetes_asyncio import client as rest
from kubernetes_asyncio import config, watch

from cluster.images.published import own_name
from cluster.slowness import scaled
from h9s._pb import apps_pb2, config_pb2, core_pb2, meta_pb2
from h9s.api.workloads import pods
from h9s.client import operations
from h9s.concurrency.time_limit import time_limit
from h9s.local_cluster.bring_up import open_client
from h9s.local_cluster.layout import GATEWAYS
from tests.kubernetes import tools
from tests.waiting import TIMEOUT_SECONDS, until

HERE = Path(__file__).parent
LIBRARIES = ("kubernetes", "kubernetes-asyncio", "kr8s", "lightkube", "client-node")


@dataclass
class Program:
    process: asyncio.subprocess.Process
    errors: Path

    def send(self, *commands):
        assert self.process.stdin is not None
        self.process.stdin.write("".join(f"{command}\n" for command in commands).encode())

    async def lines(self, count):
        assert self.process.stdout is not None
        try:
            async with time_limit(TIMEOUT_SECONDS):
                return [(await self.process.stdout.readuntil()).decode().strip() for _ in range(count)]
        except (TimeoutError, EOFError) as error:
            pytest.fail(f"{self.errors.stem}: {error!r}\n{self.errors.read_text()}", pytrace=False)


@asynccontextmanager
async def running(library, namespace, kubeconfig, folder):
    environment = {
        "KUBECONFIG": str(kubeconfig),
        "HOME": str(folder),
        "TMPDIR": str(folder),
        "PATH": os.defpath,
    }
    if library == "client-node":
        node = await asyncio.to_thread(tools.node_js)
        command = [str(node), str(HERE / "libraries/with_client_node.cjs")]
        environment["NODE_PATH"] = str(node.with_name("node_modules"))
    else:
        command = [sys.executable, "-m", f"tests.kubernetes.libraries.with_{library.replace('-', '_')}"]
    errors = folder / f"{library}.log"
    with errors.open("wb") as file:
        process = await asyncio.create_subprocess_exec(
            *command,
            namespace,
            library,
            stdin=PIPE,
            stdout=PIPE,
            stderr=file,
            env=environment,
            cwd=HERE.parents[1],
        )
    try:
        yield Program(process, errors)
    finally:
        if process.returncode is None:
            process.kill()
        await process.communicate()


@pytest.fixture
async def client(cluster):
    async with open_client(cluster.layout) as made:
        yield made


@pytest.fixture
async def programs(client, namespace, kubeconfig, tmp_path):
    script = "mkdir -p /www; echo page > /www/index.html; echo serving; exec httpd -f -p 8080 -h /www"
    pod = core_pb2.Pod(metadata=meta_pb2.ObjectMeta(name="web", namespace=namespace))
    pod.spec.termination_grace_period_seconds = 0
    container = pod.spec.containers.add(
        name="main", image=own_name("busybox:1.37"), command=["sh", "-c", script]
    )
    container.readiness_probe.tcp_socket.port.int_value = 8080
    container.readiness_probe.period_seconds = 1
    container.readiness_probe.failure_threshold = 100
    await client.create(pod)
    for name in LIBRARIES:
        deployment = apps_pb2.Deployment(metadata=meta_pb2.ObjectMeta(name=name, namespace=namespace))
        spec = deployment.spec
        spec.selector.match_labels["app"] = spec.template.metadata.labels["app"] = name
        spec.template.spec.CopyFrom(pod.spec)
        # Their pods need not run.
        spec.template.spec.node_selector["exists"] = "no"
        await client.create(deployment)

    async def is_ready():
        return pods.is_ready(await client.get(core_pb2.Pod, "web", namespace))

    async with AsyncExitStack() as stack:
        started = [
            await stack.enter_async_context(running(name, namespace, kubeconfig, tmp_path))
            for name in LIBRARIES
        ]
        await until(is_ready)
        yield started


async def transaction(client, namespace, event):
    """Add, modify or delete five watched ConfigMaps at one revision. Returns the events, sorted."""
    changes = []
    for name in "abcde":
        metadata = meta_pb2.ObjectMeta(name=name, namespace=namespace, labels={"watched": "yes"})
        written = config_pb2.ConfigMap(metadata=metadata, data={"last": event})
        if event == "DELETED":
            changes.append(operations.delete(config_pb2.ConfigMap, name, namespace))
        else:
            changes.append(operations.create(written) if event == "ADDED" else operations.update(written))
    await client.commit(changes)
    return [f"{event} {name}" for name in "abcde"]


def by_transaction(events):
    return [sorted(events[start : start + 5]) for start in range(0, len(events), 5)]


async def test_five_libraries_work_through_the_loss_of_leader_and_gateways(
    programs, client, namespace, faults
):
    events: list[list[str]] = [[] for _ in programs]

    async def step(*commands, lines):
        for program in programs:
            program.send(*commands)
        for program, seen in zip(programs, events, strict=True):
            seen.extend(line for line in await program.lines(lines) if line != "done")

    expected = [await transaction(client, namespace, "ADDED")]
    await step("objects", "streams", "watch 5", lines=8)

    # No library tries a request again: the gateways hide the election.
    killing = asyncio.create_task(asyncio.to_thread(faults.kill_leader))
    while not killing.done():
        await step("objects", lines=1)
    await killing
    await step("objects", "streams", lines=2)

    # The second watch starts in the middle of a transaction, and is open when its gateway is killed.
    expected.append(await transaction(client, namespace, "MODIFIED"))
    await step("watch 2", "watch 8", lines=6)
    await asyncio.to_thread(faults.kill_each_gateway)
    expected.append(await transaction(client, namespace, "DELETED"))
    await step("objects", "streams", lines=8)

    assert dict(zip(LIBRARIES, map(by_transaction, events), strict=True)) == dict.fromkeys(
        LIBRARIES, expected
    )


async def test_five_libraries_get_large_amounts(programs, client, namespace):
    pod = core_pb2.Pod(metadata=meta_pb2.ObjectMeta(name="loud", namespace=namespace))
    pod.spec.CopyFrom((await client.get(apps_pb2.Deployment, "kr8s", namespace)).spec.template.spec)
    pod.spec.node_selector.clear()
    pod.spec.containers[0].command[2] = (
        "mkdir -p /www; printf '%0999d\\n' $(seq 2000) | tee /www/index.html; exec httpd -f -p 8080 -h /www"
    )
    await client.create(pod)

    async def is_ready():
        return pods.is_ready(await client.get(core_pb2.Pod, "loud", namespace))

    await until(is_ready)
    for program in programs:
        program.send("large")
    assert [await program.lines(1) for program in programs] == [["done"]] * len(LIBRARIES)


async def test_a_watch_may_take_each_event_from_another_gateway(cluster, client, namespace, kubeconfig):
    async with AsyncExitStack() as stack:
        listers = []
        for name in GATEWAYS:
            settings = rest.Configuration()
            await config.load_kube_config(
                str(kubeconfig), client_configuration=settings, persist_config=False
            )
            settings.host = f"https://{cluster.layout.gateway_address(name)}"
            api = await stack.enter_async_context(rest.ApiClient(settings))
            listers.append(rest.CoreV1Api(api).list_namespaced_config_map)
        version = (await listers[0](namespace)).metadata.resource_version
        expected = [await transaction(client, namespace, event) for event in ("ADDED", "MODIFIED", "DELETED")]
        seen = []
        for lister in itertools.islice(itertools.cycle(listers), 15):
            options = {
                "label_selector": "watched",
                "resource_version": version,
                "timeout_seconds": round(scaled(30)),
            }
            async with watch.Watch().stream(lister, namespace, **options) as events:
                event = await anext(events)
            version = event["object"].metadata.resource_version
            seen.append(f"{event['type']} {event['object'].metadata.name}")
    assert by_transaction(seen) == expected
