"""Rollouts on a change of a ConfigMap or Secret, judged by what the containers of a simulated cluster get."""

from __future__ import annotations

import asyncio
from typing import Any

import pytest

from cluster.sim.whole.cluster import APISERVER, CONTROLLERS, SimCluster, simulate
from cluster.sim.whole.nodes import NodeSpec
from h9s._pb.apps_pb2 import Deployment
from h9s._pb.config_pb2 import ConfigMap, Secret
from h9s._pb.core_pb2 import Event
from h9s._pb.meta_pb2 import ObjectMeta
from h9s.api.stacks import stack_labels
from h9s.api.workloads.config_changes import CONFIG_VERSIONS, ROLLOUT_ON_CHANGE
from h9s.apiserver.secret_encryption import SecretKey
from h9s.client import Client
from tests.builders.workloads import workload_with_config

NODES = [NodeSpec("n1")]
SETTINGS = ConfigMap(metadata=ObjectMeta(name="a", namespace="default"), data={"COLOR": "red"})
SECRET = Secret(metadata=ObjectMeta(name="a", namespace="default"), data={"WORD": b"one"})


async def start(cluster: SimCluster, *workloads: Any) -> None:
    await cluster.create([*workloads, SETTINGS, SECRET])
    await cluster.rest(4)


async def outcome(cluster: SimCluster) -> tuple[set[str], int]:
    """What the running containers were given, and how many have ever started."""
    await cluster.rest(8)
    runtime = cluster.runtimes["n1"]
    given = {"{COLOR} {WORD}".format_map(dict(runtime.configs[each.id].env)) for each in runtime.running()}
    return given, cluster.invariants.counts["started containers"]


def test_each_change_of_data_is_one_rollout_also_while_no_controller_runs() -> None:
    async def story(cluster: SimCluster) -> None:
        await start(cluster, *map(workload_with_config, ("Deployment", "StatefulSet", "DaemonSet")))
        assert await outcome(cluster) == ({"red one"}, 3)
        await cluster.edit(SECRET, lambda stored: stored.string_data.update(WORD="two"))
        assert await outcome(cluster) == ({"red two"}, 6)
        events = (await cluster.admin.list(Event)).items
        messages = [each.message for each in events if each.reason == "ConfigChanged"]
        assert messages == ["secret/a changed, so the pods will be replaced"] * 3

        await cluster.kill("server", CONTROLLERS)
        await cluster.edit(SETTINGS, lambda stored: stored.data.update(COLOR="blue"))
        await cluster.edit(
            workload_with_config(), lambda stored: stored.metadata.annotations.pop(CONFIG_VERSIONS)
        )
        await cluster.power_on("server")
        assert await outcome(cluster) == ({"blue two"}, 9)

    simulate(story, NODES)


def test_nothing_else_is_a_rollout() -> None:
    async def story(cluster: SimCluster) -> None:
        await start(cluster, workload_with_config(value="false"))
        for added in ({ROLLOUT_ON_CHANGE: "true"}, {CONFIG_VERSIONS: "secret/a=exported@1"}):
            (stored,) = (await cluster.admin.list(Deployment)).items
            stored.metadata.annotations.update(added)
            await cluster.admin.update(stored)
            await cluster.rest(1)
        await cluster.edit(SETTINGS, lambda stored: stored.metadata.labels.update(a="b"))
        labelled = await cluster.edit(SECRET, lambda stored: stored.metadata.labels.update(a="b"))
        cluster.secret_keys.insert(0, SecretKey("second", bytes(range(32))))
        for program in (APISERVER, CONTROLLERS):
            await cluster.kill("server", program)
        await cluster.power_on("server")
        rotated = await cluster.edit(SECRET, lambda stored: stored.string_data.update(WORD="one"))
        assert rotated.metadata.resource_version != labelled.metadata.resource_version
        await cluster.admin.delete(ConfigMap, "a")
        await cluster.rest(8)
        await cluster.create([SETTINGS])
        assert await outcome(cluster) == ({"red one"}, 1)

    simulate(story, NODES)


def test_an_automatic_rollback_stays() -> None:
    async def story(cluster: SimCluster) -> None:
        deployment = workload_with_config()
        deployment.metadata.annotations[stack_labels.ROLLBACK] = stack_labels.ON_FAILURE
        await start(cluster, deployment)
        cluster.runtimes["n1"].broken_images.add("app:1")
        await cluster.edit(SETTINGS, lambda stored: stored.data.update(COLOR="blue"))
        assert await outcome(cluster) == ({"red one"}, 1)
        (stored,) = cluster.objects(Deployment)
        assert (stored.metadata.generation, dict(stored.spec.template.metadata.annotations)) == (3, {})

    simulate(story, NODES)


def test_new_pods_get_the_new_data_although_the_watch_of_their_node_is_behind(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    watch = Client.watch

    async def slow_watch(self, cls, *arguments, **options):
        await asyncio.sleep(60 * (cls is ConfigMap))
        async for batch in watch(self, cls, *arguments, **options):
            yield batch

    async def story(cluster: SimCluster) -> None:
        await cluster.create([SETTINGS, SECRET, workload_with_config()])
        await cluster.rest(4)
        await cluster.edit(SETTINGS, lambda stored: stored.data.update(COLOR="blue"))
        assert await outcome(cluster) == ({"blue one"}, 2)

    monkeypatch.setattr(Client, "watch", slow_watch)
    simulate(story, NODES)
