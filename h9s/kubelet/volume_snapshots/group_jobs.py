"""What a node does for a SnapshotGroup. `api/volumes/snapshot_groups.py` explains how the nodes agree on one
instant.

One job takes all of the group's volumes on this node:

1. It stages each volume while the pods run, and leaves out those that are not cheap.
2. When the group is Freezing, it freezes the pods, waits for the other nodes, takes the volumes, and thaws.
3. It writes the archives of the group's ClaimSnapshots. Pods that an update has replaced get a head start,
   because they would otherwise have to share the disk with that work while their service is down.

What was taken exists only for as long as the job runs. So a howbelet that was restarted after step 2 has
begun reports the volumes as failed. It must not take them again, because the pods have written since.
"""

from __future__ import annotations

import asyncio
import logging
import math
from collections.abc import Callable, Collection, Sequence
from contextlib import AsyncExitStack
from dataclasses import dataclass
from pathlib import Path

from h9s._pb.snapshot_groups_pb2 import GroupVolume, SnapshotGroup
from h9s._pb.snapshots_pb2 import ClaimSnapshot
from h9s.api.objects import key_of
from h9s.api.volumes import snapshot_groups, snapshots
from h9s.api.volumes.snapshot_groups import (
    CHEAP_BYTES,
    CHEAP_FILES,
    FREEZING,
    FROZEN,
    IF_CHEAP,
    LEFT_OUT,
    STAGED,
    STAGING,
    TAKEN,
)
from h9s.client.informer import Informer
from h9s.client.retry import is_retriable
from h9s.concurrency.threads import in_thread
from h9s.concurrency.time_limit import time_limit
from h9s.errors import ConflictError, DiskFullError, H9sError, NotFoundError, RefusedError
from h9s.files import disk_space
from h9s.kubelet.context import NodeContext
from h9s.kubelet.pods.claim_holds import ClaimKey
from h9s.kubelet.volume_snapshots import archives
from h9s.kubelet.volume_snapshots.captures import SHORT_PASS_SECONDS, Captures, StagedVolume
from h9s.kubelet.volume_snapshots.claim_users import ClaimUsers
from h9s.kubelet.volume_snapshots.expendable import ExpendableCheckpoints
from h9s.kubelet.volume_snapshots.jobs import Jobs, archive_label, cause_of, work_directory
from h9s.kubelet.volume_snapshots.stores import PoolStores
from h9s.presentation.snapshot_groups import archive_size
from h9s.syntax.quantity import format_bytes

logger = logging.getLogger(__name__)

_RETRY_SECONDS = 0.5
#: Volumes that nobody has asked for are left out if they are not staged this long after the job began.
_CHEAP_STAGING_SECONDS = 120.0
#: How long pods may be frozen if nobody has asked for any of the group's volumes, and otherwise.
_CHEAP_FREEZE_SECONDS, _FREEZE_SECONDS = 10.0, 60.0
#: The longest head start. It is short, because a power cut loses what was taken until its archive is written.
_HEAD_START_SECONDS = 5.0
_READY_CHECK_SECONDS = 0.1


class _NotCheapError(RefusedError):
    """Saving the volume would cost more than it may unless somebody asks for it."""


@dataclass(frozen=True)
class _Member:
    """A volume that is staged. Closing `blocks` removes what was made for that."""

    snapshot: ClaimSnapshot
    staged: StagedVolume
    blocks: AsyncExitStack

    @property
    def claim(self) -> str:
        return self.snapshot.spec.claim_name


