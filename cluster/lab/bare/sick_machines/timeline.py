"""Follows the nodes, pods and replicated volumes of a cluster in a thread, and notes each change."""

from __future__ import annotations

import asyncio
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from typing import TypeAlias, TypeVar

from cluster.lab.bare.volume_cluster import VolumeCluster
from h9s._pb.core_pb2 import Node, Pod
from h9s._pb.replication_pb2 import ReplicatedVolume, VolumeCopy
from h9s.api import conditions
from h9s.api.cluster.components import READY
from h9s.client.informer import Informer
from h9s.clock import SystemClock

_CLOCK = SystemClock()
_Followed: TypeAlias = Node | Pod | ReplicatedVolume
_T = TypeVar("_T", Node, Pod, ReplicatedVolume)


class Timeline:
    """Any thread may read it."""

    def __init__(self, cluster: VolumeCluster) -> None:
        self._cluster = cluster
        self._objects: dict[str, _Followed] = {}
        self._lines: list[tuple[float, str]] = []

    @contextmanager
    def following(self) -> Iterator[None]:
        """Follow the cluster until the block ends."""
        stop = threading.Event()
        with ThreadPoolExecutor(1) as thread:
            watching = thread.submit(asyncio.run, self._follow(stop))
            try:
                yield
            finally:
                stop.set()
                watching.result()

    def objects(self, kind: type[_T]) -> list[_T]:
        """Return the objects of this kind as they were last seen."""
        return [each for each in list(self._objects.values()) if isinstance(each, kind)]

    def note(self, text: str) -> None:
        """Add a line, with the present time."""
        self._lines.append((_CLOCK.monotonic(), text))

    def since(self, begin: float) -> str:
        """Return the lines from the monotonic time `begin` on, each with the seconds since then."""
        lines = [f"{moment - begin:6.1f} {text}" for moment, text in list(self._lines) if moment >= begin]
        return "\n".join(lines)

    async def _follow(self, stop: threading.Event) -> None:
        async with self._cluster.open_client() as client, asyncio.TaskGroup() as group:
            informers = (Informer(client, Node), Informer(client, Pod), Informer(client, ReplicatedVolume))
            tasks = []
            for informer in informers:
                informer.add_handler(self._on_change)
                tasks.append(group.create_task(informer.run()))
            await asyncio.to_thread(stop.wait)
            for task in tasks:
                task.cancel()

    def _on_change(self, old: _Followed | None, new: _Followed | None) -> None:
        if new is not None:
            self._objects[new.metadata.uid] = new
            if old is None or _summary(old) != _summary(new):
                self.note(_summary(new))
        if old is not None and (new is None or new.metadata.uid != old.metadata.uid):
            del self._objects[old.metadata.uid]
            self.note(f"{type(old).__name__.lower()} {old.metadata.name} is gone")


def is_ready(obj: Node | Pod) -> bool:
    """Return whether a node or a pod is ready, and is not being deleted."""
    is_deleted = obj.metadata.HasField("deletion_timestamp")
    return conditions.is_true(obj.status.conditions, READY) and not is_deleted


def _summary(obj: _Followed) -> str:
    if isinstance(obj, Node):
        ready = conditions.get(obj.status.conditions, READY)
        true = [each.type for each in obj.status.conditions if each.status == "True"]
        return f"node {obj.metadata.name}: {ready.reason if ready else ''} {' '.join(true)}"
    if isinstance(obj, Pod):
        ready_text = " ready" if conditions.is_true(obj.status.conditions, READY) else ""
        deleted_text = " deleted" if obj.metadata.HasField("deletion_timestamp") else ""
        return f"pod {obj.metadata.name}: {obj.spec.node_name} {obj.status.phase}{ready_text}{deleted_text}"
    copies = ", ".join(map(_copy_summary, obj.status.copies))
    return f"volume {obj.spec.claim_name}: {obj.status.phase} on {obj.status.primary} ({copies})"


def _copy_summary(copy: VolumeCopy) -> str:
    return f"{copy.node_name} {copy.state}{' mounted' if copy.report.mounted else ''}"
