"""Admission gives pods the volume with their token, and their manifests need not know of it."""

from __future__ import annotations

import pytest

from h9s._pb import config_pb2, core_pb2
from h9s.api import validation
from h9s.api.access.token_volume import NAME, PATH
from h9s.api.defaults import set_defaults
from h9s.client.operations import create, update
from h9s.errors import InvalidError
from tests.builders.metadata import copy_of, meta
from tests.builders.pods import pod
from tests.unit.apiserver.support import CommitPath


def mounts(found: core_pb2.Pod) -> list[list[str]]:
    containers = (*found.spec.init_containers, *found.spec.containers)
    return [[mount.name for mount in container.volume_mounts] for container in containers]


def volumes(found: core_pb2.Pod) -> list[str]:
    return [volume.name for volume in found.spec.volumes]


def with_data(path: str = "/data") -> core_pb2.Pod:
    wanted = pod()
    wanted.spec.init_containers.add(name="first", image="busybox:1")
    wanted.spec.volumes.add(name="data")
    wanted.spec.containers[0].volume_mounts.add(name="data", mount_path=path)
    return wanted


def test_every_container_mounts_a_volume_that_is_valid_and_has_its_defaults():
    created = CommitPath().commit_one(create(with_data()))
    assert (volumes(created), mounts(created)) == (["data", NAME], [[NAME], ["data", NAME]])
    again = copy_of(created)
    # Defaults are skipped for the volume under its own name.
    again.spec.volumes[1].name = "other"
    set_defaults(again)
    again.spec.volumes[1].name = NAME
    assert again == created
    again.metadata.resource_version = ""
    assert not validation.validate_create(again)


@pytest.mark.parametrize("path", [PATH, f"{PATH}/"])
def test_a_container_keeps_what_it_mounts_there_itself(path: str):
    assert mounts(CommitPath().commit_one(create(with_data(path)))) == [[NAME], ["data"]]


def test_a_copy_of_a_stored_pod_gets_no_second_volume():
    world = CommitPath()
    copied = core_pb2.Pod(metadata=meta("copy", "default"), spec=world.commit_one(create(pod())).spec)
    copied.spec.containers.add(name="debugger", image="busybox:1")
    created = world.commit_one(create(copied))
    assert (volumes(created), mounts(created)) == ([NAME], [[NAME], [NAME]])


@pytest.mark.parametrize(
    ("of_pod", "of_account", "is_mounted"),
    [(None, None, True), (None, False, False), (True, False, True), (False, True, False)],
)
def test_the_pod_decides_before_its_account(of_pod: bool | None, of_account: bool | None, is_mounted: bool):
    world, wanted = CommitPath(), pod()
    account = config_pb2.ServiceAccount(
        metadata=meta("robot", "default"), automount_service_account_token=of_account
    )
    wanted.spec.MergeFrom(
        core_pb2.PodSpec(service_account_name="robot", automount_service_account_token=of_pod)
    )
    _, created = world.commit(create(account), create(wanted))
    assert volumes(created) == ([NAME] if is_mounted else [])


def test_a_pod_from_before_the_upgrade_never_gets_the_volume(monkeypatch):
    world = CommitPath()
    with monkeypatch.context() as old_release:
        old_release.setattr("h9s.apiserver.admission.service_accounts.mount_token", lambda *_: None)
        world.commit(create(pod()))
    assert volumes(world.commit_one(update(pod(labels={"a": "b"})))) == []


def test_the_unchanged_manifest_changes_nothing():
    world = CommitPath()
    created = world.commit_one(create(with_data()))
    assert world.commit_one(update(with_data())) == created
    merged = copy_of(created)
    merged.spec.volumes.reverse()
    merged.spec.containers[0].volume_mounts.reverse()
    assert world.commit_one(update(merged)) == created


def test_the_volume_cannot_be_changed_and_neither_can_the_others():
    world = CommitPath()
    changed = world.commit_one(create(with_data()))
    changed.spec.volumes[1].projected.sources[0].service_account_token.audience = "vault"
    for wanted in (changed, with_data("/elsewhere")):
        with pytest.raises(InvalidError, match="cannot be changed"):
            world.commit(update(wanted))
