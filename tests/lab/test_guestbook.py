"""The guestbook of Kubernetes' documentation, unmodified: frontends that find a real Redis leader and its
followers by name."""

from __future__ import annotations

import json
import urllib.parse
from pathlib import Path

import pytest

from cluster.lab.laboratory import Laboratory
from cluster.slowness import scaled
from h9s._pb import core_pb2, meta_pb2
from h9s.client.client import Client
from tests.e2e.support import Howbectl, await_ready_pods, until
from tests.lab.support import in_pod_network, run

NAMESPACE = "guestbook"


async def ask(lab: Laboratory, asker: core_pb2.Pod, host: str, query: dict[str, str]) -> dict[str, str]:
    """What a frontend at an address answers somebody in the cluster."""
    url = f"http://{host}/guestbook.php?{urllib.parse.urlencode(query)}"
    opened = f"urllib.request.urlopen({url!r}, timeout={scaled(10)})"
    program = f"import urllib.request; print({opened}.read().decode())"
    answer: dict[str, str] = json.loads(await run(in_pod_network(lab, asker, ["python3", "-c", program])))
    return answer


@pytest.fixture
async def frontends(howbectl: Howbectl, client: Client, shared_manifests: Path) -> list[core_pb2.Pod]:
    await client.create(core_pb2.Namespace(metadata=meta_pb2.ObjectMeta(name=NAMESPACE)))
    folder = shared_manifests / "application" / "guestbook"
    for file in sorted(folder.glob("*.yaml")):
        await howbectl.ok("apply", "-n", NAMESPACE, "-f", str(file))
    await await_ready_pods(client, "app.kubernetes.io/name=redis,role=leader", 1, namespace=NAMESPACE)
    await await_ready_pods(client, "app=redis,role=follower", 2, namespace=NAMESPACE)
    return await await_ready_pods(client, "app=guestbook,tier=frontend", 3, namespace=NAMESPACE)


async def test_what_one_frontend_writes_another_reads(
    lab: Laboratory,
    howbectl: Howbectl,
    talkers: dict[str, core_pb2.Pod],
    frontends: list[core_pb2.Pod],
):
    writer, reader = frontends[0].status.pod_ip, frontends[-1].status.pod_ip

    async def missing(host: str, query: dict[str, str], expected: dict[str, str]) -> str:
        try:
            answer = await ask(lab, talkers["h1"], host, query)
        except AssertionError as error:
            return str(error)
        return "" if answer == expected else f"{expected}: {answer}"

    write = {"cmd": "set", "key": "messages", "value": "hello, world"}
    read, found = {"cmd": "get", "key": "messages"}, {"data": "hello, world"}
    try:
        await until(lambda: missing(writer, write, {"message": "Updated"}), "the leader to take a message")
        await until(lambda: missing(reader, read, found), "a follower to have what was written")
        # As published, the service selects a label that the frontends do not have.
        for pod in frontends:
            await howbectl.ok(
                "label", "pod", pod.metadata.name, "app.kubernetes.io/name=guestbook", "-n", NAMESPACE
            )
        address = (await howbectl.json("get", "service", "frontend", "-n", NAMESPACE))["spec"]["clusterIP"]
        await until(lambda: missing(address, read, found), "the message through the service")
    finally:
        await howbectl.ok("delete", "namespace", NAMESPACE)
