"""`scripts/bench`."""

from __future__ import annotations

import asyncio
import shutil
import sys
import tempfile
from collections.abc import Coroutine, Mapping, Sequence
from dataclasses import asdict, fields, replace
from pathlib import Path
from typing import Any, TypeVar

import click
import uvloop

from benchmarks.backup import BackupSettings, describe_storage, run_backup
from benchmarks.cli import CliSettings, run_cli
from benchmarks.deploy import DeploySettings, run_deploy
from benchmarks.failover import FailoverSettings, run_failover
from benchmarks.gateway import GatewaySettings, run_gateway
from benchmarks.growth import GrowthSettings, run_growth
from benchmarks.idle import IdleSettings, beside, run_idle
from benchmarks.machine import describe_machine
from benchmarks.machines import MachinesSettings, run_machines
from benchmarks.report import Report, Result, to_json, to_table
from benchmarks.scale import ScaleSettings, run_scale
from benchmarks.scale_peer import SETUP as PEER_SETUP
from benchmarks.services import ServicesSettings, run_services
from benchmarks.startup import StartupSettings, run_startup
from benchmarks.store import StoreSettings, run_store
from benchmarks.sync import SyncSettings, run_sync
from benchmarks.updates import STORAGE, UpdatesSettings, run_updates
from benchmarks.versions import measure_version
from benchmarks.volumes import PARTS, VolumesSettings, run_volumes
from benchmarks.web import WebSettings, run_web
from h9s.errors import UsageError
from h9s.programs.command_line import run_command

S = TypeVar(
    "S",
    StoreSettings,
    GrowthSettings,
    FailoverSettings,
    StartupSettings,
    IdleSettings,
    MachinesSettings,
    ServicesSettings,
    ScaleSettings,
    CliSettings,
    GatewaySettings,
    WebSettings,
    VolumesSettings,
    BackupSettings,
    SyncSettings,
    DeploySettings,
    UpdatesSettings,
)

NAMES = (
    "store",
    "growth",
    "failover",
    "startup",
    "idle",
    "machines",
    "services",
    "scale",
    "cli",
    "gateway",
    "web",
    "volumes",
    "backup",
    "sync",
    "deploy",
    "updates",
)
#: These measure another version themselves. For the rest, its own benchmark runs.
_COMPARE_VERSIONS = ("idle", "deploy")


