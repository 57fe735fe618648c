"""Finds services that ran twice, from what the machines' own engines report."""

from __future__ import annotations

import itertools
import json
import math
import subprocess
from collections.abc import Iterable, Iterator, Sequence
from typing import NamedTuple
from urllib.parse import urlencode

from cluster.lab.bare.laboratory import BareLaboratory
from h9s.clock import SystemClock
from h9s.kubelet.docker import labels

_CLOCK = SystemClock()
_FILTERS = {"event": ["start", "die"], "label": [f"{labels.ROLE}={labels.CONTAINER_ROLE}"]}
_EVENTS = f"http://engine/events?{urlencode({'since': 1, 'filters': json.dumps(_FILTERS)})}"


class Run(NamedTuple):
    """One container from its start to its end, in seconds since 1970. Guests have this machine's time."""

    service: str
    machine: str
    start: float
    end: float


def runs_of(machine: str, events: Iterable[str], end: float) -> Iterator[Run]:
    """Yield the runs in an engine's events. One that has not ended lasts until `end`. Pure."""
    running: dict[str, Run] = {}
    for event in map(json.loads, events):
        container, found, moment = event["Actor"]["ID"], event["Actor"]["Attributes"], event["timeNano"] / 1e9
        if event["Action"] == "start":
            service = f"{found[labels.POD_NAMESPACE]}/{found[labels.CONTAINER]}"
            running[container] = Run(service, machine, moment, end)
        elif container in running:
            yield running.pop(container)._replace(end=moment)
    yield from running.values()


def overlaps(runs: Sequence[Run]) -> list[tuple[Run, Run]]:
    """Return the pairs of runs of one service that share a moment. Pure."""
    return [
        (one, other)
        for one, other in itertools.combinations(runs, 2)
        if one.service == other.service and one.start < other.end and other.start < one.end
    ]


class ContainerWitness:
    """Follows the engine of each machine, from one start of the machine to its end."""

    def __init__(self, lab: BareLaboratory) -> None:
        self.runs: list[Run] = []
        self._lab = lab
        self._followers: dict[str, subprocess.Popen[bytes]] = {}

    def follow(self, machine: str) -> None:
        """Begin with the events that its engine remembers."""
        command = self._lab.command(machine, ["curl", "-sN", "--unix-socket", "/run/docker.sock", _EVENTS])
        with self._lab.layout.log_file(f"{machine}.events").open("wb") as file:
            self._followers[machine] = subprocess.Popen(
                command, stdin=subprocess.DEVNULL, stdout=file, stderr=subprocess.DEVNULL
            )

    def leave(self, machine: str) -> None:
        """Add its runs to `runs`. If the machine is off, it was switched off just now."""
        end = math.inf if self._lab.is_running(machine) else _CLOCK.wall()
        with self._followers.pop(machine) as follower:
            follower.kill()
        # A power cut can end the file within a line.
        *lines, _ = self._lab.layout.log_file(f"{machine}.events").read_text().split("\n")
        self.runs += runs_of(machine, lines, end)

    def close(self) -> None:
        """Leave all machines."""
        for machine in list(self._followers):
            self.leave(machine)
