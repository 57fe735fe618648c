"""What the apiserver lets nobody do to a replicated volume, and what a node may write."""

from __future__ import annotations

import pytest

from h9s._pb.snapshots_pb2 import ClaimRestore
from h9s.api.manifests.unsupported_fields import ignored_fields
from h9s.api.volumes import blackouts, storage
from h9s.api.volumes import replication_records as records
from h9s.api.volumes.last_copies import ALLOW_LAST_COPY
from h9s.api.volumes.replication import current_nodes
from h9s.client.operations import create, delete, update, update_status
from h9s.controllers.replication.decide import decide
from h9s.controllers.replication.observed import ObservedVolume
from h9s.controllers.volumes.changes import without_finalizer
from h9s.controllers.volumes.classes import replicated_class
from h9s.errors import ConflictError, ForbiddenError, RefusedError
from h9s.pki import ROLE_NODE, Identity
from h9s.raft.snapshots.inspection import inspect
from h9s.raft.snapshots.new_log import create_log
from h9s.store.state_snapshot import with_revision_gap
from tests.builders.metadata import named
from tests.builders.nodes import node, ready_node
from tests.builders.replicated_volumes import NOW, RECORD, VOLUME, current_record, database_claim
from tests.unit.apiserver.support import SEED, CommitPath


@pytest.fixture
def world():
    world = CommitPath()
    world.commit(*map(create, (ready_node("n1"), ready_node("n2"), RECORD, VOLUME)), update_status(RECORD))
    return world


def write(world, name, record):
    world.commit(update_status(record), caller=Identity(name, ROLE_NODE))


def test_a_new_log_has_restored_records_in_a_new_version(world, tmp_path):
    before = world.get(RECORD)
    create_log(
        tmp_path, with_revision_gap(world.machine.capture(), seed=SEED), cluster_id="c", replica_id="r"
    )
    world.machine = inspect(tmp_path, cluster_id="c", replica_id="r").machine
    assert world.get(RECORD).status == records.from_backup(before).status
    with pytest.raises(ConflictError):
        write(world, "n1", records.fenced(before, NOW))
    with pytest.raises(RefusedError, match="earlier status"):
        world.commit(update_status(RECORD))


def test_a_record_in_use_is_not_released_deleted_or_taken_back(world):
    released = current_record()
    released.spec.released = True
    # It stays while its claim is bound.
    world.commit(delete(VOLUME))
    for operation in (update(released), delete(RECORD), update_status(current_record(epoch=4))):
        with pytest.raises(RefusedError, match='ReplicatedVolume "pv"'):
            world.commit(operation)


def test_an_old_manifest_gives_a_volume_no_empty_copies():
    world = CommitPath()
    world.commit(create(VOLUME))
    with pytest.raises(RefusedError, match="empty copies"):
        world.commit(create(RECORD))


@pytest.mark.parametrize("policy", ["Delete", "Retain"])
def test_the_controller_may_end_a_volume(world, policy):
    volume = without_finalizer(VOLUME, storage.VOLUME_PROTECTION)
    volume.spec.persistent_volume_reclaim_policy = policy
    world.commit(update(volume), delete(volume))
    for _ in range(6):
        if (record := world.get(RECORD)) is not None:
            world.commit(
                *decide(ObservedVolume(record=record, nodes={}, volume=world.get(VOLUME))).operations
            )
    assert (world.get(RECORD), world.get(VOLUME)) == (None, None)


@pytest.mark.parametrize(
    ("name", "record"),
    [
        ("n1", records.fenced(RECORD, NOW)),
        ("n1", records.proven(RECORD, "n2", "attachment")),
        ("n1", records.failed(RECORD, "n2", "its disk", NOW)),
        ("n1", records.handed_over(RECORD)),
        ("n2", records.taken_over(RECORD, NOW)),
        ("n2", records.created(RECORD, "n2", "key")),
        ("n3", records.rolled_back(RECORD, "n3", RECORD.metadata.creation_timestamp)),
        ("n3", records.without_retired(RECORD, RECORD.status.retired[0])),
    ],
)
def test_a_node_writes_its_part_and_a_stranger_nothing(world, name, record):
    with pytest.raises(ForbiddenError):
        write(world, "n4", record)
    write(world, name, record)


