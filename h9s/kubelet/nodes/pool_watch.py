"""Watches the disks of a node's pools, and has the Node say how they are."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Iterator, Mapping
from functools import partial
from pathlib import Path
from typing import NoReturn

from h9s._pb.meta_pb2 import Condition
from h9s.api.volumes import pools
from h9s.api.volumes.pools import Pool
from h9s.files.mount_table import disk_of
from h9s.kubelet.kernel import pool_disks
from h9s.kubelet.settings.eviction import EvictionPolicy, reserve_of_copies

logger = logging.getLogger(__name__)

_LOOK_SECONDS = 2.0
#: A disk that takes longer to answer counts as hung. One that sleeps needs some seconds to spin up.
_ANSWER_SECONDS = 30.0


class PoolWatch:
    """The pools of one node. Each is looked at in a thread, so that a disk that hangs is reported too."""

    def __init__(
        self,
        directories: Mapping[str, Path],
        data_dir: Path,
        eviction: EvictionPolicy,
        on_change: Callable[[], None],
    ) -> None:
        self._directories, self._data_dir, self._on_change = directories, data_dir, on_change
        self._pools = {name: Pool(str(path), "has not answered yet") for name, path in directories.items()}
        self._looks: dict[str, asyncio.Task[Pool]] = {}
        self._default_reserve = partial(reserve_of_copies, eviction)
        #: The folders for whose disks pods are evicted.
        self._watched_folders = [data_dir]
        self._hanging: set[str] = set()
        self._shared: set[str] = set()
        #: The pools, for the parts of the howbelet that use them.
        self.disks = pool_disks.PoolDisks(directories, data_dir, self._hanging, self._shared)

    @property
    def annotations(self) -> dict[str, str]:
        """The annotations of the Node."""
        return {pools.NODE_POOLS: pools.annotation(self._pools)} if self._pools else {}

    def conditions(self) -> Iterator[Condition]:
        """Yield the condition of the Node."""
        obstacles = [pools.obstacle(self._pools, name) for name in sorted(self._pools)]
        found = [each for each in obstacles if each]
        if found:
            reason = "PoolUnusable" if any(each.problem for each in self._pools.values()) else "PoolFull"
            yield Condition(type=pools.CONDITION, status="True", reason=reason, message="; ".join(found))
        else:
            yield Condition(type=pools.CONDITION, status="False", reason="PoolsUsable", message="all is well")

    async def prepare(self, container_folder: str = "") -> None:
        """Look at all pools once. Call this before the node registers, or takes up its volumes.
        `container_folder` is where the runtime keeps images and containers."""
        if container_folder:
            self._watched_folders.append(Path(container_folder))
        await asyncio.gather(*(self._look(name) for name in self._directories))

    async def run(self) -> None:
        """Run until cancelled. Without pools, this returns at once."""
        async with asyncio.TaskGroup() as group:
            for name in self._directories:
                group.create_task(self._follow(name), name=f"pool {name}")

    async def _follow(self, name: str) -> NoReturn:
        while True:
            await asyncio.sleep(_LOOK_SECONDS)
            await self._look(name)

    async def _look(self, name: str) -> None:
        if name not in self._looks:
            self._looks[name] = asyncio.create_task(asyncio.to_thread(self._examine, name))
        done, _ = await asyncio.wait([self._looks[name]], timeout=_ANSWER_SECONDS)
        if done:
            self._hanging.discard(name)
        else:
            self._hanging.add(name)
        before = self._pools[name]
        now = self._looks.pop(name).result() if done else Pool(before.directory, pool_disks.HANGS)
        if now.problem != before.problem:
            level = logging.WARNING if now.problem else logging.INFO
            logger.log(level, "the pool %s %s", name, now.problem or f"is at {now.directory}")
        if now != before:
            self._pools[name] = now
            self._on_change()

    def _examine(self, name: str) -> Pool:
        directory = self._directories[name]
        try:
            pool_disks.take_into_use(name, directory, self._data_dir)
        except OSError as error:
            return Pool(str(directory), f"cannot be set up ({error})")
        is_usable = not pool_disks.examine(directory, self._data_dir).problem
        if is_usable and disk_of(directory) in map(disk_of, self._watched_folders):
            self._shared.add(name)
        else:
            self._shared.discard(name)
        reserve = partial(self.disks.reserve, name, self._default_reserve)
        return pool_disks.examine(directory, self._data_dir, reserve)