@click.command(context_settings={"help_option_names": ["-h", "--help"]})
@click.argument("benchmark", type=click.Choice(NAMES))
@click.option("--peer", is_flag=True, help="Also measure the systems that h9s is compared with.")
@click.option("--beside", "commit", metavar="COMMIT", help="Also measure this version of h9s.")
@click.option("--json", "as_json", is_flag=True, help="Print one JSON object instead of a table.")
@click.option(
    "--seconds",
    type=click.FloatRange(min=0.5),
    help="store, idle, services, scale, gateway, web, volumes, sync: how long each measurement takes.",
)
@click.option(
    "--rounds",
    type=click.IntRange(min=1),
    help="store, failover, startup, machines, services, cli, gateway, web, volumes, sync, deploy, updates: "
    "how often.",
)
@click.option(
    "--objects",
    multiple=True,
    type=click.IntRange(min=1),
    help="growth: at how many objects to measure; may be given several times, ascending.",
)
@click.option(
    "--replicas",
    multiple=True,
    type=click.IntRange(min=1),
    help="startup: how many; may be given several times.",
)
@click.option(
    "--nodes",
    multiple=True,
    type=click.IntRange(min=1),
    help="scale, cli: how many simulated nodes; scale takes several, with as many --pods. web: how many.",
)
@click.option(
    "--pods",
    multiple=True,
    type=click.IntRange(min=1),
    help="scale, cli: how many pods on those nodes. gateway: how many in the long list. web, sync: how many.",
)
@click.option(
    "--part",
    "parts",
    multiple=True,
    type=click.Choice(PARTS),
    help="volumes: only this part; may be given several times.",
)
@click.option(
    "--storage",
    multiple=True,
    type=click.Choice(STORAGE),
    help="updates: only with this kind of volume.  [default: both]",
)
@click.option(
    "--megabytes",
    type=click.IntRange(min=1),
    help="updates: the size of the large database.  [default: 1000]",
)
@click.option(
    "--case",
    "cases",
    multiple=True,
    help="May be given several times. backup: what the volume holds.  [default: 1GB, 10GB, 100000files]  "
    "scale: plain, priorities or spread.  [default: all for 10,000 pods on 1,000 nodes, else plain]  "
    "updates: pause, checkpoint, failures or rollback.  [default: all]",
)
@click.option(
    "--soak",
    type=click.FloatRange(min=0),
    default=0.0,
    metavar="MINUTES",
    help="failover: also write this long without a fault, and count elections.",
)
@click.option(
    "--data-dir",
    type=click.Path(path_type=Path, file_okay=False),
    help="Below which the clusters keep their data.  [default: ~/.cache/h9s]",
)
def main(
    benchmark: str,
    peer: bool,
    commit: str | None,
    as_json: bool,
    seconds: float | None,
    rounds: int | None,
    objects: tuple[int, ...],
    replicas: tuple[int, ...],
    nodes: tuple[int, ...],
    pods: tuple[int, ...],
    parts: tuple[str, ...],
    storage: tuple[str, ...],
    megabytes: int | None,
    cases: tuple[str, ...],
    soak: float,
    data_dir: Path | None,
) -> None:
    """Measure h9s on this machine, on new clusters.

    store: writes, reads and watches. growth: the store with 1,000 to 300,000 objects. failover: how long
    writes fail when the leader is killed. startup: many replicas at once, on Docker; with --peer as root.
    scale: many pods at once on many simulated nodes. cli: the processor time of howbectl; with --nodes and
    --pods, how long `why` and `plan` take on such a cluster. gateway: the REST API, beside Kubernetes'
    apiserver if its programs are there. web: the web page in Chromium, also with a large recorded cluster.
    backup, as root: backups and restores beside plain restic; with reflinks if --data-dir is on XFS or Btrfs.
    sync: a commit that changes one of 100 stacks in Git, and polls without news; needs git and sshd.
    deploy: `howbectl stack deploy -d` for a new, an unchanged and a changed stack.
    updates, as root: the pause of an update beside Docker Compose, and what checkpoints, failed updates and
    rollbacks with data cost; with replicated volumes in guests.

    In a laboratory of hosts, as root: idle: what h9s and Docker take of one of three idle servers.
    machines: how soon four machines are a cluster, and its pauses at power cuts and in an upgrade.
    services: requests through services, and how quickly changes take effect. volumes: replicated volumes
    under faults, what visitors notice, their speed and their idle cost, mostly in guests.
    """
    parent = data_dir or Path.home() / ".cache" / "h9s"
    try:
        parent.mkdir(parents=True, exist_ok=True)
        folder = Path(tempfile.mkdtemp(prefix=f"bench-{benchmark}-", dir=parent))
    except OSError as error:
        raise UsageError(f"cannot use the data directory {parent}: {error}") from error
    try:
        requested: dict[str, Any] = {
            "objects": tuple(sorted(objects)) or None,
            "beside": commit,
            "seconds": seconds,
            "rounds": rounds,
            "replicas": replicas or None,
            "nodes": nodes or None,
            "pods": pods or None,
            "listed_pods": max(pods, default=None),
            "recorded_nodes": max(nodes, default=None),
            "recorded_pods": max(pods, default=None),
            "parts": parts or None,
            "storage": storage or None,
            "megabytes": megabytes,
            "cases": cases or None,
            "soak_minutes": soak,
        }
        machine = describe_machine(folder) | (describe_storage(folder) if benchmark == "backup" else {})
        theirs = []
        if commit and benchmark not in _COMPARE_VERSIONS:
            theirs = measure_version(commit, [benchmark, *_load_options()])
        settings, measurement = _choose(benchmark, folder, peer=peer, requested=requested)
        with asyncio.Runner(loop_factory=uvloop.new_event_loop) as runner:
            results = runner.run(measurement)
    except BaseException:
        if any(folder.iterdir()):
            print(f"the logs are in {folder}", file=sys.stderr)
        else:
            folder.rmdir()
        raise
    shutil.rmtree(folder)
    # These measure their peer whenever that is there.
    peer |= benchmark in ("backup", "updates") and any(result.peer is not None for result in results)
    peer |= benchmark == "gateway" and results[0].peer is not None
    if commit:
        results = [*results, *beside(commit, results, theirs)]
    report = Report(benchmark, machine, asdict(settings) | {"peer": peer}, results)
    click.echo(to_json(report) if as_json else to_table(report))


