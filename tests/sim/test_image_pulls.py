"""No pod of a stack stops before the nodes have the images of its replacement, in simulated clusters."""

from __future__ import annotations

import asyncio
import copy

import pytest

from h9s._pb.apps_pb2 import DaemonSet, Deployment
from h9s._pb.config_pb2 import ResourceQuota, Secret, ServiceAccount
from h9s._pb.core_pb2 import Node
from h9s._pb.image_pulls_pb2 import ImagePull
from h9s.api import conditions
from h9s.api.stacks.stack_labels import NEW_IMAGE, ON_FAILURE, ROLLBACK
from h9s.api.stacks.updates import CHECK, IMAGES, UPDATE_FAILED, UPDATE_HELD
from h9s.client import operations
from h9s.client.reporter import CollectingReporter
from h9s.controllers.image_pulls import KEPT_SECONDS
from h9s.diagnosis import rollouts
from h9s.diagnosis.reading import Reader
from h9s.diagnosis.stacks import service_state
from h9s.errors import ForbiddenError, RefusedError
from h9s.stacks.updating.placement import require_startable
from h9s.stacks.updating.refusals import UpdateRefusedError
from tests.sim.image_clusters import (
    LOGIN,
    NEXT,
    NodesWithEngines,
    next_image,
    pull,
    service,
    update_of,
)
from tests.sim.image_clusters import play as play
from tests.sim.planning import NAMES, make


def uids(world: NodesWithEngines) -> set[str]:
    return {pod.metadata.uid for pod in world.pods()}


def stored(world: NodesWithEngines) -> Deployment:
    (found,) = world.cluster.objects(Deployment)
    return found


def progressing(world: NodesWithEngines):
    return conditions.get(stored(world).status.conditions, "Progressing")


def test_the_old_pod_runs_while_the_registry_is_down_and_the_rollout_goes_on_when_it_is_back(play):
    @play
    async def _(world):
        await world.run(service())
        old, node = uids(world), world.node()
        world.registry.version, world.registry.state = 2, "off"
        await world.change(service(), next_image)
        assert uids(world) == old
        assert progressing(world).reason == UPDATE_FAILED
        with pytest.raises(RefusedError, match=f"node {node} reports: cannot pull image {NEXT}: .*refused"):
            rollouts.progress(stored(world))
        state = await Reader(world.admin).ask(service_state, stored(world))
        assert state.has_failed
        assert state.problem is not None
        assert "connection refused" in state.problem.cause
        # A plan is not held, and does not take the pull for a fault.
        assert not (await world.admin.plan([operations.update(stored(world))])).change.findings

        await asyncio.sleep(KEPT_SECONDS / 10)
        assert uids(world) == old
        world.registry.state = "on"
        await asyncio.sleep(330)
        assert (world.node(), world.versions()) == (node, [2])
        assert not world.cluster.objects(ImagePull)


@pytest.mark.parametrize("policy", ["IfNotPresent", "Always"])
def test_the_new_pod_does_not_ask_the_registry_again(play, policy):
    @play
    async def _(world):
        await world.run(service(policy=policy))
        node, world.registry.version = world.node(), 2
        update = await update_of(
            world, lambda it: it.spec.template.metadata.annotations.update({NEW_IMAGE: "1"})
        )
        assert await pull(world, update) == {"app"}
        world.registry.state = "silent"
        world.registry.asked.clear()
        await world.admin.update(update.renewed[0])
        await world.rest()
        assert (world.node(), world.versions()) == (node, [2])
        assert node not in world.registry.asked


def test_an_image_that_stays_the_same_is_not_reported_as_another(play):
    @play
    async def _(world):
        await world.run(service())
        update = await update_of(world, lambda it: it.spec.template.spec.containers[0].env.add(name="A"))
        assert await pull(world, update) == set()


def test_a_rollback_finds_its_image_without_the_registry(play):
    @play
    async def _(world):
        await world.run(service())
        world.registry.version = 2
        await world.annotate(service(), **{NEW_IMAGE: "1"})
        assert world.versions() == [2]
        world.registry.state = "off"
        await world.annotate(service())
        assert world.versions() == [1]


def test_an_update_whose_image_cannot_be_had_is_taken_back_if_the_service_asks_for_it(play):
    @play
    async def _(world):
        watched = service()
        watched.metadata.annotations[ROLLBACK] = ON_FAILURE
        await world.run(watched)
        old, world.registry.state = uids(world), "refusing"
        await world.change(watched, next_image)
        assert uids(world) == old
        assert f"cannot pull image {NEXT}" in stored(world).metadata.annotations[ROLLBACK]
        assert rollouts.progress(stored(world)).done
        assert not world.cluster.objects(ImagePull)


def test_a_node_that_is_lost_while_it_pulls_is_replaced(play):
    @play
    async def _(world):
        await world.run(service())
        node, world.registry.state = world.node(), "silent"
        update = await update_of(world, next_image)
        with pytest.raises(UpdateRefusedError, match=f"node {node} is pulling {NEXT}; the download goes on"):
            await pull(world, update, timeout=10)
        world.registry.state = "on"
        await world.lose(node)
        (found,) = world.cluster.objects(ImagePull)
        (other,) = found.status.nodes
        assert other != node
        assert await pull(world, update) == set()


