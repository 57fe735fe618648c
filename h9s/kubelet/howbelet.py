"""Starts and connects the howbelet's parts: one worker for each pod that the API or the runtime has.

The howbelet does not depend on a specific runtime or transport. When it stops, all containers keep running.
When it starts again, it takes them over.
"""

from __future__ import annotations

import asyncio
import logging
from collections import ChainMap
from collections.abc import Callable, Mapping
from concurrent.futures import Executor, ThreadPoolExecutor
from functools import partial
from pathlib import Path
from typing import NoReturn

from h9s._pb import core_pb2
from h9s.api.images.image_checks import QUESTION_MARK, Answer, Question
from h9s.api.images.loaded_images import uses_image
from h9s.api.stacks.stack_labels import PULL_SUFFIX, STILL_PULLING
from h9s.api.volumes import replication
from h9s.api.workloads import pods
from h9s.client.caches.object_watches import ObjectWatches
from h9s.client.client import Client
from h9s.client.events import EventRecorder
from h9s.client.informer import Informer
from h9s.clock import Clock
from h9s.concurrency.time_limit import is_set_within, time_limit
from h9s.errors import H9sError, NotFoundError
from h9s.kubelet import metrics
from h9s.kubelet.backups.transfers import NodeStorage
from h9s.kubelet.containers import container_roles
from h9s.kubelet.containers.cluster_dns import ClusterNamesWatch
from h9s.kubelet.containers.resource_fields import Allocatable
from h9s.kubelet.containers.service_lister import ServiceLister
from h9s.kubelet.context import NodeContext
from h9s.kubelet.devices.manager import DeviceManager
from h9s.kubelet.docker_view.sockets import DockerSockets
from h9s.kubelet.eviction.decisions import Reading
from h9s.kubelet.eviction.manager import EvictionManager
from h9s.kubelet.images.garbage_collection import ImageGarbageCollector, ImageStore
from h9s.kubelet.images.loaded_images import LoadedImages
from h9s.kubelet.images.next_images import NextEngineImages, NextImages, NextPrograms
from h9s.kubelet.images.pinned import PinnedImages
from h9s.kubelet.images.pins import ImagePins
from h9s.kubelet.images.pulls import ImagePulls
from h9s.kubelet.images.runnable import RunnableImages
from h9s.kubelet.images.standby import StandbyImages
from h9s.kubelet.images.store import ArchiveStore
from h9s.kubelet.kernel import linux_mounts
from h9s.kubelet.network.cluster_network import ClusterNetworkWatch
from h9s.kubelet.network.network_file import NETWORK_FILE, NetworkFile
from h9s.kubelet.network.network_syncer import NetworkSyncer
from h9s.kubelet.network.path_meter import PathMeter
from h9s.kubelet.network.path_probe import PathProbe
from h9s.kubelet.network.pod_network import PodNetwork
from h9s.kubelet.nodes.engine_watch import EngineWatch
from h9s.kubelet.nodes.foreign_watch import ForeignWatch
from h9s.kubelet.nodes.node_status import NodeStatusManager, allocatable
from h9s.kubelet.nodes.pool_watch import PoolWatch
from h9s.kubelet.pod_workers.endpoint_withdrawal import ApiEndpointWithdrawals
from h9s.kubelet.pod_workers.run_options_generator import RunOptionsGenerator
from h9s.kubelet.pod_workers.worker_context import WorkerContext
from h9s.kubelet.pod_workers.workers import PodWorkers
from h9s.kubelet.pods.desired_pods import DesiredPods, PodCheckpoint
from h9s.kubelet.process.exec_attach import start_script
from h9s.kubelet.replication.host import ReplicationHost
from h9s.kubelet.replication.manager import ReplicationManager
from h9s.kubelet.replication.path_watch import PathWatch
from h9s.kubelet.replication.users import VolumeUsers
from h9s.kubelet.runtime.foreign import ForeignObjects
from h9s.kubelet.runtime.interface import ImagePullError, Runtime, RuntimeFailureError, RuntimeInfo
from h9s.kubelet.runtime.observed import ObservedPod
from h9s.kubelet.saved_logs.folder import SAVED_LOGS, SavedLogFolder
from h9s.kubelet.saved_logs.saver import LogSaver
from h9s.kubelet.server.file_reads import FileReads
from h9s.kubelet.settings.eviction import MI, Signal
from h9s.kubelet.settings.howbelet import HowbeletSettings
from h9s.kubelet.stats.log_links import LogLinks
from h9s.kubelet.stats.usage import UsageMeter
from h9s.kubelet.stats.usage_history import UsageHistory
from h9s.kubelet.status.status_manager import StatusManager
from h9s.kubelet.status.termination_messages import sweep as sweep_messages
from h9s.kubelet.volume_snapshots.captures import Captures
from h9s.kubelet.volume_snapshots.claim_users import ClaimUsers
from h9s.kubelet.volume_snapshots.jobs import Jobs
from h9s.kubelet.volume_snapshots.manager import VolumeSnapshotManager
from h9s.kubelet.volume_snapshots.stores import PoolStores
from h9s.kubelet.volumes.local_path import LocalPathProvisioner
from h9s.kubelet.volumes.nfs import NfsMounts
from h9s.kubelet.volumes.tokens import ServiceAccountTokens
from h9s.kubelet.volumes.volume_manager import VolumeManager

