"""The apiservers of a cluster on plain processes hang, while gRPC's own threads go on."""

from __future__ import annotations

import asyncio
import json
from collections.abc import Iterator
from contextlib import AsyncExitStack, aclosing
from dataclasses import replace
from pathlib import Path

import pytest

from cluster.slowness import scaled
from h9s._pb import api_pb2, config_pb2, core_pb2, meta_pb2
from h9s.client import Client
from h9s.errors import UnavailableError
from h9s.local_cluster.bring_up import Running
from h9s.local_cluster.layout import REPLICA_IDS, Layout
from h9s.local_cluster.manager import LocalCluster, take_down
from h9s.local_cluster.temporary import await_control_plane, leader_id
from tests.e2e.conftest import start
from tests.e2e.gateways import admin_session, gateway_urls
from tests.e2e.support import (
    Howbectl,
    await_ready_pods,
    client_of,
    container_ids,
    until,
)
from tests.waiting import TIMEOUT_SECONDS


@pytest.fixture(scope="module")
def running(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Running]:
    """Unlike the cluster that other files share, this one has gateways."""
    state_dir = tmp_path_factory.mktemp("process") / "state"
    try:
        yield start(state_dir, runtime="process", example=True, gateways=True)
    finally:
        take_down(Layout(state_dir))


async def follow_log_at(replica_id: str, cluster: LocalCluster, pod: core_pb2.Pod, begun: asyncio.Event):
    """Read a pod's log through one apiserver, until that fails."""
    usual = client_of(cluster)
    config = replace(usual.config, servers=(cluster.layout.api_address(replica_id),), path=None)
    request = api_pb2.LogsRequest(namespace="default", pod=pod.metadata.name, follow=True, confirm=True)
    async with Client(config, clock=usual.clock, rng=usual.rng) as client:
        async for _ in client.logs(request):
            begun.set()


async def node_conditions_since(client: Client, revision: int) -> set[tuple[str, str]]:
    """The type and status of each condition that a node has had at any time from this revision on."""
    seen = list((await client.list(core_pb2.Node, revision=revision)).items)
    now = (await client.list(core_pb2.Node)).revision
    if now > revision:
        async with aclosing(client.watch(core_pb2.Node, after_revision=revision)) as batches:
            async for batch in batches:
                seen += [event.object for event in batch.events]
                if batch.revision >= now:
                    break
    return {(each.type, each.status) for node in seen for each in node.status.conditions}


@pytest.mark.timeout(scaled(300))
async def test_each_apiserver_hangs_in_turn_and_only_its_own_streams_end(
    cluster: LocalCluster, howbectl: Howbectl, tmp_path: Path
):
    async with AsyncExitStack() as stack:
        client = await stack.enter_async_context(client_of(cluster))
        hello = await await_ready_pods(client, "app=hello", 3)
        rest = await stack.enter_async_context(admin_session(cluster.layout, tmp_path))
        urls, first = gateway_urls(cluster.layout), (await client.list(core_pb2.Node)).revision
        query = f"/api/v1/namespaces/default/configmaps?watch=1&labelSelector=hang&resourceVersion={first}"
        watches = [await stack.enter_async_context(rest.get(url + query)) for url in urls]
        # The leader is the first, and then one of the others takes its place.
        leader = await leader_id(cluster)
        for name in (leader, *sorted({*REPLICA_IDS} - {leader})):
            begun = asyncio.Event()
            log = asyncio.create_task(follow_log_at(name, cluster, hello[0], begun))
            await asyncio.wait_for(begun.wait(), TIMEOUT_SECONDS)
            cluster.hang(name)
            try:
                await await_control_plane(cluster, replicas=[one for one in REPLICA_IDS if one != name])
                metadata = meta_pb2.ObjectMeta(name=name, namespace="default", labels={"hang": "true"})
                await client.create(config_pb2.ConfigMap(metadata=metadata))
                for url, watch in zip(urls, watches, strict=True):
                    assert json.loads(await watch.content.readline())["object"]["metadata"]["name"] == name
                    async with rest.get(f"{url}/readyz") as answer:
                        assert answer.status == 200
                assert name in await howbectl.ok("get", "configmaps")
                # This takes as long as the leader waits for a node whose heartbeats do not arrive.
                with pytest.raises(UnavailableError, match="the process hangs"):
                    await asyncio.wait_for(log, TIMEOUT_SECONDS)
            finally:
                cluster.resume(name)
            await await_control_plane(cluster)
        await howbectl.ok("delete", "configmaps", *REPLICA_IDS)
        had = await node_conditions_since(client, first)
        assert {status for kind, status in had if kind in ("Ready", "ServiceProxyReady")} == {"True"}
        assert container_ids(await await_ready_pods(client, "app=hello", 3)) == container_ids(hello)


async def test_no_gateway_is_ready_while_a_majority_of_the_apiservers_hangs(
    cluster: LocalCluster, tmp_path: Path
):
    async with admin_session(cluster.layout, tmp_path) as rest:

        async def others_than(status: int) -> str:
            for url in gateway_urls(cluster.layout):
                async with rest.get(f"{url}/readyz") as answer:
                    if answer.status != status:
                        return f"{url} answers {answer.status}"
            return ""

        try:
            for name in REPLICA_IDS[1:]:
                cluster.hang(name)
            await until(lambda: others_than(500), "gateways that are not ready")
        finally:
            for name in REPLICA_IDS[1:]:
                cluster.resume(name)
        await await_control_plane(cluster)
        await until(lambda: others_than(200), "ready gateways")
