"""Freezes or stops the pods that use a claim, for as long as its volume is read or replaced.

A container is noted on disk before it is paused, so that the next howbelet thaws what a crashed one froze.
In case no howbelet comes, each freeze also starts a separate process, the *thaw timer*, which thaws the
containers if the howbelet dies or hangs. It has its own session, and neither the supervisor nor systemd ends
it with the howbelet.
"""

from __future__ import annotations

import asyncio
import fcntl
import json
import logging
import socket
import subprocess
import sys
import threading
from collections.abc import AsyncIterator, Callable, Collection
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import BinaryIO, NoReturn
from urllib.parse import quote, unquote
from weakref import WeakValueDictionary

from h9s._pb.core_pb2 import Pod
from h9s.api.stacks.stack_volumes import is_helper
from h9s.api.volumes import storage
from h9s.api.workloads import pods
from h9s.concurrency.tasks import shielded
from h9s.concurrency.time_limit import time_limit
from h9s.errors import RefusedError
from h9s.kubelet.context import NodeContext
from h9s.kubelet.pod_workers.pod_worker import PodWorker
from h9s.kubelet.pods.claim_holds import ClaimKey, Hold, claims_of, hold_on
from h9s.kubelet.pods.restart_policy import restart_policy
from h9s.kubelet.runtime.interface import GoneError, RuntimeFailureError
from h9s.kubelet.volume_snapshots import thaw_timer

logger = logging.getLogger(__name__)

_THAW_RETRY_SECONDS = 1.0
_STOP_CHECK_SECONDS = _THAW_CHECK_SECONDS = 0.05
#: The thaw timer acts this long after a freeze's time limit, so that the howbelet can thaw first.
_TIMER_DELAY_SECONDS = 1.0
_EARLIER_TIMER_SECONDS = _TIMER_START_SECONDS = 30.0
_NO_TIMER = "no pod was frozen, because the timer that thaws them has not started: see the howbelet's log"
_NOT_THAWED = "a pod could not be thawed yet after the last snapshot"


class FreezeLimitError(RefusedError):
    """The work was not done when the pods had to go on."""


@dataclass
class Freeze:
    """How long pods were frozen. `seconds` runs from the first pause to the last thaw, and is known when that
    is done."""

    seconds: float = 0.0


