"""Which nodes get the images of an update, and whose failure holds it up."""

from __future__ import annotations

from h9s._pb.image_pulls_pb2 import ImagePull
from h9s._pb.replication_pb2 import ReplicatedVolume
from h9s.api.images import image_pulls
from h9s.api.images.image_pins import FAILED, PRESENT, PULLING
from h9s.api.objects import from_any, key_of
from h9s.api.stacks.updates import NODE_SUPPORT
from h9s.controllers.image_pulls import ImagePullController
from tests.sim.planning import make, workload
from tests.unit.controllers.image_caches import CLAIM, ControllerCache


def cluster_of(nodes: int, *, old_version: str = "") -> ControllerCache:
    world = ControllerCache(nodes)
    for node in world.cluster.nodes.items():
        if node.metadata.name != old_version:
            node.metadata.annotations[NODE_SUPPORT] = ""
    return world


async def decided(world: ControllerCache, replicas: int = 1, **options) -> ImagePull:
    """Return the pull for the next template of `db`, after the controller has chosen its nodes."""
    pull = image_pulls.new_pull(workload("db", replicas, image="app:2", **options))
    pull.metadata.creation_timestamp.seconds = int(world.now)
    pull.status.admitted.CopyFrom(pull.spec.template)
    world.put(pull)
    decision = await ImagePullController(world.cluster).decide(key_of(pull))
    changed = from_any(decision.operations[0].object) if decision.operations else pull
    assert isinstance(changed, ImagePull)
    return changed


async def test_the_node_of_the_old_pod_is_chosen_if_it_has_room_without_that_pod():
    world = cluster_of(3)
    world.run("n2", cpu="1500m")
    assert (await decided(world, cpu="1500m")).status.nodes == ["n2"]
    assert (await decided(world, 2, cpu="1500m")).status.nodes == ["n0", "n2"]
    world.put(workload("other", kind="Pod", cpu="500m", pod="nodeName: n2"))
    assert (await decided(world, cpu="1800m")).status.nodes == ["n0"]


async def test_a_node_of_the_previous_release_is_not_waited_for():
    world = cluster_of(2, old_version="n1")
    world.run("n1")
    assert image_pulls.standing_of(await decided(world)).state == PRESENT


async def test_the_node_of_the_second_copy_is_waited_for_unless_it_fails():
    world = cluster_of(4)
    claim = make("v1 PersistentVolumeClaim", "data", "spec: {volumeName: v}")
    claim.status.phase = "Bound"
    record = ReplicatedVolume()
    record.metadata.name, record.status.primary = "v", "n3"
    for name in ("n1", "n3"):
        record.status.copies.add(node_name=name)
    world.put(claim)
    world.put(record)
    world.run("n3", pod=CLAIM)
    pull = await decided(world, pod=CLAIM)
    assert (list(pull.status.nodes), list(pull.status.standby_nodes)) == (["n3"], ["n1"])

    own = pull.status.reports.add(node_name="n3", state=PRESENT)
    assert image_pulls.standing_of(pull) == (PULLING, "node n1 is pulling app:2")
    pull.status.reports.add(node_name="n1", state=FAILED)
    assert image_pulls.standing_of(pull).state == PRESENT
    own.state = FAILED
    assert image_pulls.standing_of(pull).state == FAILED
