"""`howbe-apiserver`: initializes a replica's data folder, and serves."""

from __future__ import annotations

import asyncio
import logging
import random
from collections.abc import Sequence
from functools import partial
from pathlib import Path

import click

from h9s import __version__
from h9s.apiserver.auth.server_certificate import Pki, ServerIdentity
from h9s.apiserver.commands.new_secret_key import new_secret_key
from h9s.apiserver.commands.options import CONFIG, report_errors
from h9s.apiserver.commands.recover import recover_command
from h9s.apiserver.commands.repair import repair
from h9s.apiserver.commands.restore import restore
from h9s.apiserver.commands.verify import verify
from h9s.apiserver.data import data_dir
from h9s.apiserver.data.replica_repair import discard_data, explain_damage, open_journal, open_snapshots
from h9s.apiserver.fitness import Fitness
from h9s.apiserver.health import Health
from h9s.apiserver.secret_encryption import SecretKey, load_keys
from h9s.apiserver.server import SERVICES, ApiServer
from h9s.apiserver.settings import Settings
from h9s.clock import SystemClock, system_random
from h9s.monitoring.metrics import measure_turns, serve_metrics
from h9s.programs.daemon import run_daemon
from h9s.programs.shutdown_notice import until_machine_shuts_down
from h9s.raft.environment import Environment, ReplicaIdentity, ReplicaStorage
from h9s.raft.errors import RolledBackError
from h9s.raft.history.archive import SqliteArchive
from h9s.raft.log.disk_space import DiskSpace, free_bytes_of
from h9s.raft.members.configuration import ReplicaAddress
from h9s.raft.members.feature_levels import PeerHello
from h9s.raft.replicated_store import ReplicatedStore
from h9s.raft.settings import RaftSettings, StoreSettings
from h9s.raft.transport.connections import TlsFiles, TlsPeerConnections

log = logging.getLogger(__name__)


@click.group()
@click.version_option(__version__)
def main() -> None:
    """Run one replica of the control plane, or manage its data."""


@main.command()
@CONFIG
@click.option(
    "--join",
    is_flag=True,
    help="Prepare a replica that joins a running cluster, or that has lost its data. It becomes a voter once "
    "it has caught up. Without this option, the replica is a founding member of a new cluster.",
)
@report_errors
def init(config_path: Path, join: bool) -> None:
    """Create the data directory of a new replica."""
    settings = Settings.load(config_path)
    data_dir.initialize(
        settings.data_dir,
        cluster_id=settings.cluster_id,
        replica_id=settings.replica_id,
        # A founding member has the incarnation 0.
        incarnation=data_dir.new_incarnation(system_random()) if join else 0,
    )
    click.echo(f"initialized {settings.data_dir} for replica {settings.replica_id}")


@main.command()
@CONFIG
@report_errors
def serve(config_path: Path) -> None:
    """Run the replica until SIGTERM."""
    settings = Settings.load(config_path)
    incarnation = data_dir.require(
        settings.data_dir, cluster_id=settings.cluster_id, replica_id=settings.replica_id
    ).incarnation
    pki = Pki.load(settings.pki)
    keys = load_keys(settings.secret_keys) if settings.secret_keys is not None else ()
    with data_dir.locked(settings.data_dir):
        serving = partial(_serve, settings, pki, keys, incarnation)
        run_daemon(serving, name=f"apiserver {settings.replica_id}")


