"""What has to wait for storage is looked at again when that may have come."""

from __future__ import annotations

import copy
from typing import Any

from h9s._pb import volumes_pb2
from h9s.api.kinds import ApiObject
from h9s.api.objects import from_any
from h9s.api.volumes import storage
from h9s.client.informer import Key
from h9s.controllers.controller import Controller
from h9s.controllers.volumes.claims import ClaimController
from h9s.controllers.volumes.ephemeral import EphemeralVolumeController
from tests.builders.volumes import make_claim, make_volume
from tests.unit.controllers.storage_world import pod_using, storage_node
from tests.unit.controllers.watches import see, seen_cluster, woken


class Harness:
    """The storage controllers with a cache that the test fills."""

    def __init__(self, *objects: ApiObject) -> None:
        self.cluster = seen_cluster(*objects)
        self.claims = ClaimController(self.cluster)
        self.ephemeral = EphemeralVolumeController(self.cluster)

    def put(self, *objects: ApiObject) -> None:
        see(self.cluster, *objects)

    def woken(self, controller: Controller[Key], old: Any, new: Any) -> set[Key]:
        return woken(self.cluster, controller, old, new)


async def test_a_claim_is_provisioned_when_a_node_becomes_ready():
    at_once = volumes_pb2.StorageClass(provisioner=storage.LOCAL_PATH, volume_binding_mode="Immediate")
    at_once.metadata.name = "at-once"
    ready = storage_node("n1")
    new = copy.deepcopy(ready)
    new.status.conditions[0].status = "False"
    harness = Harness(at_once, new, make_claim("data", cls="at-once"))
    key = ("default", "data")
    (note,) = (await harness.claims.decide(key)).event_notes
    assert note.message == "no ready node can provision volumes"
    assert harness.woken(harness.claims, new, ready) == {key}
    harness.put(ready)
    (note,) = (await harness.claims.decide(key)).event_notes
    assert note.reason == "ProvisioningSucceeded"


async def test_a_claim_that_names_its_volume_is_bound_when_the_volume_is_created():
    harness = Harness(make_claim("data", volume_name="v1"), make_claim("other", volume_name="v2"))
    key = ("default", "data")
    (note,) = (await harness.claims.decide(key)).event_notes
    assert note.message == "volume 'v1' not found"
    volume = make_volume("v1")
    assert harness.woken(harness.claims, None, volume) == {key}
    harness.put(volume)
    assert (await harness.claims.decide(key)).operations


async def test_a_claim_and_its_pod_that_are_deleted_together_do_not_wait_for_each_other():
    """In the foreground a pod goes after what belongs to it: its ephemeral volumes."""
    stopping = pod_using("a", "data", node="n1")
    stopping.metadata.finalizers.append("foregroundDeletion")
    stopping.metadata.deletion_timestamp.seconds = 1
    stopping.metadata.deletion_grace_period_seconds = 30
    stopped = copy.deepcopy(stopping)
    stopped.metadata.deletion_grace_period_seconds = 0
    claim = make_claim("data")
    claim.metadata.finalizers.append(storage.CLAIM_PROTECTION)
    claim.metadata.deletion_timestamp.seconds = 1
    harness = Harness(stopping, claim)
    key = ("default", "data")
    assert (await harness.claims.decide(key)).operations == ()
    assert harness.woken(harness.claims, stopping, stopped) == {key}
    harness.put(stopped)
    (letting_go,) = (await harness.claims.decide(key)).operations
    assert not from_any(letting_go.object).metadata.finalizers


async def test_a_pod_gets_its_ephemeral_volume_when_another_claim_of_that_name_is_deleted():
    pod = pod_using("a")
    pod.spec.volumes.add(name="scratch").ephemeral.volume_claim_template.SetInParent()
    somebodys = make_claim("a-scratch")
    harness = Harness(pod, somebodys)
    assert harness.woken(harness.ephemeral, somebodys, None) == {("default", "a")}
    assert harness.woken(harness.ephemeral, make_claim("other"), None) == set()


def test_other_changes_of_a_node_enqueue_no_claim():
    node = storage_node("n1")
    reported = copy.deepcopy(node)
    reported.status.addresses.add(type="InternalIP", address="192.0.2.1")
    harness = Harness(node, make_claim("data"))
    assert harness.woken(harness.claims, node, reported) == set()
