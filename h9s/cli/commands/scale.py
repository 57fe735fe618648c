"""`howbectl scale`."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

import click

from h9s.api.kinds import ApiObject
from h9s.cli.completion import complete_targets
from h9s.cli.errors import CommandError
from h9s.cli.options import command, object_output_option, pass_session, selector_option
from h9s.cli.printers.objects import print_reports
from h9s.cli.resources.read import Query, check_query, read_targets
from h9s.cli.resources.targets import Target, parse_named_targets, parse_targets
from h9s.cli.resources.write import update_with_retry
from h9s.cli.session import Session
from h9s.errors import UsageError

if TYPE_CHECKING:
    from h9s.client.client import Client


@command("scale")
@click.argument(
    "targets", nargs=-1, required=True, metavar="KIND NAME | KIND/NAME...", shell_complete=complete_targets
)
@click.option("--all", "all_of_kind", is_flag=True, help="All objects of the kind in the namespace.")
@selector_option
@click.option(
    "--replicas", type=click.IntRange(0, 2**31 - 1), required=True, help="The wanted number of replicas."
)
@click.option("--current-replicas", type=int, help="Scale only if this is the wanted number now.")
@object_output_option("yaml", "json", "name")
@pass_session
def COMMAND(
    session: Session,
    targets: tuple[str, ...],
    all_of_kind: bool,
    selector: str,
    replicas: int,
    current_replicas: int | None,
    output: str | None,
) -> None:
    """Set the number of replicas of a Deployment, StatefulSet, ReplicaSet or ReplicationController.

    \b
    howbectl scale deploy web --replicas 5
    howbectl scale sts/db --current-replicas=3 --replicas=5
    howbectl scale rs/web-7d4b rs/api-9f2c --replicas=0
    howbectl scale deploy --all --replicas=0
    """
    wanted = parse_targets(targets) if all_of_kind or selector else parse_named_targets(targets)
    query = Query(session.namespace, selector)
    check_query(wanted, query)
    for target in wanted:
        if not _can_scale(target):
            raise UsageError(f"a {target.kind.singular} has no replicas to scale")

    def change(message: Any) -> None:
        if current_replicas is not None and message.spec.replicas != current_replicas:
            found = f"has {message.spec.replicas} replicas, not the {current_replicas} expected"
            raise CommandError(f"{message.metadata.name} {found}")
        message.spec.replicas = replicas

    async def work(client: Client) -> list[ApiObject]:
        async def scale(message: ApiObject) -> ApiObject:
            cls, name = type(message), message.metadata.name
            updated, _ = await update_with_retry(
                client, cls, name, session.namespace, change, session=session
            )
            return updated

        found = await read_targets(client, wanted, query)
        objects = [message for each in found for message in each.objects]
        if not objects:
            raise CommandError("there are no such objects to scale")
        return [await scale(message) for message in objects]

    print_reports([(message, "scaled") for message in session.run(work)], output=output)


def _can_scale(target: Target) -> bool:
    spec = target.kind.message.DESCRIPTOR.fields_by_name.get("spec")
    fields = spec.message_type.fields_by_name if spec is not None and spec.message_type else {}
    return "replicas" in fields
