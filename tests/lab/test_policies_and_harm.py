"""NetworkPolicies in both directions, by protocol and named port, and after harm to rules or proxy."""

from __future__ import annotations

import asyncio
import json
from collections.abc import AsyncIterator, Mapping
from typing import Any

import pytest

from cluster.lab.laboratory import Laboratory
from h9s._pb import core_pb2
from h9s.machine_parts.layout import PROXY
from tests.e2e.support import Howbectl, until
from tests.lab.manifests import PORT
from tests.lab.support import Expected, ask_from_host, ask_from_pod, check_no_failure, own_tables

Talkers = dict[str, core_pb2.Pod]

#: Whoever is a friend may ask the talkers by TCP, at the port that they call so, and nobody else anything.
FRIENDS_ONLY = {
    "apiVersion": "networking.k8s.io/v1",
    "kind": "NetworkPolicy",
    "metadata": {"name": "friends-only"},
    "spec": {
        "podSelector": {"matchLabels": {"app": "talkers"}},
        "ingress": [
            {"from": [{"podSelector": {"matchLabels": {"role": "friend"}}}], "ports": [{"port": "http"}]}
        ],
    },
}
#: No pod here may begin anything.
SILENCE = {
    "apiVersion": "networking.k8s.io/v1",
    "kind": "NetworkPolicy",
    "metadata": {"name": "silence"},
    "spec": {"podSelector": {"matchLabels": {"app": "talkers"}}, "policyTypes": ["Egress"]},
}


@pytest.fixture
async def friend(lab: Laboratory, howbectl: Howbectl, talkers: Talkers) -> AsyncIterator[core_pb2.Pod]:
    """The pod on the second host."""
    pod = talkers["h2"]
    await howbectl.ok("label", "pod", pod.metadata.name, "role=friend", "--overwrite")
    yield pod
    await howbectl.ok("delete", "networkpolicy", "--all")
    await howbectl.ok("label", "pod", pod.metadata.name, "role-")
    await await_reached(lab, talkers, talkers["h1"], everybody(talkers))


def everybody(talkers: Talkers) -> set[tuple[str, str]]:
    return {(host, kind) for host in talkers for kind in ("tcp", "udp")}


async def reached(lab: Laboratory, talkers: Talkers, asker: core_pb2.Pod | str) -> set[tuple[str, str]]:
    """Whom a pod, or host, hears by address, and how: at which host, "tcp" or "udp"."""
    targets = {
        f"{kind}:{talkers[host].status.pod_ip}:{PORT}": (host, kind) for host, kind in everybody(talkers)
    }
    ask = ask_from_host(lab, asker, targets) if isinstance(asker, str) else ask_from_pod(lab, asker, targets)
    return {targets[target] for target, heard in (await ask).items() if heard.names}


async def await_reached(
    lab: Laboratory, talkers: Talkers, asker: core_pb2.Pod | str, expected: set[tuple[str, str]]
) -> None:
    async def missing() -> str:
        found = await reached(lab, talkers, asker)
        return "" if found == expected else f"{sorted(found ^ expected)} is otherwise"

    await until(missing, "those and nobody else to be reached")


def own(host: str) -> set[tuple[str, str]]:
    """What a pod and its node always have of one another."""
    return {(host, "tcp"), (host, "udp")}


async def apply(howbectl: Howbectl, policy: Mapping[str, Any]) -> None:
    await howbectl.ok("apply", "-f", "-", stdin=json.dumps(policy))


async def test_pods_take_connections_from_whom_a_policy_allows(
    lab: Laboratory, howbectl: Howbectl, talkers: Talkers, friend: core_pb2.Pod
):
    await apply(howbectl, FRIENDS_ONLY)
    by_tcp = {(host, "tcp") for host in talkers}
    await asyncio.gather(
        await_reached(lab, talkers, talkers["h1"], own("h1")),
        await_reached(lab, talkers, "h1", own("h1")),
        await_reached(lab, talkers, friend, by_tcp | own("h2")),
    )
    # Through the service it is the same.
    names = frozenset(pod.metadata.name for pod in talkers.values())
    await check_no_failure(lab, [friend], Expected({"tcp:talkers:80/8": names}))
    # Readiness probes come from the node.
    await howbectl.wait_for("condition=Ready", "pod", "-l", "app=talkers")
    await howbectl.ok("delete", "networkpolicy", "friends-only")
    await await_reached(lab, talkers, talkers["h1"], everybody(talkers))


async def test_pods_begin_no_connections_that_no_policy_allows(
    lab: Laboratory, howbectl: Howbectl, talkers: Talkers, friend: core_pb2.Pod
):
    await apply(howbectl, SILENCE)
    await await_reached(lab, talkers, friend, own("h2"))
    # Who is asked may answer.
    await await_reached(lab, talkers, "h1", everybody(talkers))


@pytest.mark.parametrize("harm", ["flush", "delete", "restart"])
async def test_policies_hold_after_harm(
    lab: Laboratory, howbectl: Howbectl, talkers: Talkers, friend: core_pb2.Pod, harm: str
):
    await apply(howbectl, FRIENDS_ONLY)
    await await_reached(lab, talkers, talkers["h1"], own("h1"))
    if harm == "restart":
        lab.kill("h2", PROXY)
        try:
            assert await reached(lab, talkers, talkers["h1"]) <= own("h1")
        finally:
            lab.start("h2", PROXY)
    else:
        for table in own_tables(lab, "h2"):
            if "policies" in table:
                lab.run("h2", "nft", harm, "table", *table.split())
    await await_reached(lab, talkers, talkers["h1"], own("h1"))
