"""A StatefulSet's pods keep who they are, and come and go in order."""

from __future__ import annotations

import copy
import random
import time

import pytest

from cluster.slowness import scaled
from h9s._pb import api_pb2, apps_pb2, core_pb2, meta_pb2, volumes_pb2
from h9s.api.objects import controller_of, from_any
from h9s.apiserver.commit.transactions import MAX_OPERATIONS
from h9s.controllers.decision import BATCH_SIZE
from h9s.errors import ConflictError
from tests.unit.controllers.stateful_set_world import BROKEN, StatefulSetWorld
from tests.unit.controllers.world import set_ready


def claim_of(world: StatefulSetWorld, name: str) -> volumes_pb2.PersistentVolumeClaim:
    found = world.get(volumes_pb2.PersistentVolumeClaim, name)
    assert found is not None
    return found


def owners(claim: volumes_pb2.PersistentVolumeClaim) -> list[tuple[str, str]]:
    return [(reference.kind, reference.name) for reference in claim.metadata.owner_references]


def run_all(world: StatefulSetWorld) -> None:
    """Nodes do all there is to do: start pods, and end those that are to be deleted."""
    rng = random.Random(0)
    for _ in range(3):
        world.run_pods(rng, eager=True)


# Making pods.


def test_pods_are_created_in_order_each_when_the_one_before_is_ready():
    world = StatefulSetWorld(3)
    world.step()
    assert list(world.own()) == [0]
    world.step()
    assert list(world.own()) == [0]
    run_all(world)
    world.step()
    assert list(world.own()) == [0, 1]


def test_in_parallel_all_pods_are_made_in_one_commit():
    world = StatefulSetWorld(5, parallel=True)
    world.step()
    assert list(world.own()) == [0, 1, 2, 3, 4]


@pytest.mark.parametrize("parallel", [True, False])
def test_the_time_of_a_step_depends_on_existing_pods_not_on_desired_ones(parallel):
    world = StatefulSetWorld(3, parallel=parallel, claims=("data",), max_unavailable=2)
    world.settle()
    began = time.process_time()
    for change in (lambda: world.scale(3_000_000), lambda: world.set_image("v2")):
        change()
        world.step()
        run_all(world)
        world.step()
    assert len(world.own()) >= (3 + 2 * BATCH_SIZE if parallel else 4)
    assert time.process_time() - began < scaled(3)


def test_a_pod_has_its_identity_and_belongs_to_the_stateful_set():
    world = StatefulSetWorld(1)
    world.step()
    pod = world.own()[0]
    (revision,) = world.all(apps_pb2.ControllerRevision)
    assert (pod.metadata.name, pod.spec.hostname, pod.spec.subdomain) == ("db-0", "db-0", "db")
    assert dict(pod.metadata.labels) == {
        "app": "db",
        "apps.kubernetes.io/pod-index": "0",
        "statefulset.kubernetes.io/pod-name": "db-0",
        "controller-revision-hash": revision.metadata.name,
    }
    reference = controller_of(pod)
    assert reference is not None
    assert (reference.kind, reference.name) == ("StatefulSet", "db")


def test_ordinals_may_start_elsewhere():
    world = StatefulSetWorld(2)
    world.edit(lambda db: setattr(db.spec.ordinals, "start", 5))
    world.settle()
    assert list(world.own()) == [5, 6]


def test_a_pod_that_is_gone_comes_back_under_its_name():
    world = StatefulSetWorld(3)
    world.settle()
    uid = world.own()[1].metadata.uid
    world.remove(world.own()[1])
    world.settle()
    assert list(world.own()) == [0, 1, 2]
    assert world.own()[1].metadata.uid != uid


def test_a_pod_that_is_terminating_is_not_made_anew_before_it_is_gone():
    world = StatefulSetWorld(1)
    world.settle()
    going = copy.deepcopy(world.own()[0])
    going.metadata.deletion_timestamp.seconds = world.now
    world.put(going)
    world.step()
    assert world.own()[0].metadata.uid == going.metadata.uid


def test_a_pod_that_has_failed_is_replaced():
    world = StatefulSetWorld(2)
    world.settle()
    failed = copy.deepcopy(world.own()[0])
    failed.status.phase = "Failed"
    world.put(failed)
    world.settle()
    assert world.own()[0].metadata.uid != failed.metadata.uid
    assert world.db.status.ready_replicas == 2


