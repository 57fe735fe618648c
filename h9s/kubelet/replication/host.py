"""What all copies of a machine share: its disk, the kernel's helper and events, and the nftables table.

The *helper* is the one program that the kernel runs for all of DRBD. h9s installs a script as the helper,
which runs the fence handler. A *trial* makes the kernel run the handler for a tiny test device, to prove that
this works. No new copy is created until a trial has succeeded.

The port of a copy is also the minor number of its DRBD device.
"""

from __future__ import annotations

import asyncio
import logging
import os
from collections.abc import Awaitable, Callable, Collection, Mapping
from contextlib import closing
from functools import partial
from pathlib import Path
from typing import NoReturn

from h9s._pb.replication_pb2 import CopyNote
from h9s.api.volumes import replication
from h9s.api.volumes.replication import Offer
from h9s.clock import system_random
from h9s.concurrency.time_limit import is_set_within
from h9s.files import presence
from h9s.kubelet.context import NodeContext
from h9s.kubelet.kernel import pool_disks
from h9s.kubelet.replication import block_devices, drbd, fence_trial, fencing, firewall, support
from h9s.kubelet.replication.files import MIB, CopyFiles, all_stores, pool_stores
from h9s.kubelet.replication.initialization import Initializer
from h9s.kubelet.replication.observed import Device, Paths, Step
from h9s.kubelet.replication.rollbacks import RollbackCounter
from h9s.kubelet.replication.steps import JOB, LocalCopy
from h9s.kubelet.settings.eviction import reserve_of_copies
from h9s.network.managed_table import ManagedTable
from h9s.network.nftables import Nftables, NftablesError
from h9s.network.table_replacement import removal

logger = logging.getLogger(__name__)

_RETRY_SECONDS = 2.0
#: After a start, the trial of the fence handler is put off for this long, so that the machine's existing
#: copies recover first. It runs earlier if a new copy needs its result.
_RECOVERY_SECONDS = 60.0
#: The first and the longest pause before a trial that has failed is repeated.
_FIRST_PAUSE_SECONDS = 10.0
_LONGEST_PAUSE_SECONDS = 600.0


