"""What the controllers decide about moves, and about restores of replicated volumes."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from typing import Any

import pytest

from h9s._pb.core_pb2 import Namespace
from h9s._pb.meta_pb2 import ObjectMeta
from h9s._pb.replication_pb2 import ReplicatedVolume
from h9s._pb.snapshots_pb2 import ClaimRestore, ClaimRestoreSpec
from h9s._pb.volumes_pb2 import PersistentVolume, PersistentVolumeClaim
from h9s.api.backups import backups
from h9s.api.objects import from_any
from h9s.api.revisions import REVISION_GAP
from h9s.api.rules.snapshots import restore_errors
from h9s.api.volumes import host_folders, replication, snapshots, storage
from h9s.controllers.replication.observed import ObservedVolume
from h9s.controllers.replication.sizes import next_size
from h9s.controllers.volumes import restores
from h9s.controllers.volumes.classes import local_path_class, replicated_class
from h9s.controllers.volumes.new_volumes import RestoreState
from h9s.controllers.volumes.restore_leftovers import settled_record
from h9s.controllers.volumes.snapshots import decide
from tests.builders.volumes import new_snapshot
from tests.unit.controllers.storage_world import pod_using, surroundings, written

GI = 1 << 30


class Story:
    """The claim `data` of 1Gi, with 3Gi in a local volume on n1. It plays the nodes' parts."""

    def __init__(self) -> None:
        around = surroundings()
        self.nodes = around.nodes
        for node in self.nodes.values():
            node.metadata.annotations[replication.NODE_OFFER] = replication.Offer("", 9 * GI).annotation()
            node.status.addresses.add(type="InternalIP", address="10.0.0.1")
        assert around.claim is not None
        self.claim: Any = around.claim
        self.volume: Any = around.volume
        self.claim.metadata.labels.clear()
        self.pod = pod_using("db", "data", node="n1")
        self.pod.metadata.owner_references.add(uid="owner", controller=True)
        self.pinned: set[str] = set()
        #: Further fields of the state.
        self.facts: dict[str, Any] = {}
        self.records: dict[str, ReplicatedVolume] = {}
        self.restore, self.snapshot = ClaimRestore(), new_snapshot()

    @property
    def state(self) -> RestoreState:
        record = self.volume and self.records.get(self.volume.metadata.name)
        around = replace(
            surroundings(), claim=self.claim, volume=self.volume, nodes=self.nodes, record=record
        )
        classes = {each.metadata.name: each for each in (local_path_class(), replicated_class())}
        further = (), [self.pod], {"logs": self.volume}, self.pinned
        return RestoreState(
            self.restore, self.snapshot, around, classes, self.records, *further, **self.facts
        )

    def take_snapshot(self) -> None:
        self.snapshot = snapshots.with_phase(written(decide(new_snapshot(), self.state.around))[0], "Ready")

    def run(self, until: str = "", **spec: Any) -> list[str]:
        """The phases of a new restore, or without `spec` the further ones of the last."""
        if spec:
            uid = self.restore.metadata.uid + "x"
            self.restore = ClaimRestore(spec=ClaimRestoreSpec(**{"claim_name": "data", **spec}))
            self.restore.metadata.uid, self.restore.metadata.namespace = uid, "default"
        phases: list[str] = []
        while not snapshots.is_over(self.restore) and until not in phases:
            assert len(phases) < 20, phases
            self._act()
            for each in restores.decide(self.state).operations:
                if each.HasField("object"):
                    self._store(from_any(each.object))
            phases.append(self.restore.status.phase)
        return phases

    def _act(self) -> None:
        status = self.restore.status
        if status.phase == "Measuring":
            status.phase, status.replicated_bytes = "Preparing", 3 * GI
        elif status.phase == "Stopping" and self.restore.spec.move:
            status.phase = "Reading"
            self.take_snapshot()
        elif snapshots.acting_node(self.restore):
            status.phase = "Binding"
        for record in self.records.values():
            if node := record.spec.node_name:
                record.status.copies.add(node_name=node, state="Current").report.mounted = True
                record.status.primary, record.spec.node_name = node, ""

    def _store(self, obj: Any) -> None:
        obj.metadata.resource_version = "1"
        if isinstance(obj, ReplicatedVolume):
            self.records[obj.metadata.name] = obj
        else:
            names = {ClaimRestore: "restore", PersistentVolume: "volume", PersistentVolumeClaim: "claim"}
            setattr(self, names[type(obj)], obj)

    @property
    def record(self) -> ReplicatedVolume:
        return self.records[self.volume.metadata.name]


