"""A SnapshotGroup of replicated volumes when machines fail, and what its nodes may write."""

from __future__ import annotations

import copy

import pytest
from google.protobuf.timestamp_pb2 import Timestamp

from h9s._pb.snapshot_groups_pb2 import SnapshotGroup
from h9s._pb.snapshots_pb2 import ClaimSnapshot
from h9s._pb.volumes_pb2 import PersistentVolumeClaim
from h9s.api.objects import from_any, new_controller_ref
from h9s.api.volumes import snapshot_groups, snapshots
from h9s.apiserver.admission.node_restriction import restrict_group_reports
from h9s.controllers.volumes import snapshots as snapshot_controller
from h9s.controllers.volumes.groups import GroupState, decide
from h9s.controllers.volumes.snapshots import Surroundings
from h9s.errors import ForbiddenError
from h9s.pki import ROLE_NODE, Identity
from tests.builders.metadata import meta
from tests.builders.nodes import node


def group_in(phase, db, files, *, policy="IfCheap"):
    group = SnapshotGroup(metadata=meta("g", "shop", uid="g"))
    group.spec.checkpoint.stack, group.status.phase = "shop", phase
    group.status.phase_time.seconds = 100
    for claim, node_name, state in (("db", "n1", db), ("files", "n2", files)):
        group.spec.claims.add(name=claim, policy=policy)
        group.status.volumes.add(claim_name=claim, node_name=node_name, state=state)
    return group


def member(group, claim, node_name, phase):
    snapshot = ClaimSnapshot()
    snapshot.spec.claim_name, snapshot.spec.node_name = claim, "n3"
    snapshot.metadata.name = f"g-{claim}"
    snapshot.metadata.owner_references.append(new_controller_ref(group))
    snapshot.status.phase, snapshot.status.node_name, snapshot.status.replicated_bytes = phase, node_name, 1
    return snapshot


def around(*down):
    nodes = {name: node(name, ready="Unknown" if name in down else "True") for name in ("n1", "n2", "n3")}
    for each in nodes.values():
        each.metadata.annotations[snapshots.NODE_SUPPORT] = "true"
    return Surroundings(PersistentVolumeClaim(), None, nodes)


def after(group, db, files, *, down=(), now=101, **more):
    surroundings = dict.fromkeys(("db", "files"), around(*down))
    operations = decide(
        GroupState(group, surroundings, {"db": db, "files": files}, Timestamp(seconds=now), **more)
    ).operations
    return from_any(operations[-1].object) if operations else group


@pytest.mark.parametrize(("policy", "phase"), [("IfCheap", "Saving"), ("Require", "Failed")])
def test_a_node_that_does_not_take_its_volume_holds_the_update_only_if_that_is_required(policy, phase):
    group = group_in("Freezing", "Taken", "Staged", policy=policy)
    members = member(group, "db", "n1", "Taking"), member(group, "files", "n2", "Taking")
    assert snapshot_groups.holds_update(after(group, *members))

    late = after(group, *members, now=1000)

    assert late.status.phase == phase
    assert snapshot_groups.holds_update(late) == (policy == "Require")


def test_a_volume_that_its_claim_has_left_is_not_saved_in_place_of_the_new_one():
    group = group_in("Staged", "Staged", "Staged")
    group.status.volumes[0].volume_name = "replaced"

    ended = after(group, member(group, "db", "n1", "Taking"), member(group, "files", "n2", "Taking"))

    assert list(snapshot_groups.faults(ended)) == [
        "volume db is missing: its claim got another volume meanwhile"
    ]


@pytest.mark.parametrize(
    ("ending", "seconds", "phase"),
    [
        ("is_stopping", 800, "Stopping"),
        ("is_stopping", 900, "Freezing"),
        ("has_ending_clients", 10, "Stopping"),
        ("has_ending_clients", 15, "Freezing"),
    ],
)
def test_a_checkpoint_waits_long_only_for_pods_with_volumes(ending, seconds, phase):
    group = group_in("Stopping", "Staged", "Staged")
    members = member(group, "db", "n1", "Taking"), member(group, "files", "n2", "Taking")

    assert after(group, *members, now=100 + seconds, **{ending: True}).status.phase == phase


def test_a_required_volume_that_is_lost_after_it_was_taken_does_not_hold_the_update_again():
    group = group_in("Saving", "Taken", "Taken", policy="Require")
    lost = member(group, "files", "n2", "Failed")
    lost.status.message = "node 'n2' is not ready"

    ended = after(group, member(group, "db", "n1", "Ready"), lost)

    assert (ended.status.phase, snapshot_groups.holds_update(ended)) == ("Ready", False)
    assert list(snapshot_groups.faults(ended)) == ["volume files is missing: node 'n2' is not ready"]


def test_a_snapshot_whose_second_node_is_lost_keeps_its_first_archive_and_the_group_says_so():
    group = group_in("Saving", "Taken", "Taken")
    copying = member(group, "db", "n1", "Copying")

    [operation] = snapshot_controller.decide(copying, around("n3")).operations

    ready = from_any(operation.object)
    assert isinstance(ready, ClaimSnapshot)
    assert (ready.status.phase, snapshots.nodes_of(ready)) == ("Ready", ["n1"])
    files = member(group, "files", "n2", "Ready")
    assert list(snapshot_groups.faults(after(group, ready, files, down=["n3"]))) == [
        "volume db is only on node n1: node 'n3' is not ready"
    ]
    assert list(snapshot_groups.faults(after(group, ready, files, down=["n1"]))) == [
        "volume db cannot be read now: node 'n1' is not ready"
    ]


@pytest.mark.parametrize(
    "change",
    [
        lambda status: setattr(status.volumes[1], "state", "Taken"),
        lambda status: setattr(status.volumes[0], "volume_name", "another"),
        lambda status: setattr(status, "phase", "Ready"),
        lambda status: setattr(status.checkpoint, "outcome", "Up"),
        lambda status: status.volumes.pop(),
    ],
)
def test_a_node_reports_only_the_states_of_its_own_volumes(change):
    old = group_in("Freezing", "Staged", "Staged")
    new, caller = copy.deepcopy(old), Identity(name="n1", role=ROLE_NODE)
    new.status.volumes[0].state = "Frozen"
    restrict_group_reports(caller, new, old)

    change(new.status)

    with pytest.raises(ForbiddenError):
        restrict_group_reports(caller, new, old)
