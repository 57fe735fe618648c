"""Benchmark idle: what h9s takes of a machine that is server and worker, one of three, while nothing happens.

Runs on three hosts of a laboratory, each with Docker and with h9s as a service. The processes of that service
are counted alone, and together with Docker's daemons. The peer is three managers of Swarm on such hosts.
Swarm is a part of dockerd, so only the second figure can be compared with it.

Memory is the proportional set size. The hosts share the files of their system, so each counts only a third of
the code of Python, dockerd and containerd. A real machine needs more, with h9s and with Swarm.
"""

from __future__ import annotations

import asyncio
import secrets
from collections.abc import Callable, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path

from benchmarks.report import Result, at_most, ratio
from benchmarks.usage import Usage, proportional_usage_of
from cluster.lab.bare.installation import install
from cluster.lab.bare.laboratory import BareLaboratory
from cluster.lab.bare.lifecycle import temporary_bare_laboratory
from h9s.clock import SystemClock
from h9s.host.layout import CONTROLLER_MANAGER, MACHINE_CONTROLLER
from h9s.machine.systemd import SERVICE

_CLOCK = SystemClock()
_HOSTS = 3
_START_SECONDS = 180.0
_TOKEN_FILE = "/root/token"
_CONTROL_GROUPS = Path("/sys/fs/cgroup")
_DOCKER_SERVICES = ("docker.service", "containerd.service")

#: By host and process name.
Usages = Mapping[str, Mapping[str, Usage]]


@dataclass(frozen=True)
class IdleSettings:
    """How long to measure, and how long to wait before."""

    seconds: float = 60.0
    rest_seconds: float = 30.0


@dataclass(frozen=True)
class Measurement:
    """What each host used while it was measured: h9s' processes, and Docker's daemons."""

    h9s: Usages
    docker: Usages
    seconds: float


async def run_idle(settings: IdleSettings, *, peer: bool) -> list[Result]:
    """Measure h9s and, if `peer`, then Swarm, each in a new laboratory. Raises H9sError if one cannot be
    started."""
    ours = await _measure(_start_cluster, settings)
    return results_of(ours, await _measure(_start_swarm, settings) if peer else None)


async def _measure(start: Callable[[BareLaboratory], None], settings: IdleSettings) -> Measurement:
    with temporary_bare_laboratory(hosts=_HOSTS) as lab:
        await asyncio.to_thread(start, lab)
        await asyncio.sleep(settings.rest_seconds)
        h9s, docker = _usage_of_hosts(lab, [SERVICE]), _usage_of_hosts(lab, _DOCKER_SERVICES)
        begin = _CLOCK.monotonic()
        await asyncio.sleep(settings.seconds)
        return Measurement(
            used_between(h9s, _usage_of_hosts(lab, [SERVICE])),
            used_between(docker, _usage_of_hosts(lab, _DOCKER_SERVICES)),
            _CLOCK.monotonic() - begin,
        )


def _start_cluster(lab: BareLaboratory) -> None:
    """Install h9s on all hosts, and make each a server."""
    first, *others = lab.topology.hosts
    install(lab, lab.topology.hosts)
    token = secrets.token_hex(20)
    for name in lab.topology.hosts:
        lab.run(name, "sh", "-c", f"umask 077; cat >{_TOKEN_FILE}", text=token)
    start = ("h9s", "server", "--install", "--token-file", _TOKEN_FILE)
    lab.run(first, *start, timeout=_START_SECONDS)
    with ThreadPoolExecutor(len(others)) as pool:
        list(pool.map(lambda name: lab.run(name, *start, "--join", first, timeout=_START_SECONDS), others))


def _start_swarm(lab: BareLaboratory) -> None:
    """Make each host a manager of one swarm. A manager is a worker too."""
    first, *others = lab.topology.hosts
    lab.run(first, "docker", "swarm", "init", "--advertise-addr", lab.address(first))
    token = lab.run(first, "docker", "swarm", "join-token", "--quiet", "manager").strip()
    for name in others:
        lab.run(name, "docker", "swarm", "join", "--token", token, lab.address(first))


