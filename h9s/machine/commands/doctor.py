"""`h9s doctor`: finds what is wrong with this machine and says what to do, also when no server answers."""

from __future__ import annotations

import asyncio
import os
from collections.abc import Iterable, Iterator

import click

from h9s.clock import SystemClock
from h9s.errors import UsageError
from h9s.machine import environment
from h9s.machine.checks.examination import examine
from h9s.machine.checks.finding import Check, has_fault
from h9s.machine.checks.machine_files import read_machine_files
from h9s.machine_parts.layout import Layout
from h9s.syntax.control_characters import printable

#: The widths of the first two columns of the output.
_STATE_WIDTH = 9
_NAME_WIDTH = 14


@click.command()
def command() -> None:
    """Check this machine for problems, and suggest a fix for each.

    The checks use the machine's own files, so they work even if no server responds. The exit code is 1 if
    there is a fault; warnings do not affect it. On a server, the command also checks backups, and warns about
    everything that `howbectl why` finds.
    """
    if os.geteuid() != 0:
        raise UsageError("only root can read the keys and data of this machine: run `sudo h9s doctor`")
    layout = Layout()
    environment.load(layout.environment)
    checks = asyncio.run(examine(read_machine_files(layout), clock=SystemClock()))
    click.echo(printable("\n".join(line for check in checks for line in lines_of(check))))
    if has_failed(checks):
        raise SystemExit(1)


def has_failed(checks: Iterable[Check]) -> bool:
    """Return whether something is wrong that is more than a warning."""
    return any(has_fault(check.findings) for check in checks)


def lines_of(check: Check) -> Iterator[str]:
    """Yield the lines of one check: its summary, or each finding with what to do."""
    if not check.findings:
        yield f"{'ok':{_STATE_WIDTH}}{check.name:{_NAME_WIDTH}}{check.summary}".rstrip()
    for finding in check.findings:
        state = "warning" if finding.is_warning else "fault"
        yield f"{state:{_STATE_WIDTH}}{check.name:{_NAME_WIDTH}}{finding.cause}"
        indent = " " * (_STATE_WIDTH + _NAME_WIDTH)
        first, *others = finding.next_step.split("\n")
        yield f"{indent}-> {first}"
        yield from (f"{indent}   {line.strip()}" for line in others)
