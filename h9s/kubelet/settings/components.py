"""The machine's other components, whose metrics the howbelet passes on. Parses `--component-metrics`."""

from __future__ import annotations

import re
from collections.abc import Iterable
from typing import NamedTuple

from h9s.config import is_address
from h9s.errors import UsageError

_SPEC = re.compile(r"(?P<job>[\w.-]+)(?:/(?P<name>[\w.-]+))?=(?P<address>.+)", re.ASCII)


class Component(NamedTuple):
    """A process that serves metrics at "host:port". `name` tells those of one job apart."""

    job: str
    name: str
    address: str


def parse_components(texts: Iterable[str]) -> tuple[Component, ...]:
    """Parse texts of the form JOB[/NAME]=HOST:PORT. Raises UsageError."""
    found: dict[tuple[str, str], Component] = {}
    for text in texts:
        match = _SPEC.fullmatch(text)
        if match is None or not is_address(match["address"]):
            raise UsageError(f"--component-metrics: {text!r} is not of the form JOB[/NAME]=HOST:PORT")
        job = match["job"]
        name = match["name"] or match["job"]
        if (job, name) in found:
            raise UsageError(f"--component-metrics: {job}/{name} is named twice")
        found[job, name] = Component(job, name, match["address"])
    return tuple(found.values())
