"""Creates a ClaimSnapshot or ClaimRestore, and waits for its end."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import aclosing, suppress
from typing import TYPE_CHECKING

from h9s.api.volumes import snapshots
from h9s.errors import AlreadyExistsError, CommandError, CompactedError, NotFoundError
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
    ended = await _end_of(client, created, show)
    metadata = ended.metadata
    if ended.status.phase != snapshots.READY:
        with suppress(NotFoundError):
            await client.delete(type(ended), metadata.name, metadata.namespace, uid=metadata.uid)
    if ended.status.phase == snapshots.FAILED:
        raise CommandError(printable(ended.status.message))
    return ended


async def _end_of(client: Client, request: snapshots.S, show: Callable[[snapshots.S], None]) -> snapshots.S:
    from h9s.client.results import EventType

    cls, name, namespace = type(request), request.metadata.name, request.metadata.namespace
    after = int(request.metadata.resource_version)
    while not snapshots.is_over(request):
        try:
            async with aclosing(client.watch(cls, namespace, name=name, after_revision=after)) as changes:
                async for batch in changes:
                    for event in batch.events:
                        if event.type is EventType.DELETED:
                            raise CommandError(f"{cls.__name__.lower()} {name!r} was deleted meanwhile")
                        if snapshots.is_over(event.object):
                            return event.object
                        show(event.object)
        except CompactedError:
            # The history no longer reaches back to `after`. Read the present state, and watch from there.
            listing = await client.list(cls, namespace, field_selector=f"metadata.name={name}")
            if not listing.items:
                raise CommandError(f"{cls.__name__.lower()} {name!r} was deleted meanwhile") from None
            request, after = listing.items[0], listing.revision
    return request
