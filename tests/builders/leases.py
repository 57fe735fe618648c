"""Leases, which components hold as locks."""

from __future__ import annotations

from h9s._pb import coordination_pb2
from tests.builders.metadata import meta


def lease(name: str = "lock", ns: str = "default", *, holder: str = "") -> coordination_pb2.Lease:
    """Return a Lease that `holder` holds, or nobody."""
    return coordination_pb2.Lease(
        metadata=meta(name, ns), spec=coordination_pb2.LeaseSpec(holder_identity=holder)
    )
