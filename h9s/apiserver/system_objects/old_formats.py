"""Completes the objects that released versions have stored, after an upgrade or the restore of a cluster."""

from __future__ import annotations

import asyncio
import copy
import logging

from h9s._pb.core_pb2 import Namespace
from h9s._pb.network_pb2 import ClusterNetwork
from h9s.api.network import cluster_network
from h9s.api.stacks.shared_networks import LEVEL, SHARED_NETWORKS, lacks_list
from h9s.apiserver.admission.security.networks import stored_networks
from h9s.apiserver.commit.committer import Committer
from h9s.apiserver.commit.read_write_set import ReadWriteSet
from h9s.apiserver.stored_objects import DecodedObjects, find
from h9s.client import operations
from h9s.concurrency.periods import sleep_until_next
from h9s.errors import H9sError
from h9s.store.protocol import Store

logger = logging.getLogger(__name__)

_LOOK_SECONDS = 2.0


async def complete_network(store: Store, committer: Committer) -> None:
    """Return once the ClusterNetwork has a transport. If it was stored without one, the leader writes down
    what that meant: direct routes that are open to every network."""
    while network := find(store.view(), ClusterNetwork, "", cluster_network.NAME):
        if network.spec.transport:
            return
        if store.leadership().ready:
            network.spec.transport = cluster_network.DIRECT
            network.spec.trusted_networks[:] = [cluster_network.EVERY_NETWORK]
            try:
                await committer.commit_own(operations.update(network))
                return
            except H9sError as error:
                logger.warning("cannot write the transport into the ClusterNetwork yet: %s", error.message)
        await sleep_until_next(_LOOK_SECONDS)


class NetworkLists:
    """Adds the list of allowed shared networks to each namespace that 0.4.0 or earlier has confined.

    The list is the annotation `SHARED_NETWORKS`, and is filled with the networks that the namespace already
    uses. A list that exists is never changed. This waits until the last server is upgraded, which raises
    the feature level to `LEVEL`, because a leader of 0.4.0 would still admit other networks.
    """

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
        # Admission now gives a list to each namespace that becomes confined, so no more work can come up.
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
