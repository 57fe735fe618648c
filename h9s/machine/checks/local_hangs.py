"""Finds the processes of a local cluster (`h9s up`) that hang. No supervisor watches these."""

from __future__ import annotations

import asyncio
from pathlib import Path

from h9s.errors import UsageError
from h9s.local_cluster.layout import HOST, Layout
from h9s.local_cluster.manager import existing_cluster
from h9s.machine.pace import slowness
from h9s.machine.server_calls import ANSWER_SECONDS
from h9s.machine_parts.probes import fetch


def cure(name: str) -> str:
    """Return what to do about a component that hangs."""
    return (
        f"run `h9s component start {name}` to end a simulated hang; otherwise run "
        f"`h9s component kill {name}` first"
    )


async def find_local_hangs(state_dir: Path) -> list[str]:
    """Return the names of the running components whose event loop does not answer."""
    try:
        cluster = existing_cluster(Layout(state_dir))
    except UsageError:
        # There is no cluster, or its settings are damaged, which every command for it reports.
        return []
    ports = {}
    for name in cluster.running():
        for port, purpose in cluster.components[name].ports.items():
            if purpose == "metrics":
                ports[name] = port
    timeout = ANSWER_SECONDS * slowness()
    silences = await asyncio.gather(*(_is_silent(port, timeout) for port in ports.values()))
    return [name for name, is_silent in zip(ports, silences, strict=True) if is_silent]


async def _is_silent(metrics_port: int, timeout: float) -> bool:
    try:
        await fetch(HOST, metrics_port, "/livez", timeout=timeout)
    except (TimeoutError, ValueError):
        return True
    except OSError:
        # A process that does not listen yet is still starting.
        return False
    return False
