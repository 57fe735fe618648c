"""`howbectl undo`."""

from __future__ import annotations

import copy
from collections.abc import Callable, Collection
from typing import TYPE_CHECKING, Any

import click

from h9s._pb import core_pb2
from h9s._pb.extensions_pb2 import CustomObject
from h9s.api.custom_kinds import CustomKinds
from h9s.api.kinds import ApiObject, Kind, M, is_custom_group, kind_by
from h9s.cli.completion import complete_targets
from h9s.cli.errors import CommandError
from h9s.cli.history.changes import FieldChange, field_changes
from h9s.cli.history.revisions import parse_past_options, revision_at
from h9s.cli.options import command, pass_session
from h9s.cli.printers.objects import object_name
from h9s.cli.resources.commits import commit
from h9s.cli.resources.discovery import custom_version, discover
from h9s.cli.resources.ownership import restore_managers
from h9s.cli.resources.read import get_object
from h9s.cli.resources.targets import Target, parse_target
from h9s.cli.resources.write import create_objects, update_with_retry
from h9s.cli.session import Session
from h9s.errors import AlreadyExistsError, InvalidError, NotFoundError, UsageError

if TYPE_CHECKING:
    from h9s.client.client import Client

#: How often to try if the object is created or deleted at the same time.
_ATTEMPTS = 5
#: Metadata that the server sets, or that belongs to one existence of the object.
_SERVER_FIELDS = (
    "uid",
    "creation_timestamp",
    "deletion_timestamp",
    "deletion_grace_period_seconds",
    "generation",
    "resource_version",
    "finalizers",
    "owner_references",
)


@command("undo")
@click.argument("target", nargs=-1, required=True, metavar="KIND NAME", shell_complete=complete_targets)
@click.option(
    "--to-revision",
    type=click.IntRange(min=1),
    metavar="REVISION",
    help="Restore the state at this revision.",
)
@click.option(
    "--to",
    "to_time",
    metavar="TIME",
    help="Restore the state at this time: 10m (ago) or 2026-11-20T10:00:00Z.",
)
@click.option("--dry-run", is_flag=True, help="Only say what would change; the cluster checks it.")
@pass_session
def COMMAND(
    session: Session, target: tuple[str, ...], to_revision: int | None, to_time: str | None, dry_run: bool
) -> None:
    """Restore a past state of an object, as a new change.

    Restores labels, annotations and spec. A deleted object is created again. On a conflict with another
    change, everything is read again, so no change is lost.

    \b
    howbectl history deploy web                 what there is to go back to
    howbectl undo deploy web --to-revision 812
    howbectl undo deploy web --to 10m --dry-run
    """
    wanted = parse_target(target, session.kinds)
    if to_revision is None and to_time is None:
        raise UsageError("give --to-revision REVISION or --to TIME; `howbectl history` lists the revisions")
    if to_revision is not None and to_time is not None:
        raise UsageError("give --to-revision or --to, not both")
    point = parse_past_options(to_revision, to_time, now=session.now)
    undo = _Undo(session, wanted, dry_run=dry_run)

    async def work(client: Client) -> tuple[ApiObject, str]:
        return await undo.run(client, await revision_at(client, point))

    message, done = session.run(work)
    for change in undo.changes:
        click.echo(f"  {change}")
    for remark in undo.remarks:
        click.echo(remark, err=True)
    click.echo(f"{object_name(message)} {done}{' (dry run)' if dry_run else ''}")


