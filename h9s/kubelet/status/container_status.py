"""Computes the status of one container, as Kubernetes does. The functions are pure."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass

from h9s._pb import core_pb2
from h9s.kubelet.containers import container_roles
from h9s.kubelet.pods import readiness
from h9s.kubelet.pods.actions import Waiting
from h9s.kubelet.pods.running import creating
from h9s.kubelet.pods.sync_state import PodSyncState
from h9s.kubelet.runtime.observed import ObservedContainer, ObservedPod, State
from h9s.kubelet.runtime.timestamps import timestamp


@dataclass(frozen=True)
class StatusSource:
    """The input for the statuses of a pod's containers. `before` has the last reported statuses, and
    `waiting` says why a container does not start. Both are by container name."""

    pod: core_pb2.Pod
    observed: ObservedPod
    sync_state: PodSyncState
    waiting: Mapping[str, Waiting]
    before: Mapping[str, core_pb2.ContainerStatus]
    runtime_name: str

    def status(self, container: core_pb2.Container) -> core_pb2.ContainerStatus:
        """Return the status of one container."""
        last = self.sync_state.of(container.name).last
        status = core_pb2.ContainerStatus(name=container.name, image=container.image, started=False)
        if not container_roles.is_ephemeral(self.pod, container.name):
            status.allocated_resources.update(container.resources.requests)
            sizes = self.sync_state.sizes
            # After a resize is granted, the status shows the old resources until the run has the new ones.
            is_behind = last is not None and last.state is State.RUNNING and sizes.is_behind(last)
            status.resources.CopyFrom(
                sizes.runs[last.id].resources if last and is_behind else container.resources
            )
            # The field is also set if it is empty, which tells the apiservers that this node can resize.
            status.resources.SetInParent()
        why = self.waiting.get(container.name)
        if last is None:
            status.state.waiting.CopyFrom(_waiting(why or creating(self.pod)))
            return status
        status.restart_count = last.attempt
        status.image_id = last.image_id
        status.container_id = f"{self.runtime_name}://{last.id}" if last.id else ""
        if last.state is State.RUNNING:
            status.started = readiness.has_started(container, last, self.sync_state)
            serves = not container_roles.is_ephemeral(self.pod, container.name)
            status.ready = serves and readiness.is_ready(container, last, self.sync_state)
            if readiness.is_past_post_start(last, self.sync_state):
                status.state.running.started_at.CopyFrom(timestamp(last.started_at or last.created_at))
            else:
                status.state.waiting.CopyFrom(_waiting(creating(self.pod)))
        elif why is not None:
            status.state.waiting.CopyFrom(_waiting(why))
            status.last_state.terminated.CopyFrom(self._terminated(last))
            return status
        else:
            status.state.terminated.CopyFrom(self._terminated(last))
            status.ready = last.exit_code == 0 and container_roles.is_regular_init_container(
                self.pod, container.name
            )
        self._copy_last_state(status, last)
        return status

    def _copy_last_state(self, status: core_pb2.ContainerStatus, last: ObservedContainer) -> None:
        """Set how the previous run ended: from its container if it still exists, else from the last
        reported status."""
        before = self.before.get(status.name)
        ended = [
            run
            for run in self.observed.containers
            if run.name == status.name and run.attempt < last.attempt and run.state is State.EXITED
        ]
        if ended:
            newest = max(ended, key=lambda run: run.attempt)
            status.last_state.terminated.CopyFrom(self._terminated(newest))
        elif before is not None and before.container_id != status.container_id:
            # The last reported status was about an earlier run.
            ended_before = before.state if before.state.HasField("terminated") else before.last_state
            status.last_state.CopyFrom(ended_before)
        elif before is not None:
            status.last_state.CopyFrom(before.last_state)

    def _terminated(self, run: ObservedContainer) -> core_pb2.ContainerStateTerminated:
        state = core_pb2.ContainerStateTerminated(
            exit_code=run.exit_code,
            signal=run.signal,
            reason=run.reason,
            message=run.message or self._reported_message(run),
            container_id=f"{self.runtime_name}://{run.id}" if run.id else "",
        )
        if run.started_at is not None:
            state.started_at.CopyFrom(timestamp(run.started_at))
        if run.finished_at is not None:
            state.finished_at.CopyFrom(timestamp(run.finished_at))
        return state

    def _reported_message(self, run: ObservedContainer) -> str:
        """Return the termination message that was reported for the run, because its file is read only
        once."""
        before = self.before.get(run.name)
        if before is None:
            return ""
        for state in (before.state, before.last_state):
            if state.terminated.container_id.rpartition("/")[2] == run.id:
                return state.terminated.message
        return ""


def _waiting(why: Waiting) -> core_pb2.ContainerStateWaiting:
    return core_pb2.ContainerStateWaiting(
        reason=why.reason, message=why.message, volume_paths=why.volume_paths, fault=why.fault
    )


def has_run(status: core_pb2.ContainerStatus) -> bool:
    """Return whether the container was started at least once."""
    return not status.state.HasField("waiting") or status.last_state.HasField("terminated")


def has_succeeded(status: core_pb2.ContainerStatus) -> bool:
    """Return whether its newest run exited with 0."""
    return status.state.HasField("terminated") and status.state.terminated.exit_code == 0
