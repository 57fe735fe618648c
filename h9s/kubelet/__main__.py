"""`howbelet`: runs the pods of one machine.

When it stops, the pods keep running, and the next howbelet takes them over. SIGUSR1 tells it that the machine
shuts down: it ends all pods in order, so that others replace them on other nodes, and exits. With
`--remove-pods` it instead stops and removes every pod of this node, and with `--cleanup` it removes its
changes to the machine's network, and detaches its copies of replicated volumes; then it exits.
"""

from __future__ import annotations

import asyncio
import fcntl
import logging
import signal
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager, contextmanager
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any

import click
import grpc.aio

from h9s import __version__
from h9s.api.stacks.stack_labels import SERVER_LABEL
from h9s.client.access.certificate_renewal import CertificateRenewal
from h9s.client.batching import BatchingClient
from h9s.client.connection.grpc_transport import PATIENT_OPTIONS, GrpcTransport
from h9s.client.daemons.configuration import cluster_label, load_checked
from h9s.clock import SystemClock, system_random
from h9s.config import ClientConfig
from h9s.errors import UsageError, usage_error_from_os
from h9s.kubelet.arguments import Arguments, click_options
from h9s.kubelet.backups.service import BackupJobsServer
from h9s.kubelet.eviction.gauges import Gauges
from h9s.kubelet.howbelet import Howbelet
from h9s.kubelet.kernel import linux_mounts
from h9s.kubelet.network.network_syncer import clean_up
from h9s.kubelet.nodes.join import config_path, join, read_token
from h9s.kubelet.nodes.reset import remove_all_pods, remove_all_volumes
from h9s.kubelet.nodes.restored_cluster import follow_restores
from h9s.kubelet.replication.host import detach_all
from h9s.kubelet.runtime.foreign import ForeignObjects
from h9s.kubelet.runtime_choice import ChosenRuntime, open_runtime
from h9s.kubelet.saved_logs.folder import SAVED_LOGS, SavedLogFolder
from h9s.kubelet.saved_logs.service import SavedLogsServer
from h9s.kubelet.server.images import ImagesServer
from h9s.kubelet.server.scrape_port import open_scrape_port
from h9s.kubelet.server.scrapes import ScrapeServer
from h9s.kubelet.server.server import MetricsServer, PodsServer, serve, stop
from h9s.kubelet.settings.howbelet import HowbeletSettings
from h9s.kubelet.stats.link_files import remove_all_links
from h9s.kubelet.stats.reports import NodeReports
from h9s.kubelet.volume_snapshots.transfer import SnapshotsServer
from h9s.kubelet.volumes.nfs import NfsMounts
from h9s.kubelet.volumes.volume_manager import VolumeManager
from h9s.monitoring.metrics import serve_metrics
from h9s.programs.daemon import run_daemon
from h9s.syntax.addresses import format_address

logger = logging.getLogger(__name__)

#: When the machine starts, how much later than the howbelet its Docker Engine may answer.
_ENGINE_TIMEOUT_SECONDS = 60.0
#: With --remove-pods: how long unmounting the NFS volumes of a pod may take.
_UNMOUNT_SECONDS = 20.0


@click.command()
@click.version_option(__version__)
def main(**options: Any) -> None:
    """Run the pods of this machine."""
    arguments = Arguments(**options)
    run_daemon(partial(_run, arguments), name=f"howbelet {arguments.node_name}")


main.params += click_options()


async def _run(arguments: Arguments) -> None:
    # The settings are built here only so that invalid options are refused before anything is done.
    arguments.settings(arguments.address, has_docker=False)
    machine_shuts_down = asyncio.Event()
    asyncio.get_running_loop().add_signal_handler(signal.SIGUSR1, machine_shuts_down.set)
    # A supervisor may have started this process with the signal blocked. A signal that was sent during the
    # start then waits, and reaches the handler now.
    signal.pthread_sigmask(signal.SIG_UNBLOCK, {signal.SIGUSR1})
    with _exclusive(arguments.data_dir):
        config = await _client_config(arguments)
        cluster = _cluster_label(config, arguments)
        if not (arguments.remove_pods or arguments.cleanup):
            await _run_pods(arguments, config, cluster, machine_shuts_down)
            return
        if arguments.remove_pods:
            await _remove_pods(arguments, cluster)
        if arguments.cleanup:
            await _clean_up(arguments, cluster)


