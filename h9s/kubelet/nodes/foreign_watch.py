"""Follows the foreign containers of the node's engine, for the node's annotation and the pods' conditions.

`api/stacks/foreign_containers.py` explains both. There is no timer: the engine is asked only after an event
of a foreign container, and the disk only if there are such containers.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Collection, Mapping, Sequence
from contextlib import aclosing
from typing import NoReturn

from h9s._pb.meta_pb2 import ForeignContainer
from h9s.api.stacks import foreign_containers
from h9s.api.stacks.stack_labels import STACK_LABEL
from h9s.api.volumes import host_folders
from h9s.api.workloads import pods
from h9s.kubelet.kernel.real_paths import real_paths
from h9s.kubelet.pods.desired_pods import DesiredPods
from h9s.kubelet.runtime.foreign import ForeignObjects
from h9s.kubelet.runtime.interface import RuntimeFailureError

logger = logging.getLogger(__name__)

#: The least time between two looks, so that a burst of events costs little.
_PAUSE_SECONDS = 1.0


def with_real_sources(containers: Sequence[ForeignContainer]) -> Sequence[ForeignContainer]:
    """Fill in `real_source` of the containers' mounts, and return the containers. This reads the disk."""
    mounts = [mount for container in containers for mount in container.mounts]
    real = real_paths({mount.source for mount in mounts})
    for mount in mounts:
        if real[mount.source] != mount.source:
            mount.real_source = real[mount.source]
    return containers


class ForeignWatch:
    """Knows the foreign containers of one node, and which of them mount the folders of each pod."""

    def __init__(
        self,
        engine: ForeignObjects,
        desired: DesiredPods,
        *,
        wake: Callable[[str], None],
        on_annotation: Callable[[], None],
    ) -> None:
        """`wake` gets the uid of a pod whose result of `of_pod` has changed."""
        self._engine, self._desired, self._wake, self._on_annotation = engine, desired, wake, on_annotation
        self._containers: Sequence[ForeignContainer] = ()
        self._is_list_outdated = True
        self._must_look = asyncio.Event()
        #: By the uid of each pod with host folders that has been looked at.
        self._by_pod: dict[str, list[ForeignContainer]] = {}
        #: The node's annotation. It is missing until the engine has answered, so that the stored one stays.
        self.annotations: dict[str, str] = {}

    def of_pod(self, uid: str) -> Sequence[ForeignContainer] | None:
        """Return the containers on the pod's folders, or None if it has none or they are not known yet."""
        return self._by_pod.get(uid)

    def note_pod(self, uid: str) -> None:
        """Look at the folders of a pod soon, if it is new."""
        if uid not in self._by_pod and self._paths_of(uid):
            self._must_look.set()

    async def run(self) -> NoReturn:
        """Run until cancelled."""
        async with asyncio.TaskGroup() as group:
            group.create_task(self._follow_events(), name="events of foreign containers")
            while True:
                await self._must_look.wait()
                self._must_look.clear()
                try:
                    await self._look()
                except RuntimeFailureError as error:
                    logger.debug("cannot list the foreign containers yet: %s", error.message)
                    self._is_list_outdated = True
                    self._must_look.set()
                except Exception:
                    # Anybody's container can have something odd. That must not end the node's own pods.
                    logger.exception("cannot look at the foreign containers until their next change")
                await asyncio.sleep(_PAUSE_SECONDS)
        raise AssertionError("watching does not end")

    async def _follow_events(self) -> None:
        while True:
            try:
                async with aclosing(self._engine.changes()) as changes:
                    async for _ in changes:
                        self._is_list_outdated = True
                        self._must_look.set()
            except Exception:
                logger.exception("cannot read an event of a foreign container")
            await asyncio.sleep(_PAUSE_SECONDS)

    async def _look(self) -> None:
        if self._is_list_outdated:
            self._is_list_outdated = False
            self._containers = await asyncio.to_thread(with_real_sources, await self._engine.containers())
            annotations = {
                foreign_containers.ANNOTATION: foreign_containers.node_annotation(self._containers)
            }
            if annotations != self.annotations:
                self.annotations = annotations
                self._on_annotation()
        paths = {uid: own for uid in self._desired.uids() if (own := self._paths_of(uid))}
        if self._containers:
            by_pod = await asyncio.to_thread(_containers_by_pod, self._containers, paths)
        else:
            by_pod = {uid: [] for uid in paths}
        before, self._by_pod = self._by_pod, by_pod
        for uid in sorted(by_pod):
            if by_pod[uid] != before.get(uid):
                self._wake(uid)

    def _paths_of(self, uid: str) -> Collection[str]:
        pod = self._desired.get(uid)
        if pod is None or STACK_LABEL not in pod.metadata.labels or pods.is_terminal(pod):
            return ()
        return host_folders.data_paths(pod.spec)


def _containers_by_pod(
    containers: Sequence[ForeignContainer], paths_by_pod: Mapping[str, Collection[str]]
) -> dict[str, list[ForeignContainer]]:
    real = real_paths({path for paths in paths_by_pod.values() for path in paths})
    return {
        uid: foreign_containers.on_folders(containers, {path: real[path] for path in paths})
        for uid, paths in paths_by_pod.items()
    }
