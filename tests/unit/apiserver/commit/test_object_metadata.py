"""Managed fields, the metadata of status updates, long generated names, and resourceVersions."""

import pytest

from h9s._pb import meta_pb2
from h9s.api import resource_versions
from h9s.client.operations import create, update, update_status
from h9s.errors import ConflictError, ForbiddenError, InvalidError
from tests.builders.metadata import namespace
from tests.builders.pods import pod
from tests.unit.apiserver.support import NODE_1, CommitPath


def managed_by(*managers):
    return pod(managed_fields=[meta_pb2.ManagedFieldsEntry(manager=name) for name in managers])


def status_with_metadata(message):
    operation = update_status(message)
    operation.with_metadata = True
    return operation


@pytest.mark.parametrize("write", [update, status_with_metadata])
@pytest.mark.parametrize(("sent", "stored"), [([], ["old"]), (["new"], ["new"]), ([""], [])])
def test_managed_fields_stay_unless_they_are_replaced_or_cleared(write, sent, stored):
    world = CommitPath()
    world.commit(create(managed_by("old")))
    written = world.commit_one(write(managed_by(*sent)))
    assert [entry.manager for entry in written.metadata.managed_fields] == stored


def test_a_status_update_with_metadata_writes_labels_and_annotations_but_no_spec():
    world = CommitPath()
    before = world.commit_one(create(pod(labels={"old": "1"})))
    sent = pod(node="n1", labels={"new": "1"}, annotations={"a": "b"})
    sent.status.phase = "Running"
    after = world.commit_one(status_with_metadata(sent))
    assert (dict(after.metadata.labels), dict(after.metadata.annotations)) == ({"new": "1"}, {"a": "b"})
    assert (after.spec, after.status.phase, after.metadata.generation) == (before.spec, "Running", 1)
    with pytest.raises(InvalidError, match=r"metadata\.labels"):
        world.commit(status_with_metadata(pod(labels={"a b": "1"})))


def test_a_node_cannot_label_its_pods_through_their_status():
    world = CommitPath()
    world.commit(create(pod(node="n1")))
    with pytest.raises(ForbiddenError, match="may not update pod"):
        world.commit(status_with_metadata(pod(node="n1", labels={"a": "b"})), caller=NODE_1)


def test_a_generated_name_has_at_most_63_characters():
    name = CommitPath().commit_one(create(namespace("", generate_name="a" * 62))).metadata.name
    assert (name[:58], len(name)) == ("a" * 58, 63)


def test_the_resource_version_of_the_rest_api_is_a_precondition_too():
    world = CommitPath()
    world.commit(create(pod()))
    version = str(resource_versions.of_object(world.revision, "default", "web"))
    world.commit(update(pod(resource_version=version, labels={"a": "b"})))
    with pytest.raises(ConflictError):
        world.commit(update(pod(resource_version=version)))
