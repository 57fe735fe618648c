"""Writes the status of a BackupRestore while it runs."""

from __future__ import annotations

from h9s._pb.cluster_backups_pb2 import BackupRestore, RestoreStep
from h9s.api.backups import restore_steps
from h9s.backups import records
from h9s.client.client import Client


class RestoreStatus:
    """What one attempt knows of its BackupRestore, and what it has to tell the user."""

    def __init__(self, client: Client, restore: BackupRestore) -> None:
        self._client = client
        #: The restore with the spec that the attempt began with, and the status that it last wrote.
        self.restore = restore
        #: The steps of the plan, followed by the warnings that came up later.
        self.steps: list[RestoreStep] = []

    async def note(self, **fields: object) -> None:
        """Replace these fields of the stored status."""
        status = (await records.note(self._client, self.restore, **fields)).status
        self.restore = BackupRestore(metadata=self.restore.metadata, spec=self.restore.spec, status=status)

    async def note_with_steps(self, **fields: object) -> None:
        """Replace these fields of the stored status, and its list of steps."""
        listed = restore_steps.listed(self.steps)
        await self.note(plan=listed, steps=[step.text for step in listed], **fields)

    def warn(self, text: str) -> None:
        """Add a warning to the steps. It is stored when the attempt ends."""
        self.steps.append(restore_steps.warning(text))
