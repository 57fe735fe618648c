"""Pods run under an account of their namespace."""

import pytest

from h9s._pb import config_pb2, core_pb2, meta_pb2
from h9s.client.operations import create, delete, update, update_status
from h9s.errors import ForbiddenError, NotFoundError
from tests.builders.metadata import copy_of, meta, namespace
from tests.builders.pods import pod
from tests.unit.apiserver.support import CommitPath


def account(name: str, *pull_secrets: str) -> config_pb2.ServiceAccount:
    return config_pb2.ServiceAccount(
        metadata=meta(name, "default"),
        image_pull_secrets=[meta_pb2.LocalObjectReference(name=name) for name in pull_secrets],
    )


def pod_of(name: str) -> core_pb2.Pod:
    wanted = pod()
    wanted.spec.service_account_name = name
    return wanted


def test_a_namespace_begins_with_its_default_account():
    world = CommitPath()
    world.commit(create(namespace("other")))
    found = world.get(config_pb2.ServiceAccount, "default", "other")
    assert found.metadata.uid
    assert found.metadata.creation_timestamp.seconds == world.now


def test_a_namespace_that_is_updated_does_not_get_its_account_again():
    world = CommitPath()
    world.commit(delete(account("default")))
    world.commit(update(namespace("default", labels={"a": "b"})))
    assert world.get(config_pb2.ServiceAccount, "default") is None


def test_a_pod_that_says_nothing_runs_under_the_default_account():
    created = CommitPath().commit_one(create(pod()))
    assert created.spec.service_account_name == "default"
    assert created.spec.service_account == "default"


def test_so_it_does_where_that_is_gone():
    world = CommitPath()
    world.commit(delete(account("default")))
    assert world.commit_one(create(pod())).spec.service_account_name == "default"


def test_an_account_that_does_not_exist_is_refused():
    with pytest.raises(ForbiddenError, match='no service account "robot"'):
        CommitPath().commit(create(pod_of("robot")))


def test_an_account_can_come_in_the_same_commit():
    world = CommitPath()
    _, created = world.commit(create(account("robot")), create(pod_of("robot")))
    assert created.spec.service_account_name == "robot"


def test_the_old_name_of_the_field_means_the_same():
    world = CommitPath()
    world.commit(create(account("robot")))
    wanted = pod()
    wanted.spec.service_account = "robot"
    assert world.commit_one(create(wanted)).spec.service_account_name == "robot"


def test_a_namespace_that_is_missing_is_what_is_said_first():
    wanted = copy_of(pod_of("robot"), namespace="elsewhere")
    with pytest.raises(NotFoundError, match="namespace"):
        CommitPath().commit(create(wanted))


def test_pull_secrets_are_the_accounts_unless_the_pod_has_its_own():
    world = CommitPath()
    world.commit(create(account("robot", "registry")))
    created = world.commit_one(create(pod_of("robot")))
    assert [secret.name for secret in created.spec.image_pull_secrets] == ["registry"]
    own = copy_of(pod_of("robot"), name="own")
    own.spec.image_pull_secrets.add(name="mine")
    created = world.commit_one(create(own))
    assert [secret.name for secret in created.spec.image_pull_secrets] == ["mine"]


def test_an_update_that_does_not_say_the_account_keeps_it():
    world = CommitPath()
    world.commit(create(account("robot")), create(pod_of("robot")))
    updated = world.commit_one(update(copy_of(pod(), generate_name="")))
    assert updated.spec.service_account_name == "robot"
    assert world.commit_one(update_status(pod())).spec.service_account == "robot"
