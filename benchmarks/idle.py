"""Benchmark idle: what h9s takes of a machine that is server and worker, one of three, while nothing happens.

Runs on three hosts of a laboratory, each with Docker and with h9s as a service. The servers are measured
when they are empty, and then as people use them: with ten pods each, a virtual address, an Ingress,
notifications and a backup target. The processes of the service, HAProxy among them, are counted alone, and
together with Docker's own: dockerd, containerd and its shims.

The peer is three managers of Swarm with as many containers and a published port. Swarm is a part of dockerd,
so what it takes alone is the difference from the same hosts with plain containers.

Memory is the proportional set size. The hosts share the files of their system, so each counts only a third of
the code of Python, dockerd and containerd. A real machine needs more, with h9s and with Swarm.
"""

from __future__ import annotations

import asyncio
import secrets
import shutil
from collections.abc import Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, replace
from pathlib import Path
from tempfile import TemporaryDirectory

from benchmarks.report import Result, ratio
from benchmarks.usage import Usage, proportional_usage_of
from cluster.lab.bare.four_machines import open_client
from cluster.lab.bare.installation import install
from cluster.lab.bare.laboratory import BareLaboratory
from cluster.lab.bare.lifecycle import temporary_bare_laboratory
from cluster.lab.bare.wheels import provide_wheels
from cluster.lab.lifecycle import lock_laboratories
from cluster.releases import unpack
from cluster.slowness import scaled
from h9s._pb.core_pb2 import Namespace
from h9s.clock import SystemClock
from h9s.errors import UsageError
from h9s.machine.systemd import SERVICE
from h9s.machine_parts.layout import CONTROLLER_MANAGER, MACHINE_CONTROLLER

_CLOCK = SystemClock()
_HOSTS, _PODS = 3, 10
_START_SECONDS = scaled(300)
#: Hosts reach no registry, and an image that is called `latest` would be pulled.
_IMAGE = "nginx:bench"
_TOKEN_FILE = "/root/token"
_CONTROL_GROUPS = Path("/sys/fs/cgroup")
_DOCKER_SERVICES = ("docker.service", "containerd.service")

_DEPLOY = f"""
howbectl create deployment web --image={_IMAGE} --replicas={_HOSTS * _PODS}
howbectl expose deployment web --port=80
howbectl create ingress web --rule='web.example/*=web:80'
howbectl rollout status deployment/web
howbectl backup target add away "rest:http://$2/" --password-file {_TOKEN_FILE} --trial-days 0
howbectl backup create first
howbectl notify --webhook "http://$2/hook" --save
curl --fail --silent --retry 20 --retry-all-errors --header 'Host: web.example' "http://$1/"
"""

#: By host and process name.
Usages = Mapping[str, Mapping[str, Usage]]


@dataclass(frozen=True)
class IdleSettings:
    """How long to measure, and how long to wait before. `beside`: the commit of another version."""

    seconds: float = 60.0
    rest_seconds: float = 30.0
    beside: str = ""


@dataclass(frozen=True)
class Measurement:
    """What each host used while it was measured: h9s' processes, and Docker's daemons."""

    h9s: Usages
    docker: Usages
    seconds: float
    revisions: int = 0


async def run_idle(settings: IdleSettings, *, peer: bool) -> list[Result]:
    """Measure this checkout, the other version if there is one, and Swarm if `peer`, each in a new
    laboratory. Raises H9sError if one cannot be started."""
    if (rclone := shutil.which("rclone")) is None:
        raise UsageError("install rclone, which serves the backup target")
    with TemporaryDirectory() as source:
        if settings.beside:
            unpack(settings.beside, Path(source))
        empty, used = await _measure_h9s(settings, rclone)
        other = await _measure_h9s(settings, rclone, Path(source)) if settings.beside else None
    results = [*results_of(empty, used), *of_processes(used)]
    if other is not None:
        results += beside(settings.beside, results, [*results_of(*other), *of_processes(other[1])])
    if peer:
        results += beside("Swarm", results, results_of_swarm(*await _measure_swarm(settings)))
    return results