class _Undo:
    """Restores one object."""

    def __init__(self, session: Session, target: Target, *, dry_run: bool) -> None:
        self._session = session
        self._target = target
        self._namespace = session.namespace if target.kind.namespaced else ""
        self._dry_run = dry_run
        #: The fields that were changed, or would be.
        self.changes: list[FieldChange] = []
        self.remarks: list[str] = []

    async def run(self, client: Client, revision: int) -> tuple[ApiObject, str]:
        """Restore the object; return it as stored, and what was done."""
        old = await self._read_old(client, revision)
        for _ in range(_ATTEMPTS):
            try:
                return await self._change(client, old, revision)
            except NotFoundError:
                pass
            try:
                return await self._create(client, old, revision)
            except AlreadyExistsError:
                continue
        raise CommandError(f"{self._target} was created and deleted repeatedly; nothing was changed")

    async def _read_old(self, client: Client, revision: int) -> ApiObject:
        kind, name = self._target.kind, self._target.name
        try:
            return await get_object(client, kind, name, self._namespace, revision=revision)
        except NotFoundError as error:
            raise NotFoundError(
                f"{error.message}: there is no state to go back to. `howbectl history {kind.singular} {name}`"
                " lists what there is"
            ) from error

    async def _change(self, client: Client, old: ApiObject, revision: int) -> tuple[ApiObject, str]:
        def change(current: ApiObject) -> None:
            self._require_alive(current)
            before = copy.deepcopy(current)
            restore_fields(current, old)
            _copy_custom_status(current, before, self._target.kind)
            if current != before:
                restore_managers(current, old, before, self._target.kind)
            self.changes = field_changes(before, current)

        cls, name = self._target.kind, self._target.name
        try:
            if self._dry_run:
                return await self._dry_run_change(client, change, revision)
            updated, changed = await update_with_retry(
                client, cls, name, self._namespace, change, session=self._session, record=False, patch=False
            )
        except InvalidError as error:
            raise InvalidError(
                f"the state at revision {revision} cannot replace the present one: {error.message}",
                faults=error.faults,
            ) from error
        return updated, _done(revision) if changed else f"unchanged (it is as at revision {revision})"

    async def _dry_run_change(
        self, client: Client, change: Callable[[ApiObject], None], revision: int
    ) -> tuple[ApiObject, str]:
        """Let the cluster check the change, without storing it."""
        from h9s.client import operations

        current = await get_object(client, self._target.kind, self._target.name, self._namespace)
        wanted = copy.deepcopy(current)
        change(wanted)
        if wanted == current:
            return current, f"unchanged (it is as at revision {revision})"
        await commit(client, [operations.update(wanted)], dry_run=True)
        return wanted, _done(revision)

    async def _create(self, client: Client, old: ApiObject, revision: int) -> tuple[ApiObject, str]:
        existing = await _find_existing_owners(client, old, self._namespace)
        new = new_from_old(old, existing_owners=existing)
        lost = [owner for owner in old.metadata.owner_references if owner.uid not in existing]
        self.changes = []
        self.remarks = [
            f"its owner {owner.kind} {owner.name!r} no longer exists; it now has no owner" for owner in lost
        ]
        (created,) = await create_objects(
            client, [new], session=self._session, record=False, dry_run=self._dry_run
        )
        return created, f"created again as it was at revision {revision}"

    def _require_alive(self, current: ApiObject) -> None:
        if current.metadata.HasField("deletion_timestamp"):
            raise CommandError(f"{object_name(current)} is being deleted: wait until it is gone, then undo")


async def _find_existing_owners(client: Client, old: ApiObject, namespace: str) -> set[str]:
    """Return the uids of the owners that still exist."""
    existing = set()
    for owner in old.metadata.owner_references:
        group = owner.api_version.rpartition("/")[0]
        if is_custom_group(group):
            kind: Kind | None = CustomKinds(await discover(client)).by_name(group, owner.kind)
        else:
            kind = kind_by(group, owner.kind)
        if kind is None:
            continue
        try:
            found = await client.get(kind, owner.name, namespace, metadata_only=True)
        except NotFoundError:
            continue
        if found.metadata.uid == owner.uid:
            existing.add(owner.uid)
    return existing


def _copy_custom_status(restored: ApiObject, current: ApiObject, kind: Kind) -> None:
    """Give a custom object its present status, if that is written apart from the rest."""
    version = custom_version(kind)
    if version is not None and version.subresources.HasField("status"):
        from h9s.api.custom_resources.objects import copy_status

        assert isinstance(restored, CustomObject)
        assert isinstance(current, CustomObject)
        copy_status(restored, current)


def _done(revision: int) -> str:
    return f"is again as it was at revision {revision}"


def restore_fields(current: M, old: M) -> None:
    """Restore labels, annotations and spec of `old` in `current`, in place.

    Identity, finalizers, owners, ephemeral containers and status stay those of `current`.
    """
    now: Any = copy.deepcopy(current)
    then: Any = current
    then.CopyFrom(old)
    then.metadata.CopyFrom(now.metadata)
    for field in ("labels", "annotations"):
        values = getattr(then.metadata, field)
        values.clear()
        values.update(getattr(old.metadata, field))
    if "status" in then.DESCRIPTOR.fields_by_name:
        then.ClearField("status")
        if now.HasField("status"):
            then.status.CopyFrom(now.status)
    if isinstance(current, core_pb2.Pod):
        current.spec.ClearField("ephemeral_containers")
        current.spec.ephemeral_containers.extend(now.spec.ephemeral_containers)


def new_from_old(old: M, *, existing_owners: Collection[str]) -> M:
    """Return the object to create so that `old` exists again.

    Owners that are not in `existing_owners` (uids) are left out: the garbage collector would delete the
    object at once.
    """
    new = copy.deepcopy(old)
    message: Any = new
    for field in _SERVER_FIELDS:
        message.metadata.ClearField(field)
    owners = [owner for owner in old.metadata.owner_references if owner.uid in existing_owners]
    message.metadata.owner_references.extend(owners)
    if "status" in message.DESCRIPTOR.fields_by_name:
        message.ClearField("status")
    if isinstance(new, core_pb2.Pod):
        # The scheduler chooses a node again: the old one may be gone or full.
        new.spec.ClearField("node_name")
        # Only a pod that exists can get them.
        new.spec.ClearField("ephemeral_containers")
    return new
