"""Claims are handed to external provisioners, and their volumes are handed back."""

from __future__ import annotations

import pytest

from h9s.api.manifests.unsupported_fields import ignored_fields
from h9s.api.objects import object_reference
from h9s.api.volumes import storage
from tests.builders.volumes import Volume, make_claim, make_class, make_volume
from tests.unit.controllers.storage_world import StorageWorld, settled, told

PROVISIONER = "example.com/shares"
ASKED = {
    "volume.kubernetes.io/storage-provisioner": PROVISIONER,
    "volume.beta.kubernetes.io/storage-provisioner": PROVISIONER,
}


def with_claim(provisioner: str = PROVISIONER, mode: str = "Immediate") -> StorageWorld:
    shares = make_class("shares", provisioner, volume_binding_mode=mode)
    return settled(shares, make_claim("data", cls="shares"))


def provision(
    world: StorageWorld, name: str = "v1", *, by: str = PROVISIONER, policy: str = "Delete"
) -> None:
    volume = make_volume(name, cls="shares", policy=policy)
    volume.metadata.annotations[storage.PROVISIONED_BY] = by
    volume.spec.claim_ref.CopyFrom(object_reference(world.claim()))
    world.put(volume)
    world.settle()


def test_a_claim_names_its_provisioner_and_is_bound_to_the_volume_that_it_creates():
    world = with_claim()
    assert dict(world.claim().metadata.annotations) == ASKED
    assert told(world)[0][0] == "ExternalProvisioning"
    assert not world.all(Volume)
    provision(world)
    assert (world.claim().spec.volume_name, world.claim().status.phase) == ("v1", "Bound")


def test_a_class_that_waits_asks_its_provisioner_only_once_a_node_is_selected():
    world = with_claim(mode="WaitForFirstConsumer")
    assert not world.claim().metadata.annotations
    world.select("data", "n2")
    world.settle()
    assert dict(world.claim().metadata.annotations) == {**ASKED, storage.SELECTED_NODE: "n2"}


def test_a_class_without_a_provisioner_asks_nobody():
    world = with_claim("kubernetes.io/no-provisioner")
    assert not world.claim().metadata.annotations
    assert told(world)[0][0] == "ProvisioningFailed"


@pytest.mark.parametrize(
    ("by", "policy", "phase"),
    [
        (PROVISIONER, "Delete", "Released"),
        (PROVISIONER, "Retain", "Released"),
        (PROVISIONER, "Recycle", "Failed"),
        ("kubernetes.io/aws-ebs", "Delete", "Failed"),
    ],
)
def test_the_volume_of_a_deleted_claim_is_left_to_its_provisioner(by, policy, phase):
    world = with_claim()
    provision(world, by=by, policy=policy)
    world.delete(world.claim())
    world.settle()
    assert world.volume("v1").status.phase == phase


def test_a_volume_that_comes_after_the_claim_has_got_another_is_released():
    world = with_claim()
    world.put(make_volume("by-hand", cls="shares"))
    world.settle()
    provision(world, "late")
    assert world.claim().spec.volume_name == "by-hand"
    assert world.volume("late").status.phase == "Released"


def test_a_volume_that_was_said_to_need_a_person_is_not_released_later():
    volume = make_volume("v1", cls="shares", policy="Delete")
    volume.metadata.annotations[storage.PROVISIONED_BY] = PROVISIONER
    volume.spec.claim_ref.namespace, volume.spec.claim_ref.name = "default", "gone"
    volume.spec.claim_ref.uid = "old"
    volume.status.phase = "Failed"
    assert settled(volume).volume("v1").status.phase == "Failed"


@pytest.mark.parametrize(("provisioner", "warnings"), [(PROVISIONER, 0), ("kubernetes.io/no-provisioner", 3)])
def test_the_fields_of_a_class_are_for_its_external_provisioner(provisioner, warnings):
    shares = make_class(
        "shares", provisioner, parameters={"keep": "no"}, mount_options=["hard"], allow_volume_expansion=True
    )
    assert len(ignored_fields(shares)) == warnings
