"""Lists the shared networks that a namespace uses, if an earlier version has confined it.

This happens once for each namespace, at the end of an upgrade or after the restore of an older cluster. It
waits for the last server, because an older leader would still admit other networks.
"""

from __future__ import annotations

import asyncio
import copy
import logging

from h9s._pb.core_pb2 import Namespace
from h9s.api.stacks.shared_networks import LEVEL, SHARED_NETWORKS, lacks_list
from h9s.apiserver.admission.security.networks import stored_networks
from h9s.apiserver.commit.committer import Committer
from h9s.apiserver.commit.read_write_set import ReadWriteSet
from h9s.apiserver.stored_objects import DecodedObjects
from h9s.client import operations
from h9s.errors import H9sError
from h9s.store.protocol import Store

logger = logging.getLogger(__name__)


class NetworkLists:
    """Gives a list to each confined namespace that has none. A list that exists is never changed."""

    def __init__(self, store: Store, committer: Committer) -> None:
        self._store = store
        self._committer = committer
        self._namespaces = DecodedObjects(Namespace)
        self._is_done = False

    async def add_missing(self) -> None:
        """Add the lists if this replica leads. A write that fails is tried again by the next call."""
        if self._is_done or not self._store.leadership().ready or self._store.cluster_level() < LEVEL:
            return
        lacking = [each for each in self._namespaces.at(self._store.view()) if lacks_list(each.metadata)]
        # At this level, admission lets no further namespace go without a list.
        self._is_done = not lacking
        for namespace in lacking:
            await self._add(copy.deepcopy(namespace))
            await asyncio.sleep(0)

    async def _add(self, namespace: Namespace) -> None:
        name = namespace.metadata.name
        used = ",".join(stored_networks(ReadWriteSet(self._store.view()), name))
        namespace.metadata.annotations[SHARED_NETWORKS] = used
        try:
            await self._committer.commit_own(operations.update(namespace))
        except H9sError as error:
            logger.warning("cannot list the shared networks of namespace %s yet: %s", name, error.message)
        else:
            logger.info("listed the shared networks of the confined namespace %s: %s", name, used or "none")
