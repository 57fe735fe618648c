"""A simulated cluster whose nodes have engines and a registry."""

from __future__ import annotations

import copy
import json
from collections.abc import Callable

import pytest

from cluster.sim.whole import nodes as sim_nodes
from cluster.sim.whole.cluster import HOWBELET, SimCluster, simulate
from h9s._pb.apps_pb2 import Deployment
from h9s._pb.core_pb2 import Event, Pod
from h9s._pb.image_pins_pb2 import StandbyImageSet
from h9s._pb.stack_history_pb2 import UpdatePolicy
from h9s.api.managed_fields.steps import Action, Step
from h9s.api.stacks.stack_labels import SERVICE_LABEL, STACK_LABEL
from h9s.api.workloads import pods
from h9s.client.reporter import CollectingReporter
from h9s.kubelet.howbelet import Howbelet
from h9s.stacks.members import Stack
from h9s.stacks.updating.images import pull_images
from h9s.stacks.updating.update import Update
from tests.sim.engines import IMAGE, REPOSITORY, Engine, Registry
from tests.sim.planning import NAMES, THREE, text, workload

NEXT = f"{REPOSITORY}:next"
RECREATE = "strategy: {type: Recreate}"
LOGIN = json.dumps({"auths": {"r.example": {"username": "bob", "password": "hush"}}})


class NodesWithEngines:
    """Three nodes with engines, and one workload, whose pods have the label `app=app`."""

    def __init__(self, cluster: SimCluster) -> None:
        self.cluster, self.admin, self.registry = cluster, cluster.admin, Registry()
        self.engines = {
            name: Engine(name, cluster.runtimes[name], self.registry, cluster.clock) for name in NAMES
        }
        self.howbelets: dict[str, Howbelet] = {}
        #: Until then, the howbelets act as those of an earlier version.
        self.is_upgraded = False

    async def restart_howbelets(self) -> None:
        self.is_upgraded = True
        for name in NAMES:
            await self.cluster.kill(name, HOWBELET)
            await self.cluster.power_on(name)
        await self.rest()

    async def rest(self) -> None:
        await self.cluster.rest(12)

    async def run(self, *objects) -> None:
        await self.cluster.create(objects)
        await self.rest()

    async def change(self, obj, change: Callable[..., object]) -> None:
        await self.cluster.edit(obj, change)
        await self.rest()

    async def annotate(self, obj, **annotations: str) -> None:
        """Give the template just these annotations."""

        def change(stored) -> None:
            stored.spec.template.metadata.annotations.clear()
            stored.spec.template.metadata.annotations.update(annotations)

        await self.change(obj, change)

    async def lose(self, name: str) -> None:
        await self.cluster.power_off(name)
        await self.cluster.rest(25)

    async def delete_pods(self) -> None:
        for pod in self.pods():
            await self.admin.delete(Pod, pod.metadata.name, pod.metadata.namespace)
        await self.rest()

    def pods(self) -> list[Pod]:
        return [pod for pod in self.cluster.objects(Pod) if pods.is_active(pod)]

    def node(self) -> str:
        (pod,) = self.pods()
        return pod.spec.node_name

    def standby(self) -> str:
        (images,) = self.cluster.objects(StandbyImageSet)
        return images.metadata.name

    def versions(self) -> list[int | str]:
        """What each container runs, or why it does not."""
        return [
            status.state.waiting.message
            or self.engines[pod.spec.node_name].images[status.image_id]["Version"]
            for pod in self.pods()
            for status in pods.container_statuses(pod.status)
        ]

    async def warnings(self) -> set[str]:
        return {each.reason for each in (await self.admin.list(Event)).items if each.type == "Warning"}

    async def loss_of(self, name: str) -> str:
        return str(text((await self.admin.plan(without_nodes=[name])).losses[0]))


@pytest.fixture
def play(monkeypatch, tmp_path):
    """Runs a story, by default on nodes of this version."""
    worlds: list[NodesWithEngines] = []

    def howbelet(client, runtime, **options):
        name = options["settings"].node_name
        if not worlds or not worlds[0].is_upgraded:
            return Howbelet(client, runtime, **options)
        store = worlds[0].engines[name].new_store()
        made = worlds[0].howbelets[name] = Howbelet(client, runtime, image_store=store, **options)
        return made

    monkeypatch.setenv("DOCKER_CONFIG", str(tmp_path))
    monkeypatch.setattr(sim_nodes, "Howbelet", howbelet)

    def run(story, *, upgrade=True):
        async def whole(cluster):
            worlds.append(world := NodesWithEngines(cluster))
            if upgrade:
                await world.restart_howbelets()
            await story(world)

        simulate(whole, THREE)

    return run


def app(replicas=1, *, in_stack=True, policy="IfNotPresent", **options):
    made = workload("app", replicas, image=IMAGE, **options)
    template = made if isinstance(made, Pod) else made.spec.template
    template.spec.containers[0].image_pull_policy = policy
    if in_stack:
        template.metadata.labels[STACK_LABEL] = "shop"
    return made


def service(replicas=1, *, spec=RECREATE, **options):
    made = app(replicas, spec=spec, **options)
    for metadata in (made.metadata, made.spec.template.metadata):
        metadata.labels.update({STACK_LABEL: "shop", SERVICE_LABEL: "app"})
    return made


def next_image(workload) -> None:
    workload.spec.template.spec.containers[0].image = NEXT


async def update_of(world: NodesWithEngines, change, kind=Deployment) -> Update:
    before = await world.admin.get(kind, "app", "default")
    after = copy.deepcopy(before)
    change(after)
    steps = [Step(Action.UPDATE, after, before=before)]
    return Update(
        Stack(name="shop", namespace="default"), [before], world.pods(), steps, UpdatePolicy(), "Deploy", ""
    )


async def pull(world: NodesWithEngines, update: Update, timeout: float = 0) -> set[str]:
    return await pull_images(world.admin, update, CollectingReporter(), timeout=timeout)
