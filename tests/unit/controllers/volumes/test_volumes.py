"""Claims get volumes, and volumes are given back."""

from __future__ import annotations

import pytest

from h9s._pb import core_pb2
from h9s.api.volumes import storage
from tests.builders.volumes import Claim, Volume, make_claim, make_class, make_volume
from tests.unit.controllers.storage_world import pod_using, settled, told

# Binding.


def test_a_claim_and_the_smallest_volume_that_will_do_are_bound_to_each_other():
    world = settled(
        make_claim("data", "2Gi"),
        make_volume("v1", "1Gi"),
        make_volume("v5", "5Gi"),
        make_volume("v3", "3Gi"),
    )
    claim, volume = world.claim(), world.volume("v3")
    assert (claim.spec.volume_name, claim.status.phase) == ("v3", "Bound")
    assert dict(claim.status.capacity) == {"storage": "3Gi"}
    assert list(claim.status.access_modes) == ["ReadWriteOnce"]
    assert (volume.spec.claim_ref.uid, volume.status.phase) == (claim.metadata.uid, "Bound")
    assert world.volume("v1").status.phase == world.volume("v5").status.phase == "Available"


@pytest.mark.parametrize(
    "spoil",
    [
        lambda claim: claim.spec.resources.requests.update({"storage": "2Gi"}),
        lambda claim: claim.spec.access_modes.append("ReadWriteMany"),
        lambda claim: setattr(claim.spec, "storage_class_name", "other"),
        lambda claim: setattr(claim.spec, "volume_mode", "Block"),
        lambda claim: claim.spec.selector.match_labels.update({"disk": "ssd"}),
    ],
)
def test_a_volume_that_lacks_something_is_not_taken(spoil):
    claim = make_claim("data")
    spoil(claim)
    world = settled(claim, make_volume("v1"))
    assert not world.claim().spec.volume_name
    assert world.volume("v1").status.phase == "Available"


def test_a_selector_picks_among_volumes():
    fast = make_volume("v2", "9Gi")
    fast.metadata.labels["disk"] = "ssd"
    claim = make_claim("data")
    claim.spec.selector.match_labels["disk"] = "ssd"
    assert settled(claim, make_volume("v1"), fast).claim().spec.volume_name == "v2"


def test_a_reserved_volume_is_only_bound_to_its_claim():
    kept = make_volume("v1", "9Gi")
    kept.spec.claim_ref.namespace, kept.spec.claim_ref.name = "default", "data"
    world = settled(make_claim("other"), make_claim("data"), kept, make_volume("v2"))
    assert world.claim("data").spec.volume_name == "v1"
    assert world.claim("other").spec.volume_name == "v2"
    assert world.volume("v1").spec.claim_ref.uid == world.claim("data").metadata.uid


def test_a_claim_can_name_its_volume():
    world = settled(make_claim("data", volume_name="v2"), make_volume("v1"), make_volume("v2", "9Gi"))
    assert world.claim().status.phase == "Bound"
    assert world.volume("v2").spec.claim_ref.name == "data"
    assert world.volume("v1").status.phase == "Available"


def test_a_claim_that_names_a_volume_of_another_waits():
    world = settled(make_claim("first", volume_name="v1"), make_volume("v1"))
    world.put(make_claim("data", volume_name="v1"))
    world.settle()
    assert world.claim().status.phase == "Pending"
    assert told(world) == [("FailedBinding", "volume 'v1' is bound to a different claim")]


def test_a_claim_that_names_a_volume_that_is_too_small_waits():
    world = settled(make_claim("data", "5Gi", volume_name="v1"), make_volume("v1"))
    assert world.claim().status.phase == "Pending"
    assert told(world)[0][0] == "VolumeMismatch"
    assert not world.volume("v1").spec.HasField("claim_ref")


def test_a_claim_whose_volume_is_gone_has_lost_its_data():
    world = settled(make_claim("data"), make_volume("v1"))
    world.remove(world.volume("v1"))
    world.settle()
    assert world.claim().status.phase == "Lost"
    assert told(world)[0][0] == "ClaimLost"


@pytest.mark.parametrize(
    ("cls", "reason", "message"),
    [
        ("", "FailedBinding", "no persistent volumes available for this claim and no storage class is set"),
        ("nope", "ProvisioningFailed", 'storageclass.storage.k8s.io "nope" not found'),
        ("local-path", "WaitForFirstConsumer", "waiting for first consumer to be created before binding"),
    ],
)
def test_an_event_says_why_a_claim_is_pending(cls, reason, message):
    world = settled(make_claim("data", cls=cls))
    assert world.claim().status.phase == "Pending"
    assert told(world) == [(reason, message)]


# Making volumes.


def test_a_claim_without_a_class_gets_the_default():
    assert settled(make_claim("data", cls=None)).claim().spec.storage_class_name == "local-path"


