"""Keeps the Docker view that one pod sees through its socket current, and saves it on disk."""

from __future__ import annotations

import asyncio
import logging
from pathlib import Path
from typing import NoReturn

from h9s._pb.core_pb2 import Pod
from h9s._pb.docker_view_pb2 import DockerView, ReadDockerViewRequest
from h9s.concurrency.periods import sleep_until_next
from h9s.concurrency.time_limit import time_limit
from h9s.errors import H9sError, RefusedError
from h9s.files.checkpoint import Checkpoint
from h9s.kubelet.context import NodeContext
from h9s.kubelet.docker_view.api import DockerApi
from h9s.kubelet.docker_view.reader import Reader

logger = logging.getLogger(__name__)

#: How often the view is requested. Each request also checks the pod's rights, and moves to another apiserver
#: if one is lost. Polling is cheap, because unchanged parts are sent only as digests.
_POLL_SECONDS = 1.0
#: How long the clients of a socket wait for an apiserver before they get the view on disk.
_CONFIRM_SECONDS = 2.0


class ViewFollower:
    """Keeps the view of one socket current. While no apiserver answers, `api` keeps the last view, even that
    of an earlier process."""

    def __init__(self, context: NodeContext, pod: Pod, container: str, file: Path) -> None:
        self._context, self._pod = context, pod
        self._checkpoint = Checkpoint(
            file, DockerView.FromString, DockerView.SerializeToString, sync="content"
        )
        self._view = DockerView()
        self._reader = Reader(context, pod, container)
        self.api = DockerApi(context.clock, self._reader)

    async def restore(self) -> bool:
        """Show the view that is on disk, and return whether there is one."""
        stored = await asyncio.to_thread(self._checkpoint.load)
        self._view = stored or DockerView()
        if self._view.parts:
            self.api.show(self._view)
        return bool(self._view.parts)

    async def identify_reader(self) -> None:
        """Let the reader find itself by the id of its sandbox. All other calls work without that, so they do
        not wait for a runtime that hangs."""
        try:
            async with time_limit(_CONFIRM_SECONDS):
                await self._reader.find_sandbox()
        except (TimeoutError, H9sError) as error:
            logger.warning(
                "pod %s may not find itself in its docker.sock: %r", self._pod.metadata.name, error
            )

    async def confirm(self) -> None:
        """Update the view once before the socket is served, because the pod may have lost its right to the
        view while the howbelet was down. If no apiserver answers in time, the view on disk stays."""
        try:
            async with time_limit(_CONFIRM_SECONDS):
                await self.update()
        except (TimeoutError, H9sError) as error:
            # `run` asks again at once, and reports the failure.
            logger.debug("the view of pod %s is not confirmed: %r", self._pod.metadata.name, error)

    async def update(self) -> None:
        """Ask an apiserver for the view once, and show and save it if it has changed. Raises H9sError."""
        known = {each.digest: each for each in self._view.parts}
        metadata = self._pod.metadata
        request = ReadDockerViewRequest(
            node_name=self._context.settings.node_name,
            namespace=metadata.namespace,
            pod=metadata.name,
            known=known,
        )
        try:
            answer = await self._context.client.docker_view(request)
        except RefusedError as error:
            self.api.forbid(error.message)
            self._view = DockerView()
            # Unlike saving an empty view, this also works on a full disk.
            await asyncio.to_thread(self._checkpoint.path.unlink, missing_ok=True)
            raise
        if [each.digest for each in answer.parts] != list(known):
            # For a part that was known, the answer has only the digest.
            view = DockerView(parts=[known.get(each.digest, each) for each in answer.parts])
            self.api.show(view)
            self._view = view
            await asyncio.to_thread(self._checkpoint.try_save, view, "the view of a docker.sock")

    async def run(self) -> NoReturn:
        """Update the view until cancelled."""
        last_error_type: type[H9sError] | None = None
        while True:
            try:
                await self.update()
                last_error_type = None
            except H9sError as error:
                # An error that repeats is reported only once.
                is_new = type(error) is not last_error_type
                if is_new and isinstance(error, RefusedError):
                    self._context.recorder.record(self._pod, "Warning", "DockerSocketRefused", error.message)
                elif is_new:
                    logger.warning(
                        "the docker.sock of pod %s is not updated: %s", self._pod.metadata.name, error.message
                    )
                last_error_type = type(error)
            await sleep_until_next(_POLL_SECONDS)