def test_an_orphan_is_adopted_only_if_it_has_the_name_of_one_of_its_pods():
    world = StatefulSetWorld(1)
    for name in ("db-0", "db-x", "db-01", "other"):
        world.put(core_pb2.Pod(metadata=meta_pb2.ObjectMeta(name=name, labels={"app": "db"})))
    world.step()
    assert [pod.metadata.name for pod in world.own().values()] == ["db-0"]
    world.settle()
    assert {pod.metadata.name for pod in world.all(core_pb2.Pod)} == {"db-0", "db-x", "db-01", "other"}


def test_an_adopted_pod_gets_its_identity_labels():
    world = StatefulSetWorld(1)
    world.edit(lambda db: setattr(db.spec.update_strategy, "type", "OnDelete"))
    world.put(core_pb2.Pod(metadata=meta_pb2.ObjectMeta(name="db-0", labels={"app": "db"})))
    uid = world.all(core_pb2.Pod)[0].metadata.uid
    world.settle()
    assert world.own()[0].metadata.uid == uid
    assert world.own()[0].metadata.labels["statefulset.kubernetes.io/pod-name"] == "db-0"
    assert world.own()[0].metadata.labels["apps.kubernetes.io/pod-index"] == "0"


def test_a_pod_of_another_owner_is_not_adopted():
    world = StatefulSetWorld(2, parallel=True)
    other = StatefulSetWorld().db
    other.metadata.uid = "uid-other"
    reference = meta_pb2.OwnerReference(kind="StatefulSet", name="db", uid="uid-other", controller=True)
    metadata = meta_pb2.ObjectMeta(name="db-0", labels={"app": "db"}, owner_references=[reference])
    world.put(core_pb2.Pod(metadata=metadata))
    assert not world.try_step(0)
    assert [pod.metadata.name for pod in world.all(core_pb2.Pod)] == ["db-0"]


# Scaling down.


def test_pods_are_removed_the_last_first_one_at_a_time():
    world = StatefulSetWorld(4)
    world.settle()
    world.scale(1)
    world.step()
    going = [n for n, pod in world.own().items() if pod.metadata.HasField("deletion_timestamp")]
    assert going == [3]
    world.step()
    assert len([1 for pod in world.own().values() if pod.metadata.HasField("deletion_timestamp")]) == 1
    world.settle()
    assert list(world.own()) == [0]


def test_nothing_is_scaled_down_while_a_remaining_pod_is_unavailable():
    world = StatefulSetWorld(3)
    world.settle()
    world.crash(world.own()[0])
    world.scale(2)
    world.step()
    assert not any(pod.metadata.HasField("deletion_timestamp") for pod in world.own().values())


def test_an_unavailable_pod_is_scaled_down_when_all_before_it_are_available():
    world = StatefulSetWorld(3)
    world.settle()
    for ordinal in (1, 2):
        world.crash(world.own()[ordinal])
    world.scale(1)
    world.settle()
    assert list(world.own()) == [0, 1, 2]
    well = copy.deepcopy(world.own()[1])
    set_ready(well, now=world.now)
    world.put(well)
    world.settle()
    assert list(world.own()) == [0]


# Updates.


def test_an_update_replaces_the_last_pod_first_and_waits_for_it():
    world = StatefulSetWorld(3)
    world.settle()
    world.set_image("v2")
    order = []
    for _ in range(40):
        before = world.images()
        world.step()
        run_all(world)
        order += [n for n, image in world.images().items() if image == "v2" and before.get(n) != "v2"]
        assert world.unavailable() <= 1
    assert order == [2, 1, 0]
    assert world.db.status.current_revision == world.db.status.update_revision
    assert world.db.status.updated_replicas == world.db.status.current_replicas == 3


def test_pods_below_the_partition_are_not_updated_even_when_they_are_made_anew():
    world = StatefulSetWorld(3)
    world.settle()
    world.set_partition(2)
    world.set_image("v2")
    world.settle()
    assert world.images() == {0: "v1", 1: "v1", 2: "v2"}
    world.remove(world.own()[0])
    world.settle()
    assert world.images() == {0: "v1", 1: "v1", 2: "v2"}
    assert (world.db.status.current_replicas, world.db.status.updated_replicas) == (2, 1)
    world.set_partition(0)
    world.settle()
    assert set(world.images().values()) == {"v2"}


def test_several_pods_are_updated_at_once_where_that_many_may_be_unavailable():
    world = StatefulSetWorld(4, max_unavailable=2)
    world.settle()
    world.set_image("v2")
    world.step()
    going = [n for n, pod in world.own().items() if pod.metadata.HasField("deletion_timestamp")]
    assert going == [2, 3]


