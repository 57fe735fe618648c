"""Records an event if a program failed at once because its address is in use.

With some runtimes, all pods share the machine's ports. A program that listens on all addresses then conflicts
with every other one on the same port. Only the program knows what it tried, so the event quotes its output.
"""

from __future__ import annotations

from h9s._pb import core_pb2
from h9s.kubelet.context import PodEventRecorder
from h9s.kubelet.runtime.interface import Runtime, end_of_log
from h9s.kubelet.runtime.observed import ObservedContainer, ObservedPod, State

#: A program that ran longer ended for another reason.
_SECONDS = 10.0
#: How many lines at the end of the log are searched.
_LINES = 40
#: How much of a line the event quotes.
_LINE_CHARACTERS = 200
#: The ways in which programs write the errno EADDRINUSE.
_SIGNS = ("address already in use", "eaddrinuse", "address in use", "addrinuse")


def find_address_in_use(output: str) -> str:
    """Return the last line that says that an address is in use, or "" if there is none."""
    lines = [line.strip() for line in output.splitlines()]
    found = [line for line in lines if any(sign in line.lower() for sign in _SIGNS)]
    return found[-1][:_LINE_CHARACTERS] if found else ""


class PortConflicts:
    """The port conflicts of one pod."""

    def __init__(self, runtime: Runtime, recorder: PodEventRecorder) -> None:
        self._runtime = runtime
        self._recorder = recorder
        #: The ids of the exited containers that have been checked.
        self._seen: set[str] = set()

    async def check(self, pod: core_pb2.Pod, observed: ObservedPod) -> None:
        """Read the last output of each container that has just ended, once. Raises
        RuntimeUnavailableError."""
        if self._runtime.has_own_network:
            return
        ended = [run for run in observed.containers if run.state is State.EXITED]
        self._seen.intersection_update(run.id for run in ended)
        for run in ended:
            if run.id not in self._seen:
                self._seen.add(run.id)
                if _failed_at_once(run) and (words := find_address_in_use(await self._last_output(run.id))):
                    self._tell(pod, run, words, observed)

    def _tell(self, pod: core_pb2.Pod, run: ObservedContainer, words: str, observed: ObservedPod) -> None:
        address = next((box.address for box in observed.sandboxes if box.address), "its own")
        self._recorder.record(
            pod,
            "Warning",
            "AddressInUse",
            f"container {run.name} ended with {words!r}: the pods of this runtime share the machine's ports, "
            f"so a program must listen on its pod's address alone, {address} ($POD_IP)",
        )

    async def _last_output(self, container_id: str) -> str:
        return (await end_of_log(self._runtime, container_id, lines=_LINES)).decode(errors="replace")


def _failed_at_once(run: ObservedContainer) -> bool:
    if not run.exit_code or run.started_at is None or run.finished_at is None:
        return False
    return run.finished_at - run.started_at < _SECONDS
