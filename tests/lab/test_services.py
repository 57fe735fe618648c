"""What services promise beside reaching their pods: who is led where, by which name, and until when."""

from __future__ import annotations

import asyncio
import json
from collections.abc import AsyncIterator
from typing import Any

import pytest

from cluster.lab.laboratory import Laboratory
from cluster.slowness import scaled
from h9s._pb import core_pb2, services_pb2
from h9s.client.client import Client
from h9s.machine_parts.layout import PROXY
from tests.e2e.support import ANSWER_SECONDS, Howbectl, await_ready_pods, until
from tests.lab.manifests import NODE_PORT, PORT, service, stateful, web
from tests.lab.support import (
    Expected,
    ask_from_pod,
    await_talk,
    container_of,
    in_pod_network,
    run,
)
from tests.waiting import TIMEOUT_SECONDS

Talkers = dict[str, core_pb2.Pod]

#: Says half of a request, "begun", and after a line on its standard input the rest; then what it was
#: answered.
_SLOW = f"""
import socket, sys
with socket.create_connection((sys.argv[1], int(sys.argv[2])), timeout={TIMEOUT_SECONDS}) as connection:
    connection.sendall(b"GET / HTTP/1.0\\r\\n")
    print("begun", flush=True)
    sys.stdin.readline()
    connection.sendall(b"\\r\\n")
    answer = b""
    while part := connection.recv(4096):
        answer += part
print(answer.decode().partition("\\r\\n\\r\\n")[2])
"""

#: One socket that asks ten times a second, as long as its standard input is open; prints who answered last.
_DATAGRAMS = """
import select, socket, sys
with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as sender:
    sender.connect((sys.argv[1], int(sys.argv[2])))
    while True:
        sender.send(b"?")
        sender.settimeout(0.1)
        try:
            print(sender.recv(4096).decode(), flush=True)
        except OSError:
            print("nobody", flush=True)
        if select.select([sys.stdin], [], [], 0.1)[0]:
            break
"""


@pytest.fixture
async def pods(howbectl: Howbectl, client: Client) -> AsyncIterator[list[core_pb2.Pod]]:
    """Two pods behind a service."""
    await howbectl.ok("apply", "-f", "-", stdin=web(2))
    yield await await_ready_pods(client, "app=web", 2)
    await howbectl.ok("delete", "deployment/web", "service/web")
    await await_ready_pods(client, "app=web", 0)


async def apply_service(howbectl: Howbectl, client: Client, name: str, **spec: Any) -> services_pb2.Service:
    await howbectl.ok("apply", "-f", "-", stdin=json.dumps(service(name, "talkers", **spec)))
    return await client.get(services_pb2.Service, name, "default")


def everybody(talkers: Talkers) -> frozenset[str]:
    return frozenset(pod.metadata.name for pod in talkers.values())


async def test_an_open_connection_finishes_though_its_pod_is_deleted(
    lab: Laboratory, howbectl: Howbectl, client: Client, talkers: Talkers, pods: list[core_pb2.Pod]
):
    await howbectl.ok("scale", "deployment/web", "--replicas=1")
    (pod,) = await await_ready_pods(client, "app=web", 1)
    address = (await client.get(services_pb2.Service, "web", "default")).spec.cluster_ip
    command = in_pod_network(lab, talkers["h1"], ["python3", "-c", _SLOW, address, "80"])
    asking = await asyncio.create_subprocess_exec(
        *command, stdin=asyncio.subprocess.PIPE, stdout=asyncio.subprocess.PIPE
    )
    assert asking.stdout is not None
    assert await asking.stdout.readline() == b"begun\n"
    await howbectl.ok("delete", "pod", pod.metadata.name, "--wait=false")
    # Another one has taken over meanwhile.
    (other,) = await await_ready_pods(client, "app=web", 1)
    assert other.metadata.name != pod.metadata.name
    expected = Expected({f"tcp:{address}:80/8": frozenset({other.metadata.name})})
    await await_talk(lab, [talkers["h2"]], expected)
    async with asyncio.timeout(TIMEOUT_SECONDS):
        out, _ = await asking.communicate(b"\n")
    assert out.decode().strip() == pod.metadata.name