def test_a_rollout_says_what_it_waits_for(play):
    @play
    async def _(world):
        await world.run(service())
        world.registry.state = "silent"
        await world.change(service(), next_image)
        assert progressing(world).reason == UPDATE_HELD
        awaited = f"node {world.node()} is pulling {NEXT}"
        assert awaited in rollouts.progress(stored(world)).message
        state = await Reader(world.admin).ask(service_state, stored(world))
        assert (state.is_up, state.has_failed) == (False, False)
        assert state.problem is not None
        assert awaited in state.problem.cause


def test_the_old_pod_runs_while_no_node_could_take_the_new_one(play):
    @play
    async def _(world):
        await world.run(service())
        old = uids(world)
        await world.change(service(), lambda it: it.spec.template.spec.node_selector.update(disk="ssd"))
        assert uids(world) == old
        assert "no node" in progressing(world).message
        node = await world.admin.get(Node, NAMES[2])
        await world.change(node, lambda it: it.metadata.labels.update(disk="ssd"))
        assert world.node() == NAMES[2]
        assert uids(world) != old


def test_all_nodes_pull_for_a_global_service_and_a_full_disk_refuses_the_update(play):
    @play
    async def _(world):
        await world.run(service(kind="DaemonSet", spec=""))
        world.registry.version = 2
        update = await update_of(world, next_image, DaemonSet)
        await pull(world, update)
        assert all(2 in world.engines[name].versions() for name in NAMES)
        world.engines[NAMES[1]].others = 900
        with pytest.raises(UpdateRefusedError, match=f"node {NAMES[1]} .* is full") as refused:
            await pull(world, update)
        assert (refused.value.refusal.step, refused.value.refusal.service) == (IMAGES, "app")
        await world.rest()
        assert not world.cluster.objects(ImagePull)


def test_the_collector_keeps_the_images_until_an_unused_pull_expires(play):
    @play
    async def _(world):
        await world.run(service())
        engine, world.registry.version = world.engines[world.node()], 2
        await pull(world, await update_of(world, next_image))
        engine.others = 800
        await asyncio.sleep(KEPT_SECONDS / 6)
        assert engine.versions() == {1, 2}
        await asyncio.sleep(KEPT_SECONDS)
        assert not world.cluster.objects(ImagePull)
        assert engine.versions() == {1}


@pytest.mark.parametrize("has_quota", [False, True])
def test_only_a_node_that_pulls_may_read_the_accounts_secret_and_write_its_report(play, has_quota):
    @play
    async def _(world):
        await world.run(service())
        login = {"type": "kubernetes.io/dockerconfigjson", "stringData": {".dockerconfigjson": LOGIN}}
        await world.run(make("v1 Secret", "login", login))
        if has_quota:
            await world.run(make("v1 ResourceQuota", "one", {"spec": {"hard": {"pods": "1"}}}))
            assert world.cluster.objects(ResourceQuota)
        account = await world.admin.get(ServiceAccount, "default", "default")
        await world.change(account, lambda it: it.image_pull_secrets.add(name="login"))
        world.registry.needs_login, world.registry.state = True, "off"
        update = await update_of(world, next_image)
        own = world.howbelets[world.node()].context.client
        other = next(it for name, it in world.howbelets.items() if name != world.node()).context.client
        await world.change(service(), next_image)

        await own.get(Secret, "login", "default")
        with pytest.raises(ForbiddenError):
            await other.get(Secret, "login", "default")
        (found,) = (await world.admin.list(ImagePull)).items
        for client, change in (
            (own, lambda status: status.admitted.spec.image_pull_secrets.add(name="other")),
            (own, lambda status: status.reports.add(node_name="x", state="Present")),
            (other, lambda status: status.ClearField("reports")),
        ):
            changed = copy.deepcopy(found)
            change(changed.status)
            with pytest.raises(ForbiddenError):
                await client.update_status(changed)

        await world.change(service(), lambda it: it.spec.template.CopyFrom(service().spec.template))
        world.registry.state = "on"
        await world.rest()
        await pull(world, update)
        with pytest.raises(ForbiddenError):
            await own.get(Secret, "login", "default")


def ask_for(cpu: str, replicas: int = 1):
    def change(deployment) -> None:
        deployment.spec.template.spec.containers[0].resources.requests["cpu"] = cpu
        deployment.spec.replicas = replicas

    return change


def test_only_an_update_that_costs_running_pods_is_refused_for_lack_of_room(play):
    @play
    async def _(world):
        await world.run(service())
        reporter = CollectingReporter()
        await require_startable(world.admin, await update_of(world, next_image), reporter)
        assert not reporter.warnings
        with pytest.raises(UpdateRefusedError, match=r"service app: .*cpu 97 short") as refused:
            await require_startable(world.admin, await update_of(world, ask_for("99")), reporter)
        assert refused.value.refusal.step == CHECK

        await require_startable(world.admin, await update_of(world, ask_for("1", replicas=40)), reporter)
        assert "of 40 pods" in reporter.warnings.pop()
        await world.change(service(), ask_for("99"))
        await require_startable(world.admin, await update_of(world, next_image), reporter)
        assert "does not start" in reporter.warnings.pop()
