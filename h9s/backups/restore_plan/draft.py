"""What a restore's plan is made from, and what has been decided so far."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, field

from h9s._pb.api_pb2 import Operation
from h9s._pb.cluster_backups_pb2 import BackupRestore, ClusterBackup, RestoreStep
from h9s.api.backups import backups, restore_steps
from h9s.api.backups.restore_steps import KEEP
from h9s.api.kinds import ApiObject
from h9s.backups.present import Present
from h9s.backups.state import SavedState


@dataclass
class Draft:
    """All parts of a plan read this, and add their decisions to it."""

    restore: BackupRestore
    backup: ClusterBackup
    state: SavedState
    #: The saved objects to restore.
    chosen: Sequence[ApiObject]
    present: Present

    steps: list[RestoreStep] = field(default_factory=list)
    #: The names of the objects and data that would be replaced.
    replaced: list[str] = field(default_factory=list)
    #: A sentence for each thing that cannot be restored.
    missing: list[str] = field(default_factory=list)
    warnings: list[str] = field(default_factory=list)
    #: The operations of each object, in the order in which they are committed.
    writes: list[list[Operation]] = field(default_factory=list)

    def say(self, type_: str, text: str) -> None:
        """Add a step to what the user is shown."""
        self.steps.append(restore_steps.step(type_, text))

    def may_replace(self, name: str) -> bool:
        """Return whether the plan replaces this thing, and note either outcome.

        A restore that is resumed after a failover finds the things that its earlier attempt has made. It
        keeps them, unless the user has asked to replace what exists.
        """
        is_resumed = self.restore.status.phase == backups.RUNNING
        if self.restore.spec.existing == backups.KEEP or (is_resumed and not self.restore.spec.existing):
            self.say(KEEP, f"keep {name}")
            return False
        self.replaced.append(name)
        return True
