"""Checks the command that moves a provider's floating addresses to this machine."""

from __future__ import annotations

import os
import shlex
from collections.abc import Iterable, Iterator

from h9s.diagnosis.verdict import Verdict, fault, warning
from h9s.machine.checks.machine_files import MachineFiles
from h9s.syntax.control_characters import printable
from h9s.virtual_ip.address_command import TAKE, Failure, failures_file


def address_command_findings(files: MachineFiles) -> list[Verdict]:
    """Check that the machine's command can be run, also while the machine holds no address, and that its last
    calls have succeeded. The call blocks."""
    program = files.settings.address_command
    if not os.path.isfile(program):
        step = (
            f"create it, or correct `addressCommand` in {files.layout.configuration}; it takes no arguments"
        )
        return [fault(f"the address command {program} does not exist", step)]
    if not os.access(program, os.X_OK):
        step = f"run `chmod 700 {shlex.quote(program)}`"
        return [fault(f"the address command {program} is not executable", step)]
    return list(_failed_calls(program, failures_file(files.layout.address_failures).load() or ()))


def _failed_calls(program: str, failures: Iterable[Failure]) -> Iterator[Verdict]:
    for failure in failures:
        call = shlex.join([program, failure.action, failure.address])
        why = f"{failure.reason}: {printable(failure.output)}" if failure.output else failure.reason
        if failure.action == TAKE:
            cause = f"{failure.address} may not reach this machine, because `{call}` has failed: {why}"
            yield fault(cause, "fix the command; h9s runs it again within a minute")
        else:
            cause = f"`{call}` has failed: {why}"
            yield warning(cause, "fix the command, and check at your provider which machine has the address")
