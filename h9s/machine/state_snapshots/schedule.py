"""Makes a state snapshot on this server machine every few hours, and keeps the last ones.

Each server makes its own, so that the loss of a machine does not lose the snapshots. When the next one is due
follows from the newest file: a restart neither skips a snapshot nor repeats one.
"""

from __future__ import annotations

import asyncio
import logging
import random
from collections.abc import Awaitable, Callable
from pathlib import Path

from prometheus_client import Gauge

from h9s.client.client import Client
from h9s.clock import Clock
from h9s.errors import H9sError
from h9s.machine.state_snapshots.create import create_state_snapshot
from h9s.machine.state_snapshots.files import list_state_snapshots, new_path, remove_abandoned, remove_old
from h9s.machine_parts.layout import Layout
from h9s.machine_parts.settings import StateSnapshotSettings
from h9s.monitoring.metrics import REGISTRY

log = logging.getLogger(__name__)

#: Machines that start together begin their first snapshots at random times within so many seconds, and keep
#: that distance.
_SPREAD_SECONDS = 600.0
#: How often the newest file is looked at, and how soon a failed snapshot is tried again, in seconds.
_INTERVAL_SECONDS = 600.0

_LAST_SUCCESS = Gauge(
    "h9s_state_snapshot_last_success_timestamp_seconds",
    "When this machine's newest state snapshot was made, or 0 if there is none.",
    ["directory"],
    registry=REGISTRY,
)
_LAST_SUCCESS_ALIAS = Gauge(
    "h9s_backup_last_success_timestamp_seconds",
    "The former name of h9s_state_snapshot_last_success_timestamp_seconds. It says nothing about volumes.",
    ["directory"],
    registry=REGISTRY,
)


class ScheduledStateSnapshots:
    """The snapshots of one server machine."""

    def __init__(
        self,
        client: Client,
        *,
        settings: StateSnapshotSettings,
        layout: Layout,
        clock: Clock,
        rng: random.Random,
        create: Callable[[Path], Awaitable[object]] | None = None,
    ) -> None:
        """Prepare the schedule. `client` must be an administrator's. In tests, `create` replaces what writes
        a snapshot to a path."""
        self._client = client
        self._settings = settings
        self._layout = layout
        self._directory = settings.directory or layout.state_snapshots
        self._clock = clock
        self._rng = rng
        self._create = create or self._create_state_snapshot

    async def run(self) -> None:
        """Make snapshots until cancelled. Returns at once if the settings want none."""
        if not self._settings.every_hours:
            return
        earliest = self._clock.monotonic() + self._rng.uniform(0, _SPREAD_SECONDS)
        while True:
            try:
                wait = max(self._due_in(), earliest - self._clock.monotonic())
                if wait <= 0:
                    await self._save()
                    wait = self._due_in()
            except H9sError as error:
                log.warning(
                    "the state snapshot failed, and will be tried again in 10 minutes: %s", error.message
                )
                wait = _INTERVAL_SECONDS
            await asyncio.sleep(min(wait, _INTERVAL_SECONDS))

    def _due_in(self) -> float:
        """Return the seconds until the next snapshot is due. With 0 or less, it is due now."""
        now = self._clock.wall()
        # A file's name says when it was made. A time in the future comes from a clock that was wrong, and
        # must not delay the next snapshot.
        newest = max(
            (made_at for made_at, _ in list_state_snapshots(self._directory) if made_at <= now), default=0.0
        )
        for gauge in (_LAST_SUCCESS, _LAST_SUCCESS_ALIAS):
            gauge.labels(str(self._directory)).set(newest)
        return newest + self._settings.every_hours * 3600 - now

    async def _save(self) -> None:
        now = self._clock.wall()
        path = new_path(self._directory, now=now)
        remove_abandoned(self._directory, now=now)
        await self._create(path)
        log.info("state snapshot %s saved", path)
        remove_old(self._directory, keep=self._settings.keep, now=now)

    async def _create_state_snapshot(self, path: Path) -> object:
        return await create_state_snapshot(self._client.backup(), path, layout=self._layout, rng=self._rng)
