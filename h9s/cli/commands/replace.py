"""`howbectl replace`."""

from __future__ import annotations

import copy
from typing import TYPE_CHECKING, Any

import click

from h9s._pb.extensions_pb2 import CustomObject
from h9s.api import defaults, validation
from h9s.api.kinds import ApiObject, Kind, kind_of
from h9s.applying.manifests import kind_and_name
from h9s.cli.options import command, creation_options, filename_option, pass_session, timeout_option
from h9s.cli.printers.objects import print_reports
from h9s.cli.resources.delete import DeleteOptions, delete_objects, wait_until_deleted
from h9s.cli.resources.manifests import read_manifests
from h9s.cli.resources.object_arguments import ObjectArgument
from h9s.cli.resources.read import Query
from h9s.cli.resources.write import create_objects, replace_objects
from h9s.cli.session import Session
from h9s.errors import CommandError, FieldError, InvalidError

if TYPE_CHECKING:
    from h9s.client.client import Client

#: Metadata that the server sets when it creates an object.
_SERVER_FIELDS = ("uid", "creation_timestamp", "deletion_timestamp", "generation", "resource_version")


@command("replace")
@filename_option(required=True)
@click.option(
    "--force", is_flag=True, help="Delete the objects, wait until they are gone, and create them again."
)
@click.option(
    "--grace-period",
    type=click.IntRange(min=0),
    metavar="SECONDS",
    help="With --force, the time that pods get to stop.",
)
@timeout_option(0.0, "With --force: how long to wait; 0 means no limit.")
@creation_options
@pass_session
def replace_command(
    session: Session,
    filenames: tuple[str, ...],
    force: bool,
    grace_period: int | None,
    timeout: float,
    dry_run: str,
    strict: bool,
    output: str | None,
) -> None:
    """Replace existing objects with their manifests. Either all of them are replaced, or none.

    Fields that a manifest does not mention are removed or reset to their defaults, unlike with `apply`. If a
    manifest has a resourceVersion, the object must still be at that version. Changing an immutable field,
    such as a Deployment's selector, requires --force.

    \b
    howbectl get deploy web -o yaml | sed s/nginx:1/nginx:2/ | howbectl replace -f -
    """
    messages: list[ApiObject] = []
    for manifest in read_manifests(filenames, session, strict=strict, offline=dry_run == "client"):
        if not manifest.message.metadata.name:
            raise CommandError(
                f"{manifest.source}: {kind_and_name(manifest.message)}: replace needs metadata.name"
            )
        messages.append(manifest.message)

    async def work(client: Client) -> list[ApiObject]:
        if force and dry_run == "none":
            deletion = DeleteOptions(grace_period=grace_period)
            return await _recreate(client, session, messages, deletion, timeout=timeout, strict=strict)
        return await replace_objects(
            client, messages, session=session, dry_run=dry_run == "server", strict=strict
        )

    replaced = messages if dry_run == "client" else session.run(work)
    print_reports([(message, "replaced") for message in replaced], output=output, dry_run=dry_run)


async def _recreate(
    client: Client,
    session: Session,
    messages: list[ApiObject],
    deletion: DeleteOptions,
    *,
    timeout: float,
    strict: bool,
) -> list[ApiObject]:
    """Delete the objects and create them again. Deletes nothing if a manifest is invalid."""
    new_objects = [_without_server_fields(message) for message in messages]
    for message in new_objects:
        _require_valid(message, session.kinds.of(message))
    places = [
        (ObjectArgument(kind_of(message), message.metadata.name), Query(message.metadata.namespace))
        for message in new_objects
    ]
    gone = await delete_objects(client, places, deletion)
    await wait_until_deleted(client, gone.objects, timeout=timeout)
    return await create_objects(client, new_objects, session=session, strict=strict)


def _without_server_fields(message: ApiObject) -> ApiObject:
    stripped: Any = copy.deepcopy(message)
    for field in _SERVER_FIELDS:
        stripped.metadata.ClearField(field)
    if kind_of(message).has_status:
        stripped.ClearField("status")
    return stripped  # type: ignore[no-any-return]


def _require_valid(message: ApiObject, kind: Kind) -> None:
    """Raise InvalidError if the object fails the validation for a new object. This does not ask the
    cluster."""
    complete = copy.deepcopy(message)
    defaults.set_defaults(complete)
    if field_errors := validation.validate_create(complete) or _schema_errors(complete, kind):
        raise InvalidError(
            f"{kind_and_name(message)} is invalid: {'; '.join(map(str, field_errors))}",
            field_errors=field_errors,
        )


def _schema_errors(message: ApiObject, kind: Kind) -> list[FieldError]:
    """Return where a custom object violates its schema; nothing for a built-in one. This normalizes `message`
    in place first."""
    version = kind.declared_version
    if version is None or not isinstance(message, CustomObject):
        return []
    from h9s.api.custom_resources import objects, versions

    if versions.has_status(version):
        # Copying from None removes the status.
        objects.copy_status(message, None)
    message.content = objects.normalize(version.SerializeToString(), message.content).content
    return objects.object_errors(version.SerializeToString(), message.SerializeToString(), None)
