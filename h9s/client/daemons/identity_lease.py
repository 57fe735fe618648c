"""Identity leases: each scheduler, controller manager and notifier has one while it runs, leader or standby.

A process writes its Lease with a long duration. After that it sends keep-alive calls to the leader of the
apiservers, which are cheap because they do not enter Raft's log. When the calls stop, the leader ends the
Lease. So readers can judge these Leases like any other, by `renewTime` and duration.

Leader election uses another Lease, see `h9s.client.election`.
"""

from __future__ import annotations

import asyncio
import copy
import hashlib
import logging
from typing import NoReturn

from h9s._pb import coordination_pb2, meta_pb2
from h9s.api.cluster.components import COMPONENT_LABEL
from h9s.client.client import Client
from h9s.client.election import NAMESPACE
from h9s.clock import now_timestamp
from h9s.concurrency.time_limit import time_limit
from h9s.errors import H9sError, NotFoundError

logger = logging.getLogger(__name__)

#: The duration that is written into the Lease. The leader ends it sooner if the keep-alive calls stop.
WATCHED_SECONDS = 3600
KEEP_ALIVE_SECONDS = 15
_STOP_SECONDS = 1.0


class IdentityLease:
    """The identity lease of one process."""

    def __init__(self, client: Client, component: str, identity: str, **labels: str) -> None:
        """Prepare the Lease. `identity` distinguishes the process from others of its component."""
        digest = hashlib.sha256(identity.encode()).hexdigest()[:16]
        self._client = client
        self._lease = coordination_pb2.Lease(
            metadata=meta_pb2.ObjectMeta(
                name=f"{component}-{digest}", namespace=NAMESPACE, labels={COMPONENT_LABEL: component}
            ),
            spec=coordination_pb2.LeaseSpec(holder_identity=identity),
        )
        self._lease.metadata.labels.update(labels)

    async def run(self) -> NoReturn:
        """Renew the Lease until cancelled, then delete it: a process that was stopped is not reported
        missing."""
        try:
            while True:
                try:
                    await self._renew()
                except H9sError as error:
                    logger.warning("cannot renew this process's identity lease: %s", error.message)
                await asyncio.sleep(KEEP_ALIVE_SECONDS)
        finally:
            try:
                async with time_limit(_STOP_SECONDS):
                    await self._client.delete(coordination_pb2.Lease, self._lease.metadata.name, NAMESPACE)
            except (H9sError, TimeoutError) as error:
                logger.info("cannot delete this process's identity lease, it will expire: %s", error)

    async def _renew(self) -> None:
        client, lease = self._client, copy.deepcopy(self._lease)
        # The answer is False if the Lease has to be written again.
        is_held = await client.keep_alive(lease.metadata.name)
        lease.spec.lease_duration_seconds = WATCHED_SECONDS
        # Write the Lease again after half of its duration. Readers compare `renewTime` with the wall clock,
        # so this is also needed if the clock has jumped in either direction.
        if is_held and abs(client.clock.wall() - lease.spec.renew_time.seconds) < WATCHED_SECONDS / 2:
            return
        lease.spec.renew_time.CopyFrom(now_timestamp(client.clock))
        try:
            await client.update(lease)
        except NotFoundError:
            await client.create(lease)
        self._lease = lease