@pytest.fixture
def story() -> Story:
    """After the move to the class `replicated`."""
    story = Story()
    phases = story.run(move=True, storage_class_name="replicated")
    assert phases == ["Measuring", "Preparing", "Stopping", "Unpacking", "Succeeded"]
    story.record.spec.auto_grow = replication.grows_by_itself(story.claim)
    story.take_snapshot()
    return story


def test_a_claim_changes_its_class_and_back_but_never_its_spec(story: Story):
    assert (storage.class_of(story.claim), story.claim.spec.storage_class_name) == (
        "replicated",
        "local-path",
    )
    assert "so it has 3Gi and grows automatically" in story.restore.status.message
    assert not story.record.metadata.annotations
    story.claim.status.conditions.add(type=replication.CONDITION)
    story.run(move=True, storage_class_name="local-path", node_name="n2")
    assert storage.is_moved_to(story.claim, story.volume)
    assert (storage.class_of(story.claim), len(story.claim.status.conditions)) == ("local-path", 0)


@pytest.mark.parametrize(("volume", "is_real"), [("host-of-the-claim", True), ("pvc-ordinary", False)])
def test_only_the_volumes_that_follow_a_host_folder_confirm_its_adoption(volume, is_real):
    story = Story()
    story.claim.metadata.name = story.volume.spec.claim_ref.name = "host-srv-notes"
    story.claim.metadata.annotations[host_folders.FOLDER] = "/srv/notes"
    story.claim.spec.volume_name = story.volume.metadata.name = volume
    for storage_class, node in (("replicated", ""), ("local-path", "n2")):
        story.run(claim_name="host-srv-notes", move=True, storage_class_name=storage_class, node_name=node)
        assert story.restore.status.phase == "Succeeded", story.restore.status.message
        assert host_folders.confirms_adoption(story.volume, story.claim) == is_real


def story_of_a_folder() -> Story:
    story = Story()
    story.claim.metadata.name = story.volume.spec.claim_ref.name = "host-srv-notes"
    story.claim.metadata.annotations[host_folders.FOLDER] = "/srv/notes"
    story.claim.spec.volume_name = story.volume.metadata.name = "host-of-the-claim"
    return story


HIDING: dict[str, Any] = {
    "claim_name": "host-srv-notes",
    "move": True,
    "node_name": "n2",
    "hide_from": ["saver"],
}


@pytest.mark.parametrize(
    ("facts", "annotations", "cause"),
    [
        ({"why_no_backups": "there is no target"}, {}, "since there is no target"),
        ({}, {backups.INCLUDE: "false"}, "an annotation excludes it"),
        ({"namespace": Namespace(metadata=ObjectMeta(labels={backups.EXCLUDED: "true"}))}, {}, "the label"),
    ],
)
def test_hiding_a_folder_needs_backups_of_it_or_the_word_that_there_are_none(facts, annotations, cause):
    story = story_of_a_folder()
    story.facts = facts
    story.claim.metadata.annotations.update(annotations)
    assert story.run(**HIDING) == ["Failed"]
    assert cause in story.restore.status.message
    assert story.run(**HIDING, without_backups=True)[-1] == "Succeeded"
    assert "has no backup" in story.restore.status.message
    assert "take over" not in story.restore.status.message


def test_only_a_host_folder_can_be_hidden(story: Story):
    assert story.run(**HIDING | {"claim_name": "data"}) == ["Failed"]
    assert "is no host folder" in story.restore.status.message


def test_a_restore_fills_a_new_volume_before_it_stops_the_pods(story: Story):
    old = story.record
    assert story.run(snapshot_name="s")[-3:] == ["Unpacking", "Stopping", "Succeeded"]
    assert story.record is not old
    assert story.record.spec.size_bytes == 3 * GI


def begin_restore_from_backup(story, storage_class, until):
    story.restore = ClaimRestore(spec=ClaimRestoreSpec(claim_name="data", backup_restore_uid="whole"))
    story.restore.metadata.uid, story.restore.metadata.namespace = "order", "default"
    story.restore.spec.node_name, story.restore.spec.storage_class_name = "n2", storage_class
    story.restore.status.backup.may_stop = True
    # The controller looks at pods only for a move.
    story.pod.Clear()
    story.run(until)


@pytest.mark.parametrize("lost", ["n1", "n2"], ids=["old node", "new node"])
@pytest.mark.parametrize("storage_class", ["local-path", "replicated"])
@pytest.mark.parametrize(("phase", "end"), [("Stopping", "Failed"), ("Binding", "Succeeded")])
def test_a_lost_node_ends_a_restore_from_a_backup_only_until_its_pods_have_stopped(
    story, lost, storage_class, phase, end
):
    old = story.claim.spec.volume_name
    begin_restore_from_backup(story, storage_class, phase)
    assert story.restore.status.backup.stopped == (phase == "Binding")
    story.nodes[lost].status.ClearField("conditions")
    story.restore.status.backup.may_bind = True
    assert story.run() == [end]
    assert (story.claim.spec.volume_name == old) == (end == "Failed")


