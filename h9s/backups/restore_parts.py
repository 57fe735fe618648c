"""Brings the parts of a backup to their nodes: into new volumes, into folders, and as images.

A claim gets its data through a ClaimRestore, which waits for the restore at three points:

1. `deliver` creates it, and has its node download the data into a new volume. The claim is untouched.
2. `stop_pods` lets it stop the pods that use the claim.
3. `bind` lets it give the claim the new volume.

Steps 2 and 3 are allowed for several ClaimRestores in one commit, so that their claims change together. Each
step can be repeated after a failover.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from functools import partial

from h9s._pb.cluster_backups_pb2 import BackupJobRequest, BackupJobResponse, BackupPart, ClusterBackup
from h9s._pb.images_pb2 import LoadedImage
from h9s._pb.snapshots_pb2 import BackedUpClaim, ClaimRestore
from h9s._pb.volumes_pb2 import PersistentVolumeClaim
from h9s.api.backups import backups
from h9s.api.images.loaded_images import size_text
from h9s.api.volumes import host_folders, snapshots, storage
from h9s.backups.deliveries import Delivery, queues_of
from h9s.backups.restore_plan.plan import RestorePlan
from h9s.backups.restore_status import RestoreStatus
from h9s.backups.target import Target
from h9s.backups.trial import download, download_anywhere
from h9s.client import operations
from h9s.client.client import Client
from h9s.client.images import name_images
from h9s.client.objects.updates import read_merge_write
from h9s.concurrency.bounded import gather_bounded
from h9s.concurrency.time_limit import time_limit
from h9s.errors import RefusedError

#: How long a node may take to report a download that has ended, before it gets another one.
_REPORT_SECONDS = 20.0
#: The pause between two looks at a ClaimRestore grows from the first to the longest.
_FIRST_POLL_SECONDS = 0.02
_LONGEST_POLL_SECONDS = 1.0


class PartWriter:
    """The data transfers of one attempt of a restore. Its methods raise RefusedError if a node fails."""

    def __init__(self, client: Client, status: RestoreStatus, target: Target, backup: ClusterBackup) -> None:
        self._client, self._status, self._target, self._backup = client, status, target, backup
        #: How much of each part has arrived, by the part's namespace and name.
        self._bytes_done: dict[tuple[str, str], int] = {}

    def progress(self, plan: RestorePlan) -> str:
        """Return how much of the plan's data has arrived, for people."""
        total = sum(each.part.size_bytes for group in plan.groups for each in group)
        return f"{size_text(sum(self._bytes_done.values()))} of {size_text(total)}"

    # -- downloads

    async def load_images(self, digest: str, images: Sequence[LoadedImage]) -> None:
        """Give one node the archive of these images. The other nodes fetch it from there."""
        # The part of an image archive has no namespace, and its digest as its name.
        part = backups.find_part(self._backup, "", digest)
        assert part is not None
        await download_anywhere(self._target, self._backup, BackupJobRequest.Download(part=part))
        await name_images(self._client, [image.spec for image in images])

    async def deliver_all(self, deliveries: Sequence[Delivery]) -> None:
        """Download the parts, on all nodes at once, and one at a time on each."""

        async def work_off(queue: Sequence[Delivery]) -> None:
            for delivery in queue:
                await self.deliver(delivery)

        await gather_bounded(map(work_off, queues_of(deliveries)))

    async def deliver(self, delivery: Delivery) -> None:
        """Download one part to its node."""
        if delivery.claim_restore is not None:
            await self._fill_new_volume(delivery, delivery.claim_restore)
        else:
            await self._fill_folder(delivery)
        part = delivery.part
        self._bytes_done[part.namespace, part.name] = part.size_bytes

    async def _download(self, delivery: Delivery, job: BackupJobRequest.Download) -> None:
        await download(self._target, self._backup, delivery.node, job, partial(self._on_news, delivery.part))

    def _on_news(self, part: BackupPart, news: BackupJobResponse) -> None:
        """Take note of a download's progress, or of the warning that its folder is not empty."""
        if news.warning and self._status.restore.spec.claim_name:
            # The user has asked to restore only this folder, so the restore fails instead of warning.
            place = part.source.host_path.path or part.name
            raise RefusedError(f"{place} has files, which a restore never replaces: empty it first")
        if news.warning:
            self._status.warn(news.warning)
        elif news.bytes_done:
            self._bytes_done[part.namespace, part.name] = min(news.bytes_done, part.size_bytes)

    async def _fill_folder(self, delivery: Delivery) -> None:
        """Download a part into a host path or an NFS export, and tie its services to that node."""
        await self._download(delivery, BackupJobRequest.Download(part=delivery.part))
        await self._status.note(has_changed=True)
        await read_merge_write(self._client, partial(self._moved_ties, delivery), self._write_ties)

    async def _moved_ties(self, delivery: Delivery) -> list[PersistentVolumeClaim]:
        """Return the claims of host folders, changed to name the node that has their files now."""
        claims = (await self._client.list(PersistentVolumeClaim, delivery.part.namespace)).items
        moved = []
        for claim in claims:
            if delivery.fills(claim) and host_folders.node_of(claim) != delivery.node:
                claim.metadata.annotations[storage.SELECTED_NODE] = delivery.node
                moved.append(claim)
        return moved

    async def _write_ties(self, claims: list[PersistentVolumeClaim]) -> None:
        if claims:
            await self._client.commit([operations.update(claim) for claim in claims])

    async def _fill_new_volume(self, delivery: Delivery, planned: ClaimRestore) -> None:
        """Create the ClaimRestore unless an earlier attempt has, and download the part into its volume."""
        if not planned.metadata.uid:
            await self._client.commit([operations.create(planned), operations.update_status(planned)])
        current = await self._until(planned, _has_volume)
        # A ClaimRestore replaces the claim that it finds, and it may begin hours after the plan was checked.
        if not current.spec.create_only and current.status.claim_uid not in ("", delivery.claim_uid):
            claim = f"claim {current.metadata.namespace}/{current.spec.claim_name}"
            raise RefusedError(f"{claim} was deleted and created again since the plan was shown")
        job = BackupJobRequest.Download(part=delivery.part, restore_uid=current.metadata.uid)
        await self._unpack(current, partial(self._download, delivery, job))

    async def _unpack(self, claim_restore: ClaimRestore, send: Callable[[], Awaitable[None]]) -> None:
        """Send the download until the node has reported its end.

        A howbelet that dies before it has reported a download waits for another one when it is back.
        """
        while not _is_unpacked(claim_restore):
            try:
                await send()
            except RefusedError:
                # The node also refuses if an earlier download has succeeded and its report was only late.
                if not _is_unpacked(await self._read(claim_restore)):
                    raise
            with suppress(TimeoutError):
                async with time_limit(_REPORT_SECONDS):
                    claim_restore = await self._until(claim_restore, _is_unpacked)

    # -- the switch to the new volumes

    async def stop_pods(self, claim_restores: Sequence[ClaimRestore]) -> None:
        """Let the pods of these claims stop, and wait until they have."""
        await self._allow(claim_restores, BackedUpClaim(may_stop=True), _has_stopped_pods)

    async def bind(self, claim_restores: Sequence[ClaimRestore]) -> None:
        """Let these claims get their new volumes, and wait until they have."""
        await self._allow(claim_restores, BackedUpClaim(may_bind=True), snapshots.is_over)

    async def _allow(
        self,
        claim_restores: Sequence[ClaimRestore],
        permission: BackedUpClaim,
        is_done: Callable[[ClaimRestore], bool],
    ) -> None:
        """Give all the ClaimRestores the permission at one revision, and wait until they have used it."""
        if not claim_restores:
            return

        async def read() -> list[ClaimRestore]:
            return [await self._read(each) for each in claim_restores]

        async def write(current: list[ClaimRestore]) -> None:
            for each in current:
                each.status.backup.MergeFrom(permission)
            await self._client.commit([operations.update_status(each) for each in current])

        await read_merge_write(self._client, read, write)
        for each in claim_restores:
            await self._until(each, is_done)

    # -- following a ClaimRestore

    async def _read(self, claim_restore: ClaimRestore) -> ClaimRestore:
        """Return the ClaimRestore as it is now. Raises RefusedError if it has failed, or was deleted."""
        metadata = claim_restore.metadata
        current, _ = await self._client.look_up(ClaimRestore, metadata.name, metadata.namespace)
        if current is not None and _is_alive(current):
            return current
        cause = "its ClaimRestore was deleted"
        if current is not None and current.status.message:
            cause = current.status.message
        raise RefusedError(f"claim {metadata.namespace}/{claim_restore.spec.claim_name}: {cause}")

    async def _until(
        self, claim_restore: ClaimRestore, condition: Callable[[ClaimRestore], bool]
    ) -> ClaimRestore:
        """Return the ClaimRestore as soon as it meets the condition.

        This needs no time limit: the controller fails a ClaimRestore whose node is lost.
        """
        pause = _FIRST_POLL_SECONDS
        while True:
            current = await self._read(claim_restore)
            if condition(current):
                return current
            await asyncio.sleep(pause)
            pause = min(pause * 1.2, _LONGEST_POLL_SECONDS)


def _is_alive(claim_restore: ClaimRestore) -> bool:
    """Return whether the ClaimRestore has neither failed, nor been deleted, nor been replaced by somebody
    else's."""
    if claim_restore.metadata.HasField("deletion_timestamp"):
        return False
    return claim_restore.status.phase != snapshots.FAILED and claim_restore.status.HasField("backup")


def _has_volume(claim_restore: ClaimRestore) -> bool:
    return claim_restore.status.phase not in (snapshots.PENDING, snapshots.PREPARING)


def _is_unpacked(claim_restore: ClaimRestore) -> bool:
    """Return whether a ClaimRestore that has its volume needs no more download."""
    return claim_restore.status.phase != snapshots.UNPACKING


def _has_stopped_pods(claim_restore: ClaimRestore) -> bool:
    return claim_restore.status.backup.stopped
