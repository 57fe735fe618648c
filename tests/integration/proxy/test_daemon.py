"""The process itself, with three apiservers: it leads, starts without them, and is alone on its machine."""

from __future__ import annotations

import asyncio
import os
import subprocess
import sys
from collections.abc import Awaitable, Callable, Iterator
from contextlib import AsyncExitStack, contextmanager
from pathlib import Path

import pytest

from cluster.slowness import scaled
from h9s._pb import core_pb2, meta_pb2, services_pb2
from h9s.api.manifests.codec import load_manifests
from h9s.local_cluster.bring_up import open_client
from h9s.local_cluster.layout import REPLICA_IDS
from h9s.local_cluster.manager import LocalCluster
from h9s.local_cluster.temporary import temporary_control_plane
from tests.stream_server import StreamServer, held
from tests.waiting import TIMEOUT_SECONDS

ENDPOINTS = ("127.197.0.1", "127.197.0.2")
ATTEMPT_SECONDS = scaled(2)
PORT = 8080
POLICY = """
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: closed, namespace: default}
spec: {podSelector: {}, policyTypes: [Ingress]}
"""
POD = """
apiVersion: v1
kind: Pod
metadata: {name: web, namespace: default}
spec: {nodeName: n1, containers: [{name: main, image: web}]}
"""
PROGRAM = Path(sys.executable).parent / "howbe-proxy"


def command(cluster: LocalCluster, data_dir: Path, mode: str) -> list[str]:
    return [
        str(PROGRAM),
        f"--client-config={cluster.layout.clients_dir / 'n1.yaml'}",
        "--node-name=n1",
        f"--data-dir={data_dir}",
        f"--mode={mode}",
        "--no-dns",
    ]


@contextmanager
def running(arguments: list[str], log: Path) -> Iterator[subprocess.Popen[bytes]]:
    with log.open("ab") as output:
        process = subprocess.Popen(arguments, stdout=output, stderr=output)
    try:
        yield process
    finally:
        process.terminate()
        assert process.wait(TIMEOUT_SECONDS) == 0, log.read_text()


def service() -> services_pb2.Service:
    return services_pb2.Service(
        metadata=meta_pb2.ObjectMeta(name="web", namespace="default"),
        spec=services_pb2.ServiceSpec(ports=[services_pb2.ServicePort(port=PORT)]),
    )


def endpoint_slice(address: str) -> services_pb2.EndpointSlice:
    return services_pb2.EndpointSlice(
        metadata=meta_pb2.ObjectMeta(
            name="web-1", namespace="default", labels={"kubernetes.io/service-name": "web"}
        ),
        address_type="IPv4",
        ports=[services_pb2.EndpointSlicePort(port=PORT, protocol="TCP")],
        endpoints=[services_pb2.Endpoint(addresses=[address])],
    )


async def answer(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    await reader.read(1)
    writer.write(str(writer.get_extra_info("sockname")[0]).encode())


async def ask(address: str, *, seconds: float = ATTEMPT_SECONDS) -> str:
    async with asyncio.timeout(seconds):
        async with held(asyncio.open_connection(address, PORT)) as (reader, writer):
            writer.write(b"?")
            return (await reader.read(100)).decode()


async def until_it_is(expected: str, attempt: Callable[[], Awaitable[str]]) -> None:
    found = ""
    async with asyncio.timeout(TIMEOUT_SECONDS):
        while found != expected:
            try:
                found = await attempt()
            except (OSError, TimeoutError) as error:
                found = str(error)
            await asyncio.sleep(0.02)


@pytest.mark.parametrize("mode", ["auto", "nftables"])
async def test_services_are_forwarded_while_the_control_plane_is_unavailable(tmp_path: Path, mode: str):
    if mode == "nftables" and os.geteuid() != 0:
        pytest.skip("the kernel takes rules from root alone")
    log = tmp_path / "proxy.log"
    async with AsyncExitStack() as stack:
        for endpoint in ENDPOINTS:
            server = await stack.enter_async_context(StreamServer(answer))
            server.listen(endpoint, PORT)
        cluster = await stack.enter_async_context(temporary_control_plane(tmp_path / "cluster"))
        arguments = command(cluster, tmp_path / "data", mode)

        def clean_up() -> None:
            assert subprocess.run([*arguments, "--cleanup"], check=False).returncode == 0

        stack.callback(clean_up)
        async with open_client(cluster.layout) as client:
            address = (await client.create(service())).spec.cluster_ip
            await client.create(endpoint_slice(ENDPOINTS[0]))
            with running(arguments, log):
                await until_it_is(ENDPOINTS[0], lambda: ask(address))
                await client.update(endpoint_slice(ENDPOINTS[1]))
                await until_it_is(ENDPOINTS[1], lambda: ask(address))
                second = await asyncio.to_thread(subprocess.run, arguments, capture_output=True, check=False)
                assert second.returncode != 0
                assert b"is already running on this machine" in second.stderr
                await until_it_is("kept", lambda: kept(tmp_path / "data" / "objects", ENDPOINTS[1]))
                cluster.kill(*REPLICA_IDS)
                assert await ask(address, seconds=TIMEOUT_SECONDS) == ENDPOINTS[1]
        # What the kernel does goes on without anybody.
        if mode == "nftables":
            assert await ask(address, seconds=TIMEOUT_SECONDS) == ENDPOINTS[1]
        with running(arguments, log):
            await until_it_is("2", lambda: count(log, "forwarding services with"))
            await until_it_is(ENDPOINTS[1], lambda: ask(address))
        clean_up()
        with pytest.raises(ConnectionRefusedError):
            await ask(address, seconds=TIMEOUT_SECONDS)


@pytest.mark.parametrize("mode", ["userspace", "nftables"])
async def test_policies_are_enforced_or_get_a_warning_event(tmp_path: Path, mode: str):
    if mode == "nftables" and os.geteuid() != 0:
        pytest.skip("the kernel takes rules from root alone")
    async with (
        temporary_control_plane(tmp_path / "cluster") as cluster,
        open_client(cluster.layout) as client,
    ):
        arguments = command(cluster, tmp_path / "data", mode)
        node = core_pb2.Node(metadata=meta_pb2.ObjectMeta(name="n1"))
        await client.create(node)
        (policy,) = load_manifests(POLICY)
        (pod,) = load_manifests(POD)
        assert isinstance(pod, core_pb2.Pod)
        await client.create(pod)
        await client.create(policy)
        pod.status.phase, pod.status.pod_ip = "Running", "198.18.3.7"
        await client.update_status(pod)

        async def found() -> str:
            if mode == "userspace":
                events = (await client.list(core_pb2.Event, "default")).items
                return next((e.reason for e in events if e.involved_object.name == "closed"), "")
            return "enforced" if "198.18.3.7 : goto" in rules() else ""

        try:
            with running(arguments, tmp_path / "proxy.log"):
                await until_it_is("NotEnforced" if mode == "userspace" else "enforced", found)
            # What the kernel does goes on without anybody.
            assert ("198.18.3.7" in rules()) == (mode == "nftables")
        finally:
            removed = await asyncio.to_thread(subprocess.run, [*arguments, "--cleanup"], check=False)
        assert removed.returncode == 0
        assert "198.18.3.7" not in rules()


def rules() -> str:
    if os.geteuid() != 0:
        return ""
    return subprocess.run(["nft", "list", "ruleset"], capture_output=True, text=True, check=True).stdout


async def kept(path: Path, text: str) -> str:
    return "kept" if path.exists() and text.encode() in path.read_bytes() else "not kept"


async def count(log: Path, text: str) -> str:
    return str(log.read_text().count(text))