async def _serve(settings: Settings, pki: Pki, secret_keys: Sequence[SecretKey], incarnation: int) -> None:
    """Run the store and the server. If one fails, both end."""
    loop = asyncio.get_running_loop()
    failed: asyncio.Future[None] = loop.create_future()

    def on_fatal(error: BaseException) -> None:
        if not failed.done():
            failed.set_exception(error)

    health = Health(SERVICES)
    if settings.metrics_address:
        serve_metrics(settings.metrics_address, ready=health.check)
    clock = SystemClock()
    rng = system_random()
    # A follower draws an election timeout for each message, which is not worth a system call.
    raft_rng = random.Random(rng.getrandbits(256))
    journal, incarnation = open_journal(settings, incarnation, clock=clock, rng=rng)
    connections = _connections(settings, loop, incarnation)
    await connections.open()
    identity = ServerIdentity(pki, settings=settings.pki, clock=clock)
    identity.on_change(lambda _: connections.reload_certificates())
    try:
        with explain_damage(settings):
            store = ReplicatedStore(
                ReplicaIdentity(
                    cluster_id=settings.cluster_id,
                    replica_id=settings.replica_id,
                    addresses={
                        r.id: ReplicaAddress(r.api_address, r.peer_address) for r in settings.replicas
                    },
                    incarnation=incarnation,
                    version=__version__,
                ),
                ReplicaStorage(
                    journal=journal,
                    snapshots=open_snapshots(settings),
                    open_archive=partial(
                        SqliteArchive.open,
                        settings.data_dir / "history" / "history.db",
                        identity=settings.cluster_id,
                    ),
                    space=DiskSpace(
                        free_bytes=partial(free_bytes_of, settings.data_dir),
                        reserve_bytes=settings.disk_reserve_bytes,
                        monotonic=clock.monotonic,
                    ),
                ),
                Environment(loop=loop, clock=clock, rng=raft_rng, connections=connections, on_fatal=on_fatal),
                on_removed=partial(data_dir.mark_removed, settings.data_dir),
                raft=_raft_settings(settings),
                settings=StoreSettings(history=settings.history),
            )
    except BaseException:
        await connections.close()
        raise
    server = ApiServer(
        store,
        settings=settings,
        identity=identity,
        health=health,
        clock=clock,
        rng=rng,
        secret_keys=secret_keys,
        administration=store.administration,
    )
    fitness = Fitness(store, identity, clock=clock, shutdown=until_machine_shuts_down)
    try:
        await store.start()
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(measure_turns(clock), name="event-loop")
            tasks.create_task(server.succession.run(), name="succession")
            tasks.create_task(fitness.run(), name="fitness")
            tasks.create_task(server.run(), name="server")
            tasks.create_task(_until_failed(failed), name="store")
    finally:
        await store.stop()
        await connections.close()
        # A replica whose disk was rolled back has lost what it had acknowledged, so its data must not count.
        if failed.done() and not failed.cancelled() and isinstance(failed.exception(), RolledBackError):
            _, kept = discard_data(settings.data_dir, clock=clock, rng=rng, suffix=data_dir.ROLLED_BACK)
            log.warning(
                "the old data is kept in %s; the next start copies all data from the other replicas", kept
            )


async def _until_failed(failed: asyncio.Future[None]) -> None:
    await failed


def _connections(settings: Settings, loop: asyncio.AbstractEventLoop, incarnation: int) -> TlsPeerConnections:
    pki = settings.pki
    own = next(replica for replica in settings.replicas if replica.id == settings.replica_id)
    return TlsPeerConnections(
        cluster_id=settings.cluster_id,
        replica_id=settings.replica_id,
        listen=settings.peer_address,
        tls=TlsFiles(ca=pki.ca, certificate=pki.certificate, key=pki.key),
        loop=loop,
        rng=system_random(),
        hello=PeerHello(api_address=own.api_address, peer_address=own.peer_address, incarnation=incarnation),
    )


def _raft_settings(settings: Settings) -> RaftSettings:
    shortest, longest = settings.timings.election_timeout_ms
    return RaftSettings(
        election_timeout_min=shortest / 1000,
        election_timeout_max=longest / 1000,
        heartbeat_interval=settings.timings.heartbeat_ms / 1000,
        leader_fallback=longest / 1000,
    )


for command in (verify, repair, recover_command, restore, new_secret_key):
    main.add_command(command)


if __name__ == "__main__":
    main()