def _load_options() -> list[str]:
    """Return the given options that say what to measure, as arguments for another version."""
    context, arguments = click.get_current_context(), []
    for option in main.params:
        if option.name not in ("benchmark", "commit", "peer", "as_json") and (
            given := context.params[str(option.name)]
        ):
            arguments += [f"{option.opts[0]}={each}" for each in (given if option.multiple else [given])]
    return arguments


def _choose(
    benchmark: str, folder: Path, *, peer: bool, requested: Mapping[str, Any]
) -> tuple[Any, Coroutine[Any, Any, Sequence[Result]]]:
    """Return the settings of the benchmark, with the options that it has, and its run."""
    match benchmark:
        case "store":
            store = _changed(StoreSettings(), requested)
            return store, run_store(folder, store, peer=peer)
        case "growth":
            growth = _changed(GrowthSettings(), requested)
            return growth, run_growth(folder, growth)
        case "failover":
            failover = _changed(FailoverSettings(), requested)
            return failover, run_failover(folder, failover, peer=peer)
        case "startup":
            startup = _changed(StartupSettings(), requested)
            return startup, run_startup(folder, startup, peer=peer)
        case "machines":
            machines = _changed(MachinesSettings(), requested)
            return machines, run_machines(machines)
        case "services":
            services = _changed(ServicesSettings(), requested)
            return services, run_services(services, peer=peer)
        case "scale":
            scale = _changed(ScaleSettings(peer_setup=PEER_SETUP if peer else "none"), requested)
            return scale, run_scale(folder, scale, peer=peer)
        case "cli":
            cli = _changed(CliSettings(), requested)
            return cli, run_cli(folder, cli)
        case "gateway":
            gateway = _changed(GatewaySettings(), requested)
            return gateway, run_gateway(folder, gateway)
        case "web":
            web = _changed(WebSettings(), requested)
            return web, run_web(folder, web)
        case "volumes":
            volumes = _changed(VolumesSettings(), requested)
            return volumes, run_volumes(volumes)
        case "backup":
            backup = _changed(BackupSettings(), requested)
            return backup, run_backup(folder, backup)
        case "sync":
            sync = _changed(SyncSettings(), requested)
            return sync, run_sync(folder, sync)
        case "deploy":
            deploy = _changed(DeploySettings(), requested)
            return deploy, run_deploy(folder, deploy)
        case "updates":
            updates = _changed(UpdatesSettings(), requested)
            return updates, run_updates(folder, updates)
        case _:
            idle = _changed(IdleSettings(), requested)
            return idle, run_idle(idle, peer=peer)


def _changed(standard: S, requested: Mapping[str, Any]) -> S:
    known = {field.name for field in fields(standard)}
    changes: dict[str, Any] = {
        name: value for name, value in requested.items() if name in known and value is not None
    }
    return replace(standard, **changes)


if __name__ == "__main__":
    sys.exit(run_command(main, name="bench", interrupted="interrupted"))
