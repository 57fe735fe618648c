"""Decides at which polls a commit gets another run, although it has had one. Pure.

- After an error, or while a folder is Pending or has failed, that is the 1st, 2nd, 3rd and 5th poll after the
  commit, and then every 10th.
- While a folder has orphans, it is every 60th poll. They may have been deleted by hand, or may have become
  free to prune.
"""

from __future__ import annotations

from h9s._pb.sync_pb2 import SyncStatus
from h9s.api.stacks import syncs

_FIRST_RETRIES = (1, 2, 3, 5)
_RETRY_POLLS = 10
_ORPHAN_POLLS = 60


def is_repeat_due(status: SyncStatus, polls: int) -> bool:
    """Return whether the next poll is a run. `polls` counts those since the commit was first fetched."""
    if _is_unfinished(status) and (polls in _FIRST_RETRIES or polls % _RETRY_POLLS == 0):
        return True
    return polls % _ORPHAN_POLLS == 0 and any(folder.orphans for folder in status.folders)


def _is_unfinished(status: SyncStatus) -> bool:
    if status.error:
        return True
    return any(folder.state == syncs.PENDING or syncs.is_retried(folder) for folder in status.folders)
