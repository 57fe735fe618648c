"""Which image the pods of a workload run, and which nodes have it beforehand, in whole simulated clusters."""

from __future__ import annotations

import asyncio
import copy

import pytest

from cluster.sim.whole.cluster import CONTROLLERS
from h9s._pb.apps_pb2 import Deployment
from h9s._pb.cluster_backups_pb2 import BackupRestoreSpec
from h9s._pb.config_pb2 import Secret
from h9s._pb.image_pins_pb2 import ImagePin, StandbyImageSet
from h9s.api.workloads.config_changes import CONFIG_CHANGE
from h9s.apiserver.auth import authorizer
from h9s.backups import objects as restored_objects
from h9s.controllers.image_pins import ImagePinController
from h9s.errors import ForbiddenError, RefusedError
from tests.sim.engines import IMAGE, REPOSITORY
from tests.sim.image_clusters import LOGIN, app
from tests.sim.image_clusters import play as play
from tests.sim.planning import NAMES, make, workload

CLAIM = "volumes: [{name: v, persistentVolumeClaim: {claimName: data}}]"


def test_a_replacement_runs_the_same_version_at_once_without_a_registry(play):
    @play
    async def _(world):
        await world.run(app())
        node, standby = world.node(), world.standby()
        (third,) = set(NAMES) - {node, standby}
        assert [world.engines[each].versions() for each in (node, standby, third)] == [{1}, {1}, set()]
        assert "pull" not in await world.loss_of(node)
        # By its load alone, the third node would be the better one.
        await world.run(workload("other", kind="Pod", cpu="1", image=IMAGE, pod=f"nodeName: {standby}"))
        world.registry.version, world.registry.state = 2, "off"
        world.registry.asked.clear()
        await world.lose(node)
        assert {pod.spec.node_name for pod in world.pods()} == {standby}
        assert world.versions() == [1, 1]
        assert not world.registry.asked


def test_a_node_that_has_had_the_image_stands_by_if_no_other_can_get_it(play):
    @play
    async def _(world):
        await world.run(app())
        first, second = world.node(), world.standby()
        world.registry.state = "off"
        await world.lose(first)
        await asyncio.sleep(90)
        assert world.standby() not in (first, second)
        assert f"until the node has pulled {IMAGE}" in await world.loss_of(second)
        assert "connection refused" in await world.loss_of(second)
        assert "StandbyImageMissing" in await world.warnings()
        await world.cluster.power_on(first)
        await world.rest()
        assert world.standby() == first
        await world.lose(second)
        assert (world.node(), world.versions()) == (first, [1])


@pytest.mark.parametrize("kind", ["Deployment", "StatefulSet", "DaemonSet", "Job"])
def test_replicas_that_start_at_once_agree_on_one_version_across_architectures(play, kind):
    spec = {"StatefulSet": "podManagementPolicy: Parallel", "Job": "parallelism: 3"}.get(kind, "")
    made = app(3, kind=kind, spec=spec, pod="restartPolicy: Never" * (kind == "Job"))

    async def story(world):
        world.engines["n2"].architecture = "arm64"
        await world.restart_howbelets()
        world.registry.is_restless = True
        await world.run(made)
        assert {pod.spec.node_name for pod in world.pods()} == set(NAMES)
        assert world.registry.version > 3
        assert world.versions() in ([1] * 3, [2] * 3, [3] * 3)
        assert not await world.warnings()

    play(story, upgrade=False)


@pytest.mark.parametrize("kind", ["Deployment", "StatefulSet", "Pod"])
def test_a_claim_keeps_the_version_also_for_a_container_that_restarts(play, kind):
    claim = "spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}}"

    @play
    async def _(world):
        await world.run(
            make("v1 PersistentVolumeClaim", "data", claim), app(in_stack=False, kind=kind, pod=CLAIM)
        )
        assert not world.cluster.objects(StandbyImageSet), "no other node could use the volume"
        engine = world.engines[world.node()]
        engine.add(2)
        await world.cluster.kill("server", "apiserver")
        (before,) = engine.runtime.running()
        engine.runtime.exit(before.id, 1)
        await asyncio.sleep(15)
        assert [(each.attempt, each.image_id) for each in engine.runtime.running()] == [(1, before.image_id)]
        await world.cluster.power_on("server")
        await world.rest()
        await world.delete_pods()
        assert world.versions() == ([] if kind == "Pod" else [1])