@pytest.mark.parametrize(("share", "expected"), [("34%", [2]), ("67%", [1, 2]), ("1%", [2])])
def test_a_share_that_may_be_unavailable_is_rounded_down_to_one_at_least(share, expected):
    world = StatefulSetWorld(3, max_unavailable=share)
    world.settle()
    world.set_image("v2")
    world.step()
    going = [n for n, pod in world.own().items() if pod.metadata.HasField("deletion_timestamp")]
    assert going == expected


def test_with_on_delete_only_pods_that_users_delete_are_updated():
    world = StatefulSetWorld(2)
    world.edit(lambda db: setattr(db.spec.update_strategy, "type", "OnDelete"))
    world.settle()
    world.set_image("v2")
    world.settle()
    assert world.images() == {0: "v1", 1: "v1"}
    world.remove(world.own()[0])
    world.settle()
    assert world.images() == {0: "v2", 1: "v1"}


def test_a_broken_rollout_stops_and_is_undone_by_going_back():
    world = StatefulSetWorld(3)
    world.settle()
    world.set_image(BROKEN)
    world.settle()
    assert world.images() == {0: "v1", 1: "v1", 2: BROKEN}
    world.set_image("v1")
    world.settle()
    assert world.images() == {0: "v1", 1: "v1", 2: "v1"}
    assert world.unavailable() == 0


def test_a_broken_pod_of_an_abandoned_rollout_is_replaced_at_once():
    world = StatefulSetWorld(3)
    world.settle()
    world.set_image("v2")
    while world.images().get(1) != "v2":
        world.step()
        run_all(world)
    world.crash(world.own()[1])
    world.set_image("v1")
    world.settle()
    assert world.images() == {0: "v1", 1: "v1", 2: "v1"}
    assert world.unavailable() == 0


def test_a_broken_first_rollout_is_fixed_by_a_new_template():
    world = StatefulSetWorld(2, image=BROKEN)
    world.settle()
    assert list(world.own()) == [0]
    world.set_image("v2")
    world.settle()
    assert world.images() == {0: "v2", 1: "v2"}


def test_an_update_waits_for_an_unavailable_pod_that_it_may_not_replace_yet():
    world = StatefulSetWorld(3)
    world.settle()
    world.crash(world.own()[1])
    world.set_image("v2")
    world.settle()
    assert set(world.images().values()) == {"v1"}


def test_an_update_conflicts_if_other_pods_have_changed():
    world = StatefulSetWorld(3)
    world.settle()
    world.set_image("v2")
    world.step()
    decision = world.decision(at=world.revision - 1)
    world.crash(world.own()[0])
    with pytest.raises(ConflictError):
        world.commit(decision.operations)


# History.


def test_a_rollback_reuses_the_old_revision():
    world = StatefulSetWorld(1)
    world.settle()
    first = world.db.status.update_revision
    world.set_image("v2")
    world.settle()
    world.set_image("v1")
    world.settle()
    assert world.db.status.update_revision == first
    numbers = {each.metadata.name: each.revision for each in world.all(apps_pb2.ControllerRevision)}
    assert len(numbers) == 2
    assert numbers[first] == 3


def test_old_revisions_beyond_the_limit_are_deleted_but_none_in_use():
    world = StatefulSetWorld(2)
    world.edit(lambda db: setattr(db.spec, "revision_history_limit", 1))
    world.set_partition(1)
    world.settle()
    first = world.db.status.current_revision
    for number in range(2, 7):
        world.set_image(f"v{number}")
        world.settle()
    kept = {each.metadata.name: each.revision for each in world.all(apps_pb2.ControllerRevision)}
    assert kept[first] == 1
    assert sorted(kept.values()) == [1, 5, 6]


def test_a_revision_whose_name_is_taken_gets_another():
    world = StatefulSetWorld(1)
    world.settle()
    world.set_image("v2")
    ahead = copy.deepcopy(world.states[-1])
    world.step()
    theirs = next(each for each in world.all(apps_pb2.ControllerRevision) if each.revision == 2)
    world.states = [ahead]
    taken = copy.deepcopy(theirs)
    taken.metadata.owner_references[0].uid = "uid-other"
    world.put(taken)
    world.settle()
    assert world.db.status.collision_count == 1
    assert world.images() == {0: "v2"}


def test_a_revision_without_a_template_is_ignored():
    world = StatefulSetWorld(1)
    world.settle()
    strange = apps_pb2.ControllerRevision(revision=7)
    strange.metadata.name = "db-strange"
    strange.metadata.labels["app"] = "db"
    strange.data.update({"spec": {"template": {"nonsense": 1}}})
    world.put(strange)
    world.set_image("v2")
    world.settle()
    assert world.images() == {0: "v2"}
    assert {each.revision for each in world.all(apps_pb2.ControllerRevision)} == {1, 7, 8}