def test_the_newest_of_several_defaults_counts():
    newer = make_class("newer")
    newer.metadata.annotations[storage.IS_DEFAULT_CLASS] = "true"
    newer.metadata.creation_timestamp.seconds = 9
    assert settled(newer, make_claim("data", cls=None)).claim().spec.storage_class_name == "newer"


def test_a_claim_that_wants_no_class_gets_none():
    world = settled(make_claim("data", cls=""), make_volume("v1", cls=""))
    assert world.claim().spec.volume_name == "v1"


def test_a_volume_is_made_on_the_node_that_was_selected():
    world = settled(make_claim("data", cls="local-path"))
    world.select("data", "n2")
    world.settle()
    claim = world.claim()
    (volume,) = world.all(Volume)
    assert volume.metadata.name == claim.spec.volume_name == f"pvc-{claim.metadata.uid}"
    assert volume.spec.local.path == f"/data/local-path/{volume.metadata.name}"
    assert volume.status.phase == claim.status.phase == "Bound"
    assert volume.spec.persistent_volume_reclaim_policy == "Delete"
    (term,) = volume.spec.node_affinity.required.node_selector_terms
    assert list(term.match_expressions[0].values) == ["n2"]
    assert storage.is_local_path(volume)


def test_a_class_that_does_not_wait_gets_a_volume_on_some_node():
    world = settled(make_class("now", volume_binding_mode="Immediate"), make_claim("data", cls="now"))
    assert world.claim().status.phase == "Bound"


def test_after_the_selected_node_is_deleted_the_scheduler_can_select_another():
    world = settled(make_claim("data", cls="local-path"))
    world.select("data", "n9")
    world.settle()
    assert storage.SELECTED_NODE not in world.claim().metadata.annotations
    assert not world.all(Volume)


def test_block_devices_and_selectors_are_refused():
    block = make_claim("data", cls="local-path", volume_mode="Block")
    world = settled(block)
    world.select("data", "n1")
    world.settle()
    assert told(world)[0][0] == "ProvisioningFailed"
    assert not world.all(Volume)


# Giving back.


def test_a_volume_to_be_kept_is_released_with_its_data():
    world = settled(make_claim("data"), make_volume("v1"))
    world.delete(world.claim())
    world.settle()
    assert not world.all(Claim)
    assert world.volume("v1").status.phase == "Released"
    world.put(make_claim("data"))
    world.settle()
    assert world.claim().status.phase == "Pending"


def test_a_provisioned_volume_is_deleted_with_its_claim():
    world = settled(make_claim("data", cls="local-path"))
    world.select("data", "n1")
    world.settle()
    world.delete(world.claim())
    world.settle()
    assert not world.all(Claim)
    assert not world.all(Volume)


def test_the_status_says_that_a_volume_must_be_deleted_by_hand():
    world = settled(make_claim("data"), make_volume("v1", policy="Delete"))
    world.delete(world.claim())
    world.settle()
    assert world.volume("v1").status.phase == "Failed"
    assert "manually" in world.volume("v1").status.message


def test_a_claim_in_use_stays_until_its_pod_is_gone():
    world = settled(
        make_claim("data"), make_volume("v1"), pod_using("a", "data", node="n1"), pod_using("b", "data")
    )
    world.delete(world.claim())
    world.settle()
    assert world.claim().status.phase == "Bound"
    world.remove(world.all(core_pb2.Pod)[0])
    world.settle()
    assert not world.all(Claim)


def test_a_bound_volume_stays_until_its_claim_is_gone():
    world = settled(make_claim("data"), make_volume("v1"))
    world.delete(world.volume("v1"))
    world.settle()
    assert world.volume("v1").metadata.HasField("deletion_timestamp")
    world.delete(world.claim())
    world.settle()
    assert not world.all(Volume)


def test_a_volume_of_a_deleted_node_loses_the_finalizer_for_its_directory():
    world = settled(make_claim("data", cls="local-path"))
    world.select("data", "n1")
    world.settle()
    world.remove(world.all(core_pb2.Node)[0])
    world.delete(world.claim())
    world.settle()
    assert not world.all(Volume)


# Ephemeral volumes.


def ephemeral_pod() -> core_pb2.Pod:
    pod = pod_using("a")
    template = pod.spec.volumes.add(name="scratch").ephemeral.volume_claim_template
    template.metadata.labels["app"] = "a"
    template.spec.CopyFrom(make_claim("x", cls="local-path").spec)
    return pod


def test_an_ephemeral_volume_gets_a_claim_that_belongs_to_its_pod():
    claim = settled(ephemeral_pod()).claim("a-scratch")
    assert claim.metadata.labels["app"] == "a"
    (owner,) = claim.metadata.owner_references
    assert (owner.kind, owner.name, owner.controller) == ("Pod", "a", True)


def test_a_claim_of_another_owner_is_not_used_for_an_ephemeral_volume():
    world = settled(make_claim("a-scratch"), ephemeral_pod())
    (note,) = world.decide_pod(world.all(core_pb2.Pod)[0]).event_notes
    assert note.message == "PVC 'a-scratch' was not created for the pod"
