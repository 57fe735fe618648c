"""Stores a person's change to the record of a replicated volume, and waits until the nodes have carried it
out."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from contextlib import AbstractContextManager
from functools import partial
from typing import TYPE_CHECKING, TypeAlias

import click

from h9s._pb.core_pb2 import Node
from h9s._pb.replication_pb2 import ReplicatedVolume
from h9s._pb.volumes_pb2 import PersistentVolumeClaim
from h9s.api.volumes import replication
from h9s.api.volumes.last_copies import ready_names
from h9s.api.volumes.replication import is_proven
from h9s.cli.commands.volume.replication_changes import RecordChange, RecordChanges, promotions
from h9s.cli.commands.volume.views import bound_volume
from h9s.cli.interruptions import if_interrupted
from h9s.cli.reporter import TerminalReporter
from h9s.cli.resources.read import watch_object
from h9s.cli.resources.waiting import first, waiting_for
from h9s.cli.session import Session
from h9s.client import operations
from h9s.client.objects.commits import commit
from h9s.client.objects.served_objects import get_object
from h9s.client.objects.updates import read_merge_write
from h9s.clock import now_timestamp
from h9s.errors import CommandError
from h9s.presentation.volume_copies import claim_of
from h9s.syntax.control_characters import printable

if TYPE_CHECKING:
    from h9s.client.client import Client

#: Records by name, and the nodes that are ready.
_State: TypeAlias = tuple[dict[str, ReplicatedVolume], set[str]]


def change(
    session: Session,
    claim: str,
    make_change: Callable[[ReplicatedVolume, set[str]], RecordChange],
    question: str = "",
) -> ReplicatedVolume:
    """Do what `change_all` does for the volume of one claim, and return its record."""
    name = bound_volume(
        session.run(lambda client: get_object(client, PersistentVolumeClaim, claim, session.namespace))
    )

    def change_one(stored: Iterable[ReplicatedVolume], ready: set[str]) -> RecordChanges:
        for record in stored:
            if record.metadata.name == name:
                new, consequences = make_change(record, ready)
                return RecordChanges([new], consequences)
        raise CommandError(f"claim {claim} has no replicated volume")

    return change_all(session, change_one, question).records[0]


def change_all(
    session: Session,
    make_changes: Callable[[Iterable[ReplicatedVolume], set[str]], RecordChanges],
    question: str = "",
) -> RecordChanges:
    """Show the consequences of the changes, ask the question if there is one, and store all records or none.
    Raises CommandError if the answer is no, or if the consequences or the `_version` of a record have changed
    meanwhile.

    `make_changes` gets all stored records and the names of the ready nodes. It is called for the question,
    and again with fresh records for each attempt to write.
    """

    async def read(client: Client) -> _State:
        stored = {each.metadata.name: each for each in (await client.list(ReplicatedVolume)).items}
        return stored, ready_names((await client.list(Node)).items)

    def decide(state: _State) -> tuple[RecordChanges, object]:
        changes = make_changes(state[0].values(), state[1])
        # The second value is what the person agrees to. It must still be the same at the time of the write.
        return changes, (
            changes.consequences,
            [_version(state[0][each.metadata.name]) for each in changes.records],
        )

    shown, agreed = decide(session.run(read))
    for line in shown.consequences:
        click.echo(printable(line), err=True)
    if question and not click.confirm(question, err=True):
        raise CommandError("nothing was changed")

    async def write(client: Client, state: _State) -> RecordChanges:
        changes, basis = decide(state)
        if basis != agreed:
            raise CommandError("the volume has changed meanwhile, so nothing was done: run the command again")
        resized = (each for each in changes.records if each.spec != state[0][each.metadata.name].spec)
        await commit(
            client,
            [*map(operations.update, resized), *map(operations.update_status, changes.records)],
            TerminalReporter(),
        )
        return changes

    return session.run(
        lambda client: read_merge_write(client, lambda: read(client), lambda state: write(client, state))
    )


def _version(record: ReplicatedVolume) -> object:
    """Return a version of the record that, unlike its resourceVersion, stays the same when a node only
    reports its progress."""
    return record.metadata.uid, record.status.epoch, record.status.restored, dict(record.status.remembered)


def promote_all(session: Session, lost: str, *, yes: bool, timeout: float) -> None:
    """Promote the volumes that wait for a lost node. Raises CommandError unless all get mounted."""
    make_changes = partial(promotions, lost=lost, now=now_timestamp(session.clock))
    done = change_all(session, make_changes, "" if yes else "Promote them?")
    failures = [f"{claim} was left out: see `howbectl volume promote` for it" for claim in done.left_out]
    began = session.now
    for record in done.records:
        # All volumes start at once, so they share one timeout. Each gets up to a second even if that is used
        # up. 0 stays 0, which means no limit.
        seconds_left = timeout and max(timeout - (session.now - began), min(timeout, 1.0))
        try:
            wait_until_mounted(session, record, seconds_left)
        except CommandError as error:
            failures.append(f"{claim_of(record)}: {error.message}")
        else:
            click.echo(f"persistentvolumeclaim {claim_of(record)} promoted on {record.status.primary}")
    if failures:
        raise CommandError("; ".join(failures))


def wait_until_mounted(session: Session, promoted: ReplicatedVolume, timeout: float) -> None:
    """Wait until the new primary has mounted the promoted copy. Raises CommandError if the copy is given up
    again."""
    node = promoted.status.primary

    def is_mounted(record: ReplicatedVolume) -> bool:
        own = replication.copy_on(record, node)
        if own is None or own.state != replication.CURRENT:
            raise CommandError(
                f"the copy on {node} is given up again: {own.failure if own else 'it is retired'}"
            )
        # "mounted" alone is not enough, because an old report from the node's earlier time as primary says
        # that too.
        return is_proven(own) and own.report.mounted

    with _going_on("the promotion", promoted):
        _wait(session, promoted, is_mounted, f"{node} to mount the promoted copy", timeout)


def wait_until_compared(session: Session, asked: ReplicatedVolume, timeout: float) -> ReplicatedVolume:
    """Wait until the copies are compared, and return the record with the result. Raises CommandError if the
    copies lose each other."""

    def is_compared(record: ReplicatedVolume) -> bool:
        status = record.status
        is_done = status.comparison.time.seconds > asked.status.comparison.time.seconds
        if not is_done and status.phase != replication.REPLICATED:
            raise CommandError(f"the comparison is put off until both copies are current: {status.message}")
        return is_done

    with _going_on("the comparison", asked):
        # The text is for the error after a timeout, which ends the waiting but not the comparison.
        return _wait(session, asked, is_compared, "the comparison, which goes on", timeout)


def _going_on(work: str, record: ReplicatedVolume) -> AbstractContextManager[None]:
    command = f"howbectl volume describe {record.spec.claim_name} -n {record.spec.claim_namespace}"
    return if_interrupted(f"{work} goes on, and cannot be cancelled: see `{command}`")


def _wait(
    session: Session,
    last: ReplicatedVolume,
    is_done: Callable[[ReplicatedVolume], bool],
    what: str,
    timeout: float,
) -> ReplicatedVolume:
    """Watch the record `last` until `is_done`, and return its last state. `what` names the awaited event in
    the error after a timeout."""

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