class ClaimUsers:
    """The pods of this node, by the claims that they use."""

    def __init__(self, context: NodeContext, workers: Callable[[], Collection[PodWorker]]) -> None:
        self._context = context
        #: The claims whose pods must be frozen or stopped now. The workers of pods read this and act on it.
        self.holds: dict[ClaimKey, Hold] = {}
        #: This folder has a file for each paused container.
        self._notes = context.data_dir / "paused"
        self._workers = workers
        #: There is one lock for each namespace: a pod with two claims must not be thawed for one while the
        #: other is read.
        self._locks: WeakValueDictionary[str, asyncio.Lock] = WeakValueDictionary()
        #: The ids of the containers that could not be thawed yet.
        self._leftovers: set[str] = set()
        self._has_leftovers = asyncio.Event()

    async def recover(self) -> None:
        """Thaw what an earlier howbelet has left frozen. Call this before pods are probed."""
        if self._notes.exists():
            await self._thaw([unquote(note.name) for note in self._notes.iterdir()])

    async def run(self) -> NoReturn:
        """Try again to thaw the containers for which the runtime has failed, until cancelled."""
        while True:
            await self._has_leftovers.wait()
            await asyncio.sleep(_THAW_RETRY_SECONDS)
            self._has_leftovers.clear()
            await self._thaw(list(self._leftovers))

    @asynccontextmanager
    async def frozen(self, claims: Collection[ClaimKey], *, seconds: float | None) -> AsyncIterator[Freeze]:
        """Freeze the pods of these claims of one namespace, so that none of their containers runs within the
        block.

        After `seconds` they go on, and the block ends with FreezeLimitError. Raises RuntimeFailureError and
        OSError.
        """
        freeze, now = Freeze(), self._context.clock.monotonic
        async with self._held(claims, Hold.FROZEN) as namespace:
            ids = await self._running(claims)
            if not ids:
                yield freeze
                return
            if self._leftovers.intersection(ids):
                raise RuntimeFailureError(_NOT_THAWED)
            async with self._with_thaw_timer(namespace, ids, seconds) as began:
                for container_id in ids:
                    self._note(container_id).touch()
                pausing = asyncio.gather(*map(self._pause, ids), return_exceptions=True)
                try:
                    async with self._limited(began, seconds):
                        errors = await shielded(pausing)
                        failure = next(filter(None, errors), None)
                        if failure is not None:
                            raise failure
                        yield freeze
                finally:
                    # A pause that is still on its way must not arrive after the thaw.
                    await pausing
                    await self._thaw(ids)
                    freeze.seconds = now() - began

    async def wait_until_thawed(self, pod: Pod) -> None:
        """Return as soon as the pod is neither frozen nor about to be."""
        while hold_on(pod, claims_of(pod), self.holds) is Hold.FROZEN:  # noqa: ASYNC110
            await asyncio.sleep(_THAW_CHECK_SECONDS)

    @asynccontextmanager
    async def _limited(self, began: float, seconds: float | None) -> AsyncIterator[None]:
        try:
            async with time_limit(seconds) as limit:
                yield
        except TimeoutError:
            if not limit.expired():
                raise
        # The clock is checked too. After a hang, the work may finish before the event loop notices the limit,
        # although the timer has already thawed the pods.
        if seconds is not None and (limit.expired() or self._context.clock.monotonic() - began > seconds):
            raise FreezeLimitError(
                f"the volumes were not taken within the {seconds:g}s that pods may be frozen"
            )

    @asynccontextmanager
    async def _with_thaw_timer(
        self, namespace: str, ids: list[str], seconds: float | None
    ) -> AsyncIterator[float]:
        """Start a thaw timer for the containers. Yield a moment that is before it begins to count."""
        # The folder keeps its name, because a timer of the previous release may still hold a lock in it.
        locks = self._context.data_dir / "thaw-guards"
        for folder in (self._notes, locks):
            folder.mkdir(exist_ok=True)
        _remove_unused(locks, keep=self._locks)
        argument = (
            None if seconds is None else seconds + _TIMER_DELAY_SECONDS,
            [str(self._note(each)) for each in ids],
            self._context.runtime.unpause_command(ids),
        )
        ours, theirs = socket.socketpair()
        with ours:
            # A timer inherits the namespace's lock file as its output, and so holds the lock until it exits.
            # Waiting for the lock ensures that no timer of an earlier freeze is left to thaw this one.
            with theirs, (locks / namespace).open("wb") as lock:
                await _acquire(lock)
                # The timer is not started through asyncio, which kills its children when it ends.
                timer = subprocess.Popen(  # noqa: ASYNC220
                    [sys.executable, "-IS", thaw_timer.__file__, json.dumps(argument)],
                    stdin=theirs.fileno(),
                    stdout=lock,
                    start_new_session=True,
                )
            threading.Thread(target=timer.wait, daemon=True).start()
            # Wait until the timer is ready. While it starts, a signal would end it, and it would compete for
            # the processor with the work that is done while the pods are frozen.
            if not await _says_ready(ours):
                timer.kill()
                raise RuntimeFailureError(_NO_TIMER)
            began = self._context.clock.monotonic()
            # This byte makes the timer begin to count.
            ours.send(b"\n")
            yield began

    @asynccontextmanager
    async def stopped(self, claim: ClaimKey) -> AsyncIterator[None]:
        """Stop the claim's pods, so that they have no running container and no sandbox within the block.
        Raises RefusedError if that would end a pod for good, RuntimeFailureError."""
        async with self._held([claim], Hold.STOPPED):
            for worker in self._users(claim):
                await self._wait_until_stopped(worker.uid)
            yield

    async def _wait_until_stopped(self, uid: str) -> None:
        while True:
            pod = await self._context.runtime.observe(uid)
            if not (pod.sandboxes or pod.running):
                return
            await asyncio.sleep(_STOP_CHECK_SECONDS)

    def has_ready_pod(self, claim: ClaimKey) -> bool:
        """Return whether a pod of this node uses the claim, is ready, and is not being deleted."""
        for worker in self._users(claim):
            pod = self._context.desired.get(worker.uid)
            if pod is not None and pods.is_ready(pod) and not pod.metadata.HasField("deletion_timestamp"):
                return True
        return False

    def require_restartable(self, claim: ClaimKey) -> None:
        """Raise RefusedError if a pod uses the claim that may not start again after a stop."""
        for worker in self._users(claim):
            pod = self._context.desired.get(worker.uid)
            if pod is None or pod.metadata.HasField("deletion_timestamp") or pods.is_terminal(pod):
                continue
            policies = {restart_policy(pod, each) for each in pod.spec.containers} - {"Always"}
            if policies:
                raise RefusedError(
                    f"pod {pod.metadata.name!r} uses claim {claim[1]!r} and might not start again "
                    f"(restartPolicy {min(policies)}): wait until it has finished, or delete it"
                )

    def require_no_transfer(self, claim: ClaimKey) -> None:
        """Raise RefusedError if a pod moves files into or out of the claim. Such a pod is never stopped, so
        it could write."""
        for pod in filter(None, (self._context.desired.get(worker.uid) for worker in self._workers())):
            is_user = pod.metadata.namespace == claim[0] and claim[1] in storage.claim_names(pod)
            if is_user and is_helper(pod) and not pods.is_terminal(pod):
                raise RefusedError(
                    f"pod {pod.metadata.name!r} transfers files of claim {claim[1]!r}: wait until it has "
                    "finished, or delete it"
                )

    @asynccontextmanager
    async def _held(self, claims: Collection[ClaimKey], hold: Hold) -> AsyncIterator[str]:
        """Hold the claims for the time of the block, and yield their namespace. Within the block, all workers
        act on the hold, and what they had begun before is done."""
        (namespace,) = {claim[0] for claim in claims}
        async with self._locks.setdefault(namespace, asyncio.Lock()):
            if hold is Hold.STOPPED:
                for claim in claims:
                    self.require_restartable(claim)
            self.holds.update(dict.fromkeys(claims, hold))
            try:
                await asyncio.gather(*(worker.next_round() for worker in self._users(*claims)))
                yield namespace
            finally:
                for claim in claims:
                    del self.holds[claim]
                for worker in self._users(*claims):
                    worker.wake()

    def _users(self, *claims: ClaimKey) -> list[PodWorker]:
        return [worker for worker in self._workers() if not worker.claims.isdisjoint(claims)]

    async def _running(self, claims: Collection[ClaimKey]) -> list[str]:
        observed = [await self._context.runtime.observe(worker.uid) for worker in self._users(*claims)]
        return [container.id for pod in observed for container in pod.running]

    async def _pause(self, container_id: str) -> None:
        with suppress(GoneError):
            await self._context.runtime.pause_container(container_id)

    async def _thaw(self, ids: Collection[str]) -> None:
        """Thaw the containers. Where this fails or is cancelled, `run` takes over."""
        waiting = set(ids)
        try:
            await asyncio.gather(*(self._unpause(each, waiting) for each in ids))
        finally:
            self._leftovers = self._leftovers.difference(ids) | waiting
            if waiting:
                self._has_leftovers.set()

    async def _unpause(self, container_id: str, waiting: set[str]) -> None:
        """Unpause a container, and take it out of `waiting` if that succeeds."""
        try:
            with suppress(GoneError):
                await self._context.runtime.unpause_container(container_id)
            self._note(container_id).unlink(missing_ok=True)
        except (RuntimeFailureError, OSError) as error:
            logger.warning("container %s cannot be thawed yet: %s", container_id, error)
        else:
            waiting.discard(container_id)

    def _note(self, container_id: str) -> Path:
        return self._notes / quote(container_id, safe="")


async def _says_ready(timer: socket.socket) -> bool:
    timer.setblocking(False)
    try:
        async with time_limit(_TIMER_START_SECONDS):
            return bool(await asyncio.get_running_loop().sock_recv(timer, 1))
    except TimeoutError:
        return False


def _remove_unused(locks: Path, *, keep: Collection[str]) -> None:
    """Remove the lock files that no timer holds. `keep` has the namespaces whose file a freeze may have
    open."""
    for path in locks.iterdir():
        if path.name not in keep:
            with suppress(BlockingIOError), path.open("wb") as lock:
                fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
                path.unlink()


async def _acquire(lock: BinaryIO) -> None:
    for _ in range(round(_EARLIER_TIMER_SECONDS / _STOP_CHECK_SECONDS)):
        with suppress(BlockingIOError):
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
            return
        await asyncio.sleep(_STOP_CHECK_SECONDS)
    raise RuntimeFailureError(_NOT_THAWED)
