"""The SnapshotGroup or GroupRestore of an update, which is paused until the update is committed."""

from __future__ import annotations

import logging
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from typing import TYPE_CHECKING, TypeVar

from h9s._pb import api_pb2
from h9s._pb.snapshot_groups_pb2 import GroupRestore, SnapshotGroup
from h9s.api.volumes import snapshots
from h9s.client import operations
from h9s.client.objects.served_objects import list_if_visible
from h9s.concurrency.time_limit import time_limit
from h9s.errors import ConflictError, H9sError, RefusedError
from h9s.stacks.members import Stack

if TYPE_CHECKING:
    from h9s.client.client import Client

logger = logging.getLogger(__name__)

P = TypeVar("P", SnapshotGroup, GroupRestore)

_CLEAN_UP_SECONDS = 5.0


async def list_of_stack(client: Client, cls: type[P], stack: Stack) -> list[P]:
    """Return the stack's groups or restores that the user can see, the oldest first."""
    found = await list_if_visible(client, cls, stack.namespace, stack.selector)
    present = [each for each in found if not each.metadata.HasField("deletion_timestamp")]
    return sorted(present, key=lambda each: each.metadata.creation_timestamp.seconds)


@asynccontextmanager
async def deleted_unless_resumed(client: Client, created: P) -> AsyncIterator[None]:
    """Delete the object after the block if it is still paused. If that fails, or if this program is killed,
    the controller deletes it a little later."""
    try:
        yield
    finally:
        try:
            async with time_limit(_CLEAN_UP_SECONDS):
                await _delete_if_paused(client, created)
        except (H9sError, TimeoutError) as error:
            logger.info("%s is left to the controller: %r", created.metadata.name, error)


async def _delete_if_paused(client: Client, created: P) -> None:
    metadata = created.metadata
    while True:
        current, _ = await client.look_up(type(created), metadata.name, metadata.namespace)
        if current is None or current.metadata.uid != metadata.uid or not current.spec.paused:
            return
        # The deletion fails if the status has moved on, or if a commit that had timed out has resumed it.
        with suppress(ConflictError):
            await client.commit([operations.delete_unchanged(current)])
            return


async def resume_operation(client: Client, paused: P) -> api_pb2.Operation:
    """Return the operation that ends the pause. Raises RefusedError if the object is gone, or has failed."""
    metadata = paused.metadata
    current, _ = await client.look_up(type(paused), metadata.name, metadata.namespace)
    if current is None or current.metadata.uid != metadata.uid:
        raise RefusedError(f"nothing was changed, because {metadata.name} was deleted meanwhile: try again")
    if current.status.phase == snapshots.FAILED:
        raise RefusedError(
            f"nothing was changed, because {metadata.name} has failed: {current.status.message}"
        )
    current.spec.paused = False
    # Its status may change at any time, and does not matter here.
    current.metadata.resource_version = ""
    return operations.update(current, uid=metadata.uid)
