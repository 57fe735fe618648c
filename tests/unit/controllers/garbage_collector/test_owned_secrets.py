"""The garbage collector while its watch of Secrets is behind, and the ConfigMap with the CA."""

from __future__ import annotations

from typing import Any

import pytest

from h9s._pb import api_pb2, config_pb2, meta_pb2
from h9s.api.kinds import kind_of
from h9s.api.objects import from_any, new_controller_ref
from h9s.controllers import root_ca
from h9s.controllers.cluster import Cluster
from h9s.controllers.decision import Decision
from h9s.controllers.garbage_collector.controller import GarbageCollector
from h9s.controllers.garbage_collector.decide import OwnerKey
from h9s.testing.fake_api import FakeApi
from tests.unit.client.virtual import new_client, virtual


def metadata(name: str, **fields: Any) -> meta_pb2.ObjectMeta:
    return meta_pb2.ObjectMeta(name=name, namespace="default", uid=f"uid-{name}", **fields)


async def decided(api: FakeApi, owner: Any) -> Decision:
    """By a collector whose shared cache is current, and that has seen no Secret yet."""
    async with new_client(api) as client:
        cluster = Cluster(client)
        for obj in (await client.list(config_pb2.ConfigMap)).items:
            cluster.config_maps.apply(("default", obj.metadata.name), obj)
        cluster.cache.revision = api.objects.revision
        key = OwnerKey(kind_of(owner), "default", owner.metadata.name, owner.metadata.uid)
        return await GarbageCollector(cluster).decide(key)


@pytest.mark.parametrize(
    ("finalizer", "has_secret", "is_released"),
    [("orphan", True, False), ("orphan", False, True), ("foregroundDeletion", True, False)],
)
@virtual
async def test_an_owner_waits_for_secrets_that_the_watch_has_not_brought(
    finalizer: str, has_secret: bool, is_released: bool
):
    api = FakeApi()
    owner = config_pb2.ConfigMap(metadata=metadata("owner", finalizers=[finalizer]))
    owner.metadata.deletion_timestamp.seconds = 1
    if has_secret:
        api.objects.put(
            config_pb2.Secret(metadata=metadata("a", owner_references=[new_controller_ref(owner)]))
        )
    api.objects.put(owner)
    decision = await decided(api, owner)
    assert [each.verb for each in decision.operations] == (
        [api_pb2.Operation.UPDATE_OWNERS] if is_released else []
    )
    assert (decision.requeue_after is None) is is_released


@virtual
async def test_a_secret_counts_as_existing_until_secrets_are_known():
    api, owner = FakeApi(), config_pb2.Secret(metadata=metadata("owner"))
    api.objects.put(
        config_pb2.ConfigMap(metadata=metadata("a", owner_references=[new_controller_ref(owner)]))
    )
    decision = await decided(api, owner)
    assert not decision.operations
    assert decision.requeue_after


def test_a_changed_ca_is_published_and_an_unchanged_one_left_alone():
    found = config_pb2.ConfigMap(metadata=metadata("kube-root-ca.crt"), data={"ca.crt": "old"})
    assert not root_ca.decide(found, namespace="default", ca="old").operations
    (operation,) = root_ca.decide(found, namespace="default", ca="new").operations
    assert from_any(operation.object) == config_pb2.ConfigMap(metadata=found.metadata, data={"ca.crt": "new"})
