"""Records the events of a run. Only what is new gets an event, so a retry that fails again gets none."""

from __future__ import annotations

from h9s._pb.sync_pb2 import Sync, SyncStatus
from h9s.api.stacks import syncs
from h9s.client.events import EventRecorder
from h9s.diagnosis.verdict import listed

#: How many folders or objects an event names.
_MAX_NAMES = 10


def record_events(recorder: EventRecorder, sync: Sync, before: SyncStatus, after: SyncStatus) -> None:
    """Record what has happened between two statuses of the sync."""
    commit = f"commit {syncs.short(after.commit)}"
    if after.error and after.error != before.error:
        recorder.record(sync, "Warning", "SyncFailed", after.error)
    if deployed := _newly_in_state(syncs.SYNCED, before, after):
        recorder.record(sync, "Normal", "Synced", f"{commit} is deployed: {listed(deployed, _MAX_NAMES)}")
    if pruned := syncs.newly_pruned(before, after):
        recorder.record(sync, "Normal", "Pruned", f"{commit} has removed {listed(pruned, _MAX_NAMES)}")
    if failed := _newly_in_state(syncs.FAILED, before, after):
        message = f"{commit} is not deployed: {listed(failed, _MAX_NAMES)}"
        recorder.record(sync, "Warning", "SyncFailed", message)


def _newly_in_state(state: str, before: SyncStatus, after: SyncStatus) -> list[str]:
    """Return the folders that are in this state, and were not so before for the same commit."""
    known = {(folder.path, folder.commit) for folder in before.folders if folder.state == state}
    now = [folder for folder in after.folders if folder.state == state]
    return [folder.path for folder in now if (folder.path, folder.commit) not in known]