def _usage_of_hosts(lab: BareLaboratory, services: Sequence[str]) -> Usages:
    return {
        name: _usage_of_services(f"{lab.topology.cgroup}/{name}", services) for name in lab.topology.hosts
    }


def _usage_of_services(group: str, services: Sequence[str]) -> dict[str, Usage]:
    """By the names of the services' processes. `group`: the control group of the host."""
    # Version 1 has several hierarchies.
    lists = [
        procs
        for root in (_CONTROL_GROUPS / group, *_CONTROL_GROUPS.glob(f"*/{group}"))
        for service in services
        for procs in root.glob(f"**/{service}/**/cgroup.procs")
    ]
    found: dict[str, Usage] = {}
    for pid in {int(line) for procs in lists for line in procs.read_text().split()}:
        name, usage = _name_of(pid), proportional_usage_of(pid)
        known = found.get(name, Usage(0.0, 0.0))
        found[name] = Usage(known.cpu_seconds + usage.cpu_seconds, known.memory_mib + usage.memory_mib)
    return found


def _name_of(pid: int) -> str:
    """The component, of whose name the kernel keeps 15 characters; else the program."""
    name = Path(f"/proc/{pid}/comm").read_text().strip()
    return next((full for full in (CONTROLLER_MANAGER, MACHINE_CONTROLLER) if full[:15] == name), name)


def used_between(before: Usages, after: Usages) -> Usages:
    """The processor time between two readings, with the memory of the second. Pure."""
    new = Usage(0.0, 0.0)
    return {
        host: {
            name: Usage(usage.cpu_seconds - before[host].get(name, new).cpu_seconds, usage.memory_mib)
            for name, usage in found.items()
        }
        for host, found in after.items()
    }


def results_of(ours: Measurement, swarm: Measurement | None) -> list[Result]:
    """The results for h9s alone, for h9s with Docker beside Swarm, and for each process of the busiest host.
    Pure."""
    alone, whole = _totals(ours.seconds, ours.h9s), _totals(ours.seconds, ours.h9s, ours.docker)
    peers = _totals(swarm.seconds, swarm.docker) if swarm else (None, None, None)
    names = (
        ("the busiest machine: processor", "% of a core", 3.0),
        ("a machine on average: processor", "% of a core", None),
        ("the largest machine: memory", "MiB", 300.0),
    )
    results = [
        at_most(f"h9s alone, {name}", value, unit, limit)
        if limit
        else Result(f"h9s alone, {name}", value, unit)
        for (name, unit, limit), value in zip(names, alone, strict=True)
    ]
    results += [
        Result(f"with dockerd and containerd, {name}", value, unit, peer, ratio(value, peer))
        for (name, unit, _), value, peer in zip(names, whole, peers, strict=True)
    ]
    busiest = max(ours.h9s, key=lambda host: sum(usage.cpu_seconds for usage in ours.h9s[host].values()))
    for name, usage in (*sorted(ours.h9s[busiest].items()), *sorted(ours.docker[busiest].items())):
        results.append(Result(f"{name}: processor", 100 * usage.cpu_seconds / ours.seconds, "% of a core"))
        results.append(Result(f"{name}: memory", usage.memory_mib, "MiB"))
    return results


def _totals(seconds: float, *parts: Usages) -> tuple[float, float, float]:
    """The share of a core in percent, of the busiest host and on average, and the largest host's memory."""
    hosts = [[usage for part in parts for usage in part[host].values()] for host in parts[0]]
    percent = [100 * sum(usage.cpu_seconds for usage in host) / seconds for host in hosts]
    memory = max(sum(usage.memory_mib for usage in host) for host in hosts)
    return max(percent), sum(percent) / len(percent), memory