logger = logging.getLogger(__name__)

#: When the machine shuts down: how long reporting the last statuses may take.
_LAST_REPORT_SECONDS = 3.0
#: Events are for people: writing them must not delay the pods.
_EVENTS_INTERVAL_SECONDS = 1.0
#: How long `image_id` waits for a pull before it answers that the pull is still running. It has to answer
#: before the caller's timeout of 30 s.
_PULL_ANSWER_SECONDS = 20.0


class Howbelet:
    """Runs the pods that are bound to one node."""

    def __init__(
        self,
        client: Client,
        runtime: Runtime,
        *,
        clock: Clock,
        data_dir: Path,
        settings: HowbeletSettings,
        network: PodNetwork | None = None,
        image_store: ImageStore | None = None,
        foreign: ForeignObjects | None = None,
        read_gauges: Callable[[], Reading] | None = None,
        disk: Executor | None = None,
    ) -> None:
        """Build all parts of the howbelet.

        `network` connects the pods; if it is None, the runtime does. Without `image_store`, no image is
        pinned, kept for a failover or removed. `read_gauges` measures the machine; without it, no pod is
        evicted. `disk` writes checkpoints and saved logs, in order. With `foreign`, the node reports the
        containers of the engine's other users.
        """
        self._runtime, self._clock, self._settings = runtime, clock, settings
        #: This is set once workers may run.
        self._loaded = asyncio.Event()
        #: Whether the runtime has listed all pods at least once.
        self._has_compared = False

        self._recorder = EventRecorder(
            client, "howbelet", host=settings.node_name, interval=_EVENTS_INTERVAL_SECONDS
        )
        self._statuses = StatusManager(client)
        self._informer = Informer(client, core_pb2.Pod, field_selector=f"spec.nodeName={settings.node_name}")
        self._disk = disk or ThreadPoolExecutor(1, thread_name_prefix="checkpoint")
        self.desired = DesiredPods(
            PodCheckpoint(data_dir / "pods", run=self._disk.submit),
            on_change=self._on_pod_change,
            has_known_status=self._has_known_status,
        )
        self.context = NodeContext(client, runtime, clock, data_dir, settings, self._recorder, self.desired)
        # Saved logs have a thread of their own, since a user's search must not delay a checkpoint.
        self._log_disk = disk or ThreadPoolExecutor(1, thread_name_prefix="saved logs")
        self.saved_logs = LogSaver(
            runtime,
            SavedLogFolder(data_dir / SAVED_LOGS),
            node_name=settings.node_name,
            clock=clock,
            disk=self._log_disk,
        )
        self._pods = PodWorkers(self.context)
        self._workers = self._pods.by_uid
        self._build_node(network)
        self._foreign: ForeignWatch | None = None
        if foreign is not None:
            self._foreign = ForeignWatch(
                foreign, self.desired, wake=self._pods.wake, on_annotation=self._node.refresh
            )
        self._build_network(network)
        self._build_replication()
        self._build_pod_inputs(connects=network is not None)
        self._build_images(image_store)
        self._build_eviction(read_gauges)
        self._build_storage()

    def _build_node(self, network: PodNetwork | None) -> None:
        """Build the parts that report on the node and measure it."""
        context = self.context
        self._devices = DeviceManager(context, wake=self._on_reference_change, on_offer=self._on_node_change)
        self._engine = EngineWatch(context, self._pods, on_change=self._on_node_change)
        self._node = NodeStatusManager(
            context,
            is_healthy=self._engine.is_healthy,
            network=network,
            extended_capacity=self._devices.capacity,
        )
        self._node.reporters.append(self._engine.conditions)
        self._log_links = LogLinks(self._runtime, log_dir=self._settings.log_dir, data_dir=context.data_dir)
        self.usage = UsageMeter(
            self._runtime, self._observed, node_name=self._settings.node_name, clock=self._clock
        )
        self.usage_history = UsageHistory(self._runtime, self._observed, clock=self._clock)

    def _build_network(self, network: PodNetwork | None) -> None:
        """Build the watches of the cluster's ranges and names. With `network`, also build what keeps and
        probes the routes to other nodes."""
        client, data_dir, settings = self.context.client, self.context.data_dir, self._settings
        self._network = ClusterNetworkWatch(client, data_dir / "cluster-network")
        self._names = ClusterNamesWatch(
            self._network, data_dir / "cluster-dns", timeout_seconds=settings.dns_timeout_seconds
        )
        self._pod_network: NetworkSyncer | None = None
        self._probe: PathProbe | None = None
        self._meter: PathMeter | None = None
        if network is None:
            return
        self._pod_network = NetworkSyncer(
            client,
            network,
            self._network,
            node_name=settings.node_name,
            address=settings.address,
            file=NetworkFile(data_dir / NETWORK_FILE),
            away_seconds=settings.away_seconds,
        )
        self._meter = PathMeter(client, self._pod_network.nodes, node_name=settings.node_name)
        self._probe = PathProbe(
            network,
            self._pod_network.nodes,
            node_name=settings.node_name,
            names=lambda: self._names.current,
            on_change=self._node.refresh,
            is_cut_off=self._node.is_cut_off,
            clock=self._clock,
            meter=self._meter,
        )
        self._node.reporters.append(self._probe.conditions)

    def _build_replication(self) -> None:
        self._pools = PoolWatch(
            self._settings.pools, self.context.data_dir, self._settings.eviction, self._node.refresh
        )
        self._node.reporters.append(self._pools.conditions)
        self._volume_users = users = VolumeUsers(self.context, self._workers)
        host = ReplicationHost(
            self.context, kill=users.kill, on_offer=self._node.refresh, disks=self._pools.disks
        )
        self._replication = ReplicationManager(self.context, host, users)
        if self._pod_network is not None and self._meter is not None:
            nodes, wake = self._pod_network.nodes, self._replication.wake
            host.paths = PathWatch(nodes, self._meter, clock=self._clock, on_change=wake).paths
        self._node.annotations = lambda: {
            replication.NODE_OFFER: host.offer.annotation(),
            **self._pools.annotations,
            **(self._foreign.annotations if self._foreign is not None else {}),
        }

    def _build_pod_inputs(self, *, connects: bool) -> None:
        """Build the parts that provide what pods get from outside their specs. `connects` says that the
        howbelet connects the pods to the network, and not their runtime."""
        client, data_dir, on_change = self.context.client, self.context.data_dir, self._on_reference_change
        self._objects = ObjectWatches(client, node_name=self._settings.node_name, on_change=on_change)
        self._tokens = ServiceAccountTokens(client, on_change=on_change)
        self._services = ServiceLister(client, data_dir, on_known=self._on_services_known)
        self._withdrawals = ApiEndpointWithdrawals(
            client, may_get_traffic=self._services.may_select, wake=self._pods.wake
        )
        nfs = NfsMounts(data_dir / linux_mounts.NFS_FOLDER, on_change=on_change)
        may_mount = self._settings.mounts and linux_mounts.may_mount()
        self._volumes = VolumeManager(
            data_dir, may_mount=may_mount, nfs=nfs, replicated=self._replication, pools=self._pools.disks
        )
        self.file_reads = FileReads(client, self.desired, self._volumes, start_script)
        self._sockets = DockerSockets(self.context, self._volumes)
        self._run_options = RunOptionsGenerator(
            self._objects,
            self._volumes,
            services=self._services,
            tokens=self._tokens,
            recorder=self._recorder,
            find=self.desired.get,
            host_ip=self._settings.worker.host_ip,
            names=self._names,
            connects=connects,
            can_mount=self._volumes.may_mount or self._runtime.has_own_files,
            devices=self._devices,
            sockets=self._sockets,
        )

    def _build_images(self, store: ImageStore | None) -> None:
        context = self.context
        self.loaded_images = LoadedImages(
            context.client,
            ArchiveStore(context.data_dir / "images", clock=self._clock),
            self._runtime.image_loader,
            node_name=self._settings.node_name,
            away_seconds=self._settings.away_seconds,
            on_loaded=self._on_image_loaded,
        )
        self._image_gc: ImageGarbageCollector | None = None
        self._image_pins: ImagePins | None = None
        self._image_pulls = pulls = ImagePulls(context)
        self._next_images: NextImages = NextPrograms(self._runtime)
        if store is not None:
            self._image_gc = ImageGarbageCollector(
                store,
                context.data_dir / "image-use.json",
                policy=self._settings.image_gc,
                clock=self._clock,
                pod_images=lambda: self._pod_images() | pulls.images_to_keep(),
                kept_ids=lambda: {
                    *self.loaded_images.engine_ids(),
                    *pulls.ids_to_keep(),
                    *self._standby_images.ids_to_keep(),
                },
                record=partial(self._recorder.record, context.node),
                standby_ids=lambda: self._standby_images.ids(),
            )
            self.loaded_images.on_replaced = self._image_gc.count_as_pulled
            images = PinnedImages(store.puller, self.loaded_images)
            runnable = RunnableImages(context, images)
            self._standby_images: StandbyImages = StandbyImages(
                context, images, runnable, make_room=self._image_gc.make_room
            )
            self._image_pins = ImagePins(
                context,
                images,
                runnable,
                standby_entries=self._standby_images.entries,
                was_pulled=self._image_gc.was_pulled,
                pulled_for=pulls.pulled_for,
            )
            self._next_images = NextEngineImages(images, runnable, self._image_pins, self._image_gc)

    def _build_eviction(self, read_gauges: Callable[[], Reading] | None) -> None:
        self._evictions: EvictionManager | None = None
        if read_gauges is not None:
            self._evictions = EvictionManager(
                self.context,
                read_gauges,
                self._volumes.empty_dirs,
                workers=self._workers,
                reclaim_logs=self.saved_logs.give_way,
                reclaim_images=self._image_gc.reclaim if self._image_gc is not None else None,
                on_change=self._node.refresh,
            )
            self._node.reporters.append(self._evictions.conditions)

    def _build_storage(self) -> None:
        """Build the parts for the volumes of the built-in provisioner, and for their snapshots."""
        client, node_name = self.context.client, self._settings.node_name
        self.claim_users = ClaimUsers(self.context, self._workers.values)
        # These four stay None if the settings name no directory. The command line always names one.
        self._local_paths: LocalPathProvisioner | None = None
        self._snapshots: VolumeSnapshotManager | None = None
        self.captures: Captures | None = None
        self.storage: NodeStorage | None = None
        if directory := self._settings.local_path_directory:
            self._local_paths = LocalPathProvisioner(
                client, node_name=node_name, root=Path(directory), pools=self._pools.disks
            )
            stores = PoolStores(Path(directory), self._pools.disks)
            self.captures = Captures(
                self.context, stores, self.claim_users, self._replication, is_gone=self._local_paths.is_gone
            )
            if self._evictions is not None:
                self._evictions.reclaim_copies = self._reclaim_copies
            jobs = Jobs(
                self.context, stores, self.claim_users, self._objects, self._replication, self.captures
            )
            self.storage = NodeStorage(
                self.context, stores, self.captures, self._volumes, self.loaded_images, jobs
            )
            self._snapshots = VolumeSnapshotManager(
                self.context, stores, jobs, self.claim_users, self.captures
            )

    async def _reclaim_copies(self) -> bool:
        """Free disk space by removing the checkpoints of updates that are up, then staging copies and
        block snapshots. Return whether there were any."""
        assert self.captures is not None
        assert self._snapshots is not None
        had_checkpoints = await self._snapshots.expendable.give_way()
        had_staging_copies = await self.captures.give_way()
        replication_gave_way = await self._replication.give_way()
        return had_checkpoints or had_staging_copies or replication_gave_way

    async def image_id(self, uid: str, name: str) -> str:
        """Return the id that the image name of a pod's container stands for now.

        `name` is the container's name. With `PULL_SUFFIX` at its end, the registry is asked, and the result
        is `STILL_PULLING` if that takes too long. If `name` is a question of `image_checks` instead, the
        result is its answer. Raises H9sError.
        """
        if name.startswith(QUESTION_MARK):
            return (await self._check_image(uid, Question.read(name))).written()
        pull = name.endswith(PULL_SUFFIX)
        name = name.removesuffix(PULL_SUFFIX)
        pod = self.desired.get(uid)
        worker = self._workers.get(uid)
        container = None if pod is None else container_roles.find(pod, name)
        if pod is None or worker is None or container is None:
            raise NotFoundError(f"this node has no container {name!r} of that pod")
        try:
            async with time_limit(_PULL_ANSWER_SECONDS if pull else None):
                return await worker.image_id(pod, container, pull=pull)
        except TimeoutError:
            return STILL_PULLING

    async def _check_image(self, uid: str, question: Question) -> Answer:
        """Return whether this node could get an image with the pull secrets of a pod. Raises H9sError."""
        pod = self.desired.get(uid)
        if pod is None:
            raise NotFoundError("this node does not have that pod")
        logins, _ = await self._run_options.pull_logins(pod)
        try:
            await self._next_images.check(question, logins)
        except ImagePullError as error:
            return Answer(error.message, error.fault)
        return Answer()

    async def run(self, info: RuntimeInfo) -> NoReturn:
        """Run until cancelled. `info` has the properties of the prepared runtime."""
        with self._disk, self._log_disk:
            try:
                await self._run_all(info)
            finally:
                await self._volumes.nfs.close()

    async def _run_all(self, info: RuntimeInfo) -> NoReturn:
        if self._evictions is not None:
            await self._evictions.prepare(cpu_millis=info.cpu_millis)
        self._run_options.allocatable = allocatable(self._capacity(info), self._settings.eviction)
        if info.warning:
            logger.warning("%s", info.warning)
            self._recorder.record(self.context.node, "Warning", "RuntimeSettings", info.warning)
        self._engine.ping_problem = info.problem
        await self._pools.prepare(info.container_folder)
        await self._replication.prepare()
        async with asyncio.TaskGroup() as group:
            group.create_task(self._pools.run(), name="pools")
            group.create_task(self._replication.run(), name="replicated volumes")
            group.create_task(self._objects.run(), name="objects that pods refer to")
            group.create_task(self._tokens.run(), name="tokens")
            group.create_task(self._services.run(), name="services")
            group.create_task(self._withdrawals.run(), name="withdrawals")
            self._informer.add_handler(self.desired.update)
            group.create_task(self._informer.run(), name="pods")
            group.create_task(self._statuses.run(), name="statuses")
            group.create_task(self._recorder.run(), name="events")
            group.create_task(self._devices.run(), name="devices")
            group.create_task(self._node.run(info, partial(self._capacity, info)), name="node")
            platform = f"{info.operating_system}/{info.architecture}"
            group.create_task(self.loaded_images.run(platform), name="loaded images")
            if self._pod_network is not None:
                group.create_task(self._pod_network.run(), name="the pods' network")
            if self._local_paths is not None:
                group.create_task(self._local_paths.run(), name="directories of volumes")
            group.create_task(self._network.run(), name="the cluster's network")
            group.create_task(self._names.run(), name="the cluster's names")
            await self.claim_users.recover()
            group.create_task(self.claim_users.run(), name="frozen containers")
            await self._load_desired_pods(group)
            await self._sockets.resume(group)
            self._pods.start(group, self._worker_context())
            self._loaded.set()
            if self._evictions is not None:
                group.create_task(self._evictions.run(), name="eviction")
            group.create_task(self._run_options.run(), name="volumes")
            group.create_task(self._pods.follow_runtime(), name="runtime events")
            group.create_task(self._resync(group), name="resync")
            group.create_task(self._engine.run(), name="engine")
            if self._foreign is not None:
                group.create_task(self._foreign.run(), name="foreign containers")
            if self._probe is not None:
                group.create_task(self._probe.run(), name="path probe")
            if self._snapshots is not None:
                group.create_task(self._run_snapshots(self._snapshots), name="snapshots")
            if self.captures is not None:
                group.create_task(self.captures.run(), name="staging copies")
            group.create_task(self.usage_history.run(), name="usage history")
            group.create_task(self._log_links.run(), name="links to logs")
            group.create_task(self.saved_logs.run(), name="saved logs")
            group.create_task(self._image_pulls.run(self._next_images), name="image pulls")
            if self._image_gc is not None:
                group.create_task(self._image_gc.run(), name="unused images")
            if self._image_pins is not None:
                group.create_task(self._image_pins.run(), name="image pins")
                group.create_task(self._standby_images.run(), name="standby images")
        raise AssertionError("a howbelet does not end")

    def _capacity(self, info: RuntimeInfo) -> Allocatable:
        """Return the machine's size as last measured. It can change if the machine is a container."""
        levels = self._evictions.reading.levels if self._evictions is not None else {}
        sizes = {signal: level.capacity for signal, level in levels.items()}
        # The disk's size is rounded down to whole MiB, and is 0 if it is not measured.
        disk = sizes.get(Signal.NODE_BYTES, 0) // MI * MI
        return Allocatable(info.cpu_millis, sizes.get(Signal.MEMORY, info.memory_bytes), disk)

    async def _load_desired_pods(self, group: asyncio.TaskGroup) -> None:
        """Wait until the apiservers have listed the node's pods. If they are unavailable, use the pods of
        the last run."""
        if not await is_set_within(self._informer.synced, self._settings.away_seconds):
            count = self.desired.restore()
            self._services.restore()
            logger.warning("the apiservers are unavailable: using the %d pods of the last run", count)
            group.create_task(self._take_listing(), name="first list")
        else:
            await self._take_listing()

    async def _take_listing(self) -> None:
        await self._informer.synced.wait()
        self.desired.finish_list({pod.metadata.uid for pod in self._informer.items()})
        self._pods.wake_all(self._workers)

    async def _run_snapshots(self, manager: VolumeSnapshotManager) -> NoReturn:
        """Run the manager of snapshots. Only pods that have a worker are frozen or stopped, so all of them
        get one first."""
        await self._informer.synced.wait()
        self._pods.wake_all(self.desired.uids())
        assert self.storage is not None
        await self.storage.start()
        await manager.run()

    async def shut_down(self) -> None:
        """End all pods, because the machine shuts down. The node is not ready from now on, and takes no new
        pods. Return when nothing runs any more and the API knows it, or after the time that the settings
        allow."""
        logger.info("the machine shuts down: ending all pods")
        message = "the machine shuts down: all pods end"
        self._recorder.record(self.context.node, "Normal", "NodeShutdown", message)
        self._node.shut_down()
        if self._snapshots is not None:
            self._snapshots.shut_down()
        await self._loaded.wait()
        await self._pods.end_all()
        try:
            async with time_limit(_LAST_REPORT_SECONDS):
                await self._statuses.wait_until_sent()
                await self._recorder.flush()
        except (TimeoutError, H9sError):
            logger.warning("the apiservers do not answer, and may not know how all pods have ended")
        await self._replication.shut_down()

    # -- waking

    def _on_pod_change(self, uid: str) -> None:
        self._run_options.touch(uid)
        self._pods.wake(uid)
        if self._foreign is not None:
            self._foreign.note_pod(uid)

    def _has_known_status(self, pod: core_pb2.Pod) -> bool:
        """Return whether a pod's status is the one that its worker has reported, so that the worker need not
        run. The result is False for a pod that has ended or has a deadline, because its worker acts on the
        status in the API."""
        needs_stored_status = pods.is_terminal(pod) or pod.spec.HasField("active_deadline_seconds")
        return not needs_stored_status and self._statuses.is_reported(pod)

    def _on_reference_change(self, uid: str) -> None:
        self._run_options.touch(uid)
        worker = self._workers.get(uid)
        if worker is not None:
            worker.references_changed()

    def _on_observed(self, observed: ObservedPod) -> None:
        self._log_links.follow(observed)
        if self._image_pins is not None:
            self._image_pins.observe(observed)

    def _on_node_change(self) -> None:
        self._node.refresh()

    def _on_image_loaded(self, name: str) -> None:
        """Wake the pods that use a newly loaded image. Those that have failed to pull it need not wait for
        their back-off."""
        for uid, worker in self._workers.items():
            if (pod := self.desired.get(uid)) is not None and uses_image(pod, name):
                worker.references_changed()

    def _on_services_known(self) -> None:
        for worker in self._workers.values():
            worker.references_changed()

    def _worker_context(self) -> WorkerContext:
        return WorkerContext(
            desired=self.desired,
            runtime=self._runtime,
            statuses=self._statuses,
            recorder=self._recorder,
            run_options=self._run_options,
            withdrawals=self._withdrawals,
            clock=self._clock,
            settings=self._settings.worker,
            holds=ChainMap(self._volume_users.holds, self.claim_users.holds),
            resolve_image=self.loaded_images.resolve,
            image_pins=self._image_pins,
            save_log=self.saved_logs.save,
            on_observed=self._on_observed,
            foreign_containers=self._foreign.of_pod if self._foreign is not None else lambda _: None,
            admit=self._evictions.admit if self._evictions is not None else lambda *_: None,
        )

    async def _resync(self, group: asyncio.TaskGroup) -> NoReturn:
        """Compare everything periodically, in case an event was missed."""
        sweep: asyncio.Task[None] | None = None
        while True:
            pause = self._settings.resync_seconds
            try:
                everything = await self._runtime.observe_all()
            except RuntimeFailureError as error:
                self._engine.list_problem = error.message
                pause = min(pause, self._settings.worker.retry_seconds)
            else:
                self._engine.list_problem = ""
                self._compare(everything)
                # Remove the files that pods have left behind, but only once the node's pods are known for
                # sure.
                if self.desired.complete:
                    wanted = self._workers.keys() | everything.keys() | self.desired.uids()
                    sweep_messages(self._pods.message_folder, wanted)
                    # The sweep has a task of its own, so that a slow disk does not delay the next comparison.
                    if sweep is None or sweep.done():
                        sweep = group.create_task(self._run_options.sweep(wanted), name="sweep of volumes")
            await asyncio.sleep(pause)

    def _compare(self, everything: Mapping[str, ObservedPod]) -> None:
        """Wake each pod whose worker has not seen the runtime's present state, and update the metrics."""
        for uid in sorted(self._workers.keys() | everything.keys() | self.desired.uids()):
            worker = self._workers.get(uid)
            in_runtime = everything.get(uid)
            if worker is None or in_runtime is None or in_runtime != worker.observed:
                self._pods.wake(uid)
        self._log_links.resync(everything, self._workers.keys())
        self._has_compared = True
        running = [pod.running for pod in everything.values() if pod.running]
        metrics.PODS.set(len(self._workers))
        metrics.RUNNING_PODS.set(len(running))
        metrics.RUNNING_CONTAINERS.set(sum(len(containers) for containers in running))

    def known_pods(self) -> list[ObservedPod] | None:
        """Return the last observed state of each pod, or None until the runtime has listed them."""
        return self._observed() if self._has_compared else None

    def _observed(self) -> list[ObservedPod]:
        return [worker.observed for worker in self._workers.values()]

    def _pod_images(self) -> set[str]:
        unfinished = (
            pod for pod in map(self.desired.get, self.desired.uids()) if pod and not pods.is_terminal(pod)
        )
        return {container.image for pod in unfinished for container in pods.all_containers(pod)}
