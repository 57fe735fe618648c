"""A stand-in for the machines that hold the copies of replicated volumes."""

from __future__ import annotations

import asyncio
import copy
from contextlib import suppress

from h9s._pb import core_pb2, volumes_pb2
from h9s._pb.replication_pb2 import CopyReport, ReplicatedVolume
from h9s.api.volumes import replication
from h9s.api.volumes import replication_records as records
from h9s.api.volumes.replication import CLOSED, CLOSING, CURRENT, OPEN, Offer, current_nodes
from h9s.clock import now_timestamp
from h9s.controllers.cluster import ZONE_LABEL
from h9s.errors import ConflictError, NotFoundError
from tests.integration.controllers.control_plane import ControlPlane

Claim = volumes_pb2.PersistentVolumeClaim
GI = 1 << 30


class Machines:
    """Does at once what nodes would do. `dead`: those without power."""

    def __init__(self, plane: ControlPlane) -> None:
        self.plane = plane
        self.dead: set[str] = set()

    async def add(self, name: str, offer: Offer | None = None, *, zone: str = "") -> None:
        await self.plane.add_node(name)
        node = await self.plane.client.get(core_pb2.Node, name)
        node.metadata.resource_version = ""
        node.status.addresses.add(type="InternalIP", address=f"192.0.2.{name[1:]}")
        await self.plane.client.update_status(node)
        node.metadata.annotations[replication.NODE_OFFER] = (offer or Offer("", 8 * GI)).annotation()
        node.metadata.labels.update({ZONE_LABEL: zone} if zone else {})
        await self.plane.client.update(node)

    async def run(self) -> None:
        while True:
            for record in self.plane.all(ReplicatedVolume):
                with suppress(ConflictError, NotFoundError):
                    if (changed := self._step(record)) != record:
                        await self.plane.client.update_status(changed)
            await asyncio.sleep(0.01)

    def _step(self, record: ReplicatedVolume) -> ReplicatedVolume:
        status, now = record.status, now_timestamp(self.plane.client.clock)
        for each in status.retired:
            if each.node_name not in self.dead and (record.spec.released or len(current_nodes(record)) == 2):
                return records.without_retired(record, each)
        if status.primary in self.dead or not status.primary:
            return records.taken_over(record, now) if status.successor else record
        users = [pod for pod in self.plane.running() if pod.spec.node_name == status.primary]
        if status.successor and not users:
            return records.handed_over(record)
        if self.dead.intersection(current_nodes(record)):
            return records.fenced(record, now)
        if status.link == CLOSING:
            return records.with_link(record, CLOSED)
        changed = copy.deepcopy(record)
        changed.status.formatted, changed.status.size_bytes = True, record.spec.size_bytes
        alive = [each for each in changed.status.copies if each.node_name not in self.dead]
        changed.status.link, connection = (OPEN, "Connected") if len(alive) == 2 else (CLOSED, "Unconnected")
        for each in alive:
            each.state, each.attachment, each.public_key = CURRENT, "first", "key"
            is_mounted = each.node_name == status.primary
            each.report.CopyFrom(CopyReport(attachment="first", connection=connection, mounted=is_mounted))
        return changed

    def record(self, name: str) -> ReplicatedVolume:
        found = (each for each in self.plane.all(ReplicatedVolume) if each.spec.claim_name == name)
        return next(found, ReplicatedVolume())

    async def until_on(self, name: str, *nodes: str) -> None:
        await self.plane.until(lambda: current_nodes(self.record(name)) == list(nodes))

    async def until_pods_on(self, *nodes: str) -> None:
        await self.plane.until(lambda: sorted(pod.spec.node_name for pod in self.plane.running()) == [*nodes])

    async def until_said(self, text: str) -> None:
        """Wait until the text appears in a claim or a pod, such as in one of its conditions."""
        await self.plane.until(lambda: text in str([*self.plane.all(Claim), *self.plane.all(core_pb2.Pod)]))

    async def request(self, name: str, size: str) -> None:
        await self.plane.edit(Claim, name, lambda each: each.spec.resources.requests.update(storage=size))
