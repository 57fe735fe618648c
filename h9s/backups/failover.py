"""Notices that a replicated volume which a backup has missed can now be read on another node."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence

from h9s._pb.cluster_backups_pb2 import BackupPart
from h9s._pb.replication_pb2 import ReplicatedVolume
from h9s._pb.volumes_pb2 import PersistentVolume
from h9s.api.volumes import replication, storage
from h9s.client.client import Client

#: How long a failover may take. A job can fail some seconds before the cluster notices that its node is lost.
FAILOVER_SECONDS = 30.0
_INTERVAL_SECONDS = 1.0


async def await_failover(client: Client, missed: Sequence[BackupPart]) -> bool:
    """Wait until all replicated volumes among these parts work on other nodes, for `FAILOVER_SECONDS` at
    most. Return whether any of them does."""
    names = {each.metadata.name for each in (await client.list(ReplicatedVolume)).items} if missed else set()
    replicated = [part for part in missed if part.volume_name in names]
    deadline = client.clock.monotonic() + FAILOVER_SECONDS
    while True:
        moved = [await _works_elsewhere(client, part) for part in replicated]
        if all(moved) or client.clock.monotonic() >= deadline:
            return any(moved)
        await asyncio.sleep(_INTERVAL_SECONDS)


def uploaded(parts: Sequence[BackupPart]) -> set[tuple[str, str]]:
    """Return the namespace and name of each part that has reached the target."""
    return {(part.namespace, part.name) for part in parts if part.snapshot}


async def _works_elsewhere(client: Client, part: BackupPart) -> bool:
    volume, _ = await client.look_up(PersistentVolume, part.volume_name)
    record, _ = await client.look_up(ReplicatedVolume, part.volume_name)
    if volume is None or record is None or record.status.phase == replication.UNAVAILABLE:
        return False
    # A backup takes the node from this label, which follows the record.
    node = volume.metadata.labels.get(storage.HOSTNAME_LABEL)
    return node == record.status.primary and node != part.node_name
