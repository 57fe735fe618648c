"""Commits the operations of a deploy, so that an interruption leaves the old revision or the new one.

The objects and the history are written in one transaction. If they do not fit, the new Secrets and ConfigMaps
go first, in transactions of their own: nothing uses them until the rest is committed. Only a stack whose
other objects do not fit either is written in parts. Its history comes last, and so shows such a half as a
gap.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING

from h9s._pb import api_pb2
from h9s._pb.config_pb2 import ConfigMap, Secret
from h9s._pb.core_pb2 import Namespace
from h9s.api.kinds import ApiObject
from h9s.api.objects import from_any, from_object
from h9s.client.objects.commits import commit_in_batches, fits_one_transaction
from h9s.client.reporter import Reporter

if TYPE_CHECKING:
    from h9s.client.client import Client


async def commit_operations(
    client: Client, operations: Sequence[api_pb2.Operation], reporter: Reporter, *, dry_run: bool
) -> list[ApiObject]:
    """Commit the operations, and return the objects as the cluster stores them."""
    groups = [operations]
    if not dry_run and not fits_one_transaction(operations):
        early, rest = [], []
        for operation in operations:
            if _has_no_effect_alone(operation):
                early.append(operation)
            else:
                rest.append(operation)
        groups = [early, rest]
    stored = []
    for group in groups:
        async for batch in commit_in_batches(client, group, reporter, dry_run=dry_run):
            stored += [from_object(each) for each in batch.objects if each.HasField("value")]
    return stored


def _has_no_effect_alone(operation: api_pb2.Operation) -> bool:
    if operation.verb != api_pb2.Operation.CREATE:
        return False
    obj = from_any(operation.object)
    # An immutable one has a name of its own for each content, which only new pods use.
    return isinstance(obj, Namespace) or (isinstance(obj, Secret | ConfigMap) and obj.immutable)
