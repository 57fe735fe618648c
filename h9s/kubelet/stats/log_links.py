"""Keeps the symbolic links through which log collectors find logs in step with the containers of a node."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Collection, Mapping
from pathlib import Path
from typing import NoReturn

from h9s.kubelet.runtime.interface import Runtime, RuntimeFailureError
from h9s.kubelet.runtime.observed import ObservedPod, State
from h9s.kubelet.stats.link_files import LinkFiles, links_of

logger = logging.getLogger(__name__)

#: The least time between two updates, in seconds: each writes the record of all links.
_INTERVAL_SECONDS = 0.1


class LogLinks:
    """Keeps the links to the logs of one node. Pods never wait for their links, and run without them if they
    cannot be made."""

    def __init__(self, runtime: Runtime, *, log_dir: Path | None, data_dir: Path) -> None:
        """Create the object. `log_dir` is an absolute path, or None for no links."""
        self._runtime = runtime
        self._log_dir = log_dir
        self._data_dir = data_dir
        self._pods: dict[str, ObservedPod] = {}
        #: By container id: the targets of its links, by their paths.
        self._links: dict[str, dict[str, str]] = {}
        self._changed = asyncio.Event()
        #: Whether `resync` was called, so that all pods are known.
        self._is_complete = False
        #: Whether the next update also checks the links that were made before.
        self._must_mend = False

    def follow(self, pod: ObservedPod) -> None:
        """Note a pod that was just observed."""
        before = self._pods.get(pod.identity.uid)
        self._pods[pod.identity.uid] = pod
        if _started(pod) != (_started(before) if before else set()):
            self._changed.set()

    def resync(self, everything: Mapping[str, ObservedPod], followed: Collection[str]) -> None:
        """Note `everything` that the runtime had a moment ago. The pods whose uids are in `followed` keep the
        state from `follow`, which is newer.

        No link changes before the first call. Until then some pods may be unknown. Their links would be
        removed and made again, and a collector would read those logs a second time.
        """
        self._pods = {**everything, **{uid: pod for uid, pod in self._pods.items() if uid in followed}}
        self._is_complete = self._must_mend = True
        self._changed.set()

    async def run(self) -> NoReturn:
        """Make and remove links until cancelled."""
        files = LinkFiles(self._data_dir)
        has_failed = False
        while True:
            await self._changed.wait()
            self._changed.clear()
            if not self._is_complete:
                continue
            mend, self._must_mend = self._must_mend, False
            try:
                wanted = await self._wanted()
                if wanted or files.has_links:
                    await asyncio.to_thread(files.update, wanted, mend=mend)
                has_failed = False
            except (OSError, RuntimeFailureError) as error:
                # The next resync tries again.
                if not has_failed:
                    logger.warning("cannot update the links to logs in %s: %s", self._log_dir, error)
                has_failed = True
            await asyncio.sleep(_INTERVAL_SECONDS)

    async def _wanted(self) -> dict[str, str]:
        if self._log_dir is None:
            return {}
        links = {}
        for pod in list(self._pods.values()):
            for container in pod.containers:
                if container.id in self._links:
                    links[container.id] = self._links[container.id]
                elif container.state is not State.CREATED and (
                    log := await self._runtime.log_file(container.id)
                ):
                    links[container.id] = links_of(self._log_dir, pod.identity, container, log)
        self._links = links
        return {link: target for each in links.values() for link, target in each.items()}


def _started(pod: ObservedPod) -> set[str]:
    return {container.id for container in pod.containers if container.state is not State.CREATED}
