"""Temporary clusters for tests and benchmarks, on free ports."""

from __future__ import annotations

from collections.abc import AsyncIterator, Iterable
from contextlib import asynccontextmanager
from pathlib import Path

from h9s.clock import system_random
from h9s.concurrency.waiting import wait_until
from h9s.local_cluster.bring_up import Running, bring_up, open_client
from h9s.local_cluster.configuration import write_configuration
from h9s.local_cluster.layout import REPLICA_IDS, Layout
from h9s.local_cluster.manager import LocalCluster, take_down
from h9s.local_cluster.ports import find_base_port
from h9s.local_cluster.settings import RequestedSettings, Settings, save_settings
from h9s.machine_parts.probes import await_leader, missing_from_control_plane
from h9s.programs.progress import NoProgress

_TIMEOUT_SECONDS = 90.0


@asynccontextmanager
async def temporary_cluster(
    state_dir: Path,
    *,
    workers: int = 2,
    runtime: str = "process",
    example: bool = False,
    ingress: bool = False,
    gateways: bool = False,
) -> AsyncIterator[Running]:
    """Yield a whole cluster, started as by `h9s up`; stop it with all its pods at the end.

    The state directory stays, with the logs. With `gateways` it has a kubeconfig; the user's is not changed.
    """
    requested = RequestedSettings(
        find_base_port(workers=workers, rng=system_random()), workers, runtime, ingress, gateways=gateways
    )
    try:
        yield await bring_up(state_dir, requested, example=example, progress=NoProgress())
    finally:
        if Layout(state_dir).settings_file.exists():
            take_down(Layout(state_dir))


@asynccontextmanager
async def temporary_control_plane(state_dir: Path) -> AsyncIterator[LocalCluster]:
    """Yield a cluster of only three apiservers."""
    base_port = find_base_port(workers=1, rng=system_random())
    settings = Settings(cluster_id="temporary", base_port=base_port, workers=1, runtime="process")
    layout = Layout(state_dir, base_port)
    cluster = LocalCluster(layout, settings)
    write_configuration(layout, settings)
    save_settings(settings, state_dir)
    try:
        cluster.initialize_replicas()
        for replica_id in REPLICA_IDS:
            cluster.start(replica_id)
        await await_control_plane(cluster)
        yield cluster
    finally:
        cluster.stop_all()


async def await_control_plane(
    cluster: LocalCluster, *, replicas: Iterable[str] = REPLICA_IDS, timeout: float = _TIMEOUT_SECONDS
) -> float:
    """Wait until these replicas answer and agree on a leader; return the seconds that it took."""
    ids = list(replicas)
    async with open_client(cluster.layout, name="await") as client:
        return await wait_until(
            lambda: missing_from_control_plane(client, [cluster.layout.api_address(one) for one in ids]),
            what=f"{', '.join(ids)} with a leader",
            timeout=timeout,
            watch=lambda: cluster.check_alive(ids),
        )


async def leader_id(cluster: LocalCluster) -> str:
    """Wait for a leader and return its id. Raises TimeoutExpiredError."""
    async with open_client(cluster.layout, name="leader") as client:
        return (await await_leader(client, cluster.layout.api_addresses)).replica_id