class ReplicationHost:
    """What all copies of one machine share. On a machine that has no copies, it only loads the kernel's
    modules and tries the fence handler."""

    def __init__(
        self,
        context: NodeContext,
        *,
        kill: Callable[[Collection[str]], Awaitable[None]],
        on_offer: Callable[[], None],
        disks: pool_disks.PoolDisks = pool_disks.NO_POOLS,
    ) -> None:
        """Create the host. `kill` kills the pods with the given uids. `on_offer` is called when `offer` has
        changed."""
        self._context, self._settings, self._kill, self._on_offer = context, context.settings, kill, on_offer
        self._store = CopyFiles(
            context.data_dir, reserve=partial(reserve_of_copies, context.settings.eviction)
        )
        self._disks = disks
        #: The stores of all pools that the node has, or has had.
        self._stores = {"": self._store}
        #: What the node announces about itself: its room for copies, or why it can take none.
        self.offer = Offer("it was not set up by `h9s server` or `h9s agent`")
        #: Set once the machine has all that copies need.
        self.is_usable = asyncio.Event()
        self._has_copies = asyncio.Event()
        #: The folders of copies whose note cannot be read, or that a copy with a higher epoch has superseded.
        self._unreadable: list[Path] = []
        self._firewall_inputs: tuple[Mapping[int, str], Collection[str]] = {}, []
        self._firewall_changed = asyncio.Event()
        self._firewall_applied = asyncio.Event()
        self.rollbacks = RollbackCounter(context)
        #: This returns what is known about bad paths. A howbelet that measures them replaces it.
        self.paths: Callable[[], Paths] = Paths
        arbiter = fencing.Arbiter(
            context.client,
            context.settings.node_name,
            check_disk=self.rollbacks.check,
            paths=lambda: self.paths(),
        )
        self.fences = fencing.FenceServer(arbiter)
        self._installing = asyncio.Lock()
        #: Set to ask for a trial of the fence handler.
        self._must_try = asyncio.Event()
        #: Set once the first trial has ended.
        self._has_tried = asyncio.Event()
        #: What the last trial of the fence handler has found, and what `fencing.can_start` said then.
        self._fence_problem, self._could_start = "", False

    def new_copy(self, volume: str, pool: str = "") -> LocalCopy:
        """Return the place for a copy of this volume."""
        self._has_copies.set()
        store, disks = self._stores.get(pool), self._disks
        if store is None:
            # The node has never had this pool, so the copy does not get past `Step.FIND_DISK`.
            store, disks = CopyFiles(self._context.data_dir, pool=pool), pool_disks.NO_POOLS
        return LocalCopy(volume, store, rng=self._context.client.rng, kill=self._kill, disks=disks)

    def _usable_stores(self) -> list[CopyFiles]:
        """Return the stores whose disks are there. The call blocks."""
        return [store for pool, store in self._stores.items() if not self._disks.problem(pool)]

    def devices(self) -> Mapping[int, Device]:
        """Return all of DRBD's devices as they are now."""
        return drbd.devices()

    def activity(self) -> str:
        """Return a text that changes whenever a copy is written to."""
        return drbd.status_text()

    async def prepare(self) -> dict[str, LocalCopy]:
        """Take up the copies that the machine has, and return them by volume."""
        if self._settings.fence_config is None:
            return {}
        try:
            self._stores |= await asyncio.to_thread(pool_stores, self._disks, self._settings.eviction)
        except OSError as error:
            # The pools cannot be used then, but the copies in the default pool must go on.
            logger.warning("the copies in pools cannot be taken up: %s", error)
        found: dict[Path, CopyNote | None] = {}
        for store in await asyncio.to_thread(self._usable_stores):
            try:
                await asyncio.to_thread(store.clear_scratch)
            except OSError as error:
                logger.warning("an unfinished copy cannot be removed: %s", error)
            found |= await asyncio.to_thread(store.notes)
        # Of two copies of one volume, the one with the higher epoch counts.
        readable = sorted(filter(None, found.values()), key=lambda note: note.record.status.epoch)
        notes = {note.record.metadata.name: note for note in readable}
        self._unreadable = [folder for folder, note in found.items() if note not in notes.values()]
        attached = (
            {each.volume: each for each in block_devices.attachments()}
            if presence.exists(self._store.root)
            else {}
        )
        pools = {name: note.record.spec.pool for name, note in notes.items()}
        pools |= {name: attachment.pool for name, attachment in attached.items()}
        copies = {name: self.new_copy(name, pool) for name, pool in pools.items()}
        for name, copy in copies.items():
            await asyncio.to_thread(copy.take_up, notes.get(name), attached.get(name))
            try:
                if copy.pool not in self._disks.hanging:
                    await copy.stack.remove_snapshot()
            except (OSError, drbd.StepError) as error:
                logger.warning("%s: an old snapshot cannot be removed: %s", copy.stack.resource, error)
            # A copy's users are pods and jobs of the howbelet. Pods outlive a restart, but those jobs do not.
            if copy.users:
                copy.update(users=tuple(each for each in copy.users if not each.startswith(JOB)))
        await self.renew_offer({each.stack.minor for each in copies.values()}, ())
        return copies

    async def run(self, on_event: Callable[[], None]) -> NoReturn:
        """Run until cancelled. `on_event` is called whenever a device may have changed."""
        await self.is_usable.wait()
        async with asyncio.TaskGroup() as group:
            group.create_task(self.fences.run(), name="fence handlers")
            group.create_task(self._keep_handler_proven(), name="trials of the fence handler")
            await self._has_copies.wait()
            group.create_task(drbd.follow_events(on_event), name="events of DRBD")
            group.create_task(
                Initializer(block_devices.LOOPS, self._context.clock).run(), name="initialization"
            )
            try:
                await self._install_helper()
            except (OSError, drbd.StepError) as error:
                logger.warning("DRBD's helper cannot be renewed: %s", error)
            while True:
                try:
                    await self._keep_table()
                except* (OSError, NftablesError) as errors:
                    logger.warning("the table %s cannot be written: %s", firewall.TABLE, errors.exceptions[0])
                await asyncio.sleep(_RETRY_SECONDS)

    async def before(self, step: Step) -> None:
        """Make sure of what the step needs of the machine. Raises StepError, OSError."""
        if step in (Step.CREATE, Step.ATTACH) and not self.is_usable.is_set():
            raise drbd.StepError(self.offer.problem)
        if step is Step.CREATE:
            if not self._has_tried.is_set():
                self._must_try.set()
                await self._has_tried.wait()
            if self._fence_problem:
                raise drbd.StepError(self._fence_problem)
        elif step is Step.ATTACH:
            await self._install_helper()
        elif step is Step.MOUNT:
            await asyncio.to_thread(self._store.use_spare)
        elif step is Step.CONNECT and not await is_set_within(self._firewall_applied, 5 * _RETRY_SECONDS):
            raise drbd.StepError("its port is not protected by nftables: see the howbelet's log")

    def needs_room_of_snapshots(self, size_bytes: int, pool: str = "") -> bool:
        """Return whether a copy in the pool can get this many more bytes only if snapshots are removed. The
        call blocks, and raises OSError."""
        store = self._stores[pool]
        return store.free_bytes() < size_bytes <= store.free_bytes(without_snapshots=True)

    def evicting_pools(self) -> list[str]:
        """Return the pools on the disks for which pods are evicted."""
        return self._disks.evicting()

    def is_short_of_room(self, pool: str) -> bool:
        """Return whether the pool has only its reserve, or less. The call blocks, and raises OSError."""
        return not self._stores[pool].free_bytes()

    def set_firewall(self, peers: Mapping[int, str], frozen_pods: Collection[str]) -> None:
        """Ask for an update of the nftables table. `peers` has the address of each copy's peer, by port.
        `frozen_pods` has the addresses of the pods to cut off, or their ports on this machine."""
        # Cutting off the node's own address would cut off everything that runs on the node.
        wanted = peers, sorted(set(frozen_pods) - {self._settings.worker.host_ip})
        if wanted != self._firewall_inputs:
            self._firewall_inputs = wanted
            self._firewall_applied.clear()
            self._firewall_changed.set()

    async def renew_offer(self, own_ports: Collection[int], unknown: Collection[Path]) -> None:
        """Look at the machine again, and update `offer`. `own_ports` has the ports of this howbelet's copies.
        `unknown` has the folders of copies that no record names."""
        if self._settings.fence_config is None:
            return
        offer = await asyncio.to_thread(self._measure, own_ports, unknown)
        if not offer.problem:
            self.is_usable.set()
        self._announce(offer)
        if self._has_tried.is_set() and await asyncio.to_thread(self._has_helper_changed):
            self._must_try.set()

    def _announce(self, offer: Offer) -> None:
        offer = offer._replace(fence_problem=self._fence_problem)
        if offer != self.offer:
            self.offer = offer
            self._on_offer()

    def _measure(self, own_ports: Collection[int], unknown: Collection[Path]) -> Offer:
        if ":" in self._settings.address:
            return Offer("it has no IPv4 address")
        if not self.is_usable.is_set() and (problem := support.problem()):
            return Offer(problem)
        try:
            self._store.tend_spare(is_needed=bool(own_ports))
        except OSError as error:
            logger.debug("no room is held for a failover: %s", error)
        try:
            free = self._store.free_bytes(without_snapshots=True) // MIB
        except OSError as error:
            return Offer(f"its disk cannot be measured: {error.strerror}")
        foreign = sorted(
            each for each in drbd.minors() if each in replication.PORTS and each not in own_ports
        )
        folders = sorted(str(each) for each in (*self._unreadable, *unknown) if os.path.exists(each))
        set_aside = tuple(str(each) for store in self._usable_stores() for each in store.folders_set_aside())
        room = pool_disks.rounded_down(free) * MIB
        return Offer("", room, tuple(foreign), tuple(folders), set_aside=set_aside)

    def _has_helper_changed(self) -> bool:
        """Return whether the kernel's helper was replaced, or its right to run has changed, since the last
        trial."""
        is_needed = self._has_copies.is_set() and not self._fence_problem
        is_replaced = is_needed and not fencing.is_installed(self._store.root)
        return is_replaced or fencing.can_start(self._store.root) != self._could_start

    async def _keep_handler_proven(self) -> NoReturn:
        """Try the fence handler, and try it again after a failure or whenever `_must_try` is set."""
        if self._has_copies.is_set():
            await is_set_within(self._must_try, _RECOVERY_SECONDS)
        pause = _FIRST_PAUSE_SECONDS
        while True:
            self._fence_problem = await self._try_handler()
            self._must_try.clear()
            self._has_tried.set()
            self._announce(self.offer)
            if self._fence_problem:
                logger.warning("this node accepts no new copies: %s", self._fence_problem)
                await is_set_within(self._must_try, pause)
                pause = min(2 * pause, _LONGEST_PAUSE_SECONDS)
            else:
                logger.info("the kernel has run DRBD's fence handler")
                pause = _FIRST_PAUSE_SECONDS
                await self._must_try.wait()

    async def _try_handler(self) -> str:
        """Run one trial of the fence handler. Return what is wrong, or "" if the kernel has run it."""
        folder = self._store.root
        try:
            await self._install_helper()
            self._could_start = await asyncio.to_thread(fencing.can_start, folder)
            problem = await fence_trial.problem(folder / fencing.HELPER)
        except (OSError, drbd.StepError) as error:
            problem = f"DRBD's fence handler cannot be tried: {error}"
        try:
            if not self._has_copies.is_set():
                fencing.remove_helper(folder)
            await fence_trial.clean_up()
        except (OSError, drbd.StepError) as error:
            logger.warning("the devices of the fence handler's trial stay until the next one: %s", error)
        return problem

    async def _install_helper(self) -> None:
        config, node = self._settings.fence_config, self._settings.node_name
        assert config is not None
        async with self._installing:
            await asyncio.to_thread(fencing.install_helper, self._store.root, client_config=config, node=node)

    async def _keep_table(self) -> NoReturn:
        table = ManagedTable(firewall.TABLE, lambda: firewall.ruleset(*self._firewall_inputs))
        try:
            async with asyncio.TaskGroup() as group:
                group.create_task(table.run())
                while True:
                    self._firewall_changed.clear()
                    await table.change(lambda: firewall.renewal(*self._firewall_inputs))
                    if not self._firewall_changed.is_set():
                        self._firewall_applied.set()
                    await self._firewall_changed.wait()
        finally:
            await table.close()


async def detach_all(data_dir: Path) -> None:
    """Detach the copies of a howbelet whose pods are gone, and keep their files. Raises H9sError, OSError."""
    store = CopyFiles(data_dir)
    if not presence.exists(store.root):
        return

    async def spare(_: Collection[str]) -> None:
        """Kill nothing, because no pod is left."""

    stores = all_stores(data_dir)
    # Devices are found by the end of a copy's path, so any directory of its pool will do to detach it.
    by_pool = {each.pool: each for each in stores}
    for attachment in block_devices.attachments():
        copy = LocalCopy(
            attachment.volume, by_pool.get(attachment.pool, store), rng=system_random(), kill=spare
        )
        copy.take_up(None, attachment)
        if copy.stack.state().is_frozen:
            await copy.depose()
        await copy.detach()
    # A howbelet that ends while it detaches leaves devices without an attachment.
    for each in stores:
        for note in filter(None, each.notes().values()):
            name, port = note.record.metadata.name, note.record.spec.port
            await block_devices.DeviceStack(each, name, note.copy_id, port).remove_devices()
    await fence_trial.clean_up()
    fencing.remove_helper(store.root)
    with closing(Nftables()) as nftables:
        nftables.run(removal(firewall.TABLE))