class GroupJobs:
    """Does one node's work for SnapshotGroups. The caller keeps `groups` current."""

    def __init__(
        self,
        context: NodeContext,
        stores: PoolStores,
        users: ClaimUsers,
        captures: Captures,
        jobs: Jobs,
        groups: Informer[SnapshotGroup],
        expendable: ExpendableCheckpoints,
    ) -> None:
        self._client, self._clock = context.client, context.clock
        self._node_name = context.settings.node_name
        self._stores, self._users, self._captures, self._jobs = stores, users, captures, jobs
        self._groups, self._expendable = groups, expendable
        #: This event is set and replaced whenever a group changes.
        self._changed = asyncio.Event()
        self._groups.add_handler(self._on_change)

    async def run(self, group: SnapshotGroup) -> None:
        """Do this node's part, and report how it went, however long the apiservers are unavailable. The
        caller cancels the job when the group has no more work for this node."""
        unsaved = {each.claim_name for each in snapshot_groups.volumes_on(group, self._node_name)}
        claims = [(group.metadata.namespace, name) for name in unsaved]
        served = [claim for claim in claims if self._users.has_ready_pod(claim)]
        try:
            async with AsyncExitStack() as stack:
                members = await self._stage_all(group, unsaved, stack)
                if members:
                    frozen_seconds = await self._take(group, members)
                    await self._give_head_start(served)
                    await self._save_all(group, members, frozen_seconds, unsaved)
        except (H9sError, OSError) as error:
            await self._report_failure(group, unsaved, error)

    # -- step 1

    async def _stage_all(
        self, group: SnapshotGroup, unsaved: set[str], stack: AsyncExitStack
    ) -> list[_Member]:
        """Stage this node's volumes, and report on each. Those that need no more work leave `unsaved`."""
        began = self._clock.monotonic()
        members = []
        for volume in snapshot_groups.volumes_on(group, self._node_name):
            blocks = await stack.enter_async_context(AsyncExitStack())
            try:
                snapshot = await self._client.get(
                    ClaimSnapshot, volume.snapshot_name, group.metadata.namespace
                )
                if snapshot.status.phase == snapshots.TAKING:
                    staged = await self._stage(group, volume, snapshot, blocks, began)
                    members.append(_Member(snapshot, staged, blocks))
                    continue
            except (H9sError, OSError) as error:
                await self._report_failure(group, [volume.claim_name], error)
            unsaved.remove(volume.claim_name)
        if self._clock.monotonic() - began > SHORT_PASS_SECONDS:
            await self._captures.catch_up([each.staged for each in members])
        await self._report(group, [each.claim for each in members], STAGED)
        return members

    async def _stage(
        self,
        group: SnapshotGroup,
        volume: GroupVolume,
        snapshot: ClaimSnapshot,
        blocks: AsyncExitStack,
        began: float,
    ) -> StagedVolume:
        if volume.state not in (STAGING, STAGED):
            raise RefusedError("it was restarted before the snapshot was written")
        if snapshot_groups.policy_of(group, volume.claim_name) != IF_CHEAP:
            return await self._stage_if_it_fits(group, snapshot, blocks, math.inf, math.inf)
        try:
            async with time_limit(began + _CHEAP_STAGING_SECONDS - self._clock.monotonic()) as limit:
                return await self._stage_if_it_fits(group, snapshot, blocks, CHEAP_BYTES, CHEAP_FILES)
        except TimeoutError:
            if not limit.expired():
                raise
            raise _NotCheapError(f"it was not copied within {_CHEAP_STAGING_SECONDS:g} seconds") from None

    async def _stage_if_it_fits(
        self,
        group: SnapshotGroup,
        snapshot: ClaimSnapshot,
        blocks: AsyncExitStack,
        most_bytes: float,
        most_files: float,
    ) -> StagedVolume:
        """Stage a volume that is within the limits, and whose archive will have room. That must be known now,
        and not only after the update has begun."""
        volume = await self._jobs.volume(snapshot, snapshot.status.volume_name)
        async with self._jobs.opened(volume) as folder:
            size_bytes, files = await in_thread(disk_space.measure, folder, most_bytes, most_files)
        if size_bytes > most_bytes:
            raise _NotCheapError(f"it has more than {format_bytes(int(most_bytes))}")
        if files > most_files:
            raise _NotCheapError(f"it has more than {most_files:,} files")
        store = await in_thread(self._stores.of_volume, volume)
        # A local volume may need a staging copy besides its archive.
        await self._expendable.make_room(
            store, size_bytes * (1 if snapshot.status.replicated_bytes else 2), group
        )
        if await self._captures.is_short(store, size_bytes):
            raise DiskFullError(f"the disk has no space for an archive of {archive_size(size_bytes)}")
        return await blocks.enter_async_context(self._captures.staged(volume))

    # -- step 2

    async def _take(self, group: SnapshotGroup, members: Sequence[_Member]) -> float:
        """Take the volumes at the group's instant, and return for how many seconds pods were frozen."""
        current = await self._until(group, lambda each: each.status.phase == FREEZING)
        names = [each.claim for each in members]
        claims = [(group.metadata.namespace, name) for name in names]
        seconds = _CHEAP_FREEZE_SECONDS if snapshot_groups.is_cheap_only(group) else _FREEZE_SECONDS
        async with self._users.frozen(claims, seconds=seconds) as freeze:
            if any(each.node_name != self._node_name for each in snapshot_groups.remaining(current)):
                await self._report(group, names, FROZEN)
                await self._until(group, _is_frozen_everywhere)
            await self._captures.take([each.staged for each in members])
        await self._report(group, names, TAKEN)
        return freeze.seconds

    async def _until(self, group: SnapshotGroup, condition: Callable[[SnapshotGroup], bool]) -> SnapshotGroup:
        """Return the group as soon as it meets the condition."""
        while True:
            current = self._groups.get(*key_of(group))
            if current is not None and current.metadata.uid == group.metadata.uid and condition(current):
                return current
            await self._changed.wait()

    def _on_change(self, _old: SnapshotGroup | None, _new: SnapshotGroup | None) -> None:
        self._changed.set()
        self._changed = asyncio.Event()

    # -- step 3

    async def _give_head_start(self, claims: Collection[ClaimKey]) -> None:
        """Wait until each of the claims has a pod that is ready, or the head start is over."""
        deadline = self._clock.monotonic() + _HEAD_START_SECONDS
        while self._clock.monotonic() < deadline:
            if all(map(self._users.has_ready_pod, claims)):
                return
            await asyncio.sleep(_READY_CHECK_SECONDS)

    async def _save_all(
        self, group: SnapshotGroup, members: Sequence[_Member], frozen_seconds: float, unsaved: set[str]
    ) -> None:
        for member in members:
            try:
                async with work_directory(member.staged.store, group.metadata.uid) as work:
                    await self._save(member, work / "snapshot.tar", frozen_seconds)
            except (H9sError, OSError) as error:
                await self._report_failure(group, [member.claim], error)
            unsaved.remove(member.claim)

    async def _save(self, member: _Member, archive: Path, frozen_seconds: float) -> None:
        # Only the end of these blocks tells whether what was taken has stayed intact while it was read.
        async with member.blocks:
            await archives.pack(await member.staged.folder(), archive, archive_label(member.snapshot))
        await self._jobs.finish_member(member.snapshot, archive, frozen_seconds)

    # -- reports

    async def _report_failure(
        self, group: SnapshotGroup, claims: Collection[str], error: H9sError | OSError
    ) -> None:
        cause = cause_of(error)
        logger.info("SnapshotGroup %s/%s goes without %s: %s", *key_of(group), ", ".join(claims), cause)
        try:
            if isinstance(error, _NotCheapError):
                await self._report(group, claims, LEFT_OUT, cause)
            else:
                await self._report(group, claims, snapshots.FAILED, f"node {self._node_name!r}: {cause}")
        except H9sError as refusal:
            logger.warning(
                "SnapshotGroup %s/%s: that cannot be reported: %s", *key_of(group), refusal.message
            )

    async def _report(
        self, group: SnapshotGroup, claims: Collection[str], state: str, message: str = ""
    ) -> None:
        """Give these claims' volumes a state, except those that have dropped out meanwhile. Raises
        NotFoundError if the group is gone."""
        while True:
            try:
                current = await self._client.get(SnapshotGroup, group.metadata.name, group.metadata.namespace)
                if current.metadata.uid != group.metadata.uid:
                    raise NotFoundError("the group was deleted")
                own = snapshot_groups.volumes_on(current, self._node_name)
                changing = [each for each in own if each.claim_name in claims and each.state != state]
                for volume in changing:
                    volume.state, volume.message = state, message
                if changing:
                    await self._client.update_status(current)
                return
            except ConflictError:
                # Another node has reported first. Pods may be frozen, so there is no pause.
                continue
            except H9sError as error:
                if not (isinstance(error, DiskFullError) or is_retriable(error)):
                    raise
            await asyncio.sleep(_RETRY_SECONDS)


def _is_frozen_everywhere(group: SnapshotGroup) -> bool:
    return all(each.state not in (STAGING, STAGED) for each in snapshot_groups.remaining(group))
