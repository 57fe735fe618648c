"""`howbectl scale`."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

import click

from h9s.api.kinds import ApiObject, Kind
from h9s.cli.options import (
    all_option,
    command,
    object_output_option,
    objects_argument,
    pass_session,
    selector_option,
)
from h9s.cli.printers.objects import print_reports
from h9s.cli.resources.object_arguments import ObjectArgument, parse_named_arguments, parse_object_arguments
from h9s.cli.resources.read import Query, check_query, read_objects
from h9s.cli.resources.write import update_objects
from h9s.cli.session import Session
from h9s.errors import CommandError, UsageError

if TYPE_CHECKING:
    from h9s.client.client import Client


@command("scale")
@objects_argument("KIND NAME | KIND/NAME...", required=True)
@all_option
@selector_option
@click.option(
    "--replicas", type=click.IntRange(0, 2**31 - 1), required=True, help="The desired number of replicas."
)
@click.option(
    "--current-replicas",
    type=int,
    help="Scale only if the desired number of replicas is currently this value.",
)
@object_output_option("yaml", "json", "name")
@pass_session
def scale_command(
    session: Session,
    arguments: tuple[str, ...],
    all_of_kind: bool,
    selector: str,
    replicas: int,
    current_replicas: int | None,
    output: str | None,
) -> None:
    """Set the number of replicas of a Deployment, StatefulSet, ReplicaSet or ReplicationController.

    Custom resources can be scaled if their definition has the `scale` subresource.

    \b
    howbectl scale deploy web --replicas 5
    howbectl scale sts/db --current-replicas=3 --replicas=5
    howbectl scale rs/web-7d4b rs/api-9f2c --replicas=0
    howbectl scale deploy --all --replicas=0
    """
    parse = parse_object_arguments if all_of_kind or selector else parse_named_arguments
    wanted = parse(arguments, session.kinds)
    query = Query(session.namespace, selector)
    check_query(wanted, query)
    for argument in wanted:
        if not _can_scale(argument):
            raise UsageError(f"{argument.kind.plural} have no replicas to scale")

    def change(message: Any) -> None:
        before = _exchange_replicas(message, session.kinds.of(message), replicas)
        if current_replicas not in (None, before):
            found = f"has {before} replicas, not the {current_replicas} expected"
            raise CommandError(f"{message.metadata.name} {found}")

    async def work(client: Client) -> list[tuple[ApiObject, str]]:
        objects = await read_objects(client, wanted, query)
        if not objects:
            raise CommandError("there are no such objects to scale")
        return await update_objects(
            client, objects, change, session=session, done="scaled", subresource="scale"
        )

    print_reports(session.run(work), output=output)


def _exchange_replicas(message: Any, kind: Kind, replicas: int) -> int:
    """Set the desired number of replicas in `message`, and return the number that it had before."""
    # Only a custom kind has a declared version, which says in which field its replicas are.
    version = kind.declared_version
    if version is None:
        before: int = message.spec.replicas
        message.spec.replicas = replicas
        return before
    from h9s.api.custom_resources import scale

    before = scale.scale_of(version, message).replicas
    scale.set_replicas(version, message, replicas)
    return before


def _can_scale(argument: ObjectArgument) -> bool:
    if (version := argument.kind.declared_version) is not None:
        return version.subresources.HasField("scale")
    spec = argument.kind.message.DESCRIPTOR.fields_by_name.get("spec")
    fields = spec.message_type.fields_by_name if spec is not None and spec.message_type else {}
    return "replicas" in fields