def test_other_workloads_get_what_their_node_calls_the_tag(play):
    @play
    async def _(world):
        await world.run(app(in_stack=False))
        node = world.node()
        world.engines[node].add(2)
        await world.delete_pods()
        assert world.versions() == [2 if world.node() == node else 1]
        for engine in world.engines.values():
            engine.add(3)
        await world.delete_pods()
        assert world.versions() == [3]


@pytest.mark.parametrize("kind", ["Deployment", "StatefulSet"])
def test_only_a_deliberate_change_looks_the_tag_up_and_a_rollback_gets_the_old_image(play, kind):
    made = app(kind=kind, spec="revisionHistoryLimit: 0")

    @play
    async def _(world):
        await world.run(made)
        world.registry.version = 2
        await world.annotate(made, **{CONFIG_CHANGE: "secret/tls at revision 7"})
        assert world.versions() == [1]
        await world.annotate(made, restarted="now")
        assert world.versions() == [2]
        for engine in world.engines.values():
            engine.images = {key: each for key, each in engine.images.items() if each["Version"] != 1}
        await world.annotate(made)
        assert world.versions() == [1]
        world.registry.version, world.registry.state = 3, "off"
        await world.annotate(made, restarted="later")
        assert world.versions() in ([1], [2])
        assert "ImageNotPulled" in await world.warnings()
        stored = await world.admin.get(type(made), "app", "default")
        assert {each.spec.containers[0].image for each in (stored.spec.template, *world.pods())} == {IMAGE}
        await world.admin.delete(type(made), "app", "default")
        await world.rest()
        assert not world.cluster.objects(ImagePin) + world.cluster.objects(StandbyImageSet)


@pytest.mark.parametrize("kind", ["Deployment", "StatefulSet"])
@pytest.mark.parametrize("mark", ["kubectl.kubernetes.io/restartedAt", CONFIG_CHANGE])
def test_a_rollback_that_keeps_the_mark_of_a_restart_gets_the_old_image(play, kind, mark):
    made = app(kind=kind)

    @play
    async def _(world):
        await world.run(made)
        world.registry.version = 2
        await world.annotate(made, chart="2")
        await world.annotate(made, chart="2", **{mark: "now"})
        assert world.versions() == [2]
        world.registry.version = 3
        await world.annotate(made, **{mark: "now"})
        assert world.versions() == [1]
        await world.annotate(made, chart="3", **{mark: "now"})
        assert world.versions() == [3]


@pytest.mark.parametrize("in_stack", [False, True])
def test_a_standby_node_s_own_build_does_for_a_workload_that_keeps_no_version(play, in_stack):
    @play
    async def _(world):
        world.registry.state = "off"
        for version, engine in enumerate(world.engines.values(), 1):
            engine.add(version)
        await world.run(app(in_stack=in_stack))
        assert world.standby()
        assert ("StandbyImageMissing" in await world.warnings()) == in_stack


def test_a_deploy_does_not_take_a_missing_or_stale_tag_for_a_new_image(play):
    @play
    async def _(world):
        world.registry.version = 2
        await world.run(app())
        await world.lose(world.node())
        world.registry.version = 3
        (pod,), engine = world.pods(), world.engines[world.node()]

        async def answer(suffix=""):
            found = await world.howbelets[world.node()].image_id(pod.metadata.uid, f"main{suffix}")
            return engine.images[found]["Version"]

        assert await answer() == 2
        engine.add(1, is_pulled=True)
        assert await answer() == 2
        assert await answer("/pull") == 3
        engine.add(4)
        assert await answer() == 4


def test_pods_that_ran_before_an_upgrade_keep_their_version(play):
    async def story(world):
        await world.run(app())
        node, containers = world.node(), world.engines[world.node()].runtime.running()
        world.registry.version = 2
        world.engines[node].add(2, is_pulled=True)
        await world.restart_howbelets()
        assert world.engines[node].runtime.running() == containers
        await world.lose(node)
        assert world.versions() == [1]

    play(story, upgrade=False)


@pytest.mark.parametrize("changes_template", [False, True])
def test_a_restore_brings_the_version_back(play, changes_template):
    made = app()

    @play
    async def _(world):
        await world.run(made)
        world.registry.version = 2
        await world.annotate(made, restarted="now")
        saved = [*world.cluster.objects(ImagePin), *world.cluster.objects(type(made))]
        await world.admin.delete(type(made), "app", "default")
        await world.rest()
        for engine in world.engines.values():
            engine.images.clear()
        world.registry.version = 3
        spec = BackupRestoreSpec(namespace="default")
        *pins, deployment = (
            restored_objects.renewed(each, spec, []) for each in restored_objects.select(saved, spec, [])
        )
        await world.run(*pins)
        if changes_template:
            assert isinstance(deployment, Deployment)
            deployment.spec.template.metadata.annotations["copy"] = "true"
        await world.run(deployment)
        assert world.versions() == [2]
        await world.annotate(made, restarted="later")
        assert world.versions() == [3]


