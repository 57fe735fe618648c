"""When a service of a localhost group gets a claim for its image's VOLUMEs, the others run on without it."""

from __future__ import annotations

from types import SimpleNamespace

import pytest

from h9s._pb.volumes_pb2 import PersistentVolume, PersistentVolumeClaim
from h9s.api.stacks import stack_volumes
from h9s.api.stacks.stack_labels import LOCALHOST_GROUP, STACK_LABEL
from h9s.controllers.volumes.image_volumes import ImageVolumeController
from tests.builders.nodes import node_at
from tests.builders.pods import pod


def member(name, group, owner="ReplicaSet", *, created=0, claims=()):
    made = pod(name, "shop", node="n1", uid=name, claims=claims)
    made.metadata.creation_timestamp.seconds = created
    made.metadata.labels.update({STACK_LABEL: "shop", LOCALHOST_GROUP: group})
    made.metadata.owner_references.add(kind=owner, uid=name, controller=True)
    return made


def by_name(*objects):
    named = {each.metadata.name: each for each in objects}
    return SimpleNamespace(get=lambda _namespace, name: named.get(name))


async def deleted(pods, *, volume_on=None):
    """Return the pods that the controller deletes. Without `volume_on`, the claim does not exist yet."""
    claim, volume = PersistentVolumeClaim(), PersistentVolume()
    claim.metadata.name = "broker-volumes"
    claim.spec.volume_name = volume.metadata.name = "pv"
    term = volume.spec.node_affinity.required.node_selector_terms.add()
    term.match_fields.add(key="metadata.name", operator="In", values=[volume_on or ""])
    controller = ImageVolumeController.__new__(ImageVolumeController)
    vars(controller)["_cluster"] = SimpleNamespace(
        pods=by_name(*pods),
        pods_by_namespace={"shop": pods},
        nodes=by_name(node_at("n1", "127.0.0.1")),
        claims=by_name(claim) if volume_on else by_name(),
        volumes=by_name(volume),
        is_active_namespace=lambda _name: True,
    )
    decisions = [await controller.decide(("shop", each.metadata.name)) for each in pods]
    return [it.key.name for each in decisions for it in each.operations if not it.HasField("object")]


async def test_only_the_pod_that_waits_for_the_claim_is_replaced():
    broker = member("broker", "a")
    broker.metadata.annotations[stack_volumes.IMAGE_VOLUMES] = "broker-volumes"
    waiting = broker.status.container_statuses.add(name="broker").state.waiting
    waiting.reason, waiting.volume_paths[:] = stack_volumes.NEEDS_CLAIM, ["/data"]
    assert await deleted([broker, member("db", "a")]) == ["broker"]


@pytest.mark.parametrize(("volume_on", "replaced"), [("n1", []), ("n2", ["db"])])
async def test_a_pod_from_before_the_claim_leaves_with_the_volume(volume_on, replaced):
    broker = member("broker", "a", claims=["broker-volumes"])
    broker.metadata.annotations[stack_volumes.IMAGE_VOLUMES] = "broker-volumes"
    others = [member("task", "a", owner="Job"), member("other", "b"), member("later", "a", created=600)]
    assert await deleted([broker, member("db", "a"), *others], volume_on=volume_on) == replaced
