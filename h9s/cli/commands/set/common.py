"""What the subcommands of `howbectl set` share: changing the containers of pods and workloads."""

from __future__ import annotations

import fnmatch
from collections.abc import Callable, Sequence

from h9s._pb import core_pb2
from h9s.api.kinds import ApiObject
from h9s.cli.printers.objects import print_reports
from h9s.cli.resources.object_arguments import ObjectArgument, parse_object_arguments
from h9s.cli.resources.pods import pod_spec_of
from h9s.cli.resources.read import Query, check_query, read_objects
from h9s.cli.resources.write import update_objects
from h9s.cli.session import Session
from h9s.errors import CommandError, UsageError

Change = Callable[[ApiObject], None]


def parse_workload_arguments(arguments: Sequence[str]) -> list[ObjectArgument]:
    """Parse the arguments that name pods or workloads. Raises UsageError for a kind without containers."""
    workloads = parse_object_arguments(arguments)
    for workload in workloads:
        if pod_spec_of(workload.kind.message()) is None:
            raise UsageError(f"{workload.kind.plural} have no containers")
    return workloads


def read_existing(session: Session, workloads: Sequence[ObjectArgument], selector: str) -> list[ApiObject]:
    """Read the objects that the arguments name. Raises CommandError if there are none."""
    query = Query(session.namespace, selector)
    check_query(workloads, query)
    objects = session.run(lambda client: read_objects(client, workloads, query))
    if not objects:
        raise CommandError(f"there are no such objects in namespace {session.namespace}")
    return objects


def change_and_report(
    session: Session,
    workloads: Sequence[ObjectArgument],
    selector: str,
    change: Change,
    *,
    subject: str,
    output: str | None,
    dry_run: str = "none",
    subresource: str = "",
) -> None:
    """Change each object and print the result: `deployment.apps/web image updated`, where "image" is the
    `subject`. Raises CommandError if there are no objects."""
    objects = read_existing(session, workloads, selector)
    done = f"{subject} updated"
    unchanged = f"{subject} unchanged"
    reports = session.run(
        lambda client: update_objects(
            client,
            objects,
            change,
            session=session,
            done=done,
            unchanged=unchanged,
            dry_run=dry_run,
            subresource=subresource,
        )
    )
    print_reports(reports, output=output, dry_run=dry_run)


def matching_containers(message: ApiObject, pattern: str) -> list[core_pb2.Container]:
    """Return the containers and init containers whose names match a pattern such as `a*`. Raises
    CommandError if there are none."""
    spec = pod_spec_of(message)
    assert spec is not None, "checked before"
    containers = [*spec.init_containers, *spec.containers]
    found = [container for container in containers if fnmatch.fnmatchcase(container.name, pattern)]
    if not found:
        names = ", ".join(container.name for container in containers)
        raise CommandError(
            f'"{message.metadata.name}" has no container {pattern!r}; its containers are: {names}'
        )
    return found
