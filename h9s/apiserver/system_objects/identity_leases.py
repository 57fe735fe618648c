"""Ends the identity leases of processes that have gone silent.

A scheduler, controller manager or notifier writes its Lease with a long duration, and then only tells the
leader that it is alive (see `h9s.client.daemons.identity_lease`). When that stops, the leader shortens the
Lease so that it has expired.
"""

from __future__ import annotations

import logging
from typing import NoReturn

from h9s._pb.coordination_pb2 import Lease
from h9s.api.cluster.components import COMPONENT_LABEL
from h9s.api.kinds import kind_of
from h9s.api.objects import collection_prefix
from h9s.apiserver.commit.committer import Committer
from h9s.apiserver.errors import require_leading
from h9s.client import operations
from h9s.client.daemons.identity_lease import KEEP_ALIVE_SECONDS, WATCHED_SECONDS
from h9s.client.election import NAMESPACE
from h9s.clock import Clock
from h9s.concurrency.periods import sleep_until_next
from h9s.errors import ConflictError, H9sError, NotFoundError
from h9s.store.model import KeyValue
from h9s.store.protocol import Store

logger = logging.getLogger(__name__)

_CHECK_SECONDS = 4
#: Checks are counted instead of time, so that a leader does not end Leases because it was stalled itself.
_CHECKS_UNTIL_SILENT = 9
#: The Lease of a process that has been silent for so long is deleted: its machine is gone for good.
_FORGET_SECONDS = 3600
_PREFIX = collection_prefix(kind_of(Lease), NAMESPACE)


class IdentityLeases:
    """Ends the identity leases of silent processes while this replica leads. A new leader gives every process
    the full time to find it."""

    def __init__(self, store: Store, committer: Committer, *, clock: Clock) -> None:
        self._store = store
        self._committer = committer
        self._clock = clock
        #: By key and revision: the number of checks since the last sign of life.
        self._silent_checks: dict[tuple[str, int], int] = {}
        store.on_leadership_change(lambda _: self._silent_checks.clear())

    def keep_alive(self, name: str) -> bool:
        """Record that the holder of this Lease runs. Return False if it has to write the Lease again.

        Raises NotLeaderError.
        """
        require_leading(self._store.leadership())
        found = self._store.view().get(_PREFIX + name)
        if found is None:
            return False
        self._silent_checks.pop((found.key, found.mod_revision), None)
        return Lease.FromString(found.value).spec.lease_duration_seconds == WATCHED_SECONDS

    async def run(self) -> NoReturn:
        """Check the leases periodically, until cancelled."""
        while True:
            await sleep_until_next(_CHECK_SECONDS)
            if not self._store.leadership().ready:
                continue
            stored = {(each.key, each.mod_revision): each for each in self._store.view().siblings(_PREFIX)}
            self._silent_checks = {version: self._silent_checks.get(version, 0) + 1 for version in stored}
            for version, found in stored.items():
                if self._silent_checks.get(version, 0) >= _CHECKS_UNTIL_SILENT:
                    await self._end(found)

    async def _end(self, found: KeyValue) -> None:
        lease = Lease.FromString(found.value)
        now = int(self._clock.wall())
        # Other Leases of the namespace are no identity leases.
        if COMPONENT_LABEL not in lease.metadata.labels:
            return
        # WATCHED_SECONDS is the long duration of a Lease that is kept alive through the leader.
        if lease.spec.lease_duration_seconds == WATCHED_SECONDS:
            # Date the Lease back to about the last sign of life. With the short duration, it has expired.
            lease.spec.renew_time.FromSeconds(now - _CHECKS_UNTIL_SILENT * _CHECK_SECONDS)
            lease.spec.lease_duration_seconds = KEEP_ALIVE_SECONDS
            operation = operations.update(lease, mod_revision=found.mod_revision)
        elif now - lease.spec.renew_time.seconds > _FORGET_SECONDS:
            operation = operations.delete(lease, mod_revision=found.mod_revision)
        else:
            return
        try:
            await self._committer.commit_own(operation)
        except (ConflictError, NotFoundError):
            logger.debug("the holder of lease %s has just come back", lease.metadata.name)
        except H9sError as error:
            logger.warning("cannot end lease %s, trying again: %s", lease.metadata.name, error.message)
