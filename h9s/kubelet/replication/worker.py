"""Follows one volume of a node over time: what it waits for, and which step has failed."""

from __future__ import annotations

import logging
from collections.abc import Mapping
from dataclasses import replace

from h9s._pb.replication_pb2 import ReplicatedVolume
from h9s.api.volumes.replication import INCONSISTENT
from h9s.clock import Clock, now_timestamp
from h9s.kubelet.replication import decide, reports
from h9s.kubelet.replication.observed import (
    FOLLOWS_PACE,
    MAY_HANG,
    SETS_PACE,
    STAND_ALONE,
    Commit,
    Device,
    Observed,
    Paths,
    Step,
)
from h9s.kubelet.replication.steps import LocalCopy

logger = logging.getLogger(__name__)

#: The pause after a step has failed; it doubles up to the longest.
_FIRST_PAUSE = 0.25
_LONGEST_PAUSE = 8.0
#: How often the progress of a resync is reported, and a step without a visible effect is repeated.
_PACE_SECONDS = 2.0


class VolumeWorker:
    """The state of one volume on this node. One action runs at a time. The steps in `MAY_HANG` hang while
    the device is frozen, so one of them may run beside that action."""

    def __init__(self, copy: LocalCopy, *, node: str, clock: Clock) -> None:
        self.copy = copy
        self._node, self._clock = node, clock
        #: The action that runs now, unless it is one of `MAY_HANG`.
        self.running: Step | Commit | None = None
        #: The step of `MAY_HANG` that runs now. It need not really hang.
        self.hanging: Step | None = None
        #: The last observation.
        self.seen = Observed(node, None, is_listed=False)
        #: The step that has failed and is still needed, why, and how often.
        self._failed: Step | None = None
        self._problem, self._failures = "", 0
        #: The earliest time at which each of these steps may be repeated.
        self._not_before: dict[Step, float] = {}
        self._waiting_since = self._progress_at = self._frozen_since = clock.monotonic()
        #: How many times CONNECT has run without leading to a connection.
        self._connects = 0
        #: The size at which the volume needs to grow, or 0. It goes into the report.
        self.full_at_bytes = 0

    @property
    def problem(self) -> str:
        """What keeps the copy from working, or "" if nothing is known."""
        if self.copy.needs_repair:
            return "its file system has errors: stop its pods, so that it can be repaired"
        return self._problem

    @property
    def frozen_seconds(self) -> float:
        """The time for which the device has been frozen, or 0 if it is not frozen."""
        return self._clock.monotonic() - self._frozen_since if self.seen.device.is_frozen else 0.0

    @property
    def is_restless(self) -> bool:
        """Whether the mere passing of time may bring something to do."""
        seen = self.seen
        is_new = seen.record is not None and not seen.record.status.formatted
        is_paused = bool(self._not_before or self._failed)
        takes_turns = seen.must_wait or seen.device.connection in (*SETS_PACE, *FOLLOWS_PACE)
        return is_paused or is_new or seen.device.is_frozen or takes_turns

    @property
    def group(self) -> str:
        """The record's `spec.group`."""
        return self.seen.stored.spec.group if self.seen.stored is not None else ""

    @property
    def is_unknown(self) -> bool:
        """Whether the node has a copy that the cluster does not know."""
        seen = self.seen
        if seen.files is None or not seen.is_listed:
            return False
        if seen.stored is not None and not seen.is_heard:
            # A record that is out of date, or from a backup, proves nothing about the copy.
            return False
        named = () if seen.stored is None else (*seen.stored.status.copies, *seen.stored.status.retired)
        return all(each.id != seen.copy_id for each in named)

    @property
    def is_serving(self) -> bool:
        """Whether the volume may get another user."""
        copy, record = self.copy, self.seen.record
        if record is None or copy.attachment is None or copy.attachment.is_deposed or copy.needs_repair:
            return False
        is_ending = self.hanging is Step.UNMOUNT or self.running in (Step.DEPOSE, Step.DETACH)
        return copy.is_mounted and record.status.primary == self._node and not is_ending

    def keep_waiting(self) -> None:
        """Count `Observed.waited` from now. This is called while a fence handler of the volume waits: it is
        alive, so DRBD need not call another."""
        self._waiting_since = self._clock.monotonic()

    def observe(
        self,
        stored: ReplicatedVolume | None,
        devices: Mapping[int, Device],
        *,
        is_listed: bool,
        is_leaving: bool,
        must_wait: bool,
        slowdown: int,
        paths: Paths,
    ) -> None:
        """Renew `seen`. `devices` has the node's DRBD devices by port. `Observed` explains the other
        arguments."""
        copy, before, now = self.copy, self.seen.device, self._clock.monotonic()
        attachment = copy.attachment
        device = Device() if attachment is None else devices.get(attachment.port, Device())
        if attachment is not None and attachment.port not in devices:
            # Somebody has run `drbdsetup down`. That is no failure of the disk.
            attachment = replace(attachment, is_deposed=True)
        if device.is_frozen != before.is_frozen:
            self._waiting_since = self._frozen_since = now
        if device.is_connected:
            self._connects = 0
        # Each change of the progress costs a commit, so the old figures are kept for `_PACE_SECONDS`.
        if device.connection == before.connection and now - self._progress_at < _PACE_SECONDS:
            device = device._replace(percent_done=before.percent_done, seconds_left=before.seconds_left)
            if device.connection in SETS_PACE:
                device = device._replace(out_of_sync_bytes=before.out_of_sync_bytes)
        else:
            self._progress_at = now
        self.seen = Observed(
            self._node,
            stored,
            is_listed=is_listed,
            files=copy.files,
            damage=copy.damage,
            lacks_disk=copy.lacks_disk,
            attachment=attachment,
            device=device,
            is_mounted=copy.is_mounted,
            needs_repair=copy.needs_repair,
            waited=now - self._waiting_since,
            refusals=self._connects if attachment is not None and device.connection == STAND_ALONE else 0,
            must_wait=must_wait,
            slowdown=slowdown,
            is_leaving=is_leaving,
            paths=paths,
            now=now_timestamp(self._clock),
        )

    def next_action(self, group: list[Observed]) -> decide.Action:
        """Return what to begin now: the action that `decide` chooses, or a report if there is none or it has
        to wait. `group` has the node's other volumes with the same `spec.group`."""
        if self.running is not None:
            return None
        now = self._clock.monotonic()
        self._not_before = {step: time for step, time in self._not_before.items() if time > now}
        action = decide.decide(self.seen, group)
        # The failure is kept during the resync, or growth that keeps failing would interrupt it again and
        # again.
        awaits_resync = self._failed is Step.GROW_VOLUME and self.seen.device.peer_disk == INCONSISTENT
        if action is None and not (awaits_resync and self._problem):
            self._forget_failure()
        if isinstance(action, Step):
            needs_device = action in MAY_HANG or action is Step.DETACH
            if action in self._not_before or (needs_device and self.hanging is not None):
                action = None
        return action or reports.report(self.seen, problem=self.problem, full_at_bytes=self.full_at_bytes)

    def begin(self, step: Step) -> None:
        """Note that the step runs, until `step_done` or `step_failed`."""
        self._set_running(step, step)

    def step_done(self, step: Step) -> None:
        """Note that the step has succeeded."""
        self._set_running(step, None)
        now = self._clock.monotonic()
        if step is self._failed:
            self._forget_failure()
        if step in (Step.ATTACH, Step.DISCONNECT):
            self._waiting_since, self._connects = now, 0
        elif step is Step.CONNECT:
            self._connects += 1
        if step in (Step.CONNECT, Step.STOP_COMPARISON):
            self._not_before[step] = now + _PACE_SECONDS

    def step_failed(self, step: Step, cause: str) -> None:
        """Note that the step has failed, so that it is tried again later. A first failure is not reported:
        DRBD may just have changed its state."""
        self._set_running(step, None)
        if step is not self._failed:
            self._forget_failure()
        problem = f"cannot {step.value}: {cause}"
        if problem != self._problem:
            logger.warning("%s: %s", self.copy.stack.resource, problem)
        pause = min(_FIRST_PAUSE * 2 ** min(self._failures, 10), _LONGEST_PAUSE)
        self._not_before[step] = self._clock.monotonic() + pause
        self._failed = step
        self._problem = problem if self._failures else ""
        self._failures += 1

    def _set_running(self, step: Step, value: Step | None) -> None:
        if step in MAY_HANG:
            self.hanging = value
        else:
            self.running = value

    def _forget_failure(self) -> None:
        self._failed, self._problem, self._failures = None, "", 0
