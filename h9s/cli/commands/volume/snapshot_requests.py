"""Creates a ClaimSnapshot or ClaimRestore, and waits for its end."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import AbstractContextManager, suppress
from typing import TYPE_CHECKING

from h9s.api.volumes import snapshots
from h9s.cli.interruptions import if_interrupted
from h9s.client.objects.following import follow
from h9s.errors import AlreadyExistsError, CommandError, NotFoundError
from h9s.syntax.control_characters import printable

if TYPE_CHECKING:
    from h9s.api.kinds import ApiObject
    from h9s.client.client import Client


async def carry_out(client: Client, request: snapshots.S) -> snapshots.S:
    """Create `request`, a ClaimSnapshot or ClaimRestore, and do what `wait_for_end` does. The work goes on
    after Ctrl-C."""
    try:
        created = await client.create(request)
    except AlreadyExistsError as error:
        raise CommandError(f"snapshot {request.metadata.name!r} exists already") from error
    with going_on(created):
        return await wait_for_end(client, created)


def going_on(request: ApiObject) -> AbstractContextManager[None]:
    """Say how to follow and how to cancel the work of a request, if the user presses Ctrl-C in the block."""
    named = f"{type(request).__name__.lower()} {request.metadata.name} -n {request.metadata.namespace}"
    return if_interrupted(
        f"the work goes on in the cluster: follow it with `howbectl get {named} --watch`, or cancel it with "
        f"`howbectl delete {named}`"
    )


async def wait_for_end(
    client: Client, created: snapshots.S, show: Callable[[snapshots.S], None] = lambda _: None
) -> snapshots.S:
    """Wait until the work of a request is over, and return its last state. Raises CommandError if it has
    failed.

    The object is then deleted, unless it is a snapshot that is ready. `show` gets each state before the end.
    """
    show(created)
    ended = await follow(client, created, snapshots.is_over, show)
    metadata = ended.metadata
    if ended.status.phase != snapshots.READY:
        with suppress(NotFoundError):
            await client.delete(type(ended), metadata.name, metadata.namespace, uid=metadata.uid)
    if ended.status.phase == snapshots.FAILED:
        raise CommandError(printable(ended.status.message))
    return ended
