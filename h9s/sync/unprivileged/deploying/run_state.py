"""What the steps of one run share."""

from __future__ import annotations

import copy
import shlex
from collections.abc import Sequence

from h9s._pb.sync_pb2 import Sync, SyncFolder, SyncStatus
from h9s.api.stacks import syncs
from h9s.sync.unprivileged.deploying.due_folder import DueFolder

#: What the status keeps of removals, and of warnings that are about no single folder.
_MAX_PRUNED = 200
_MAX_WARNINGS = 20
_MAX_WARNING_LENGTH = 500


class RunState:
    """The sync as the run has found it, and the status that the run is building.

    The status of `sync` has the new commit already, and the folders as the last run has left them.
    """

    def __init__(self, sync: Sync, other_syncs: Sequence[Sync]) -> None:
        self.sync = sync
        self.name = sync.metadata.name
        self.spec = sync.spec
        self.request = syncs.open_request(sync)
        #: The new status. Its folders are in `records` until `current_status` is called.
        self.status = copy.deepcopy(sync.status)
        #: The records of the sync's folders by their paths. The run changes them in place.
        self.records = {record.path: copy.deepcopy(record) for record in sync.status.folders}
        #: The records of other syncs, by what messages call their folders.
        self.foreign_records: dict[str, SyncFolder] = {}
        #: The records of the sync whose new keys this one tests, or None if it tests none.
        self.tested_records: list[SyncFolder] | None = None
        for other in other_syncs:
            if other.metadata.name == syncs.keys_tested_by(sync):
                self.tested_records = list(other.status.folders)
            for record in other.status.folders:
                self.foreign_records[f"{record.path} of sync {other.metadata.name}"] = record
        #: The folders that are due, in the order of the repository.
        self.due: list[DueFolder] = []
        #: How much this run has removed.
        self.pruned_count = 0

    @property
    def prunes(self) -> bool:
        """Whether pruning is on, and has not been stopped."""
        return self.spec.prune and not self.status.pruning_stopped

    def other_records(self, own: SyncFolder | None = None) -> dict[str, SyncFolder]:
        """Return the records of all syncs except `own`, by what messages call their folders."""
        records = {path: record for path, record in self.records.items() if record is not own}
        return records | self.foreign_records

    def redeploy_command(self, path: str) -> str:
        """Return the command with which a user insists on the deploy of a folder."""
        return f"howbectl sync now {self.name} --redeploy {shlex.quote(path)}"

    def warn(self, text: str) -> None:
        """Add a warning that is about no single folder."""
        text = text[:_MAX_WARNING_LENGTH].encode(errors="replace").decode()
        if len(self.status.warnings) < _MAX_WARNINGS and text not in self.status.warnings:
            self.status.warnings.append(text)

    def note_pruned(self, what: str) -> None:
        """Record a removal."""
        self.pruned_count += 1
        self.status.pruned.append(what)
        del self.status.pruned[:-_MAX_PRUNED]

    def current_status(self) -> SyncStatus:
        """Return the status with the records as they are now."""
        del self.status.folders[:]
        self.status.folders.extend(self.records[path] for path in sorted(self.records))
        return self.status
