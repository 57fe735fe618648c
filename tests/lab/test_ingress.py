"""Requests from outside come in through howbe-ingress, and what changes behind it fails none of them."""

from __future__ import annotations

import json
from collections.abc import AsyncIterator

import pytest

from cluster.lab.laboratory import Laboratory
from h9s._pb import core_pb2
from h9s.client.client import Client
from tests.e2e.support import Howbectl, await_ready_pods
from tests.lab.manifests import ingress, web
from tests.lab.support import Expected, await_talk, constant_load
from tests.waiting import TIMEOUT_SECONDS

HOST = "h2"
REPLICAS = 3


@pytest.fixture
async def entrance(lab: Laboratory, howbectl: Howbectl, client: Client) -> AsyncIterator[str]:
    """The address of a host at which requests for a service of three pods come in."""
    folder = lab.layout.host_dir(HOST) / "ingress"
    folder.mkdir(exist_ok=True)
    process = lab.machine(HOST).start_process(
        [
            str(lab.programs / "howbe-ingress"),
            f"--client-config={lab.layout.machine(HOST).client_config('ingress')}",
            f"--node-name={HOST}",
            f"--data-dir={folder}",
        ],
        log=lab.layout.log_file(f"{HOST}.ingress"),
        environment=lab.environment,
    )
    try:
        await howbectl.ok("apply", "-f", "-", stdin=web(REPLICAS))
        await howbectl.ok("apply", "-f", "-", stdin=json.dumps(ingress("web", "web")))
        await await_ready_pods(client, "app=web", REPLICAS)
        yield lab.topology.host(HOST).address
        await howbectl.ok("delete", "ingress/web", "deployment/web", "service/web")
        await await_ready_pods(client, "app=web", 0)
    finally:
        # HAProxy ends with it.
        assert process.stop(grace=TIMEOUT_SECONDS)


async def test_changes_behind_an_ingress_fail_no_request(
    lab: Laboratory, howbectl: Howbectl, client: Client, talkers: dict[str, core_pb2.Pod], entrance: str
):
    before = {pod.metadata.name for pod in await await_ready_pods(client, "app=web", REPLICAS)}
    target = f"tcp:{entrance}:80/32"
    await await_talk(lab, [talkers["h1"]], Expected({target: frozenset(before)}), hosts=["h1", "h4"])
    async with constant_load(lab, talkers["h1"], entrance, 80) as load:
        await howbectl.ok("apply", "-f", "-", stdin=web(REPLICAS, version="2"))
        await howbectl.rolled_out("deployment/web")
        # A further rule has HAProxy read its configuration anew.
        await howbectl.ok(
            "apply", "-f", "-", stdin=json.dumps(ingress("other", "talkers", host="other.test"))
        )
        await howbectl.ok("scale", "deployment/web", "--replicas=1")
        (last,) = await await_ready_pods(client, "app=web", 1)
        await await_talk(lab, [], Expected({target: frozenset({last.metadata.name})}), hosts=["h1"])
    await howbectl.ok("delete", "ingress", "other")
    assert load.problems == []
    assert before < load.answered.keys()
