"""`howbectl set resources`."""

from __future__ import annotations

from collections.abc import MutableMapping

import click

from h9s.api.kinds import ApiObject
from h9s.cli.commands.set.common import change_and_report, matching_containers, parse_workload_arguments
from h9s.cli.options import (
    command,
    dry_run_option,
    object_output_option,
    objects_argument,
    pass_session,
    selector_option,
)
from h9s.cli.session import Session
from h9s.errors import UsageError
from h9s.syntax import quantity


@command("resources")
@objects_argument("KIND [NAME]... | KIND/NAME...", required=True)
@click.option(
    "-c", "--containers", "pattern", default="*", help="The containers to change, such as app or a*."
)
@click.option("--requests", default="", metavar="NAME=AMOUNT,...", help="The resource requests.")
@click.option("--limits", default="", metavar="NAME=AMOUNT,...", help="The resource limits; 0 removes one.")
@selector_option
@dry_run_option
@object_output_option("yaml", "json", "name")
@pass_session
def resources_command(
    session: Session,
    arguments: tuple[str, ...],
    pattern: str,
    requests: str,
    limits: str,
    selector: str,
    dry_run: str,
    output: str | None,
) -> None:
    """Set the resource requests and limits of containers. A pod is resized in place.

    \b
    howbectl set resources deploy/web --requests=cpu=100m,memory=64Mi --limits=memory=256Mi
    howbectl set resources deploy/web -c app --limits=cpu=0
    """
    workloads = parse_workload_arguments(arguments)
    wanted_requests = _amounts("--requests", requests)
    wanted_limits = _amounts("--limits", limits)
    if not (wanted_requests or wanted_limits):
        raise UsageError("specify what to set with --requests or --limits")
    are_pods = {workload.kind.kind == "Pod" for workload in workloads}
    if len(are_pods) > 1:
        raise UsageError("pods are resized in place: change them in a separate command")

    def change(message: ApiObject) -> None:
        for container in matching_containers(message, pattern):
            _set(container.resources.requests, wanted_requests)
            _set(container.resources.limits, wanted_limits)

    change_and_report(
        session,
        workloads,
        selector,
        change,
        subject="resource requirements",
        output=output,
        dry_run=dry_run,
        subresource="resize" if True in are_pods else "",
    )


def _amounts(option: str, text: str) -> dict[str, str]:
    """Parse `NAME=AMOUNT,...`; return canonical amounts. Raises UsageError, InvalidError."""
    if not text:
        return {}
    found = {}
    for entry in text.split(","):
        name, sign, amount = entry.partition("=")
        if not (name and sign and amount):
            raise UsageError(f"{option}: expected NAME=AMOUNT, got {entry!r}")
        found[name] = quantity.canonical(amount)
    return found


def _set(amounts: MutableMapping[str, str], wanted: dict[str, str]) -> None:
    """Set the wanted amounts in place. An amount of 0 removes the resource."""
    for name, amount in wanted.items():
        if quantity.parse(amount):
            amounts[name] = amount
        else:
            amounts.pop(name, None)
