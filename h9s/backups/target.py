"""An open target: its repositories, their locks, and the jobs that nodes do with them.

Whoever can open a restic repository can read all of it. So a target has two: one for the cluster's objects
and keys, and one for the volumes. The user's password opens both. Nodes get a password that opens only the
second, and that is derived from the master key of the first.
"""

from __future__ import annotations

import asyncio
import copy
import hmac
import logging
import shlex
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager, suppress
from dataclasses import replace
from pathlib import Path
from typing import TypeVar

from h9s._pb.cluster_backups_pb2 import (
    BackupJobRequest,
    BackupJobResponse,
    BackupTarget,
    BackupTargetSpec,
    ClusterBackup,
)
from h9s._pb.cluster_backups_pb2_grpc import BackupJobsStub
from h9s._pb.config_pb2 import Secret
from h9s._pb.core_pb2 import Node
from h9s.api.backups import backups
from h9s.backups import records
from h9s.backups.inventory import node_problem
from h9s.backups.state import SavedState, read_state
from h9s.client.client import Client
from h9s.concurrency.time_limit import time_limit
from h9s.errors import (
    ConflictError,
    DamagedError,
    DiskFullError,
    H9sError,
    NotFoundError,
    RefusedError,
    UnauthenticatedError,
)
from h9s.kubelet.rpc.peers import peer_channel
from h9s.restic import dead_mans_switch
from h9s.restic.credentials import CLUSTER, access_to
from h9s.restic.repository import Repository

logger = logging.getLogger(__name__)

T = TypeVar("T")

#: This long after a job has fallen silent, its restic has certainly ended. Either its node has noticed the
#: silence and stopped it, or the dead man's switch has: a wrapper that ends restic when its input stops.
DEAD_SECONDS = 2.0 * dead_mans_switch.SILENCE_SECONDS + dead_mans_switch.CLEANUP_SECONDS
#: restic itself gives up a lock that it could not renew for so long.
_ABANDONED_SECONDS = 30 * 60.0
#: How often a locked repository is checked again.
_LOCK_CHECK_SECONDS = 5.0
#: How long `state_of` caches a saved state.
_STATE_SECONDS = 60.0
_REMEMBERED_HOLDERS = 200
#: These errors of a job keep their class, because callers react to them. Any other becomes a RefusedError.
_KEPT_ERRORS = (ConflictError, DamagedError, DiskFullError)