@pytest.mark.parametrize(
    ("name", "change"),
    [
        ("n1", lambda status: status.copies.add(node_name="n4")),
        ("n1", lambda status: status.copies.pop()),
        ("n1", lambda status: status.retired.pop()),
        ("n1", lambda status: setattr(status.copies[0], "address", "192.0.2.1")),
        ("n1", lambda status: setattr(status.copies[1], "public_key", "key")),
        ("n1", lambda status: setattr(status.copies[1].report, "mounted", True)),
        ("n1", lambda status: setattr(status, "formatted", False)),
        ("n1", lambda status: setattr(status, "forced", True)),
        ("n3", lambda status: setattr(status, "link", "Closed")),
    ],
)
def test_what_no_node_may_change(world, name, change):
    record = world.get(RECORD)
    change(record.status)
    with pytest.raises(ForbiddenError):
        write(world, name, record)


def test_a_restored_record_takes_only_each_nodes_own_memory(world):
    record = records.from_backup(RECORD)
    world.commit(update_status(record))
    with pytest.raises(ForbiddenError):
        write(world, "n1", records.fenced(record, NOW))
    record.status.remembered.get_or_create("n4")
    with pytest.raises(ForbiddenError, match="remembered"):
        write(world, "n1", record)
    write(world, "n4", record)
    record.status.remembered["n1"].epoch = 7
    write(world, "n1", record)


@pytest.mark.parametrize(
    "loss", [update_status(records.fenced(RECORD, NOW)), delete(node("n2")), update_status(node("n2"))]
)
def test_the_node_of_the_last_copy_is_deleted_only_when_asked(world, loss):
    at_the_same_time = world.decided(delete(node("n1")))
    world.commit(loss)
    assert world.apply(at_the_same_time).failure is not None
    with pytest.raises(RefusedError, match=f"default/db.*{ALLOW_LAST_COPY}=true"):
        world.commit(delete(node("n1")))
    world.commit(update(node("n1", annotations={ALLOW_LAST_COPY: "true"})), delete(node("n1")))


def test_a_claim_that_will_get_no_volume_is_warned(world):
    default = replicated_class()
    default.metadata.annotations[storage.IS_DEFAULT_CLASS] = "true"
    world.commit(create(default))
    (warning,) = world.decide(create(database_claim("ReadWriteMany"))).warnings
    assert "not ReadWriteMany" in warning.message
    for fine in (database_claim(), database_claim("ReadWriteMany", storage_class_name="nfs")):
        assert not world.decide(create(fine)).warnings
    assert not ignored_fields(replicated_class())


def test_a_move_that_leaves_one_current_copy_is_warned(world):
    def warnings(**spec: str) -> list[str]:
        move = named(ClaimRestore, "move", "default", spec={"claim_name": "db", "move": True, **spec})
        return [each.message for each in world.decide(create(move)).warnings]

    (warning,) = warnings(node_name="n3")
    assert warning.startswith("db will have only one current copy while 1Gi is copied to n3")
    assert "If n1 fails" in warning
    assert warnings(node_name="n3", storage_class_name="replicated") == [warning]
    assert not warnings(node_name="n2")
    assert not warnings(node_name="n3", storage_class_name="local-path")
    assert not warnings(node_name="n3", claim_name="other")


@pytest.mark.parametrize("survivor", ["n1", "n2"])
def test_a_survivor_may_store_that_it_goes_on_alone(world, survivor):
    world.commit(update_status(blackouts.granted(world.get(RECORD), survivor)))
    write(world, survivor, blackouts.gone_on_alone(world.get(RECORD), survivor, NOW))
    assert current_nodes(world.get(RECORD)) == [survivor] == [world.get(RECORD).status.primary]