async def _measure_h9s(
    settings: IdleSettings, rclone: str, source: Path | None = None
) -> tuple[Measurement, Measurement]:
    """Measure empty servers, and then servers in use."""
    with temporary_bare_laboratory(hosts=_HOSTS) as lab:
        with lock_laboratories():
            wheel = provide_wheels(lab.layout, source=source, folder="other") if source else ""
        await asyncio.to_thread(_start_cluster, lab, wheel)
        empty = await _measure_cluster(lab, settings)
        await asyncio.to_thread(_put_to_use, lab, rclone)
        return empty, await _measure_cluster(lab, settings)


async def _measure_cluster(lab: BareLaboratory, settings: IdleSettings) -> Measurement:
    async with open_client(lab) as client:
        await asyncio.sleep(settings.rest_seconds)
        _, before = await client.look_up(Namespace, "default")
        measured = await _measure(lab, settings.seconds)
        _, after = await client.look_up(Namespace, "default")
    return replace(measured, revisions=after - before)


async def _measure_swarm(settings: IdleSettings) -> list[Measurement]:
    """Measure plain containers, and then as many tasks of a swarm."""
    found = []
    with temporary_bare_laboratory(hosts=_HOSTS) as lab:
        for start in (_start_containers, _start_swarm):
            await asyncio.to_thread(start, lab)
            await asyncio.sleep(settings.rest_seconds)
            found.append(await _measure(lab, settings.seconds))
    return found


async def _measure(lab: BareLaboratory, seconds: float) -> Measurement:
    h9s, docker = _usage_of_hosts(lab, [SERVICE]), _usage_of_hosts(lab, _DOCKER_SERVICES)
    begin = _CLOCK.monotonic()
    await asyncio.sleep(seconds)
    return Measurement(
        used_between(h9s, _usage_of_hosts(lab, [SERVICE])),
        used_between(docker, _usage_of_hosts(lab, _DOCKER_SERVICES)),
        _CLOCK.monotonic() - begin,
    )


def _start_cluster(lab: BareLaboratory, wheel: str) -> None:
    """Install h9s on all hosts, and make each a server."""
    first, *others = lab.topology.hosts
    install(lab, lab.topology.hosts, wheel)
    token = secrets.token_hex(20)
    for name in lab.topology.hosts:
        lab.run(name, "sh", "-c", f"umask 077; cat >{_TOKEN_FILE}", text=token)
    start = ("h9s", "server", "--install", "--token-file", _TOKEN_FILE)
    lab.run(first, *start, timeout=_START_SECONDS)
    with ThreadPoolExecutor(len(others)) as pool:
        list(pool.map(lambda name: lab.run(name, *start, "--join", first, timeout=_START_SECONDS), others))


def _put_to_use(lab: BareLaboratory, rclone: str) -> None:
    vip, target = lab.topology.free_address, f"{lab.topology.neighbour_address}:8000"
    folder = lab.layout.state_dir / "target"
    server = [rclone, "serve", "restic", str(folder), "--config=", "--addr", target]
    lab.neighbour.start_process(server, log=folder.with_suffix(".log"), environment={})
    # The last command waits until the server is ready again.
    options = f"h9s server --install --ingress --vip {vip}; systemctl restart h9s; h9s server --install"
    _on_each_host(lab, f"docker tag nginx {_IMAGE}; {options}")
    lab.run(next(iter(lab.topology.hosts)), "sh", "-ec", _DEPLOY, "sh", vip, target, timeout=_START_SECONDS)


def _on_each_host(lab: BareLaboratory, script: str) -> None:
    for name in lab.topology.hosts:
        lab.run(name, "sh", "-ec", script, timeout=_START_SECONDS)


def _start_containers(lab: BareLaboratory) -> None:
    _on_each_host(lab, f"docker tag nginx {_IMAGE}; for _ in $(seq {_PODS}); do docker run -d {_IMAGE}; done")


def _start_swarm(lab: BareLaboratory) -> None:
    """Make each host a manager of one swarm. A manager is a worker too."""
    first, *others = lab.topology.hosts
    _on_each_host(lab, "docker rm --force $(docker ps --quiet); systemctl restart containerd docker")
    lab.run(first, "docker", "swarm", "init", "--advertise-addr", lab.address(first))
    token = lab.run(first, "docker", "swarm", "join-token", "--quiet", "manager").strip()
    for name in others:
        lab.run(name, "docker", "swarm", "join", "--token", token, lab.address(first))
    create = f"docker service create --no-resolve-image --replicas={_HOSTS * _PODS} --publish=80:80 {_IMAGE}"
    lab.run(first, *create.split(), timeout=_START_SECONDS)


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
        try:
            name, usage = _name_of(pid), proportional_usage_of(pid)
        except (FileNotFoundError, ProcessLookupError):
            # It was a short command, and has ended.
            continue
        known = found.get(name, Usage(0.0, 0.0))
        found[name] = Usage(
            known.cpu_seconds + usage.cpu_seconds,
            known.memory_mib + usage.memory_mib,
            known.written_bytes + usage.written_bytes,
        )
    return found


