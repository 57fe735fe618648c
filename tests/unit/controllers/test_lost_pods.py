"""A pod on a lost node says truly whether another one will take its place."""

import pytest

from h9s._pb import core_pb2, volumes_pb2
from h9s.api.objects import from_any
from h9s.api.stacks import stack_labels
from h9s.api.volumes import host_folders, storage
from h9s.api.workloads import pods
from h9s.client.operations import create, update
from h9s.controllers.node_evictions import decide
from h9s.placement.volume_matching import is_only_on
from tests.builders.pods import pod as new_pod
from tests.builders.volumes import volume_on
from tests.unit.apiserver import support
from tests.unit.controllers.node_lifecycle_world import (
    Harness,
    bound_pod,
    deleted,
    heartbeat_node,
    make_observed,
)


def owned(kind, *, claim="", terminating=False):
    pod = bound_pod("db-0", terminating=terminating)
    if kind:
        pod.metadata.owner_references.add(kind=kind, name="db", uid="db", controller=True)
    if claim:
        pod.spec.volumes.add(name="data").persistent_volume_claim.claim_name = claim
    return pod


@pytest.mark.parametrize(
    ("pod", "volume", "said", "unsaid"),
    [
        (owned("ReplicaSet"), volume_on("n1"), "its owner can replace it", "volume"),
        (owned("ReplicaSet", claim="data"), volume_on("n1", namespace="shop"), "can replace it", "volume"),
        (owned(""), volume_on("n1"), "no owner", "can replace"),
        (owned("StatefulSet"), volume_on("n1"), "is not replaced. Start n1 again", "delete"),
        (owned("StatefulSet", claim="data"), volume_on("n1"), "volume (data) is on that machine", "replace"),
        (owned("ReplicaSet", claim="data"), volume_on("n1"), "Start n1 again", "restore"),
        (
            owned("Job", claim="data"),
            volume_on("n1", provisioner=""),
            "docs/storage/move-a-volume.md",
            "delete",
        ),
    ],
)
def test_status_and_event_say_what_follows(pod, volume, said, unsaid):
    decision = decide(make_observed(pods=(pod,), volumes=(volume,)))
    changed = from_any(decision.operations[1].object)
    assert isinstance(changed, core_pb2.Pod)
    assert pods.is_on_lost_node(changed)
    assert [note.message for note in decision.event_notes] == [changed.status.message]
    assert said in changed.status.message
    assert unsaid not in changed.status.message


def test_a_pod_that_stays_is_told_that_its_node_is_lost():
    node, pod = heartbeat_node(ready="Unknown"), owned("ReplicaSet")
    decision = decide(make_observed(node=node, pods=(pod,), staying=frozenset({pod.metadata.uid})))
    assert not deleted(decision)
    written = [core_pb2.Pod.FromString(each.object.value) for each in decision.operations[1:]]
    assert [each.status.reason for each in written] == ["NodeLost"]


@pytest.mark.parametrize(("apart", "evicted"), [("", []), ("db=n1", []), ("db=", ["db-0"])])
async def test_a_pod_that_is_older_than_the_tie_of_its_host_folder_stays(apart, evicted):
    pod, claim, harness = owned("ReplicaSet"), volumes_pb2.PersistentVolumeClaim(), Harness()
    pod.metadata.labels.update({stack_labels.STACK_LABEL: "shop", stack_labels.SERVICE_LABEL: "db"})
    pod.spec.volumes.add(name="data").host_path.path = "/srv/shop/db"
    pod.spec.containers.add().volume_mounts.add(name="data")
    claim.metadata.namespace, claim.metadata.name = "default", host_folders.claim_name("/srv/shop")
    claim.metadata.labels[stack_labels.STACK_LABEL] = "shop"
    claim.metadata.annotations.update(
        {host_folders.FOLDER: "/srv/shop", storage.SELECTED_NODE: "n1", host_folders.APART: apart}
    )
    harness.put(heartbeat_node(ready="Unknown"), heartbeat_node("n2"), pod, claim)
    harness.clock.now += 100
    assert await harness.evicted() == evicted


def admitted(*, node, edits):
    """A running pod without an owner on n1, as the apiserver stores it after these changes of its image."""
    world = support.CommitPath()
    stored = world.commit_one(create(new_pod("db-0", node="n1" if node else "")))
    if not node:
        stored.spec.node_name = "n1"
        stored = world.commit_one(update(stored))
    for number in range(edits):
        stored.spec.containers[0].image = f"db:{number}"
        stored = world.commit_one(update(stored))
    stored.status.CopyFrom(bound_pod("db-0").status)
    return stored


@pytest.mark.parametrize("edits", [0, 1, 2])
@pytest.mark.parametrize(("node", "evicted"), [(True, []), (False, ["db-0"])], ids=["named", "scheduled"])
async def test_a_pod_without_an_owner_stays_on_the_node_that_it_was_created_with(node, evicted, edits):
    harness = Harness()
    harness.put(heartbeat_node(ready="Unknown"), heartbeat_node("n2"), admitted(node=node, edits=edits))
    harness.clock.now += 100
    assert await harness.evicted() == evicted


async def test_a_pod_without_an_owner_stays_if_an_older_version_has_not_recorded_who_placed_it():
    pod, harness = admitted(node=True, edits=1), Harness()
    pod.ClearField("created_with_node")
    harness.put(heartbeat_node(ready="Unknown"), heartbeat_node("n2"), pod)
    harness.clock.now += 100
    assert await harness.evicted() == []


def test_a_pod_that_was_deleted_before_is_told_once():
    decision = decide(make_observed(pods=(owned("StatefulSet", terminating=True),)))
    told = from_any(decision.operations[1].object)
    assert isinstance(told, core_pb2.Pod)
    assert told.status.reason == "NodeLost"
    assert not deleted(decision)
    assert not decide(make_observed(pods=(told,))).operations


@pytest.mark.parametrize(("nodes", "is_held"), [(["n1"], True), (["n1", "n2"], False), ([], False)])
def test_a_volume_holds_a_pod_only_if_no_other_node_can_use_it(nodes, is_held):
    assert is_only_on(volume_on(*nodes), "n1", [heartbeat_node("n1"), heartbeat_node("n2")]) is is_held
