"""Implements `Engine` for Docker: whether it answers, and what runs while it does not."""

from __future__ import annotations

import asyncio
import os
import signal
from collections.abc import Awaitable, Callable, Collection, Mapping
from contextlib import suppress
from pathlib import Path
from typing import Any, NamedTuple

from h9s.files.checkpoint import Checkpoint, json_checkpoint
from h9s.kubelet.docker.cgroups import CgroupReader
from h9s.kubelet.docker.client import DockerClient
from h9s.kubelet.docker.container_cache import ContainerCache
from h9s.kubelet.docker.processes import Process, find_processes
from h9s.kubelet.docker.request_coalescer import RequestCoalescer
from h9s.kubelet.runtime.interface import RuntimeFailureError, RuntimeUnavailableError

_BOOT_ID = Path("/proc/sys/kernel/random/boot_id")


class EngineMemory(NamedTuple):
    """What a howbelet saves so that it can start again while the engine does not answer.

    `info` is the engine's answer to `/info`, and `sees_processes` is as in `DockerEngine`. `connects_pods`
    says that the howbelet connects pods to the network, and not the engine.
    """

    boot_id: str
    info: Mapping[str, Any]
    sees_processes: bool
    connects_pods: bool


def recall(file: Path) -> EngineMemory | None:
    """Return what an earlier howbelet has saved, or None if the machine has restarted since, so that no pod
    runs."""
    memory = _checkpoint(file).load()
    return memory if memory is not None and memory.boot_id == _boot_id() else None


def _checkpoint(file: Path) -> Checkpoint[EngineMemory]:
    return json_checkpoint(file, lambda saved: EngineMemory(*saved))


def _boot_id() -> str:
    return _BOOT_ID.read_text(encoding="ascii").strip()


class DockerEngine:
    """The `Engine` of the Docker driver: it pings the engine, and finds and stops containers without it. It
    belongs to one event loop."""

    def __init__(
        self,
        client: DockerClient,
        cache: ContainerCache,
        *,
        reconnect: Callable[[], Awaitable[None]],
        memory_file: Path | None,
        connects_pods: bool,
    ) -> None:
        """Create the engine. After a ping has failed, `reconnect` is called in place of the next one, because
        the engine may have been upgraded."""
        self._client, self._cache, self._reconnect, self._file = client, cache, reconnect, memory_file
        self._connects_pods = connects_pods
        #: Whether the engine has answered the last ordinary ping. It is False while one is under way.
        self.has_answered = True
        #: Whether the howbelet has ever seen a container's process. Until then, a missing process does not
        #: prove that its container has ended: the engine may be on another machine, or the howbelet in a
        #: container.
        self.sees_processes = False
        self._saved: EngineMemory | None = None
        #: The stop signals of running containers, by id. They are copied here, because the cache may have
        #: dropped the inspections by the time that the engine fails.
        self._stop_signals: dict[str, str] = {}
        #: The containers to which `stop` has already sent their stop signal.
        self._told_to_stop: set[str] = set()
        #: All pods ask at about the same time, and share one walk through the machine's processes.
        self._ends = RequestCoalescer(_ended, name="ended containers")

    async def learn(self, info: Mapping[str, Any]) -> None:
        """Remember what is needed while the engine does not answer: the stop signals of the running
        containers, and the `EngineMemory`, which is saved if it has changed."""
        running = self._cache.running()
        self._stop_signals = {container_id: each.stop_signal for container_id, each in running.items()}
        self._told_to_stop.intersection_update(running)
        self.sees_processes = self.sees_processes or any(
            CgroupReader().is_of(container_id, each.process_id) for container_id, each in running.items()
        )
        saved = self._saved
        is_saved = saved is not None and saved.info == info and saved.sees_processes == self.sees_processes
        if self._file is not None and not is_saved:
            self._saved = EngineMemory(_boot_id(), info, self.sees_processes, self._connects_pods)
            await asyncio.to_thread(_checkpoint(self._file).try_save, self._saved, "the engine's properties")

    async def ping(self, *, thorough: bool = False) -> None:
        # Unlike `DockerClient.call`, neither of these requests waits for its turn.
        if thorough:
            # To answer with its version, the engine has to ask containerd.
            await self._client.connect()
            if self._client.misses_containerd:
                raise RuntimeUnavailableError("the Docker Engine does not reach containerd")
            return
        had_answered, self.has_answered = self.has_answered, False
        if had_answered:
            async with self._client.stream("GET", "/_ping") as response:
                await response.read()
        else:
            await self._reconnect()
        self.has_answered = True

    async def ended(self, container_ids: Collection[str]) -> set[str] | None:
        # None says that this howbelet cannot tell which containers have ended.
        if not self.sees_processes:
            return None
        return await self._ends.get(frozenset(container_ids))

    async def stop(self, pod_uid: str, container_ids: Collection[str], *, kill: bool) -> bool:
        # The result says whether the containers had no process left before any signal was sent.
        processes = await _find(container_ids, pod_uid)
        pids = {each.pid for each in processes}
        if kill:
            new = pids
            while new:
                for pid in new:
                    _send(pid, "SIGKILL")
                # Look again, for the children that were born meanwhile.
                new = {each.pid for each in await _find(container_ids, pod_uid)} - pids
                pids = pids | new
            return not processes
        for each in processes:
            # Only a container's topmost processes get its stop signal, and only once.
            if each.parent not in pids and each.container_id not in self._told_to_stop:
                _send(each.pid, self._stop_signals.get(each.container_id, "SIGTERM"))
        self._told_to_stop.update(each.container_id for each in processes)
        return not processes


async def _ended(questions: frozenset[frozenset[str]]) -> dict[frozenset[str], set[str]]:
    """Return for each set of container ids those that have no process any more."""
    living = {each.container_id for each in await _find({one for ids in questions for one in ids})}
    return {ids: set(ids) - living for ids in questions}


async def _find(container_ids: Collection[str], pod_uid: str = "") -> list[Process]:
    try:
        return await asyncio.to_thread(list, find_processes(container_ids, pod_uid=pod_uid))
    except OSError as error:
        raise RuntimeFailureError(f"cannot find the processes of containers: {error}") from error


def _send(pid: int, name: str) -> None:
    """Send a signal to a process. `name` is written as in an image's STOPSIGNAL, such as `SIGINT`, `int` or
    `2`."""
    known = signal.Signals.__members__.get(f"SIG{name.upper().removeprefix('SIG')}", signal.SIGTERM)
    try:
        with suppress(ProcessLookupError):
            os.kill(pid, int(name) if name.isdecimal() else known)
    except OSError as error:
        raise RuntimeFailureError(f"cannot send {name} to process {pid}: {error}") from error
