"""A kind that an upgrade brings is stored only once every replica knows it. Roles stand for such a kind."""

from __future__ import annotations

import pytest

from h9s._pb.rbac_pb2 import Role
from h9s.api.kinds import kind_of
from h9s.client.operations import create
from h9s.errors import RefusedError
from tests.builders.metadata import meta
from tests.unit.apiserver.support import Cluster, virtual


@virtual
async def test_a_new_kind_is_stored_once_all_replicas_know_it(monkeypatch):
    cluster = await Cluster.with_default_namespace()
    role = Role(metadata=meta("view", "default"))

    monkeypatch.setattr(cluster.store, "cluster_level", lambda: kind_of(Role).feature_level - 1)
    with pytest.raises(RefusedError, match="until every replica has been started with this version"):
        await cluster.commit(create(role))

    monkeypatch.setattr(cluster.store, "cluster_level", lambda: kind_of(Role).feature_level)
    await cluster.commit(create(role))
    assert cluster.get(role) is not None
