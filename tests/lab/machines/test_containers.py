"""`h9s image` and cluster/compose.yaml: a cluster whose machines are containers, on a host with Docker."""

from __future__ import annotations

import asyncio
import urllib.request
from collections.abc import Iterator

import pytest

from cluster.failover.evidence import Evidence, StoredObject
from cluster.failover.verdict import Verdict, judge
from cluster.failover.writer import Writer
from cluster.lab.bare.four_machines import await_writes
from cluster.lab.bare.laboratory import BareLaboratory
from cluster.lab.lifecycle import open_patient_client
from cluster.lab.machines import MachineError
from cluster.slowness import scaled
from h9s import __version__
from h9s._pb import coordination_pb2, core_pb2
from h9s.api import conditions
from h9s.api.cluster.components import READY
from h9s.client.client import Client
from h9s.clock import SystemClock
from tests.conftest import ROOT
from tests.e2e.support import until
from tests.lab.machines.rest_api import nodes_seen_on
from tests.lab.machines.support import installed_laboratory
from tests.waiting import TIMEOUT_SECONDS

HOST = "h1"
FILE = "/root/compose.yaml"
PORT = 30080


@pytest.fixture(scope="module")
def lab() -> Iterator[BareLaboratory]:
    """One host with the image."""
    with installed_laboratory(hosts=1) as lab:
        print(lab.run(HOST, "h9s", "image", "--base=scratch", timeout=TIMEOUT_SECONDS))
        lab.run(HOST, "tee", FILE, text=(ROOT / "cluster/compose.yaml").read_text())
        yield lab


def compose(lab: BareLaboratory, *words: str) -> str:
    return lab.run(
        HOST, "docker-compose", f"--file={FILE}", "--project-name=h9s", *words, timeout=TIMEOUT_SECONDS
    )


async def open_client(lab: BareLaboratory) -> Client:
    """Open one on this machine, with the configuration of the first server."""
    path = lab.layout.state_dir / "admin.yaml"

    async def missing() -> str:
        try:
            path.write_text(
                await asyncio.to_thread(compose, lab, "exec", "-T", "s1", "cat", "/etc/h9s/howbectl.yaml")
            )
        except MachineError as error:
            return error.message
        return ""

    await until(missing, "the first server")
    return open_patient_client(path, name="test")


async def missing_machines(client: Client) -> str:
    status = await client.cluster_status()
    voters = [replica.id for replica in status.replicas if replica.voter and replica.connected]
    nodes = (await client.list(core_pb2.Node)).items
    ready = [node.metadata.name for node in nodes if conditions.is_true(node.status.conditions, READY)]
    return (
        "" if len(voters) == 3 and ready == [HOST] else f"three voters and a node, not {voters} and {ready}"
    )


async def stored_writes(client: Client) -> tuple[StoredObject, ...]:
    leases = (await client.list(coordination_pb2.Lease, "default")).items
    return tuple(StoredObject(lease.metadata.name, lease.spec.holder_identity, 0) for lease in leases)


def ask(address: str) -> str:
    with urllib.request.urlopen(f"http://{address}:{PORT}/", timeout=TIMEOUT_SECONDS) as answer:
        return str(answer.read().decode())


def process_of(lab: BareLaboratory, service: str) -> str:
    container = compose(lab, "ps", "--quiet", service).strip()
    return lab.run(HOST, "docker", "inspect", "--format={{.State.Pid}}", container).strip()


async def kill_leader_under_writes(lab: BareLaboratory, client: Client) -> Verdict:
    """As a crash does, so Docker starts its container again. Return, when everything is there again, what
    became of the writes."""
    writer = Writer(client, name="write", namespace="default", interval=0.01, clock=SystemClock())
    writing = asyncio.create_task(writer.run())

    async def successor() -> str:
        found = (await client.cluster_status()).leader_id
        return "" if found not in ("", leader) else "another leader"

    leader = (await client.cluster_status()).leader_id
    process = await asyncio.to_thread(process_of, lab, leader)
    await asyncio.to_thread(lab.run, HOST, "kill", "-KILL", process)
    await until(successor, "the cluster")
    await await_writes(writer, 10)
    await until(lambda: missing_machines(client), f"{leader} to return")
    writer.stop()
    await writing
    return judge(
        Evidence(
            acknowledged=tuple(writer.acknowledged),
            unanswered=tuple(writer.unanswered),
            stored=await stored_writes(client),
        )
    )


async def test_a_cluster_of_containers_outlives_its_leader(lab: BareLaboratory):
    await asyncio.to_thread(compose, lab, "up", "--detach")
    async with await open_client(lab) as client:
        await until(lambda: missing_machines(client), "the cluster")

        howbectl = ("exec", "-T", "s2", "howbectl")
        compose(lab, *howbectl, "create", "deployment", "web", "--image=h9s-hello:1", "--replicas=2")
        compose(
            lab, *howbectl, "create", "service", "nodeport", "web", "--tcp=80:8080", f"--node-port={PORT}"
        )
        compose(lab, *howbectl, "rollout", "status", "deployment/web", f"--timeout={scaled(60):.0f}s")
        assert (await asyncio.to_thread(ask, lab.address(HOST))).startswith("Hello from web-")

        kubeconfig = compose(lab, *howbectl, "kubeconfig", "--address=127.0.0.1:7743")
        assert await nodes_seen_on(lab, HOST, kubeconfig) == [HOST]

        verdict = await kill_leader_under_writes(lab, client)
        assert (verdict.lost, verdict.done_twice, verdict.unanswered) == (0, 0, 0)

    # As docs/install/containers.md says.
    compose(lab, "stop", "worker")
    compose(lab, "run", "--rm", "worker", "uninstall", "--yes")
    compose(lab, "down", "--volumes")
    assert lab.run(HOST, "docker", "ps", "--all", "--quiet") == ""
    assert lab.run(HOST, "docker", "volume", "ls", "--quiet") == ""
    assert lab.run(HOST, "ls", "/var/lib/h9s") == ""
    assert "h9s" not in lab.run(HOST, "sh", "-c", "ip link; ip rule; nft list ruleset")


def test_the_image_can_be_built_on_pythons_own(lab: BareLaboratory):
    """Hosts reach no registry, so another image with Python at that place has to do, and an `apt-get` that
    installs nothing."""
    script = """
    printf '#!/bin/sh\\necho "$@" >>/apt-get.log\\n' >/root/apt-get && chmod +x /root/apt-get
    docker create --name=base h9s && docker cp /root/apt-get base:/usr/local/bin/apt-get
    docker commit base python-stand-in:1 && docker rm base
    h9s image --base=python-stand-in:1 --tag=on-python
    docker run --rm on-python --version
    docker run --rm --entrypoint=cat on-python /apt-get.log
    docker ps --all --quiet
    """
    said = lab.run(HOST, "sh", "-ec", script, timeout=TIMEOUT_SECONDS).splitlines()
    assert said[-3].endswith(__version__)
    assert said[-1].startswith("install ")
