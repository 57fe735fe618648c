"""The job that makes a plan in a worker process, and the copy of the cluster that it needs. Pure.

The plan's writes pass the same admission as real ones.
"""

from __future__ import annotations

import gc
import random
from collections.abc import Iterable, Iterator, Sequence
from typing import NamedTuple, cast

from google.protobuf.timestamp_pb2 import Timestamp

from h9s._pb import api_pb2, cluster_pb2, config_pb2, log_pb2
from h9s._pb.plans_pb2 import PlanRequest
from h9s.api.kinds import KINDS, kind_of
from h9s.apiserver.admission.pod_ends import PLANNER
from h9s.apiserver.auth.authorizer import Authorizer
from h9s.apiserver.commit.context import Context, Rejection
from h9s.apiserver.commit.transactions import build_transaction
from h9s.errors import TooLargeError
from h9s.store.model import KeyValue
from h9s.store.protocol import View

MAX_OBJECTS = 30_000
MAX_BYTES = 64 << 20
#: The kinds that a plan sees. Those that are left out have many or large objects, and decide nothing about
#: pods.
COPIED_KINDS = tuple(
    kind
    for kind in KINDS
    if kind.kind
    not in ("Event", "Lease", "EndpointSlice", "Endpoints", "CustomResourceDefinition", "JoinToken")
)
_SECRET = kind_of(config_pb2.Secret)


class Snapshot(NamedTuple):
    """A cluster at one revision. `status` is its leader's status, serialized. `now` is in seconds since
    1970."""

    #: Each object has the fields of a `KeyValue`, but is a plain tuple, which is pickled ten times as fast.
    stored: Sequence[tuple[str, bytes, int, int]]
    revision: int
    status: bytes
    now: float
    #: Whether the caller may know what each node has and lacks.
    shows_nodes: bool = True


def copied(view: View) -> Iterator[list[tuple[str, bytes, int, int]]]:
    """Yield the objects for a `Snapshot`, in parts. Secrets have only their names. Raises TooLargeError."""
    count = size = 0
    for kind in COPIED_KINDS:
        after = ""
        while found := view.scan(kind.key_prefix, after=after, limit=2000):
            part = [
                (key, b"" if kind is _SECRET else value, created, modified)
                for key, value, created, modified in found
            ]
            after = found[-1].key
            count += len(part)
            size += sum(len(each[1]) for each in part)
            if count > MAX_OBJECTS or size > MAX_BYTES:
                limits = f"{MAX_OBJECTS:,} objects or {MAX_BYTES >> 20} MiB"
                raise TooLargeError(f"the cluster is too large for a plan: it has more than {limits}")
            yield part


class _Unchecked:
    """Stands in for an `Authorizer`, and allows everything, because the caller's operations were authorized
    before."""

    def authorize_operation(self, *_: object, **__: object) -> None:
        pass

    authorize_change = authorize_operation


def make_plan(snapshot: Snapshot, request: bytes, share: slice) -> bytes:
    """Return the serialized answer to a serialized PlanRequest. `share` selects the nodes whose loss this
    process tries. Raises H9sError."""
    # Free the copy of the cluster that the last plan has left behind.
    gc.collect()
    # These are imported late, because the apiserver's own process has no use for the controllers.
    from h9s.planning.cluster_copy import ClusterCopy
    from h9s.planning.plan import Planner

    status = cluster_pb2.ClusterStatusResponse.FromString(snapshot.status)
    rng = random.Random(0)
    authorizer = cast("Authorizer", _Unchecked())

    def admit(
        operations: Sequence[api_pb2.Operation], view: View, now: Timestamp
    ) -> Iterable[log_pb2.Mutation]:
        context = Context(
            PLANNER, now, rng, rng.randbytes(8), authorizer, cluster_level=lambda: status.feature_level
        )
        prepared = build_transaction(operations, view, context)
        if isinstance(prepared, Rejection):
            raise prepared.error
        return prepared.transaction.mutations

    # The leader, whose status this is, counts as connected to itself.
    for replica in status.replicas:
        replica.connected |= replica.id == status.replica_id
    stored = list(map(KeyValue._make, snapshot.stored))
    cluster_copy = ClusterCopy(stored, revision=snapshot.revision, now=snapshot.now, admit=admit)
    return (
        Planner(cluster_copy, status.replicas, shows_nodes=snapshot.shows_nodes)
        .plan(PlanRequest.FromString(request), share)
        .SerializeToString()
    )