def test_a_restore_from_a_backup_binds_no_volume_of_a_deleted_node(story):
    begin_restore_from_backup(story, "local-path", "Binding")
    story.nodes = {name: node for name, node in story.nodes.items() if name != "n2"}
    assert (story.run(), story.restore.status.message) == (["Failed"], "there is no node 'n2'")


@pytest.mark.parametrize(("name", "declared"), [("data", "local-path"), ("copy", "replicated")])
def test_a_new_claim_is_as_large_and_replicated_as_its_source(story: Story, name: str, declared: str):
    story.claim = story.volume = None
    story.run(snapshot_name="s", claim_name=name)
    claim: Any = story.claim
    assert (storage.class_of(claim), claim.spec.storage_class_name) == ("replicated", declared)
    assert (story.record.spec.size_bytes, replication.grows_by_itself(claim)) == (3 * GI, True)


def test_a_replicated_volume_is_switched_over_unless_that_is_cancelled(story: Story):
    story.run("Switching", move=True, node_name="n3")
    for under_way, node in (([story.restore], "n3"), ([], "")):
        assert settled_record(story.record, under_way, has_volume=True, revision=9).spec.node_name == node
    assert (story.run(), len(story.records)) == (["Succeeded"], 1)


@pytest.mark.parametrize(
    ("change", "message"),
    [
        (lambda s: s.pod.spec.node_selector.update(disk="ssd"), "pod 'db' cannot follow to node 'n2'"),
        (lambda s: s.pod.spec.MergeFrom(pod_using("", "logs").spec), "its claim 'logs' is not there"),
        (lambda s: s.pinned.add("owner"), "has a nodeName"),
        (lambda s: s.claim.spec.access_modes.append("ReadWriteMany"), "not ReadWriteMany"),
        (lambda s: setattr(s.nodes["n1"].status.node_info, "kubelet_version", "v0.3.0"), "runs h9s 0.3.0"),
        (lambda s: s.nodes["n2"].metadata.annotations.update({replication.NODE_OFFER: "{}"}), "not for 3Gi"),
    ],
)
def test_a_move_is_refused_before_any_pod_stops(change: Callable[[Story], object], message: str):
    story = Story()
    change(story)
    assert "Stopping" not in story.run(move=True, storage_class_name="replicated", node_name="n2")
    assert message in story.restore.status.message


@pytest.mark.parametrize(
    ("change", "message"),
    [
        (lambda s: s.volume.metadata.annotations.pop(snapshots.CLOSED_BY), "opened for pods"),
        (lambda s: setattr(s.record.status, "primary", "n2"), "moved to node 'n2'"),
    ],
)
def test_a_move_fails_if_the_old_volume_may_have_been_written(story: Story, change: Any, message: str):
    story.run("Unpacking", move=True, storage_class_name="local-path")
    change(story)
    assert story.run() == ["Failed"]
    assert message in story.restore.status.message


def test_an_unbound_record_is_released_with_its_restore_but_never_after_a_backup():
    story = Story()
    story.run("Stopping", move=True, storage_class_name="replicated")
    (record,) = story.records.values()
    assert settled_record(record, [story.restore], has_volume=False, revision=9) == record
    assert settled_record(record, [], has_volume=False, revision=9).spec.released
    assert not settled_record(record, [], has_volume=False, revision=REVISION_GAP + 9).spec.released
    record.status.restored = True
    kept = settled_record(record, [], has_volume=False, revision=9)
    kept.status.restored = False
    assert not settled_record(kept, [], has_volume=False, revision=9).spec.released


@pytest.mark.parametrize(("needed", "grows", "size"), [(8 * GI, True, 8), (8 * GI, False, 3), ("x", True, 3)])
def test_a_push_gets_room_only_in_a_volume_that_grows(story: Story, needed: object, grows: bool, size: int):
    story.claim.metadata.annotations[storage.NEEDED_BYTES], story.record.spec.auto_grow = str(needed), grows
    assert next_size(ObservedVolume(story.record, story.nodes, claim=story.claim)).size_bytes == size * GI


@pytest.mark.parametrize(
    "spec",
    [
        {"move": True},
        {"move": True, "node_name": "n", "snapshot_name": "s"},
        {"snapshot_name": "s", "storage_class_name": "c"},
    ],
)
def test_a_move_has_a_goal_and_no_source(spec: dict[str, Any]):
    assert len(restore_errors(ClaimRestore(spec=ClaimRestoreSpec(claim_name="data", **spec)))) == 1