async def test_datagrams_of_one_socket_leave_an_endpoint_that_is_gone(
    lab: Laboratory, howbectl: Howbectl, client: Client, talkers: Talkers, pods: list[core_pb2.Pod]
):
    address = (await client.get(services_pb2.Service, "web", "default")).spec.cluster_ip
    command = in_pod_network(lab, talkers["h1"], ["python3", "-c", _DATAGRAMS, address, "80"])
    asking = await asyncio.create_subprocess_exec(
        *command, stdin=asyncio.subprocess.PIPE, stdout=asyncio.subprocess.PIPE
    )
    assert asking.stdout is not None
    try:
        names = {pod.metadata.name for pod in pods}
        async with asyncio.timeout(TIMEOUT_SECONDS):
            while (first := (await asking.stdout.readline()).decode().strip()) not in names:
                pass
            await howbectl.ok("delete", "pod", first, "--wait=false")
            while (await asking.stdout.readline()).decode().strip() in (first, "nobody"):
                pass
    finally:
        await asking.communicate(b"\n")
    # Process 1 of a container misses a SIGTERM that comes before it has a handler. The new pod would then
    # stay for its whole grace period, and later tests would wait for it.
    await await_ready_pods(client, "app=web", 2)


async def test_a_client_with_affinity_stays_with_one_pod(
    lab: Laboratory, howbectl: Howbectl, client: Client, talkers: Talkers
):
    sticky = await apply_service(howbectl, client, "sticky", sessionAffinity="ClientIP")
    target = f"tcp:{sticky.spec.cluster_ip}:80/20"
    try:
        for name in ("h1", "h2", "h3"):

            async def missing(name: str = name) -> str:
                heard = (await ask_from_pod(lab, talkers[name], [target]))[target]
                return heard.problems[0] if heard.problems else ""

            await until(missing, "an answer")
            heard = (await ask_from_pod(lab, talkers[name], [target], timeout=ANSWER_SECONDS))[target]
            assert heard.problems == ()
            assert len(heard.names) == 1
            assert heard.names <= everybody(talkers)
    finally:
        await howbectl.ok("delete", "service", "sticky")


async def test_traffic_from_outside_stays_on_its_host_where_that_is_asked_for(
    lab: Laboratory, howbectl: Howbectl, client: Client, talkers: Talkers
):
    local = await apply_service(howbectl, client, "local", type="NodePort", externalTrafficPolicy="Local")
    port = local.spec.ports[0].node_port
    try:
        for name, pod in talkers.items():
            target = f"tcp:{lab.topology.host(name).address}:{port}/8"
            expected = Expected({target: frozenset({pod.metadata.name})})
            # Another host is outside.
            other = "h1" if name != "h1" else "h2"
            await await_talk(lab, [], expected, hosts=[other])
    finally:
        await howbectl.ok("delete", "service", "local")


async def test_a_headless_service_names_its_pods(
    lab: Laboratory, howbectl: Howbectl, client: Client, talkers: Talkers
):
    await howbectl.ok("apply", "-f", "-", stdin=stateful("named", 3))
    try:
        named = await await_ready_pods(client, "app=named", 3)
        expected = {f"tcp:{pod.metadata.name}.named:{PORT}": frozenset({pod.metadata.name}) for pod in named}
        await await_talk(lab, [talkers["h1"], talkers["h4"]], Expected(expected))
        command = ["python3", "-c", "import socket; print(*socket.gethostbyname_ex('named')[2])"]
        found = await run(lab.command("h1", ["docker", "exec", container_of(talkers["h1"]), *command]))
        assert set(found.split()) == {pod.status.pod_ip for pod in named}
    finally:
        await howbectl.ok("delete", "statefulset/named", "service/named")


async def test_a_process_leads_where_the_kernel_does_not(
    lab: Laboratory, howbectl: Howbectl, talkers: Talkers
):
    command = [*lab.component_command("h2", PROXY), "--mode=userspace"]
    lab.stop("h2", PROXY)
    lab.run("h2", *lab.component_command("h2", PROXY), "--cleanup")
    process = lab.machine("h2").start_process(
        command, log=lab.layout.log_file("h2.userspace"), environment=lab.environment
    )
    try:
        names = everybody(talkers)
        address = (await howbectl.json("get", "service", "talkers"))["spec"]["clusterIP"]
        own = lab.topology.host("h2").address
        targets = ["tcp:talkers:80/32", f"udp:{address}:80/32", f"tcp:{own}:{NODE_PORT}/32"]
        await await_talk(lab, [talkers["h2"]], Expected(dict.fromkeys(targets, names)))
        await await_talk(lab, [], Expected(dict.fromkeys(targets[1:], names)), hosts=["h2"])
        await await_talk(lab, [], Expected({targets[2]: names}), hosts=["h1"])
    finally:
        process.stop(grace=scaled(5))
        lab.start("h2", PROXY)