@pytest.mark.parametrize("in_stack", [False, True])
@pytest.mark.parametrize(
    ("state", "expected"),
    [("on", 2), ("off", 1), ("silent", 1), ("limited", 1), ("refusing", "unauthorized")],
)
def test_always_follows_the_tag_unless_the_registry_is_down(play, in_stack, state, expected):
    @play
    async def _(world):
        await world.run(app(in_stack=in_stack, policy="Always"))
        world.registry.version, world.registry.state = 2, state
        await world.cluster.power_off(world.node())
        await asyncio.sleep(25)
        (found,) = world.versions()
        assert str(expected) in str(found) if state == "refusing" else found == expected
        (pin,) = world.cluster.objects(ImagePin)
        ran = world.engines[world.node()].images[pin.spec.images[0].platforms[0].id]
        assert ran["Version"] == (2 if state == "on" else 1)


def test_always_does_not_lend_the_image_of_another_workload(play):
    @play
    async def _(world):
        await world.run(app(kind="DaemonSet", policy="Always"))
        world.registry.state = "off"
        thief = app(policy="Always")
        thief.metadata.name = "thief"
        await world.run(thief)
        assert sorted("cannot pull" in str(each) for each in world.versions()) == [False] * 3 + [True]


def test_an_image_that_is_only_in_one_engine_is_not_replaced_by_another_of_its_name(play):
    @play
    async def _(world):
        world.registry.state = "refusing"
        for version, engine in enumerate(world.engines.values(), 1):
            engine.add(version)
        await world.run(app())
        node, (version,) = world.node(), world.versions()
        assert f"which cannot get {IMAGE}" in await world.loss_of(node)
        await world.lose(node)
        assert "this node does not have that version" in str(world.versions())
        world.engines[world.node()].add(version, tag=False)
        await asyncio.sleep(60)
        assert world.versions() == [version]


def test_other_workloads_may_have_an_image_of_their_own_on_each_node(play):
    @play
    async def _(world):
        world.registry.state = "refusing"
        for version, engine in enumerate(world.engines.values(), 1):
            engine.add(version)
        await world.run(app(in_stack=False))
        assert "does not start" not in await world.loss_of(world.node())
        await world.lose(world.node())
        assert world.versions() == [NAMES.index(world.node()) + 1]


def test_nodes_that_were_given_the_same_image_need_no_registry(play):
    @play
    async def _(world):
        world.registry.state = "off"
        for engine in world.engines.values():
            engine.add(7)
        await world.run(app())
        await world.lose(world.node())
        assert (world.versions(), world.registry.asked) == ([7], [])


@pytest.mark.parametrize("init_image", [IMAGE, f"{REPOSITORY}:setup"])
def test_an_init_container_keeps_its_version_too(play, init_image):
    made = app(pod=f"initContainers: [{{name: init, image: '{init_image}'}}]")

    async def initialize(world):
        runtime = world.engines[world.node()].runtime
        (init,) = runtime.running()
        runtime.exit(init.id, 0)
        await world.rest()

    @play
    async def _(world):
        await world.run(made)
        world.registry.version = 2
        await initialize(world)
        before = world.versions()
        assert sorted(before) == [1, 1 if init_image == IMAGE else 2]
        world.registry.version, world.registry.state = 3, "off"
        await world.lose(world.node())
        await initialize(world)
        assert world.versions() == before


def test_pods_start_below_the_feature_level_and_are_pinned_once_it_is_reached(play, monkeypatch):
    @play
    async def _(world):
        refused = []

        def refuse(_caller, new, *_arguments, **_options):
            refused.append(new)
            raise RefusedError("imagepins cannot be stored until every replica has been started anew")

        with monkeypatch.context() as patch:
            patch.setattr(authorizer, "restrict_pin", refuse)
            await world.run(app(12))
            assert (world.versions(), world.cluster.objects(ImagePin)) == ([1] * 12, [])
            refused.clear()
            await asyncio.sleep(10)
            assert len(refused) == len(NAMES)
        world.registry.version = 2
        await world.rest()
        for engine in world.engines.values():
            engine.add(2, is_pulled=True)
        await world.delete_pods()
        assert world.versions() == [1] * 12


