"""Creates, follows and cancels the Maintenances of `howbectl cluster reboot` and `howbectl drill`."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING, Any

import click

from h9s._pb.maintenance_pb2 import Maintenance, MaintenanceSpec
from h9s.api.machines import maintenance
from h9s.cli.errors import confirm, print_warning
from h9s.cli.options import output_option, timeout_option
from h9s.cli.printers.tables import align
from h9s.cli.session import Session
from h9s.client.machines.maintenance_checks import plan_turns
from h9s.client.machines.maintenance_plans import predicted
from h9s.client.machines.maintenance_progress import cancel_maintenance, find_maintenance, follow_maintenance
from h9s.errors import CommandError, UsageError
from h9s.presentation import plans
from h9s.programs.command_line import goes_on_despite
from h9s.syntax.control_characters import printable

if TYPE_CHECKING:
    from h9s.client.client import Client

#: The exit code if a result of a drill differs from its plan.
_DIFFERS = 3


def maintenance_options(function: Callable[..., None]) -> Callable[..., None]:
    """Add the options that `carry_out` takes."""
    options: tuple[Any, ...] = (
        click.option("-y", "--yes", is_flag=True, help="Do not ask for confirmation."),
        click.option("--dry-run", is_flag=True, help="Only show the plan."),
        click.option("--no-wait", is_flag=True, help="Return immediately. The cluster continues the work."),
        click.option(
            "--status", is_flag=True, help="Follow the operation in progress, or show the last result."
        ),
        click.option(
            "--cancel",
            is_flag=True,
            help="Cancel the operation in progress. A machine that is down returns first.",
        ),
        timeout_option(
            float(maintenance.TIMEOUT_SECONDS),
            "How long each step may take, such as the return of a machine.",
        ),
        output_option("json", "yaml"),
    )
    for option in reversed(options):
        function = option(function)
    return function


def carry_out(
    session: Session,
    spec: MaintenanceSpec,
    *,
    yes: bool,
    dry_run: bool,
    no_wait: bool,
    status: bool,
    cancel: bool,
    timeout: float,
    output: str | None,
) -> None:
    """Start, follow or cancel a reboot or a drill, as the options say. The plan and the progress go to
    stderr, and only the result to stdout."""
    is_new_request = dry_run or bool(spec.machines)
    if [status, cancel, is_new_request].count(True) > 1:
        raise UsageError(
            "--status and --cancel cannot be combined with each other, with machines or with --dry-run"
        )
    if dry_run and output:
        raise UsageError("--dry-run prints only text: use `howbectl plan` for JSON or YAML")
    if not 30 <= timeout <= 86400:
        raise UsageError("--timeout must be from 30s to 24h")
    if status or cancel:
        request = session.run(partial(cancel_maintenance if cancel else find_maintenance, action=spec.action))
    else:
        new = Maintenance(spec=spec)
        new.metadata.generate_name = f"{spec.action.lower()}-"
        new.spec.timeout_seconds = int(timeout)
        names = ", ".join(session.run(partial(_show_plan, request=new)))
        if dry_run:
            return
        if spec.action == maintenance.DRILL:
            agrees = yes or confirm(f"Cut {names} off for {spec.cut_seconds} s?")
        else:
            question = f"Reboot {names} if required?" if spec.if_required else f"Reboot {names}?"
            agrees = goes_on_despite(question, yes=yes)
        if not agrees:
            raise CommandError("nothing was changed")
        request = session.run(lambda client: client.create(new))
        _say(
            f"Started {request.metadata.name}. It continues if you end this command; use --cancel to stop it."
        )
    if not no_wait:
        request = session.run(partial(_follow, request=request))
    _print_result(request, output, expected=maintenance.CANCELLED if cancel else maintenance.SUCCEEDED)


async def _show_plan(client: Client, request: Maintenance) -> list[str]:
    """Print the plan for each machine, and return their names. Raises H9sError if one is refused. With
    --if-required, a refusal is only a warning, since that machine may need no reboot."""
    spec, names = request.spec, []
    async for name, plan, _, refusal in plan_turns(client, request):
        names.append(name)
        findings = list(plans.finding_lines(predicted(spec, plan)))
        if spec.action == maintenance.DRILL:
            _say(plans.headline(plan.losses[0]), *plans.pod_lines(plan.losses[0]), *findings)
        else:
            when = f"If {name} has to reboot" if spec.if_required else f"While {name} reboots"
            _say(when + (":" if findings else ", everything keeps serving."), *findings)
        if refusal:
            if not spec.if_required:
                raise CommandError(refusal)
            print_warning(refusal)
    return names


async def _follow(client: Client, request: Maintenance) -> Maintenance:
    """Print the progress until the Maintenance ends, and return it."""
    warned_count = 0
    async for current, news in follow_maintenance(client, request):
        request = current
        if request.spec.action == maintenance.REBOOT:
            for each in request.status.predictions[warned_count:]:
                if each.severity != plans.NOTICE:
                    print_warning(f"while {each.machine} reboots, {each.message}")
        warned_count = len(request.status.predictions)
        if news:
            _say(news)
    return request


def _print_result(request: Maintenance, output: str | None, *, expected: str) -> None:
    from h9s.cli.printers.objects import print_objects

    status = request.status
    if output:
        print_objects([request], output, single=True)
    elif status.results:
        rows = [("NAMESPACE", "NAME", "PLANNED", "OBSERVED", "AWAY", "MEASURED BY")]
        differences = []
        for each in status.results:
            name = f"{each.kind.lower()}/{each.name}"
            away = f"{each.away_milliseconds / 1000:.1f}s"
            if each.disturbed_milliseconds > each.away_milliseconds + 1000:
                away += f" within {each.disturbed_milliseconds / 1000:.0f}s"
            seen = (each.observed, away) if each.observed else ("Unknown", "-")
            rows.append((each.namespace, name, each.planned, *seen, each.method))
            if each.difference:
                differences.append(f"{name} differed from the plan: {each.difference}")
        click.echo(printable("\n".join((align(rows).rstrip("\n"), "", *differences))))
    summary = f"{status.phase or 'Pending'}: {status.message or request.metadata.name}"
    if not maintenance.is_active(request) and status.phase != expected:
        raise CommandError(summary)
    if not output:
        click.echo(printable(summary))
    if any(each.difference for each in status.results):
        click.get_current_context().exit(_DIFFERS)


def _say(*lines: str) -> None:
    click.echo(printable("\n".join(lines)), err=True)
