"""What a run knows of all folders, and what it will store about them."""

from __future__ import annotations

import copy
from collections.abc import Sequence

from h9s._pb.sync_pb2 import Sync, SyncStatus
from h9s.api.stacks import syncs
from h9s.sync.unprivileged.deploying.work import Work
from h9s.sync.unprivileged.reading.checkout import Checkout

_MOST_PRUNED = 200


class Ledger:
    """`sync` has the commit in its status, and the folders as the last run has left them."""

    def __init__(self, sync: Sync, others: Sequence[Sync], checkout: Checkout) -> None:
        self.sync, self.checkout = sync, checkout
        self.spec, self.status = sync.spec, copy.deepcopy(sync.status)
        self.request = syncs.open_request(sync)
        #: The folders by their paths. The run changes them in place.
        self.entries = {each.path: copy.deepcopy(each) for each in sync.status.folders}
        #: The folders of other syncs, by what messages call them.
        self.foreign = {
            f"{each.path} of sync {it.metadata.name}": each for it in others for each in it.status.folders
        }
        #: The folders that are due, in the order of the repository.
        self.works: list[Work] = []
        self.pruned_count = 0

    @property
    def prunes(self) -> bool:
        """Whether pruning is on, and has not been stopped."""
        return self.spec.prune and not self.status.pruning_stopped

    def note_pruned(self, what: str) -> None:
        """Record a removal."""
        self.pruned_count += 1
        self.status.pruned[:] = [*self.status.pruned, what][-_MOST_PRUNED:]

    def current_status(self) -> SyncStatus:
        """Return the status with the folders as they are now."""
        del self.status.folders[:]
        self.status.folders.extend(self.entries[path] for path in sorted(self.entries))
        return self.status