def test_only_a_standby_that_lacks_the_image_reads_the_pull_secret(play):
    @play
    async def _(world):
        async def readers():
            found = set()
            for name, howbelet in world.howbelets.items():
                try:
                    await howbelet.context.client.get(Secret, "login", "default")
                except ForbiddenError:
                    continue
                found.add(name)
            return found

        world.registry.needs_login = True
        login = {"type": "kubernetes.io/dockerconfigjson", "stringData": {".dockerconfigjson": LOGIN}}
        await world.run(make("v1 Secret", "login", login), app(pod="imagePullSecrets: [{name: login}]"))
        engine = world.engines[world.standby()]
        assert (engine.versions(), await readers()) == ({1}, {world.node()})
        world.registry.state = "off"
        engine.images.clear()
        await asyncio.sleep(130)
        assert await readers() == {world.node(), world.standby()}
        world.registry.state = "on"
        await asyncio.sleep(200)
        assert (engine.versions(), await readers()) == ({1}, {world.node()})


def test_a_node_changes_no_pinned_image_and_makes_itself_no_standby(play):
    @play
    async def _(world):
        await world.run(app())
        (stored,) = world.cluster.objects(ImagePin)
        stored = await world.admin.get(ImagePin, stored.metadata.name, "default")
        entry, other = stored.spec.images[0], "sha256:" + "0" * 64
        changes = [
            lambda pin: setattr(pin.spec.images[0], "digest", other),
            lambda pin: pin.spec.images[0].platforms.add(platform="linux/arm64", id=other),
            lambda pin: pin.spec.images.append(entry),
            lambda pin: pin.spec.images.pop(),
            lambda pin: pin.spec.pull_secrets.append("any"),
            lambda pin: pin.spec.standby_nodes.append("n9"),
        ]
        for change in changes:
            change(pin := copy.deepcopy(stored))
            with pytest.raises(ForbiddenError, match="may only add"):
                await world.howbelets[world.node()].context.client.update(pin)
        with pytest.raises(ForbiddenError, match="its own pods"):
            await world.howbelets[world.standby()].context.client.update(stored)


def test_a_standby_keeps_the_image_while_it_has_room(play):
    @play
    async def _(world):
        await world.run(app())
        engine = world.engines[world.standby()]
        (third,) = (each for each in world.engines.values() if not each.images)
        engine.others, third.others = 790, 900
        await asyncio.sleep(200)
        assert engine.versions() == {1}
        world.registry.asked.clear()
        engine.others = 820
        await asyncio.sleep(300)
        assert (engine.versions(), world.registry.asked) == (set(), [])
        assert "no room" in world.cluster.objects(StandbyImageSet)[0].status.images[0].message
        assert f"until the node has pulled {IMAGE}" in await world.loss_of(world.node())
        engine.others = 0
        await asyncio.sleep(610)
        assert engine.versions() == {1}
        engine.others, third.others = 900, 0
        await asyncio.sleep(750)
        assert (world.standby(), third.versions()) == (third.node, {1})


def test_a_first_pod_needs_no_controller_and_a_cluster_at_rest_writes_nothing(play):
    @play
    async def _(world):
        await world.cluster.kill("server", CONTROLLERS)
        await world.run(app(kind="Pod"))
        assert world.versions() == [1]
        await world.cluster.power_on("server")
        await world.run(app(2))
        await world.rest()
        changed_at, asked = world.cluster.invariants.changed_at, len(world.registry.asked)
        await asyncio.sleep(650)
        assert (world.cluster.invariants.changed_at, len(world.registry.asked)) == (changed_at, asked)


@pytest.mark.parametrize("policy", ["IfNotPresent", "Never"])
def test_the_node_of_a_second_copy_keeps_the_image_even_on_a_full_disk(play, monkeypatch, policy):
    def second_copies(_, own):
        return [next(name for name in NAMES if all(pod.spec.node_name != name for pod in own))]

    monkeypatch.setattr(ImagePinController, "_second_copies", second_copies)

    @play
    async def _(world):
        for each in world.engines.values() if policy == "Never" else ():
            each.add(1)
        await world.run(app(policy=policy))
        engine = world.engines[world.standby()]
        engine.others = 900
        await asyncio.sleep(300)
        assert engine.versions() == {1}
