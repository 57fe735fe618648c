"""What "every kind" means for clients of different versions."""

import pytest

from h9s._pb import api_pb2
from h9s.api.kinds import ALL_KINDS_LEVEL
from h9s.apiserver.reads.selection import ObjectCache, select
from h9s.raft.members.feature_levels import FEATURE_LEVEL
from tests.unit.apiserver.support import ADMIN


@pytest.mark.parametrize(("level", "has_roles"), [(0, False), (ALL_KINDS_LEVEL, True), (FEATURE_LEVEL, True)])
def test_a_client_gets_only_the_kinds_that_it_can_read(level, has_roles):
    key = api_pb2.ObjectKey(feature_level=level)
    selection = select(key, labels="", fields="", caller=ADMIN, objects=ObjectCache())
    assert selection.covers("/core/Pod/default/a")
    assert selection.covers("/rbac.authorization.k8s.io/Role/default/a") is has_roles
