"""Writes pod statuses to the API at once, and retries until it succeeds.

While the control plane is unavailable, only the newest status of each pod is kept. At most one write is in
progress for each pod. Statuses that are reported at the same moment are written in one Commit. Conditions
that others have set are preserved.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Sequence
from dataclasses import dataclass, replace
from typing import NamedTuple, NoReturn

from h9s._pb import api_pb2, core_pb2, meta_pb2
from h9s.api import conditions
from h9s.api.objects import from_object
from h9s.client import operations
from h9s.client.client import Client
from h9s.client.retry import DEFAULT_POLICY, Backoff, RetryPolicy, is_retriable
from h9s.errors import AdmissionError, ConflictError, H9sError, InvalidError, NotFoundError
from h9s.kubelet import metrics
from h9s.kubelet.containers.container_config import identity
from h9s.kubelet.pods.node_shutdown import DISRUPTION_TARGET
from h9s.kubelet.runtime.observed import PodIdentity
from h9s.kubelet.status.pod_status import OWN_CONDITIONS

logger = logging.getLogger(__name__)

#: How long to wait before a retry when an admission webhook has refused a status, or has failed.
_DENIED_SECONDS = 5.0
#: The most statuses in one Commit.
_TOGETHER = 32


@dataclass(frozen=True)
class _Report:
    """A pod's status, and the revision of the pod that it was computed from (0 if unknown).

    `is_last` says that a deleted pod has ended completely. `status` is then its final status, if that was not
    sent yet.
    """

    pod: PodIdentity
    status: core_pb2.PodStatus | None
    revision: int = 0
    is_last: bool = False

    @property
    def may_go_with_others(self) -> bool:
        """Whether it can be written without reading the pod first."""
        return self.revision > 0 and self.status is not None and not self.is_last


class _Write(NamedTuple):
    """A status, for the pod at a revision. `is_merged` says that it includes conditions that others have
    set."""

    pod: PodIdentity
    status: core_pb2.PodStatus
    revision: int
    is_merged: bool = False


@dataclass(frozen=True)
class _Acknowledged:
    """The status of a pod that the apiserver has last accepted, and the revision that it got."""

    revision: int
    status: core_pb2.PodStatus
    is_merged: bool


class StatusManager:
    """Writes pod statuses to the API. `run` sends them; `report` and `finish` return at once."""

    def __init__(self, client: Client, *, retry: RetryPolicy = DEFAULT_POLICY) -> None:
        self._client = client
        self._retry = retry
        #: By uid: the newest report that is not being sent yet, and the one that is being sent.
        self._waiting: dict[str, _Report] = {}
        self._sending: dict[str, _Report] = {}
        self._acknowledged: dict[str, _Acknowledged] = {}
        self._wakeup = asyncio.Event()
        self._all_sent = asyncio.Event()
        self._all_sent.set()

    async def wait_until_sent(self) -> None:
        """Wait until the API has everything that was reported."""
        await self._all_sent.wait()

    def latest(self, pod: core_pb2.Pod) -> core_pb2.PodStatus:
        """Return the latest known status of a pod: a pending one, or else the one that the API has."""
        uid = pod.metadata.uid
        for reports in (self._waiting, self._sending):
            report = reports.get(uid)
            if report is not None and report.status is not None:
                return report.status
        acknowledged = self._acknowledged.get(uid)
        if acknowledged is not None and acknowledged.revision > int(pod.metadata.resource_version or 0):
            return acknowledged.status
        return pod.status

    def is_reported(self, pod: core_pb2.Pod) -> bool:
        """Return whether the pod's status is exactly the one that was reported here last."""
        uid = pod.metadata.uid
        if (report := self._waiting.get(uid) or self._sending.get(uid)) is not None:
            return report.status == pod.status
        acknowledged = self._acknowledged.get(uid)
        if acknowledged is None or acknowledged.is_merged:
            return False
        return acknowledged.status == pod.status

    def report(self, pod: core_pb2.Pod, status: core_pb2.PodStatus) -> None:
        """Write `status` to the API, unless it has it already."""
        if self.latest(pod) != status:
            self._put(_Report(identity(pod), status, int(pod.metadata.resource_version or 0)))

    def finish(self, pod: core_pb2.Pod) -> None:
        """Remove a deleted pod from the API, now that it has ended completely."""
        uid = pod.metadata.uid
        unsent = self._waiting.get(uid) or self._sending.get(uid)
        if unsent is None:
            self._put(_Report(identity(pod), None, is_last=True))
        elif not unsent.is_last:
            # A Job must see the final status, in case a finalizer keeps the pod.
            self._put(replace(unsent, is_last=True))

    def forget(self, uid: str) -> None:
        """Forget a pod that the API does not have any more."""
        self._waiting.pop(uid, None)
        self._acknowledged.pop(uid, None)

    async def run(self) -> NoReturn:
        """Send reported statuses until cancelled."""
        async with asyncio.TaskGroup() as group:
            while True:
                await self._wakeup.wait()
                self._wakeup.clear()
                fresh = self._waiting.keys() - self._sending.keys()
                self._sending |= {uid: self._waiting.pop(uid) for uid in fresh}
                together = [uid for uid in sorted(fresh) if self._sending[uid].may_go_with_others]
                for start in range(0, len(together), _TOGETHER):
                    group.create_task(self._send_together(together[start : start + _TOGETHER]))
                for uid in sorted(fresh - set(together)):
                    group.create_task(self._send(uid))
                self._note_queue_length()
        raise AssertionError("sending does not end")

    def _put(self, report: _Report) -> None:
        uid = report.pod.uid
        if (self._waiting.get(uid) or self._sending.get(uid)) != report:
            self._waiting[uid] = report
            self._wakeup.set()
            self._note_queue_length()

    async def _send_together(self, uids: Sequence[str]) -> None:
        """Send statuses that were reported at the same moment in one Commit. If it is refused for one of
        them, they are sent one by one."""
        if len(uids) > 1:
            reports = [self._sending[uid] for uid in uids]
            try:
                await self._commit(
                    [
                        _Write(report.pod, report.status, self._revision_of(report))
                        for report in reports
                        if report.status is not None
                    ]
                )
            except H9sError as error:
                logger.debug("%d statuses are sent one by one: %s", len(uids), error.message)
            else:
                for uid in uids:
                    del self._sending[uid]
                self._wakeup.set()
                self._note_queue_length()
                return
        await asyncio.gather(*map(self._send, uids))

    async def _send(self, uid: str) -> None:
        backoff = Backoff(self._retry, self._client.rng)
        report = self._sending[uid]
        try:
            while True:
                try:
                    await self._deliver(report)
                    return
                except H9sError as error:
                    is_denied = isinstance(error, AdmissionError)
                    if not is_retriable(error) and not is_denied:
                        self._give_up(report, error)
                        return
                    logger.warning("cannot write the status of pod %s yet: %s", report.pod, error.message)
                await asyncio.sleep(_DENIED_SECONDS if is_denied else backoff.next())
                # What was reported meanwhile is newer.
                report = self._sending[uid] = self._waiting.pop(uid, report)
        finally:
            del self._sending[uid]
            self._wakeup.set()
            self._note_queue_length()

    async def _deliver(self, report: _Report) -> None:
        uid, namespace, name = report.pod
        if report.status is not None:
            try:
                await self._write(report.pod, report.status, self._revision_of(report))
            except (InvalidError, AdmissionError) as error:
                if not report.is_last:
                    raise
                # A refused final status must not prevent the removal of the pod below.
                self._give_up(report, error)
        if report.is_last:
            operation = operations.delete(core_pb2.Pod, name, namespace, uid=uid, grace_period_seconds=0)
            await self._client.commit([operation])
            self._acknowledged.pop(uid, None)

    async def _write(self, pod: PodIdentity, status: core_pb2.PodStatus, revision: int) -> None:
        """Write a pod's status. If the pod has changed since `revision`, merge the conditions that others
        have set."""
        if revision:
            try:
                await self._commit([_Write(pod, status, revision)])
                return
            except ConflictError:
                logger.debug("pod %s has changed meanwhile", pod)
        while True:
            current = await self._client.get(core_pb2.Pod, pod.name, pod.namespace)
            merged = with_others_conditions(status, current.status)
            try:
                current_revision = int(current.metadata.resource_version)
                await self._commit([_Write(pod, merged, current_revision, is_merged=True)])
                return
            except ConflictError:
                # Read the pod again and retry, unless another pod has taken its name.
                if current.metadata.uid != pod.uid:
                    raise

    def _revision_of(self, report: _Report) -> int:
        """Return the revision of the pod that the report was computed from, or that of our own last write if
        it is later."""
        acknowledged = self._acknowledged.get(report.pod.uid)
        if not report.revision or acknowledged is None:
            return report.revision
        return max(report.revision, acknowledged.revision)

    async def _commit(self, writes: Sequence[_Write]) -> None:
        response = await self._client.commit([_operation(write) for write in writes])
        for write, stored in zip(writes, response.objects, strict=True):
            if stored.HasField("value"):
                written = from_object(stored)
                assert isinstance(written, core_pb2.Pod)
                self._acknowledged[write.pod.uid] = _Acknowledged(
                    stored.mod_revision, written.status, write.is_merged
                )

    def _give_up(self, report: _Report, error: H9sError) -> None:
        """Log a report that the API will never accept. That is no error if the pod is gone, or replaced by
        another one of its name."""
        if isinstance(error, NotFoundError | ConflictError):
            logger.info("pod %s is gone: its status is not written", report.pod)
        else:
            logger.error("the API refuses the status of pod %s: %s", report.pod, error.message)

    def _note_queue_length(self) -> None:
        count = len(self._waiting.keys() | self._sending.keys())
        metrics.STATUS_QUEUE_LENGTH.set(count)
        if count:
            self._all_sent.clear()
        else:
            self._all_sent.set()


def with_others_conditions(ours: core_pb2.PodStatus, theirs: core_pb2.PodStatus) -> core_pb2.PodStatus:
    """Return our status, with the conditions in `theirs` that do not belong to the howbelet. Both the
    howbelet and other components set DisruptionTarget. Ours is kept only if `theirs` has none."""
    merged = core_pb2.PodStatus()
    merged.CopyFrom(ours)
    del merged.conditions[:]
    others = [one for one in theirs.conditions if one.type not in OWN_CONDITIONS]
    own_types = set(OWN_CONDITIONS)
    if conditions.get(others, DISRUPTION_TARGET) is None:
        own_types.add(DISRUPTION_TARGET)
    merged.conditions.extend(one for one in ours.conditions if one.type in own_types)
    merged.conditions.extend(others)
    return merged


def _operation(write: _Write) -> api_pb2.Operation:
    uid, namespace, name = write.pod
    metadata = meta_pb2.ObjectMeta(name=name, namespace=namespace, uid=uid)
    pod = core_pb2.Pod(metadata=metadata, status=write.status)
    return operations.update_status(pod, uid=uid, mod_revision=write.revision)
