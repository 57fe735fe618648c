"""Reads the termination messages of containers: from a file that each container has, or else from the end of
its log.

A message is read once, after the container has ended, and is truncated as in Kubernetes. The files are in
one directory, as `<pod uid>.<container>.<attempt>`.
"""

from __future__ import annotations

import logging
from collections.abc import Mapping
from pathlib import Path

from h9s._pb import core_pb2
from h9s.kubelet.containers import container_roles
from h9s.kubelet.containers.start_errors import discreet_reason
from h9s.kubelet.runtime.configs import Mount
from h9s.kubelet.runtime.interface import Runtime, end_of_log
from h9s.kubelet.runtime.observed import ObservedContainer, ObservedPod, State

logger = logging.getLogger(__name__)

DEFAULT_PATH = "/dev/termination-log"
_FILE_BYTES = 4096
#: How much of the log's end is used with the policy FallbackToLogsOnError.
_OUTPUT_LINES = 80
_OUTPUT_BYTES = 2048


class TerminationMessages:
    """The messages of one pod."""

    def __init__(self, uid: str, runtime: Runtime, folder: Path) -> None:
        self._uid = uid
        self._runtime = runtime
        self._folder = folder
        self._read: dict[str, str] = {}

    def mounts(self, container: core_pb2.Container, attempt: int) -> tuple[Mount, ...]:
        """Create the container's empty message file, and return its mount. There is none if the runtime
        cannot mount it."""
        if not self._runtime.has_own_files:
            return ()
        try:
            self._folder.mkdir(parents=True, exist_ok=True, mode=0o700)
            file = self._file(container.name, attempt)
            file.write_bytes(b"")
            # Whoever the container runs as may write.
            file.chmod(0o666)
        except OSError as error:
            logger.warning(
                "cannot create the termination message file of container %s: %s", container.name, error
            )
            return ()
        return (Mount(str(file), container.termination_message_path or DEFAULT_PATH, is_ours=True),)

    async def of(self, pod: core_pb2.Pod, observed: ObservedPod) -> Mapping[str, str]:
        """Return the messages of all ended containers, by container id. Raises RuntimeUnavailableError."""
        ended = [run for run in observed.containers if run.state is State.EXITED]
        for gone in self._read.keys() - {run.id for run in ended}:
            del self._read[gone]
        for run in ended:
            container = container_roles.find(pod, run.name)
            if run.id not in self._read and container is not None:
                self._read[run.id] = await self._message(container, run)
        return self._read

    def forget(self) -> None:
        """Remove the files of a pod of which nothing is left."""
        for file in self._folder.glob(f"{self._uid}.*"):
            file.unlink(missing_ok=True)

    def _file(self, container: str, attempt: int) -> Path:
        return self._folder / f"{self._uid}.{container}.{attempt}"

    async def _message(self, container: core_pb2.Container, run: ObservedContainer) -> str:
        # The runtime may have a message of its own, such as why the program could not start. If that could
        # quote the value of a Secret, `discreet_reason` returns a text to show instead.
        if run.message:
            return discreet_reason(container) or run.message
        file = self._file(run.name, run.attempt)
        try:
            with file.open("rb") as opened:
                message = opened.read(_FILE_BYTES)
            file.unlink()
        except OSError:
            # There is no file, or an earlier howbelet has read and reported it.
            message = b""
        if not message and run.exit_code and container.termination_message_policy == "FallbackToLogsOnError":
            message = await end_of_log(self._runtime, run.id, lines=_OUTPUT_LINES, max_bytes=_OUTPUT_BYTES)
        return message.decode(errors="replace")


def sweep(folder: Path, wanted: set[str]) -> None:
    """Remove the files of all pods except those with these uids."""
    for file in folder.glob("*.*.*"):
        if file.name.partition(".")[0] not in wanted:
            file.unlink(missing_ok=True)
