"""What the controllers decide about snapshots, restores, and the pods of a claim that was moved."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest
from google.protobuf.timestamp_pb2 import Timestamp

from h9s._pb import api_pb2, meta_pb2
from h9s._pb.snapshots_pb2 import ClaimRestore, ClaimRestoreSpec
from h9s.api.revisions import REVISION_GAP, may_be_restored
from h9s.api.rules.persistent_volumes import claim_update_errors
from h9s.api.volumes import pools, snapshots, storage
from h9s.controllers.decision import Decision
from h9s.controllers.volumes import moved_claims, restores, volumes
from h9s.controllers.volumes.new_volumes import RestoreState, wanted_pool
from h9s.controllers.volumes.snapshots import Surroundings, decide
from tests.builders.volumes import make_claim, make_volume, new_snapshot
from tests.unit.controllers.storage_world import pod_using, surroundings, written


def ordered(around: Surroundings, **spec: Any) -> RestoreState:
    """A new restore of a snapshot that n1 and n2 have."""
    (snapshot,) = written(decide(new_snapshot(), surroundings()))
    restore = ClaimRestore(
        metadata=meta_pb2.ObjectMeta(name="r", namespace="default", uid="restore-uid"),
        spec=ClaimRestoreSpec(snapshot_name="s", claim_name="data", **spec),
    )
    return RestoreState(restore, snapshots.with_phase(snapshot, snapshots.READY), around, {})


def in_phase(state: RestoreState, phase: str) -> RestoreState:
    (started,) = written(restores.decide(state))
    assert started.status.phase == snapshots.UNPACKING
    return replace(state, restore=snapshots.with_phase(started, phase))


def why_failed(decision: Decision) -> str:
    (failed,) = written(decision)
    assert failed.status.phase == snapshots.FAILED
    return str(failed.status.message)


def test_a_claim_that_has_lost_its_volume_gets_the_pool_that_it_names():
    claim = make_claim("data")
    state = ordered(replace(surroundings(), claim=claim, volume=None))
    assert state.snapshot is not None
    state.snapshot.status.pool = "old"
    assert wanted_pool(state) == "old"
    claim.metadata.annotations[pools.POOL] = "new"
    assert wanted_pool(state) == "new"


def foreign() -> Surroundings:
    around, volume = surroundings(), make_volume("pvc-1")
    assert around.claim is not None
    return replace(around, volume=storage.with_claim_ref(volume, around.claim))


@pytest.mark.parametrize(
    ("around", "node", "message"),
    [
        (replace(surroundings(), claim=None), "", "there is no claim 'data'"),
        (replace(surroundings(), claim=make_claim("data"), volume=None), "", "'data' is not bound"),
        (foreign(), "", "was not created by the local-path provisioner"),
        (surroundings(), "n9", "there is no node 'n9'"),
        (surroundings(lost="n1"), "", "node 'n1' is not ready"),
        (surroundings(old="n2"), "n2", "node 'n2' has not reported that it takes snapshots"),
    ],
)
def test_a_snapshot_that_cannot_be_taken_fails_with_the_cause(around: Surroundings, node: str, message: str):
    assert message in why_failed(decide(new_snapshot(node), around))


@pytest.mark.parametrize("lost", ["n1", "n2"])
def test_a_snapshot_fails_with_either_node_unless_it_is_ready(lost: str):
    (taking,) = written(decide(new_snapshot(), surroundings()))
    assert not decide(taking, surroundings(lost="n3")).operations
    assert why_failed(decide(taking, surroundings(lost=lost))) == f"node {lost!r} is not ready"
    assert not decide(snapshots.with_phase(taking, snapshots.READY), surroundings(lost=lost)).operations


@pytest.mark.parametrize(
    ("state", "message"),
    [
        (ordered(surroundings(), create_only=True), "claim 'data' exists already"),
        (ordered(surroundings(), node_name="n9"), "there is no node 'n9'"),
        (ordered(foreign()), "was not created by the local-path provisioner"),
        (ordered(surroundings(lost="n1")), "specify another node: --node n2"),
        (ordered(surroundings(lost="n1 n2"), node_name="n3"), "snapshot 's' cannot be read"),
        (replace(ordered(surroundings()), snapshot=None), "there is no snapshot 's'"),
    ],
)
def test_a_restore_that_cannot_begin_fails_with_the_cause(state: RestoreState, message: str):
    assert message in why_failed(restores.decide(state))


@pytest.mark.parametrize(
    ("change", "message"),
    [
        ({"around": surroundings(lost="n3")}, "node 'n3' is not ready"),
        ({"around": surroundings(lost="n1 n2")}, "cannot be read"),
        ({"around": replace(surroundings(), claim=None)}, "claim 'data' was deleted in the meantime"),
        ({"snapshot": None}, "snapshot 's' was deleted in the meantime"),
    ],
)
def test_a_restore_fails_when_what_it_needs_is_lost(change: dict[str, Any], message: str):
    state = in_phase(ordered(surroundings(), node_name="n3"), snapshots.UNPACKING)
    assert not restores.decide(replace(state, around=surroundings(lost="n1"))).operations
    assert message in why_failed(restores.decide(replace(state, **change)))


def test_a_deleted_claim_is_made_again_where_the_snapshot_is():
    around = replace(surroundings(lost="n1"), claim=None, volume=None)
    decision = restores.decide(in_phase(ordered(around), snapshots.BINDING))
    volume, claim, restore = written(decision)
    assert decision.operations[1].verb == api_pb2.Operation.CREATE
    assert (claim.spec.volume_name, claim.spec.storage_class_name) == (volume.metadata.name, "local-path")
    assert (volume.metadata.labels[storage.HOSTNAME_LABEL], restore.status.phase) == ("n2", "Succeeded")


@pytest.mark.parametrize(("name", "labels"), [("data", {"h9s.io/stack": "shop"}), ("copy", {})])
def test_a_claim_that_is_made_again_has_its_labels_and_a_copy_has_none(name: str, labels: dict[str, str]):
    state = ordered(replace(surroundings(), claim=None, volume=None))
    state.restore.spec.claim_name = name
    _, claim, _ = written(restores.decide(in_phase(state, snapshots.BINDING)))
    assert claim.metadata.labels == labels


def test_a_move_keeps_the_policy_retain_and_offers_the_old_data_to_nobody():
    around = surroundings()
    assert around.volume is not None
    around.volume.spec.persistent_volume_reclaim_policy = "Retain"
    around.volume.metadata.annotations[storage.BOUND_BY_CONTROLLER] = "yes"
    new, claim, _ = written(restores.decide(in_phase(ordered(around, node_name="n3"), snapshots.BINDING)))
    assert new.spec.persistent_volume_reclaim_policy == "Retain"
    (old,) = written(volumes.decide(volumes.VolumeState(around.volume, claim, True, Timestamp())))
    assert (old.status.phase, old.spec.claim_ref.uid) == ("Released", "claim-uid")


def test_what_was_unfinished_in_a_backup_is_not_done_again():
    snapshot, state = new_snapshot(), ordered(replace(surroundings(), revision=REVISION_GAP + 70))
    snapshot.metadata.resource_version = state.restore.metadata.resource_version = "70"
    assert "will not be retried" in why_failed(restores.decide(state))
    assert "will not be retried" in why_failed(decide(snapshot, state.around))
    assert not snapshots.predates_cluster_restore(
        snapshots.with_phase(snapshot, snapshots.READY), REVISION_GAP + 70
    )
    assert not snapshots.predates_cluster_restore(snapshot, REVISION_GAP + 69)
    assert may_be_restored(earlier=900, now=REVISION_GAP + 70)
    assert may_be_restored(earlier=REVISION_GAP + 900, now=REVISION_GAP + 70)
    assert not may_be_restored(earlier=REVISION_GAP + 70, now=REVISION_GAP + 900)


def test_a_moved_claim_keeps_its_identity_and_its_pods_on_other_nodes_are_deleted():
    around = surroundings(lost="n1")
    assert around.claim is not None
    volume, claim, _ = written(restores.decide(in_phase(ordered(around, node_name="n3"), snapshots.BINDING)))
    assert claim.metadata.uid == volume.spec.claim_ref.uid == "claim-uid"
    assert storage.is_moved_to(claim, volume)
    assert not claim_update_errors(claim, around.claim)
    claim.metadata.annotations.clear()
    assert claim_update_errors(claim, around.claim)

    candidates = [pod_using(f"on-{node}", "data", node=node) for node in ("n1", "n2", "n3", "")]
    candidates += [pod_using("other", "other", node="n1"), pod_using("pinned", "data", node="n2")]
    candidates[-1].metadata.creation_timestamp.seconds = 3600
    deletions = moved_claims.decide(volume, candidates, {"n2", "n3"}).operations
    is_forced = {each.key.name: each.HasField("grace_period_seconds") for each in deletions}
    assert is_forced == {"on-n1": True, "on-n2": False}