async def _run_pods(
    arguments: Arguments, config: ClientConfig, cluster: str, machine_shuts_down: asyncio.Event
) -> None:
    """Run the node's pods until cancelled, or until the machine shuts down."""
    address = arguments.effective_address(config)
    bounds_pods = arguments.eviction(address).bounds_pods
    async with _opened_runtime(
        arguments, cluster, engine_timeout_seconds=_ENGINE_TIMEOUT_SECONDS, bounds_pods=bounds_pods
    ) as chosen:
        settings = arguments.settings(address, has_docker=chosen.runtime.name == "docker")
        await _serve(arguments, settings, config, chosen, machine_shuts_down)


async def _remove_pods(arguments: Arguments, cluster: str) -> None:
    """Stop and remove all pods of the node, with their directories and logs."""
    async with _opened_runtime(arguments, cluster, engine_timeout_seconds=0.0, bounds_pods=False) as chosen:
        grace = arguments.longest_grace
        count = await remove_all_pods(chosen.runtime, clock=SystemClock(), longest_grace=grace)
        nfs = NfsMounts(arguments.data_dir / linux_mounts.NFS_FOLDER, timeout_seconds=_UNMOUNT_SECONDS)
        volumes = VolumeManager(arguments.data_dir, may_mount=linux_mounts.may_mount(), nfs=nfs)
        await remove_all_volumes(volumes)
        _remove_logs(arguments)
        logger.info("removed %d pods", count)


@asynccontextmanager
async def _opened_runtime(
    arguments: Arguments, cluster: str, *, engine_timeout_seconds: float, bounds_pods: bool
) -> AsyncIterator[ChosenRuntime]:
    """Yield the node's runtime, and close it afterwards. The options are those of `open_runtime`."""
    chosen = await open_runtime(
        arguments.runtime,
        node_name=arguments.node_name,
        cluster=cluster,
        data_dir=arguments.data_dir,
        engine_address=arguments.docker_host,
        clock=SystemClock(),
        allow_cached_images=arguments.allow_cached_images,
        engine_timeout_seconds=engine_timeout_seconds,
        pod_network=arguments.pod_network,
        bounds_pods=bounds_pods,
    )
    logger.info("runtime %s (%s): %s", chosen.runtime.name, chosen.info.version, chosen.reason)
    try:
        yield chosen
    finally:
        await chosen.runtime.close()


async def _clean_up(arguments: Arguments, cluster: str) -> None:
    with usage_error_from_os("cannot detach the copies of replicated volumes"):
        await detach_all(arguments.data_dir)
    await clean_up(arguments.data_dir, cluster=cluster, node=arguments.node_name)


async def _serve(
    arguments: Arguments,
    settings: HowbeletSettings,
    config: ClientConfig,
    chosen: ChosenRuntime,
    machine_shuts_down: asyncio.Event,
) -> None:
    clock = SystemClock()
    serve_metrics(arguments.effective_metrics_address())
    with usage_error_from_os(f"cannot listen at {settings.address}"):
        scrapes, warning = open_scrape_port(settings.address, settings.port)
    settings = replace(settings, scrape_port=scrapes.getsockname()[1])
    gauges = Gauges(settings.eviction, chosen.info, data_dir=arguments.data_dir, pods=chosen.pods_cgroup)
    transport = GrpcTransport(config, changed_options=PATIENT_OPTIONS)
    async with BatchingClient(
        config, clock=clock, rng=system_random(), name="howbelet", transport=transport
    ) as client:
        howbelet = Howbelet(
            client,
            chosen.runtime,
            clock=clock,
            data_dir=arguments.data_dir,
            settings=settings,
            network=chosen.network,
            image_store=chosen.image_store,
            foreign=chosen.foreign,
            read_gauges=gauges.read,
        )
        if warning:
            logger.warning("%s", warning)
            howbelet.context.recorder.record(howbelet.context.node, "Warning", "MetricsPortTaken", warning)
        reports = NodeReports(howbelet.context, chosen.info, howbelet.known_pods, howbelet.usage)
        server = await _start_server(howbelet, reports, chosen.foreign)
        # The cluster's label on the containers must stay the same when a CA is replaced. `on_change` stores
        # the new CAs with the label, so that the next start recognizes the cluster.
        renewal = CertificateRenewal(
            arguments.client_config or config_path(arguments.data_dir),
            client,
            on_change=partial(_cluster_label, arguments=arguments),
        )
        try:
            async with asyncio.TaskGroup() as group:
                tasks = [
                    group.create_task(renewal.run(), name="certificate"),
                    group.create_task(howbelet.run(chosen.info), name="howbelet"),
                ]
                # Without a CA, the cluster has no TLS, and then no scrapes are served.
                if config.ca:
                    tasks.append(
                        group.create_task(ScrapeServer(client, reports.gzipped).run(scrapes), name="scrapes")
                    )
                # A server that a restore has replaced keeps its pods and volumes, and does not follow the
                # restore: another machine may have its name by now.
                if config.ca and SERVER_LABEL not in settings.node_labels:
                    # The transport sets `met_stranger` when a server turns out to be of another cluster or
                    # generation. That starts the search for a restored cluster.
                    following = follow_restores(client, renewal, suspicion=transport.met_stranger)
                    tasks.append(group.create_task(following, name="restores"))
                await machine_shuts_down.wait()
                await howbelet.shut_down()
                for task in tasks:
                    task.cancel()
        finally:
            scrapes.close()
            await stop(server)


