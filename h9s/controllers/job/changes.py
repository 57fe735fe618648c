"""Collects the changes of one commit for a Job: pods to count, create and delete, and the new status.

To count a terminated pod is to add it to the Job's number of succeeded or failed pods. The same commit
removes the pod's tracking finalizer, so that no pod is counted twice.
"""

from __future__ import annotations

import copy
from collections.abc import Iterable, Sequence

from google.protobuf.timestamp_pb2 import Timestamp

from h9s._pb import api_pb2, core_pb2, meta_pb2
from h9s.api import conditions
from h9s.api.workloads import pods
from h9s.client import operations
from h9s.client.events import EventSeverity
from h9s.controllers.decision import BATCH_BYTES, BATCH_SIZE, Decision, EventNote, first_batch, pod_notes
from h9s.controllers.job.job_pods import JobPods
from h9s.controllers.job.job_spec import TRACKING_FINALIZER, has_limit_per_index, is_indexed, is_tracked
from h9s.controllers.workloads import guarded

#: The smallest valid `activeDeadlineSeconds`. It ends a pod that has already run.
_EXPIRED_DEADLINE = 1


class JobChanges:
    """The changes of one commit for a Job. At first it has only an up-to-date status, and `decision` returns
    the commit."""

    def __init__(self, job_pods: JobPods, *, now: float) -> None:
        self.job_pods = job_pods
        self.job = job_pods.job
        self.status = copy.deepcopy(job_pods.job.status)
        self.now = Timestamp(seconds=int(now))
        self._changes: list[api_pb2.Operation] = []
        self._event_notes: list[EventNote] = []
        #: The uids of the pods that the commit counts in the status.
        self._counted: set[str] = set()
        self._deleted: list[core_pb2.Pod] = []
        #: The total size of the pods that the commit writes.
        self._bytes = 0
        #: How many pods the commit creates.
        self.created = 0
        #: How many of the deleted pods count as failed.
        self._deleted_as_failed = 0

    @property
    def capacity(self) -> int:
        """How many more pods this commit may count, create or delete."""
        if self._bytes > BATCH_BYTES:
            return 0
        return BATCH_SIZE - len(self._counted) - len(self._deleted) - self.created

    # -- changes

    def count(self, ended: Iterable[core_pb2.Pod]) -> bool:
        """Count terminated pods and remove their finalizer. Return False if this commit cannot take all of
        them."""
        for pod in ended:
            if pod.metadata.uid in self._counted:
                continue
            if self.capacity <= 0:
                return False
            self._counted.add(pod.metadata.uid)
            self._bytes += pod.ByteSize()
            self._changes.append(operations.update(without_tracking_finalizer(pod)))
        return True

    def delete(self, running: Sequence[core_pb2.Pod], *, as_failed: bool = False) -> bool:
        """Delete running pods; they count as failed or not at all. Return False if this commit cannot take
        all of them."""
        batch = first_batch(running[: max(self.capacity, 0)])
        self._bytes += sum(pod.ByteSize() for pod in batch)
        # The index of the first deletion in the commit. Add 1, because an operation on the Job comes first.
        first = len(self._changes) + 1
        for pod in batch:
            # Fails if the pod has changed: it may just have succeeded.
            self._changes.append(operations.delete_unchanged(pod))
        self._event_notes += pod_notes(self.job, first, deleted=len(batch))
        # A deleted pod disappears only when its tracking finalizer is removed too.
        releases = [operations.update(without_tracking_finalizer(pod)) for pod in batch if is_tracked(pod)]
        self._changes += releases
        self._deleted += batch
        self._deleted_as_failed += len(batch) if as_failed else 0
        return len(batch) == len(running)

    def end(self, running: Sequence[core_pb2.Pod]) -> None:
        """Let pods exceed their deadline: they fail, but are not deleted. They are counted when they have
        failed."""
        for pod in running:
            if pod.spec.active_deadline_seconds == _EXPIRED_DEADLINE or self.capacity <= 0:
                continue
            changed = copy.deepcopy(pod)
            changed.spec.active_deadline_seconds = _EXPIRED_DEADLINE
            self._bytes += pod.ByteSize()
            self._changes.append(operations.update(changed))

    def create(self, new: Sequence[core_pb2.Pod]) -> None:
        """Create pods, not more than `capacity`."""
        self._event_notes += pod_notes(self.job, len(self._changes) + 1, created=len(new))
        self._changes += [operations.create(pod) for pod in new]
        self.created += len(new)

    def set_condition(self, condition: meta_pb2.Condition, severity: EventSeverity | None = None) -> bool:
        """Set the condition in the status, and record an event if `severity` is given. Return False if the
        condition is already set."""
        condition.last_update_time.CopyFrom(self.now)
        changed = conditions.set_condition(self.status.conditions, condition, self.now)
        if changed and severity is not None:
            self._event_notes.append(EventNote(self.job, severity, condition.reason, condition.message))
        return changed

    def note(self, severity: EventSeverity, reason: str, message: str) -> None:
        """Record an event on the Job."""
        self._event_notes.append(EventNote(self.job, severity, reason, message))

    # -- the result

    @property
    def remaining(self) -> list[core_pb2.Pod]:
        """The active pods that this commit does not delete."""
        deleted = {pod.metadata.uid for pod in self._deleted}
        return [pod for pod in self.job_pods.active if pod.metadata.uid not in deleted]

    @property
    def is_quiet(self) -> bool:
        """Whether after this commit no pod runs and all are counted."""
        job_pods = self.job_pods
        ended = len(job_pods.succeeded) + len(job_pods.failed)
        return not job_pods.active and not job_pods.terminating and len(self._counted) >= ended

    def decision(self, *, requeue_after: float | None = None) -> Decision:
        """Return the commit.

        A commit that creates or deletes pods must change the status, so that only one decision on each
        revision of the Job can succeed. If the stored status is outdated and happens to equal the new one,
        the commit only corrects the status.
        """
        self._settle(self.remaining, self.created)
        changes, event_notes = self._changes, self._event_notes
        if (self.created or self._deleted) and self.status == self.job.status:
            self._settle(self.job_pods.active, 0)
            if self.status != self.job.status:
                changes, event_notes = [], []
        commit = guarded(self.job, self.status, changes)
        return Decision(commit, tuple(event_notes) if commit else (), requeue_after)

    def _settle(self, active: Sequence[core_pb2.Pod], creating: int) -> None:
        """Update the numbers in the status, from these active pods, the number of pods that this commit is
        `creating`, and the pods that it counts."""
        job_pods, status = self.job_pods, self.status
        status.active = len(active) + creating
        status.ready = sum(map(pods.is_ready, active))
        # Of the pods that this commit deletes, only those with a node take time to stop.
        stopping = sum(bool(pod.spec.node_name) for pod in job_pods.active) - sum(
            bool(pod.spec.node_name) for pod in active
        )
        status.terminating = len(job_pods.terminating) + stopping
        counted = self._counted
        failed = [pod for pod in job_pods.failed if pod.metadata.uid in counted]
        status.failed = self.job.status.failed + sum(map(job_pods.counts, failed)) + self._deleted_as_failed
        if is_indexed(self.job):
            # May include pods that are not counted yet: a set holds each index once.
            status.completed_indexes = str(job_pods.completed_indexes)
            status.succeeded = job_pods.completed_indexes.count
        else:
            succeeded = sum(pod.metadata.uid in counted for pod in job_pods.succeeded)
            status.succeeded = self.job.status.succeeded + succeeded
        if has_limit_per_index(self.job):
            status.failed_indexes = str(job_pods.failed_indexes)


def without_tracking_finalizer(pod: core_pb2.Pod) -> core_pb2.Pod:
    """Return the pod without the finalizer that keeps it until it is counted."""
    changed = copy.deepcopy(pod)
    changed.metadata.finalizers.remove(TRACKING_FINALIZER)
    return changed
