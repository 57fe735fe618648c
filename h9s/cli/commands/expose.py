"""`howbectl expose`."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

import click

from h9s.api.kinds import ApiObject, kind_of
from h9s.cli.options import command, creation_options, filename_option, objects_argument, pass_session
from h9s.cli.printers.objects import print_reports
from h9s.cli.resources.labels import parse_labels
from h9s.cli.resources.manifests import read_manifests
from h9s.cli.resources.object_arguments import ObjectArgument, parse_named_arguments
from h9s.cli.resources.read import Query, read_objects
from h9s.cli.resources.services import ServiceOptions, new_service
from h9s.cli.resources.write import create_objects
from h9s.cli.session import Session
from h9s.errors import UsageError

if TYPE_CHECKING:
    from h9s.client.client import Client

SERVICE_TYPES = ("ClusterIP", "NodePort", "LoadBalancer")


@command("expose")
@objects_argument("KIND NAME | KIND/NAME")
@filename_option(required=False)
@click.option(
    "--port",
    default="",
    metavar="PORT,...",
    help="The port of the Service; default: the ports that the pods declare.",
)
@click.option(
    "--target-port", default="", help="The port of the pods, a number or a name; default: the same port."
)
@click.option("--name", default="", help="The name of the Service; default: the name of the object.")
@click.option(
    "--type", "kind", type=click.Choice(SERVICE_TYPES), default="ClusterIP", help="The type of the Service."
)
@click.option(
    "--protocol",
    type=click.Choice(["TCP", "UDP", "SCTP"]),
    help="The protocol; default: the one that the pods declare, or TCP.",
)
@click.option(
    "--selector",
    default="",
    metavar="KEY=VALUE,...",
    help="A label selector for the pods; default: the selector or the labels of the object.",
)
@click.option(
    "-l",
    "--labels",
    default="",
    metavar="KEY=VALUE,...",
    help="The labels of the Service; default: the labels of the object.",
)
@click.option("--cluster-ip", default="", help="The cluster IP address, or None for a headless Service.")
@click.option(
    "--external-ip",
    "external_ips",
    multiple=True,
    help="An additional address of the Service; may be repeated.",
)
@click.option("--load-balancer-ip", default="", help="The address of the load balancer.")
@click.option(
    "--session-affinity",
    type=click.Choice(["None", "ClientIP"]),
    help="ClientIP sends all connections of a client to the same pod.",
)
@creation_options
@pass_session
def expose_command(
    session: Session,
    /,
    arguments: tuple[str, ...],
    filenames: tuple[str, ...],
    labels: str,
    dry_run: str,
    strict: bool,
    output: str | None,
    **options: Any,
) -> None:
    """Create a Service for the pods of an object.

    The object is a pod, deployment, replicaset, replicationcontroller or another service.

    \b
    howbectl expose deployment web --port=80 --target-port=8080
    howbectl expose pod db --name=database --type=NodePort
    """
    if bool(arguments) == bool(filenames):
        raise UsageError("specify what to expose, as in deployment/web, or its manifest with -f")
    named = _of_manifests(session, filenames) if filenames else parse_named_arguments(arguments)
    if options["name"] and len(named) > 1:
        raise UsageError("--name can be used with only one object")
    wanted = ServiceOptions(labels=parse_labels(labels.split(",")) if labels else None, **options)

    async def work(client: Client) -> list[ApiObject]:
        found = await read_objects(client, named, Query(session.namespace))
        services: list[ApiObject] = [new_service(message, wanted) for message in found]
        if dry_run == "client":
            return services
        return await create_objects(
            client, services, session=session, dry_run=dry_run == "server", strict=strict
        )

    created = session.run(work)
    print_reports([(message, "exposed") for message in created], output=output, dry_run=dry_run)


def _of_manifests(session: Session, filenames: tuple[str, ...]) -> list[ObjectArgument]:
    messages = [manifest.message for manifest in read_manifests(filenames, session)]
    if any(message.metadata.namespace != session.namespace for message in messages):
        raise UsageError("the object to expose must be in the command's namespace: use -n")
    return [ObjectArgument(kind_of(message), message.metadata.name) for message in messages]
