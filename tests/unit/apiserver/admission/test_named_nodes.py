"""The apiserver records whether a pod came with its node, and no client can change or see that record."""

import pytest

from h9s._pb import core_pb2, log_pb2
from h9s.api.kinds import kind_of
from h9s.api.manifests.codec import from_dict, to_dict
from h9s.api.objects import encode, object_key
from h9s.api.patch.undo import new_from_old
from h9s.api.workloads import pods
from h9s.client.operations import create, update, update_status
from h9s.errors import InvalidError
from tests.builders.pods import pod
from tests.unit.apiserver.support import CommitPath


def with_controller(made):
    made.metadata.owner_references.add(
        api_version="apps/v1", kind="ReplicaSet", name="web", uid="web", controller=True
    )
    return made


def edited(world, stored):
    stored.spec.containers[0].image += "1"
    return world.commit_one(update(stored))


def bound(world, stored):
    stored.spec.node_name = "n1"
    return world.commit_one(update(stored))


def as_the_last_release_stored_it(world, stored):
    stored.ClearField("created_with_node")
    transaction = log_pb2.Transaction()
    transaction.mutations.add(key=object_key(kind_of(stored), "default", "web"), value=encode(stored))
    world.apply(transaction)
    return world.get(stored)


def test_a_pod_stays_pinned_when_it_is_edited():
    world = CommitPath()
    assert pods.is_pinned(edited(world, world.commit_one(create(with_controller(pod(node="n1"))))))


def test_a_manifest_neither_shows_the_record_nor_loses_it():
    world = CommitPath()
    stored = edited(world, world.commit_one(create(with_controller(pod(node="n1")))))
    manifest, revision = to_dict(stored), world.revision
    assert set(manifest) == {"apiVersion", "kind", "metadata", "spec", "status"}
    assert not stored.metadata.annotations
    assert pods.is_pinned(world.commit_one(update(from_dict(manifest))))
    assert world.revision == revision
    with pytest.raises(InvalidError, match="createdWithNode"):
        from_dict(manifest | {"createdWithNode": False})


@pytest.mark.parametrize("write", [update, update_status])
@pytest.mark.parametrize("is_named", [True, False])
def test_no_client_can_forge_the_record(write, is_named):
    world, sent = CommitPath(), pod(node="n1" if is_named else "")
    sent.created_with_node = not is_named
    stored = bound(world, world.commit_one(create(sent)))
    stored.created_with_node = not is_named
    assert pods.was_created_with_node(world.commit_one(write(stored))) == is_named


def test_an_older_pod_gets_the_record_before_an_edit_would_hide_how_it_came():
    world = CommitPath()
    stored = as_the_last_release_stored_it(world, world.commit_one(create(with_controller(pod(node="n1")))))
    assert pods.is_pinned(edited(world, edited(world, stored)))


@pytest.mark.parametrize(("made", "stays"), [(pod(), True), (with_controller(pod()), False)])
def test_an_older_pod_that_may_have_been_scheduled_stays_only_if_nothing_would_replace_it(made, stays):
    world = CommitPath()
    stored = as_the_last_release_stored_it(world, bound(world, world.commit_one(create(made))))
    assert pods.was_created_with_node(stored) == stays
    assert pods.was_created_with_node(edited(world, stored)) == stays


@pytest.mark.parametrize(("named", "again"), [("n1", "n1"), ("", "")])
def test_a_pod_that_is_brought_back_keeps_only_a_node_that_its_creator_has_named(named, again):
    world = CommitPath()
    stored = edited(world, bound(world, world.commit_one(create(pod(node=named)))))
    new: core_pb2.Pod = new_from_old(stored, existing_owners=())
    assert new.spec.node_name == again
