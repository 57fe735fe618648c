"""Completes the objects in backups that released versions have made. Pure."""

from __future__ import annotations

import copy
from collections.abc import Sequence

from h9s._pb import core_pb2
from h9s.api.kinds import ApiObject
from h9s.api.stacks import shared_networks


def with_network_list(obj: ApiObject, saved: Sequence[ApiObject]) -> ApiObject:
    """Give a namespace that 0.4.0 or earlier has confined the list that an upgrade would have given it."""
    if not isinstance(obj, core_pb2.Namespace) or not shared_networks.lacks_list(obj.metadata):
        return obj
    used = shared_networks.networks_in_use(it for it in saved if it.metadata.namespace == obj.metadata.name)
    listed = copy.deepcopy(obj)
    listed.metadata.annotations[shared_networks.SHARED_NETWORKS] = ",".join(used)
    return listed
