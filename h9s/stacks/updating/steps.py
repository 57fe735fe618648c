"""Runs the steps of an update in their order. The package's docstring describes them."""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager
from typing import TYPE_CHECKING

from h9s._pb import api_pb2
from h9s._pb.snapshot_groups_pb2 import GroupRestore, SnapshotGroup
from h9s.api.stacks.stack_history import PULL, ROLL_BACK
from h9s.api.volumes import snapshot_groups, snapshots
from h9s.client import operations
from h9s.client.reporter import Reporter
from h9s.errors import RefusedError
from h9s.stacks.members import Workload
from h9s.stacks.updating import refusals
from h9s.stacks.updating.checkpoint import prepare_checkpoint
from h9s.stacks.updating.data_rollback import DataRollback, prepare_restore
from h9s.stacks.updating.images import check_images, pull_images
from h9s.stacks.updating.paused import list_of_stack, resume_operation
from h9s.stacks.updating.placement import require_startable
from h9s.stacks.updating.rehearsal import Fill, rehearse
from h9s.stacks.updating.update import Update

if TYPE_CHECKING:
    from h9s.client.client import Client


class UpdateSteps:
    """The steps of one update. Call `check`, and then `prepare_data`. Commit the update together with
    `operations`. Use `update_steps` to make one."""

    def __init__(
        self, client: Client, update: Update, reporter: Reporter, cleanup: AsyncExitStack, timeout: float
    ) -> None:
        self._client, self._update, self._reporter, self._cleanup = client, update, reporter, cleanup
        self._deadline = client.clock.monotonic() + timeout if timeout else None
        self._gives_other_image = bool(update.services_with_other_image)
        #: The uids of the failed checkpoints and restores that this update takes the place of. One that fails
        #: later keeps its hold, because this update has prepared nothing in its place.
        self._replaced_holders: set[str] = set()
        #: What `prepare_data` has prepared, if anything.
        self.checkpoint: SnapshotGroup | None = None
        self.restore: GroupRestore | None = None

    async def check(self, *, always_rehearse: bool = False, fill: Fill | None = None) -> None:
        """Find out all that can be known before anything stops. Raises UpdateRefusedError.

        If the stack's policy asks for rehearsals, an update with new pods gets one. A rollback does not,
        because it must be quick, and its data may be about to go back too.
        """
        client, update, reporter = self._client, self._update, self._reporter
        # This refuses an update while the stack's data is being restored.
        await self._failed_holders()
        if update.stops_pods:
            await require_startable(client, update, reporter)
            if await pull_images(client, update, reporter, timeout=self._seconds_left()):
                self._gives_other_image = True
        if always_rehearse or (update.policy.rehearse and update.renewed and update.action != ROLL_BACK):
            began = client.clock.monotonic()
            await rehearse(client, update, reporter, fill=fill)
            if self._deadline is not None:
                # A rehearsal has its own time limits.
                self._deadline += client.clock.monotonic() - began

    async def prepare_data(self, revision: int, rollback: DataRollback | None = None) -> None:
        """Prepare the checkpoint for the revision of this number, or the restore of a rollback with data.
        Commit soon afterwards. Raises UpdateRefusedError."""
        client, update, reporter, cleanup = self._client, self._update, self._reporter, self._cleanup
        holders = await self._failed_holders()
        self._replaced_holders = {each.metadata.uid for each in holders}
        if rollback is not None:
            # The volumes that it replaces are kept, so it needs no checkpoint.
            self.restore = await prepare_restore(
                client, update, rollback, reporter, cleanup, timeout=self._seconds_left()
            )
            return
        failed = next((it for it in holders if isinstance(it, SnapshotGroup)), None)
        if self._gives_other_image or failed:
            self.checkpoint = await prepare_checkpoint(
                client,
                update,
                reporter,
                cleanup,
                revision=revision,
                failed=failed,
                timeout=self._seconds_left(),
            )

    async def operations(self) -> list[api_pb2.Operation]:
        """Return what the update's commit must begin with. Call this again for each attempt."""
        client = self._client
        holders = await self._failed_holders()
        found = [operations.delete(each) for each in holders if each.metadata.uid in self._replaced_holders]
        if self.checkpoint is not None:
            found.append(await resume_operation(client, self.checkpoint))
        if self.restore is not None:
            found.append(await resume_operation(client, self.restore))
        return found + await refusals.forgetting_operations(client, self._update.stack)

    async def _failed_holders(self) -> list[SnapshotGroup | GroupRestore]:
        """Return the failed checkpoints and restores that hold an earlier update back. Raises RefusedError
        while the stack's data is being restored, because a new version would then start on it unchecked."""
        stack = self._update.stack
        if not any(isinstance(each, Workload) for each in self._update.members):
            return []
        found: list[SnapshotGroup | GroupRestore] = [
            *await list_of_stack(self._client, SnapshotGroup, stack),
            *await list_of_stack(self._client, GroupRestore, stack),
        ]
        holders = [each for each in found if snapshot_groups.holds_update(each)]
        for each in holders:
            if isinstance(each, GroupRestore) and not snapshots.is_over(each):
                raise RefusedError(
                    f"the data of stack {stack.name} is being restored: try again when"
                    f" grouprestore/{each.metadata.name} is over"
                )
        if self._update.action == PULL and any(isinstance(each, GroupRestore) for each in holders):
            raise RefusedError(
                f"the data of stack {stack.name} could not be restored: first repeat the rollback, or deploy"
            )
        return [each for each in holders if each.status.phase == snapshots.FAILED]

    def _seconds_left(self) -> float:
        """Return the time limit for a step, or 0 for none."""
        return 0.0 if self._deadline is None else max(self._deadline - self._client.clock.monotonic(), 1.0)


async def try_out_update(client: Client, update: Update, reporter: Reporter) -> None:
    """Check what a dry run can: that the new images exist. Raises UpdateRefusedError, and records nothing."""
    if update.stops_pods:
        await check_images(client, update, reporter)


@asynccontextmanager
async def update_steps(
    client: Client, update: Update, reporter: Reporter, *, timeout: float = 0.0
) -> AsyncIterator[UpdateSteps]:
    """Yield the steps of an update. After the block, what they have prepared is removed unless the update was
    committed, and a refusal is recorded. `timeout` limits the waits of all steps together, unless it is 0."""
    try:
        async with AsyncExitStack() as cleanup:
            yield UpdateSteps(client, update, reporter, cleanup, timeout)
    except refusals.UpdateRefusedError as error:
        await refusals.record_refusal(client, update, error.refusal, reporter)
        raise
