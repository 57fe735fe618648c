"""Keeps a cgroup, version 1 or 2, around the containers of each pod that sets resources for the pod as a
whole.

Where systemd manages the engine's cgroups, the pod's cgroup is a slice. systemd then sets the limits, because
it would undo those that others set.
"""

from __future__ import annotations

import asyncio
import hashlib
import logging
import math
import mmap
import re
from collections.abc import Awaitable, Callable, Collection, Mapping, Sequence
from contextlib import suppress
from functools import partial
from pathlib import Path

from h9s.kubelet.docker import slices
from h9s.kubelet.docker.engine_requests import CPU_PERIOD_MICROSECONDS, cpu_quota, cpu_shares, memory_limit
from h9s.kubelet.docker.labels import Owner
from h9s.kubelet.kernel.cgroups import MOUNT, ONE_POD, PODS
from h9s.kubelet.runtime.configs import Size
from h9s.programs.runner import Finished, run_program

logger = logging.getLogger(__name__)

_SYSTEMD_SECONDS = 20.0
#: From these versions on, runtimes convert CPU shares along a curve that gives one CPU the weight 100.
_CURVED_SINCE = {"runc": (1, 3, 2), "crun": (1, 23)}
_SHUTDOWN_WARNING = "at a shutdown, systemd may stop pods without their preStop hooks: %s"
_run_program = partial(run_program, seconds=_SYSTEMD_SECONDS)