async def _start_server(
    howbelet: Howbelet, reports: NodeReports, foreign: ForeignObjects | None
) -> grpc.aio.Server:
    """Serve the apiservers and the other nodes."""
    context, images = howbelet.context, howbelet.loaded_images
    client = context.client
    settings = context.settings
    is_secure = bool(context.client.config.ca)
    # The settings from the command line always name a directory for volumes, so the node has storage.
    assert howbelet.storage is not None
    pods = PodsServer(
        context.desired,
        context.runtime,
        clock=context.clock,
        is_secure=is_secure,
        reports=reports,
        claim_users=howbelet.claim_users,
        pushes=howbelet.storage.jobs.pushes,
        image_id=howbelet.image_id,
        saved_logs=howbelet.saved_logs,
        file_reads=howbelet.file_reads,
    )
    others = (
        BackupJobsServer(howbelet.storage, is_secure=is_secure),
        ImagesServer(images.store, on_upload=images.uploaded, is_secure=is_secure),
        SavedLogsServer(howbelet.saved_logs, is_secure=is_secure),
        SnapshotsServer(client, howbelet.storage.stores, node_name=settings.node_name, is_secure=is_secure),
    )
    return await serve(
        pods,
        MetricsServer(howbelet.usage, howbelet.usage_history, is_secure=is_secure),
        address=format_address(settings.address, settings.port),
        config=lambda: client.config,
        others=[service.add_to for service in others],
        foreign=foreign,
    )


def _remove_logs(arguments: Arguments) -> None:
    try:
        SavedLogFolder(arguments.data_dir / SAVED_LOGS).clear()
        remove_all_links(arguments.data_dir, arguments.effective_log_dir())
    except OSError as error:
        logger.warning("cannot delete the saved logs of removed containers, or the links to logs: %s", error)


def _cluster_label(config: ClientConfig, arguments: Arguments) -> str:
    """Return the label that marks this cluster's containers, and store the current CAs with it."""
    return cluster_label(arguments.cluster_label, ca=config.ca, data_dir=arguments.data_dir)


async def _client_config(arguments: Arguments) -> ClientConfig:
    """Return the client configuration: from the given file, by joining the cluster, or from an earlier join.
    Raises UsageError if there is none."""
    if arguments.client_config is not None:
        return load_checked(arguments.client_config)
    known = config_path(arguments.data_dir)
    if arguments.join:
        return await join(
            [arguments.join],
            partial(read_token, argument=arguments.token, file=arguments.token_file),
            node_name=arguments.node_name,
            data_dir=arguments.data_dir,
            clock=SystemClock(),
            rng=system_random(),
        )
    if known.exists():
        return load_checked(known)
    raise UsageError(
        "give --client-config, or --join and a token (`howbectl worker join` prints the command)"
    )


@contextmanager
def _exclusive(data_dir: Path) -> Iterator[None]:
    """Lock the data directory, so that a second howbelet cannot use the same containers. Raises UsageError
    if there is one."""
    with usage_error_from_os(f"cannot use the data directory {data_dir}"):
        data_dir.mkdir(parents=True, exist_ok=True, mode=0o700)
        file = (data_dir / "lock").open("w")
    with file:
        try:
            fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            raise UsageError(f"another howbelet uses the data directory {data_dir}") from None
        yield


if __name__ == "__main__":
    main()