def _name_of(pid: int) -> str:
    """The component, of whose name the kernel keeps 15 characters; else the program."""
    name = Path(f"/proc/{pid}/comm").read_text().strip()
    return next((full for full in (CONTROLLER_MANAGER, MACHINE_CONTROLLER) if full[:15] == name), name)


def used_between(before: Usages, after: Usages) -> Usages:
    """The processor time and the writes between two readings, with the memory of the second. Pure."""
    new = Usage(0.0, 0.0)
    return {
        host: {
            name: Usage(
                usage.cpu_seconds - before[host].get(name, new).cpu_seconds,
                usage.memory_mib,
                usage.written_bytes - before[host].get(name, new).written_bytes,
            )
            for name, usage in found.items()
        }
        for host, found in after.items()
    }


def results_of(empty: Measurement, used: Measurement) -> list[Result]:
    """The results of one version of h9s. Pure."""
    return [
        *_totals("empty", empty.seconds, empty.h9s),
        Result("empty: revisions", 60 * empty.revisions / empty.seconds, "a minute"),
        *_totals("in use", used.seconds, used.h9s),
        Result("in use: revisions", 60 * used.revisions / used.seconds, "a minute"),
        *_totals("in use, with Docker", used.seconds, used.h9s, used.docker),
    ]


def results_of_swarm(plain: Measurement, swarm: Measurement) -> list[Result]:
    """The results of Swarm, with the names that they have for h9s. Pure."""
    without, whole = (_totals("in use", each.seconds, each.docker) for each in (plain, swarm))
    alone = [replace(one, value=one.value - less.value) for one, less in zip(whole, without, strict=True)]
    return [*alone, *_totals("in use, with Docker", swarm.seconds, swarm.docker)]


def beside(peer: str, ours: Sequence[Result], theirs: Sequence[Result]) -> list[Result]:
    """Compare the results that the peer has too. Pure."""
    values = {each.name: each.value for each in ours}
    return [
        Result(
            f"beside {peer}, {one.name}",
            values[one.name],
            one.unit,
            one.value,
            ratio(values[one.name], one.value),
        )
        for one in theirs
        if one.name in values
    ]


def of_processes(measured: Measurement) -> list[Result]:
    """The results for each process of the busiest host. Pure."""
    hosts, results = measured.h9s, []
    busiest = max(hosts, key=lambda host: sum(usage.cpu_seconds for usage in hosts[host].values()))
    for name, usage in (*sorted(hosts[busiest].items()), *sorted(measured.docker[busiest].items())):
        results.append(
            Result(f"{name}: processor", 100 * usage.cpu_seconds / measured.seconds, "% of a core")
        )
        results.append(Result(f"{name}: memory", usage.memory_mib, "MiB"))
        results.append(
            Result(f"{name}: written", _daily_gb(usage.written_bytes, measured.seconds), "GB a day")
        )
    return results


def _daily_gb(written_bytes: float, seconds: float) -> float:
    return written_bytes / seconds * 86_400 / 1e9


def _totals(name: str, seconds: float, *parts: Usages) -> list[Result]:
    hosts = [[usage for part in parts for usage in part[host].values()] for host in parts[0]]
    percent = [100 * sum(usage.cpu_seconds for usage in host) / seconds for host in hosts]
    memory = max(sum(usage.memory_mib for usage in host) for host in hosts)
    written = max(sum(usage.written_bytes for usage in host) for host in hosts)
    return [
        Result(f"{name}: most memory", memory, "MiB"),
        Result(f"{name}: most processor", max(percent), "% of a core"),
        Result(f"{name}: average processor", sum(percent) / len(percent), "% of a core"),
        Result(f"{name}: most written", _daily_gb(written, seconds), "GB a day"),
    ]
