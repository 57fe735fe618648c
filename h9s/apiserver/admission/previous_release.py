"""Refuses objects that a server of 0.4.0 would misread. Pure."""

from __future__ import annotations

from collections.abc import Callable

from h9s._pb.cluster_pb2 import ClusterStatusResponse
from h9s._pb.maintenance_pb2 import Maintenance
from h9s.api.kinds import ApiObject
from h9s.api.machines.maintenance import UPGRADE, UPGRADE_LEVEL
from h9s.errors import RefusedError


def require_understood(new: ApiObject, status: Callable[[], ClusterStatusResponse]) -> None:
    """Raise RefusedError for the Maintenance of an upgrade while a server may still run 0.4.0, which takes
    any action but a drill for a reboot."""
    if not isinstance(new, Maintenance) or new.spec.action != UPGRADE:
        return
    # This is the level that the log records. Only that one keeps a server from going back to 0.4.0.
    if status().feature_level < UPGRADE_LEVEL:
        raise RefusedError(
            "a Maintenance cannot upgrade machines until every server has been started with this version of "
            "h9s: run `h9s upgrade --all` on a server"
        )
