"""Stores a person's change of a replicated volume's record, and waits for what the nodes make of it."""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING, TypeAlias

import click

from h9s._pb.core_pb2 import Node
from h9s._pb.replication_pb2 import ReplicatedVolume
from h9s._pb.volumes_pb2 import PersistentVolumeClaim
from h9s.api import replication
from h9s.api.replication import is_proven
from h9s.cli.commands.volume.plans import Plan
from h9s.cli.commands.volume.views import bound_volume
from h9s.cli.errors import CommandError
from h9s.cli.printers.tables import printable
from h9s.cli.resources.commits import commit
from h9s.cli.resources.read import watch_object
from h9s.cli.resources.waiting import first, waiting_for
from h9s.cli.session import Session
from h9s.client import operations
from h9s.client.served_objects import get_object, list_if_known
from h9s.client.updates import read_merge_write
from h9s.conventions.last_copies import ready_names

if TYPE_CHECKING:
    from h9s.client.client import Client

#: A record, and the nodes that are ready.
_State: TypeAlias = tuple[ReplicatedVolume, set[str]]


def change(
    session: Session, claim: str, plan: Callable[[ReplicatedVolume, set[str]], Plan], question: str = ""
) -> ReplicatedVolume:
    """Show the plan's consequences, ask the question if there is one, and store and return its record.
    Raises CommandError if the epoch or the consequences have changed meanwhile."""

    async def read(client: Client) -> _State:
        name = bound_volume(await get_object(client, PersistentVolumeClaim, claim, session.namespace))
        for record in await list_if_known(client, ReplicatedVolume):
            if record.metadata.name == name:
                return record, ready_names((await client.list(Node)).items)
        raise CommandError(f"claim {claim} has no replicated volume")

    shown, ready = session.run(read)
    agreed = plan(shown, ready).consequences
    for line in agreed:
        click.echo(printable(line), err=True)
    if question and not click.confirm(question, err=True):
        raise CommandError("nothing was changed")

    async def write(client: Client, state: _State) -> ReplicatedVolume:
        old, (new, consequences) = state[0], plan(*state)
        if _version(old) != _version(shown) or consequences != agreed:
            raise CommandError("the volume has changed meanwhile, so nothing was done: run the command again")
        resize = [operations.update(new)] if new.spec != old.spec else []
        await commit(client, [*resize, operations.update_status(new)])
        return new

    return session.run(
        lambda client: read_merge_write(client, lambda: read(client), lambda state: write(client, state))
    )


def _version(record: ReplicatedVolume) -> object:
    """Unlike the resourceVersion, it stays when a node only reports its progress."""
    return record.metadata.uid, record.status.epoch, record.status.restored, dict(record.status.remembered)


def wait_until_mounted(session: Session, promoted: ReplicatedVolume, timeout: float) -> None:
    """Raises CommandError if the promoted copy is given up again."""
    node = promoted.status.primary

    def is_mounted(record: ReplicatedVolume) -> bool:
        own = replication.copy_on(record, node)
        if own is None or own.state != replication.CURRENT:
            raise CommandError(
                f"the copy on {node} is given up again: {own.failure if own else 'it is retired'}"
            )
        # A former primary's last report says "mounted" too.
        return is_proven(own) and own.report.mounted

    _wait(session, promoted, is_mounted, f"{node} to mount the promoted copy", timeout)


def wait_until_compared(session: Session, asked: ReplicatedVolume, timeout: float) -> ReplicatedVolume:
    """The record with the result. Raises CommandError if the copies lose each other."""

    def is_compared(record: ReplicatedVolume) -> bool:
        status = record.status
        is_done = status.comparison.time.seconds > asked.status.comparison.time.seconds
        if not is_done and status.phase != replication.REPLICATED:
            raise CommandError(f"the comparison is put off until both copies are current: {status.message}")
        return is_done

    return _wait(session, asked, is_compared, "the comparison, which goes on", timeout)


def _wait(
    session: Session,
    last: ReplicatedVolume,
    is_done: Callable[[ReplicatedVolume], bool],
    what: str,
    timeout: float,
) -> ReplicatedVolume:
    def note(record: ReplicatedVolume | None) -> bool:
        nonlocal last
        if record is None:
            raise CommandError("the volume was deleted meanwhile")
        last = record
        return is_done(record)

    async def work(client: Client) -> None:
        async with waiting_for(lambda: ": ".join(filter(None, (what, last.status.message))), timeout):
            await first(watch_object(client, ReplicatedVolume, last.metadata.name, ""), note)

    session.run(work)
    return last
