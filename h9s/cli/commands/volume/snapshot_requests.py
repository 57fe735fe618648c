"""Creates a ClaimSnapshot or ClaimRestore, and waits for its end."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from typing import TYPE_CHECKING

from h9s.api.volumes import snapshots
from h9s.client.objects.following import follow
from h9s.errors import AlreadyExistsError, CommandError, NotFoundError
from h9s.syntax.control_characters import printable

if TYPE_CHECKING:
    from h9s.client.client import Client


async def carry_out(
    client: Client, request: snapshots.S, show: Callable[[snapshots.S], None] = lambda _: None
) -> snapshots.S:
    """Create `request`, a ClaimSnapshot or ClaimRestore, wait until its work is over, and return its last
    state. Raises CommandError if it has failed.

    The object is then deleted, unless it is a snapshot that is ready. `show` gets each state before the end.
    """
    try:
        created = await client.create(request)
    except AlreadyExistsError as error:
        raise CommandError(f"snapshot {request.metadata.name!r} exists already") from error
    show(created)
    ended = await follow(client, created, snapshots.is_over, show)
    metadata = ended.metadata
    if ended.status.phase != snapshots.READY:
        with suppress(NotFoundError):
            await client.delete(type(ended), metadata.name, metadata.namespace, uid=metadata.uid)
    if ended.status.phase == snapshots.FAILED:
        raise CommandError(printable(ended.status.message))
    return ended
