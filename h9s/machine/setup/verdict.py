"""Runs `h9s doctor` on all machines, and sums up what it finds."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator, Mapping

from h9s.clock import Clock
from h9s.machine.setup.ssh import Connection
from h9s.programs.runner import Finished

#: A cluster that has just got new machines may need a moment, for example until a new server votes.
_SETTLING_SECONDS = 45.0
_INTERVAL_SECONDS = 3.0


async def examine(connection: Connection, *, is_new: bool, clock: Clock) -> Finished:
    """Return the result of `h9s doctor`. If the cluster `is_new`, give a fault time to pass. Raises
    CommandError if the machine cannot be reached."""
    deadline = clock.monotonic() + (_SETTLING_SECONDS if is_new else 0)
    while True:
        done = await connection.run("h9s doctor")
        if done.code == 0 or clock.monotonic() >= deadline:
            return done
        await asyncio.sleep(_INTERVAL_SECONDS)


def summary(results: Mapping[str, Finished]) -> Iterator[str]:
    """Yield the lines of the verdict. A finding that several machines share is shown once."""
    machines_of: dict[str, list[str]] = {}
    for destination, result in results.items():
        for finding in _findings(result.output):
            machines_of.setdefault(finding, []).append(destination)
    if faulty := [destination for destination, result in results.items() if result.code]:
        yield f"`h9s doctor` finds faults on {', '.join(faulty)}."
    elif machines_of:
        yield "`h9s doctor` finds no fault, but has warnings."
    else:
        yield "`h9s doctor` finds no fault."
    findings_of: dict[str, list[str]] = {}
    for finding, destinations in machines_of.items():
        findings_of.setdefault(", ".join(destinations), []).append(finding)
    for machines, findings in findings_of.items():
        yield f"On {machines}:"
        yield from (f"  {line}" for finding in findings for line in finding.splitlines())


def _findings(output: str) -> list[str]:
    """Return the entries that are not `ok`. An entry goes on for as long as its lines are indented."""
    entries: list[str] = []
    for line in output.splitlines():
        if entries and line.startswith(" "):
            entries[-1] += f"\n{line}"
        else:
            entries.append(line)
    return [entry for entry in entries if not entry.startswith("ok ")]