class PodCgroups:
    """The cgroups of the single pods of one node. The object belongs to one event loop."""

    def __init__(
        self,
        driver: str,
        owner: Owner,
        *,
        below_all_pods: bool,
        components: Callable[[], Mapping[str, str]] = dict,
        mount: Path = MOUNT,
        units: Path = slices.RUNTIME_UNITS,
        run: Callable[[Sequence[str]], Awaitable[Finished]] = _run_program,
    ) -> None:
        """Find the cgroups of the last run. The call blocks.

        `driver` is the engine's cgroup driver, systemd or cgroupfs. With `below_all_pods`, new cgroups are
        inside that of all pods. `components` returns the version of each of the engine's parts, such as runc,
        by its name.
        """
        self._mount, self._units, self._run, self._components = mount, units, run, components
        self._is_systemd, self._below_all_pods = driver == "systemd", below_all_pods
        self._is_version_2 = (mount / "cgroup.controllers").exists()
        # Several nodes may share a machine.
        node = hashlib.sha256(f"{owner.cluster}/{owner.node}".encode()).hexdigest()[:8]
        self._prefix = f"{ONE_POD}{node}_"
        self._lock = asyncio.Lock()
        #: The uids of the pods that have a cgroup of their own.
        self.uids = {
            folder.name.partition(self._prefix)[2].removesuffix(".slice").replace("_", "-")
            for folder in self._folders("*")
        }

    async def outlast_shutdown(self) -> None:
        """Keep systemd from stopping the slice of all pods at a shutdown, and the existing slices of single
        pods. A failure is logged."""
        if not self._is_systemd:
            return
        found = await asyncio.to_thread(self._folders, "*")
        names = [f"{PODS}.slice", *sorted({folder.name for folder in found})]
        try:
            for name in names:
                await asyncio.to_thread(slices.exempt, name, self._units)
            # "yes" means that systemd has not read the exemption of one of the slices yet.
            if "yes" in await self._systemctl("show", "--value", "--property=DefaultDependencies", *names):
                await self._systemctl("daemon-reload")
        except OSError as error:
            logger.warning(
                _SHUTDOWN_WARNING,
                "systemd is not responding" if isinstance(error, TimeoutError) else str(error),
            )

    async def limit(self, uid: str, size: Size) -> str:
        """Give the pod its cgroup, and return the value for the engine's `CgroupParent`. Raises OSError if
        the limits are not in force afterwards."""
        path = self._path(uid, below_all_pods=self._below_all_pods)
        async with self._lock:
            self.uids.add(uid)
            if self._is_systemd:
                try:
                    await asyncio.to_thread(slices.exempt, path.name, self._units)
                except OSError as error:
                    logger.warning(_SHUTDOWN_WARNING, error)
                await self._systemctl("set-property", "--runtime", path.name, *self._properties(size))
                await self._systemctl("start", path.name)
            else:
                await asyncio.to_thread(self._write, path, size)
            await asyncio.to_thread(self._verify, path, size)
        return path.name if self._is_systemd else f"/{path}"

    async def remove(self, uids: Collection[str]) -> None:
        """Remove the cgroups of pods that have no containers any more. One that cannot be removed is
        logged."""
        for uid in uids:
            async with self._lock:
                self.uids.discard(uid)
                try:
                    folders = await asyncio.to_thread(self._folders, uid)
                    if self._is_systemd:
                        for name in {folder.name for folder in folders}:
                            await self._systemctl("stop", name)
                            await self._systemctl("revert", "--no-reload", name)
                    await asyncio.to_thread(_remove_folders, folders)
                except OSError as error:
                    logger.warning("the cgroup of pod %s stays until the howbelet restarts: %s", uid, error)

    def _path(self, uid: str, *, below_all_pods: bool) -> Path:
        # systemd takes a dash for a step down in the tree.
        name = self._prefix + uid.replace("-", "_")
        if not self._is_systemd:
            return Path(PODS, name) if below_all_pods else Path(name)
        return Path(f"{PODS}.slice", f"{PODS}-{name}.slice") if below_all_pods else Path(f"{name}.slice")

    def _folders(self, uid: str) -> list[Path]:
        """Return the folders of the pod's cgroup in all hierarchies. With version 1, the engine creates it
        also in the hierarchies in which no limit is set here. `uid` may be `*`, for all pods."""
        hierarchies = "" if self._is_version_2 else "*/"
        paths = (self._path(uid, below_all_pods=below) for below in (False, True))
        return [folder for path in paths for folder in self._mount.glob(f"{hierarchies}{path}")]

    def _file(self, path: Path, name: str) -> Path:
        return self._mount / ("" if self._is_version_2 else name.partition(".")[0]) / path / name

    def _limits(self, size: Size) -> dict[str, str]:
        """Return the kernel's files, with what they say once the limits are in force."""
        quota = cpu_quota(size)
        memory = memory_limit(size) // mmap.PAGESIZE * mmap.PAGESIZE
        files = {}
        if quota and self._is_version_2:
            files["cpu.max"] = f"{quota} {CPU_PERIOD_MICROSECONDS}"
        elif quota:
            files["cpu.cfs_quota_us"] = str(quota)
        if memory:
            files["memory.max" if self._is_version_2 else "memory.limit_in_bytes"] = str(memory)
        return files

    def _weight(self, size: Size) -> int:
        return cpu_weight(cpu_shares(size), self._components())

    def _write(self, path: Path, size: Size) -> None:
        weight = (
            {"cpu.weight": self._weight(size)} if self._is_version_2 else {"cpu.shares": cpu_shares(size)}
        )
        for name, value in {**weight, **self._limits(size)}.items():
            file = self._file(path, name)
            file.parent.mkdir(parents=True, exist_ok=True)
            if self._is_version_2:
                controller = name.partition(".")[0]
                for above in reversed(path.parents):
                    subtree_control = self._mount / above / "cgroup.subtree_control"
                    subtree_control.write_text(f"+{controller}", encoding="ascii")
            file.write_text(str(value), encoding="ascii")
        # With version 1, a cgroup at its memory limit goes on in swap, so memory and swap together get the
        # same limit. With version 2 that is not needed, since a container with a limit gets no swap.
        with_swap = self._file(path, "memory.memsw.limit_in_bytes")
        if memory_limit(size) and with_swap.exists():
            with_swap.write_text(str(memory_limit(size)), encoding="ascii")

    def _properties(self, size: Size) -> list[str]:
        properties = [
            f"CPUWeight={self._weight(size)}" if self._is_version_2 else f"CPUShares={cpu_shares(size)}"
        ]
        if quota := cpu_quota(size):
            properties.append(f"CPUQuota={quota * 100 / CPU_PERIOD_MICROSECONDS:.1f}%")
        if memory := memory_limit(size):
            properties.append(f"MemoryMax={memory}")
            if self._is_version_2:
                # runc does not tell systemd that a container has no swap, so a reload can give it some.
                properties.append("MemorySwapMax=0")
        return properties

    def _verify(self, path: Path, size: Size) -> None:
        """Raise OSError if a limit is not in force in the kernel."""
        for name, wanted in self._limits(size).items():
            found = self._file(path, name).read_text(encoding="ascii").strip()
            # systemd may round a CPU quota to whole percents, so a quota is only wrong if it is missing.
            must_be_exact = name.startswith("memory")
            is_unlimited = found.startswith(("max", "-1"))
            if found != wanted and (must_be_exact or is_unlimited):
                raise OSError(f"{name} of {path} is {found}, not {wanted}")

    async def _systemctl(self, *arguments: str) -> str:
        finished = await self._run(["systemctl", *arguments])
        if finished.code:
            raise OSError(f"systemctl {arguments[0]}: {finished.errors.strip()}")
        return finished.output


def cpu_weight(shares: int, components: Mapping[str, str]) -> int:
    """Convert shares of 2 to 262,144 to a weight of 1 to 10,000. The formula is the one that an engine with
    these components uses for its containers, because the pod's cgroup competes with them."""
    if not _converts_along_curve(components):
        return 1 + (shares - 2) * 9999 // 262142
    # This curve leads from 2 shares to the weight 1, from 1,024 (one CPU) to 100, and from 262,144 to 10,000.
    bits = math.log2(shares)
    return math.ceil(math.pow(10, (bits - 1) * (bits + 126) / 612))


def _converts_along_curve(components: Mapping[str, str]) -> bool:
    """Return whether one of the engine's parts is a runtime that is as new as `_CURVED_SINCE` says."""
    for name, version in components.items():
        for runtime, since in _CURVED_SINCE.items():
            if runtime in name and tuple(map(int, re.findall(r"\d+", version)[:3])) >= since:
                return True
    return False


def _remove_folders(folders: Sequence[Path]) -> None:
    for folder in folders:
        # The folder may be gone already: version 1 has several names for one hierarchy, and systemd removes
        # the folders that it manages.
        with suppress(FileNotFoundError):
            folder.rmdir()