# Claims.


def test_claims_are_made_with_their_pods_and_stay_when_these_go():
    world = StatefulSetWorld(2, claims=("data", "log"))
    world.settle()
    names = {claim.metadata.name for claim in world.all(volumes_pb2.PersistentVolumeClaim)}
    assert names == {"data-db-0", "data-db-1", "log-db-0", "log-db-1"}
    volumes = {each.name: each.persistent_volume_claim.claim_name for each in world.own()[1].spec.volumes}
    assert volumes == {"data": "data-db-1", "log": "log-db-1"}
    assert not owners(claim_of(world, "data-db-1"))
    world.scale(0)
    world.settle()
    assert len(world.all(volumes_pb2.PersistentVolumeClaim)) == 4


def test_a_claim_of_the_same_name_as_a_volume_takes_its_place():
    world = StatefulSetWorld(1, claims=("data",))

    def edit(db: apps_pb2.StatefulSet) -> None:
        db.spec.template.spec.volumes.add(name="data").empty_dir.SetInParent()
        db.spec.template.spec.volumes.add(name="tmp").empty_dir.SetInParent()

    world.edit(edit)
    world.settle()
    assert [volume.name for volume in world.own()[0].spec.volumes] == ["data", "tmp"]
    assert world.own()[0].spec.volumes[0].persistent_volume_claim.claim_name == "data-db-0"


def test_claims_that_go_with_the_stateful_set_are_owned_by_it():
    world = StatefulSetWorld(1, claims=("data",))
    policy = apps_pb2.StatefulSetPersistentVolumeClaimRetentionPolicy(
        when_deleted="Delete", when_scaled="Retain"
    )
    world.edit(lambda db: db.spec.persistent_volume_claim_retention_policy.CopyFrom(policy))
    world.settle()
    assert owners(claim_of(world, "data-db-0")) == [("StatefulSet", "db")]
    world.edit(lambda db: db.spec.ClearField("persistent_volume_claim_retention_policy"))
    world.settle()
    assert not owners(claim_of(world, "data-db-0"))


def test_claims_that_go_with_scaling_are_owned_by_the_pod_that_goes():
    world = StatefulSetWorld(2, claims=("data",))
    policy = apps_pb2.StatefulSetPersistentVolumeClaimRetentionPolicy(
        when_deleted="Delete", when_scaled="Delete"
    )
    world.edit(lambda db: db.spec.persistent_volume_claim_retention_policy.CopyFrom(policy))
    world.settle()
    world.scale(1)
    world.step()
    assert owners(claim_of(world, "data-db-0")) == [("StatefulSet", "db")]
    assert owners(claim_of(world, "data-db-1")) == [("Pod", "db-1")]


def test_a_pod_is_not_made_while_its_claim_is_being_deleted():
    world = StatefulSetWorld(1, claims=("data",))
    going = volumes_pb2.PersistentVolumeClaim(metadata=meta_pb2.ObjectMeta(name="data-db-0"))
    going.metadata.deletion_timestamp.seconds = world.now
    world.put(going)
    world.settle()
    assert not world.own()
    world.remove(claim_of(world, "data-db-0"))
    world.settle()
    assert list(world.own()) == [0]


def test_a_stateful_set_that_is_being_deleted_does_nothing():
    world = StatefulSetWorld(2)
    found = copy.deepcopy(world.db)
    found.metadata.deletion_timestamp.seconds = world.now
    world.put(found)
    assert not world.decision().operations


def test_one_more_pod_is_made_where_there_are_more_than_a_commit_can_check():
    world = StatefulSetWorld(1)
    world.settle()
    (first,) = world.own().values()
    others = []
    for ordinal in range(1, 1100):
        pod = copy.deepcopy(first)
        pod.metadata.name, pod.metadata.uid = f"db-{ordinal}", f"db-{ordinal}"
        pod.metadata.labels["statefulset.kubernetes.io/pod-name"] = pod.metadata.name
        pod.metadata.labels["apps.kubernetes.io/pod-index"] = str(ordinal)
        others.append(pod)
    world.put(*others)
    world.scale(1101)
    operations = world.decision().operations
    made = [from_any(each.object) for each in operations if each.verb == api_pb2.Operation.CREATE]
    assert "db-1100" in [each.metadata.name for each in made]
    assert len(operations) <= MAX_OPERATIONS
