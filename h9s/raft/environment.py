"""What a replica is given: who it is, what it has on disk, and what it runs on.

The apiserver gives it real disks, connections and time; the simulation its own.
"""

from __future__ import annotations

import asyncio
import random
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass

from h9s.clock import Clock
from h9s.raft.history.archive import HistoryArchive
from h9s.raft.log.disk_space import DiskSpace
from h9s.raft.log.disk_worker import DiskWorker
from h9s.raft.log.journal import Journal
from h9s.raft.members.configuration import ReplicaAddress
from h9s.raft.snapshots.files import SnapshotFiles
from h9s.raft.transport.protocol import PeerConnections

#: Runs slow work off the event loop.
RunOffLoop = Callable[[Callable[[], object]], Awaitable[object]]


@dataclass(frozen=True, kw_only=True)
class ReplicaIdentity:
    """Who a replica is, and where it finds the others. `addresses` come from the settings and include the
    replica's own. `incarnation` tells this replica's disk from earlier ones with the same id (see
    `members.configuration`). It is 0 for a founding member."""

    cluster_id: str
    replica_id: str
    addresses: Mapping[str, ReplicaAddress]
    incarnation: int = 0
    version: str = ""


@dataclass(frozen=True, kw_only=True)
class ReplicaStorage:
    """What a replica keeps on disk.

    Without `open_archive`, all history stays in memory. Without `space`, no write is refused because the disk
    is full. `worker` writes a leader's journal; a store that is given none uses a thread.
    """

    journal: Journal
    snapshots: SnapshotFiles
    open_archive: Callable[[], HistoryArchive] | None = None
    space: DiskSpace | None = None
    worker: DiskWorker | None = None


def _in_thread(work: Callable[[], object]) -> Awaitable[object]:
    return asyncio.get_running_loop().run_in_executor(None, work)


@dataclass(frozen=True, kw_only=True)
class Environment:
    """The event loop, clock, randomness and connections that a replica runs on. `on_fatal` is called at most
    once, with the error that has stopped the replica."""

    loop: asyncio.AbstractEventLoop
    clock: Clock
    rng: random.Random
    connections: PeerConnections
    on_fatal: Callable[[BaseException], None]
    run_off_loop: RunOffLoop = _in_thread
