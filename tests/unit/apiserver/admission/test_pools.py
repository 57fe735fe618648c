"""What the apiserver says to somebody who chooses a pool."""

from __future__ import annotations

import pytest

from h9s._pb.volumes_pb2 import StorageClass
from h9s.api.volumes import pools, replication, storage
from h9s.client.operations import create
from h9s.errors import InvalidError, RefusedError
from tests.builders.metadata import meta
from tests.builders.nodes import node, with_pool
from tests.builders.replicated_volumes import database_claim
from tests.unit.apiserver.support import Cluster, virtual


def pool_class(provisioner: str = storage.LOCAL_PATH, **parameters: str) -> StorageClass:
    return StorageClass(metadata=meta("big"), provisioner=provisioner, parameters=parameters)


def pool_claim(pool: str, **spec):
    claim = database_claim(**spec)
    claim.metadata.annotations[pools.POOL] = pool
    return claim


async def warnings(obj) -> list[str]:
    cluster = await Cluster.with_default_namespace()
    await cluster.commit(create(with_pool(node("n1"), "data")))
    return [each.message for each in (await cluster.send(cluster.request(create(obj)))).warnings]


@virtual
async def test_a_mistyped_name_gets_a_warning():
    for right in (
        pool_class(pool="data"),
        pool_class(replication.PROVISIONER, pool="data"),
        pool_claim("data"),
    ):
        assert await warnings(right) == []
    for wrong in (pool_class(pool="dta"), pool_claim("dta")):
        assert await warnings(wrong) == ["no node has a pool named dta: the pools are data, default"]
    assert "has no effect" in (await warnings(pool_claim("data", storage_class_name="")))[0]


@virtual
async def test_a_folder_is_no_name():
    for wrong in (pool_class(pool="/mnt/data"), pool_class(pol="data"), pool_claim("/mnt/data")):
        with pytest.raises(InvalidError):
            await warnings(wrong)


@virtual
async def test_no_pool_is_chosen_while_a_server_would_ignore_it(monkeypatch):
    cluster = await Cluster.with_default_namespace()
    monkeypatch.setattr(cluster.store, "cluster_level", lambda: pools.LEVEL - 1)
    for each in (pool_class(pool="data"), pool_claim("data")):
        with pytest.raises(RefusedError, match="until every server has been started with this version"):
            await cluster.commit(create(each))
