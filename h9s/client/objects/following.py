"""Follows one object until it is in a wanted state."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import aclosing
from typing import TYPE_CHECKING

from h9s.api.kinds import M
from h9s.errors import CommandError, CompactedError, TimeoutExpiredError

if TYPE_CHECKING:
    from h9s.client.client import Client

#: The cluster carries on with what is followed while no apiserver answers, so the caller waits this long.
_OUTAGE_SECONDS = 120.0


async def follow(
    client: Client, obj: M, is_done: Callable[[M], bool], show: Callable[[M], None] = lambda _: None
) -> M:
    """Return the first state of the object that is done. `obj` is as it was last read or written, and `show`
    gets each later state before that. Raises CommandError if the object is deleted, and TimeoutExpiredError
    if no apiserver answers for two minutes."""
    from h9s.client.results import EventType

    cls, name, namespace = type(obj), obj.metadata.name, obj.metadata.namespace
    deleted = CommandError(f"{cls.__name__.lower()} {name!r} was deleted meanwhile")
    after = int(obj.metadata.resource_version)
    failing_since: float | None = None
    while not is_done(obj):
        try:
            async with aclosing(client.watch(cls, namespace, name=name, after_revision=after)) as changes:
                async for batch in changes:
                    after, failing_since = batch.revision, None
                    for event in batch.events:
                        if event.type is EventType.DELETED:
                            raise deleted
                        if is_done(event.object):
                            return event.object
                        show(event.object)
        except CompactedError:
            # The history no longer reaches back to `after`. Read the present state, and watch from there.
            listing = await client.list(cls, namespace, field_selector=f"metadata.name={name}")
            if not listing.items:
                raise deleted from None
            obj, after = listing.items[0], listing.revision
        except TimeoutExpiredError:
            if failing_since is None:
                failing_since = client.clock.monotonic()
            if client.clock.monotonic() - failing_since > _OUTAGE_SECONDS:
                raise
    return obj