class Target:
    """An open backup target. Its methods raise H9sError and OSError."""

    def __init__(self, client: Client, record: BackupTarget) -> None:
        self.client, self.record = client, record
        #: The data of the target's Secret: its password and keys.
        self._data: dict[str, bytes] = {}
        #: This is "" until `open` has derived it.
        self._nodes_password = ""
        #: The cache of `state_of`, by snapshot id. It has one entry at most.
        self._states: dict[str, SavedState] = {}
        #: The id of the nodes' key in each repository, by the repository's name.
        self._key_ids: dict[str, str] = {}
        #: The *holders*: this cluster's restic processes that may have left a lock, as HOST/PID. Each has the
        #: time at which its job ended, on the monotonic clock, or infinity while it runs.
        self._holders = dict.fromkeys(record.status.lock_holders, client.clock.monotonic())
        self._holders_changed = asyncio.Event()
        #: By the URL of a repository and the id of a lock: its holder, and when it was first seen.
        self._locks: dict[str, dict[str, tuple[str, float]]] = {}
        #: This lock is held while data is removed. New readers wait for it.
        self.cleaning = asyncio.Lock()
        #: How many restores and trials are reading. No data may be removed unless this is 0.
        self.readers = 0

    async def refresh(self) -> None:
        """Read the target's settings and keys again."""
        name = self.record.metadata.name
        self.record = await self.client.get(BackupTarget, name)
        secret, _ = await self.client.look_up(Secret, backups.secret_name(name), backups.NAMESPACE)
        self._data = dict(secret.data) if secret else {}

    @property
    def settings_and_keys(self) -> tuple[BackupTargetSpec, dict[str, bytes]]:
        """What the target is opened with, as of the last `refresh`."""
        return self.record.spec, self._data

    async def open(self, *, may_create: bool) -> None:
        """Open the repository of the cluster with the user's password, and derive the nodes' password.

        A missing repository is created only with `may_create`. That is meant for a new target: the folder of
        an older one may be empty only because it is not mounted.
        """
        cluster = self.repository()
        try:
            key = await cluster.master_key()
        except NotFoundError:
            if not may_create:
                raise
            parent = Path(self.record.spec.url).parent
            if parent.is_absolute() and not await asyncio.to_thread(parent.is_dir):
                raise RefusedError(f"there is no folder {parent}: is it mounted?") from None
            await cluster.create()
            key = await cluster.master_key()
        password = hmac.digest(key.encode(), b"h9s volumes", "sha256").hex()
        self._nodes_password, self._key_ids = password, {}

    def repository(self, name: str = CLUSTER) -> Repository:
        """Return one of the target's repositories, with the user's password."""
        return Repository(access_to(self.record.spec, self._data, name))

    async def for_nodes(self, name: str, *, may_create: bool = False) -> Repository:
        """Return a repository of volumes, with the nodes' password. With `may_create`, the repository is
        created, or that password is added to it, if needed."""
        if not self._nodes_password:
            await self.open(may_create=False)
        as_user = self.repository(name)
        as_node = self.repository(name)
        as_node.access.password = self._nodes_password
        if name not in self._key_ids:
            try:
                self._key_ids[name] = await as_node.key_id()
            except (NotFoundError, UnauthenticatedError) as error:
                if not may_create:
                    raise
                if isinstance(error, NotFoundError):
                    await as_user.create()
                await self.locked(as_user, lambda it: it.add_password(self._nodes_password))
                self._key_ids[name] = await as_node.key_id()
        as_node.access.key_id = self._key_ids[name]
        return as_node

    @asynccontextmanager
    async def reading(self) -> AsyncIterator[None]:
        """Keep this cluster from removing anything from the target while the block runs."""
        async with self.cleaning:
            self.readers += 1
        try:
            await self.refresh()
            yield
        finally:
            self.readers -= 1

    async def state_of(self, backup: ClusterBackup) -> SavedState:
        """Return the saved state of a backup. It is kept for a while, because a restore reads it before it is
        confirmed, and again after."""
        snapshot = backup.status.snapshot
        if snapshot not in self._states:
            self._states = {snapshot: await read_state(self.repository(), backup)}
            asyncio.get_running_loop().call_later(_STATE_SECONDS, self._states.clear)
        return self._states[snapshot]

    # -- locks

    async def locked(self, repository: Repository, work: Callable[[Repository], Awaitable[T]]) -> T:
        """Do work that takes a lock. It waits for others' locks until the target's timeout."""
        clock = self.client.clock
        timeout = self.record.spec.timeout_seconds
        # The time counts from the first conflict.
        deadline = None
        while True:
            try:
                return await self._noting_holders(repository, work)
            except ConflictError as error:
                is_late = deadline is not None and clock.monotonic() >= deadline
                deadline = deadline or clock.monotonic() + timeout
                # Poll the locks rather than repeat the work, which may freeze pods. A conflict after the
                # deadline fails at once, even if the repository looks unlocked.
                while is_late or not await self._try_to_unlock(repository):
                    if clock.monotonic() >= deadline:
                        raise RefusedError(
                            f"{error.message}. If that process has ended, run "
                            f"`restic -r {shlex.quote(repository.access.url)} unlock --remove-all`"
                        ) from error
                    await asyncio.sleep(min(_LOCK_CHECK_SECONDS, timeout))

    async def _noting_holders(self, repository: Repository, work: Callable[[Repository], Awaitable[T]]) -> T:
        """Do the work, and keep track of the restic processes that it starts, which may leave locks behind.
        One that still runs has the end time infinity in `_holders`."""
        started = set()

        def on_holder(holder: str, holds: bool) -> None:
            if holds:
                started.add(holder)
                self._holders[holder] = float("inf")
            elif holder in started:
                self._holders.pop(holder, None)
            self._holders_changed.set()

        try:
            return await work(replace(repository, on_holder=on_holder))
        finally:
            self._holders |= dict.fromkeys(started & self._holders.keys(), self.client.clock.monotonic())

    async def _try_to_unlock(self, repository: Repository) -> bool:
        """Remove the repository's locks if all of their holders are dead, and return whether it has no locks
        now. Ages are measured on this process's monotonic clock, and not by the times in the locks."""
        locks = await repository.locks()
        now = self.client.clock.monotonic()
        before = self._locks.get(repository.access.url, {})
        known = self._locks[repository.access.url] = {lock: before[lock] for lock in locks if lock in before}
        for lock in locks:
            if lock not in known:
                try:
                    known[lock] = await repository.holder_of(lock), now
                except RefusedError as error:
                    logger.info("lock %s has gone, or cannot be read: %s", lock, error.message)
                    return False
        for holder, first_seen in known.values():
            # A holder is dead once its job has been over for `DEAD_SECONDS`. One that this cluster does not
            # know counts as having ended just now, so it may always still run.
            may_still_run = now - self._holders.get(holder, now) <= DEAD_SECONDS
            is_abandoned = now - first_seen >= _ABANDONED_SECONDS
            if may_still_run and not is_abandoned:
                return False
        if locks:
            # restic can only remove all locks at once, so make sure that no new one has come.
            if await repository.locks() != locks:
                return False
            logger.warning("removing the locks of dead jobs from %s", repository.access.url)
            await repository.remove_locks()
        return True

    async def record_holders(self) -> None:
        """Keep recording the holders of locks until cancelled, so that the next coordinator knows whose locks
        it may remove."""
        while await self._holders_changed.wait():
            self._holders_changed.clear()
            try:
                holders = list(self._holders)[-_REMEMBERED_HOLDERS:]
                await records.note(self.client, self.record, lock_holders=holders)
            except H9sError as error:
                logger.warning("the holders of locks were not recorded: %s", error.message)

    # -- nodes

    async def run_job(
        self,
        node_name: str,
        job: BackupJobRequest,
        on_news: Callable[[BackupJobResponse], None],
        repository: Repository,
    ) -> None:
        """Have a node do the job. Errors name the node."""
        node, _ = await self.client.look_up(Node, node_name)
        if (problem := node_problem(node, node_name)) or node is None:
            raise RefusedError(problem)
        request = copy.deepcopy(job)
        request.repository.CopyFrom(repository.access)
        try:
            async with peer_channel(node, self.client.config) as channel:
                call = BackupJobsStub(channel).RunBackupJob()
                while True:
                    async with time_limit(DEAD_SECONDS):
                        # If the call has ended, reading says why.
                        with suppress(asyncio.InvalidStateError):
                            await call.write(request)
                        # Only the first request describes the job. The later, empty ones keep it alive.
                        request = BackupJobRequest()
                        news = await call.read()
                    if not isinstance(news, BackupJobResponse):
                        return
                    if holder := news.lock_holder or news.released_holder:
                        repository.on_holder(holder, bool(news.lock_holder))
                    on_news(news)
        except TimeoutError:
            raise RefusedError(f"node {node_name!r} has stopped answering") from None
        except H9sError as error:
            known = next((each for each in _KEPT_ERRORS if isinstance(error, each)), RefusedError)
            cure = ""
            if isinstance(error, NotFoundError) and self.record.spec.url.startswith("/"):
                cure = ". A folder must be mounted at the same path on all machines"
            raise known(f"node {node_name!r}: {error.message}{cure}") from error
