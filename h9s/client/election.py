"""Leader election: of several equal processes, only the holder of a Lease object acts.

The Lease object is called the *record* here.

The semantics are those of Kubernetes' client-go: a candidate takes the lease if its record has not changed
for the lease's duration *by the candidate's own clock*, so clocks need not agree. The holder stops acting if
it could not renew for `renew_deadline`, which is shorter.

The lease's duration is in its record, so the holder may extend it: when the apiservers answer slowly, each
renewal allows more time for the next one. A busy cluster keeps its schedulers and controllers, and in an idle
one a dead holder is still replaced within seconds. Candidates that watch the nodes ignore the extension when
the holder's node is lost, so the failover of a machine is just as quick in a busy cluster.
"""

from __future__ import annotations

import asyncio
import copy
import logging
import math
from collections.abc import Awaitable, Callable
from contextlib import aclosing
from dataclasses import dataclass, replace
from typing import NoReturn

from h9s._pb import coordination_pb2, core_pb2, meta_pb2
from h9s.api import conditions
from h9s.api.cluster.components import HOWBELET_UNRESPONSIVE, NODE_SILENT, READY
from h9s.client.client import Client
from h9s.client.connection import metrics
from h9s.client.informer import Collection
from h9s.client.results import EventType
from h9s.client.retry import DEFAULT_POLICY, Backoff, RetryPolicy, is_retriable, run_group
from h9s.clock import now_timestamp
from h9s.concurrency.periods import until_beat
from h9s.concurrency.time_limit import time_limit
from h9s.errors import (
    AlreadyExistsError,
    CompactedError,
    ConflictError,
    H9sError,
    NotFoundError,
    TimeoutExpiredError,
)

logger = logging.getLogger(__name__)

NAMESPACE = "h9s-system"
_RELEASE_TIMEOUT = 1.0

#: A lease lasts this many times as long as a renewal takes, within the limits of `LeaseTimings`.
_ROUND_TRIPS = 15.0
#: Each renewal multiplies the remembered time of the slowest one by this, so that it is forgotten gradually.
_DECAY = 0.97


@dataclass(frozen=True)
class LeaseTimings:
    """The timings of a leader's lease, in seconds.

    The holder renews every `renew_interval`. After `renew_deadline` without a renewal, its work is cancelled,
    and after `duration` another candidate may take the lease. So the work has the difference to finish.

    While renewals are slow, the holder extends the lease up to `longest_duration`. The renew deadline grows
    in proportion, and the interval stays.
    """

    duration: float = 3.0
    renew_deadline: float = 2.0
    renew_interval: float = 0.5
    longest_duration: float = 15.0

    def __post_init__(self) -> None:
        if not 0 < self.renew_interval < self.renew_deadline < self.duration:
            raise ValueError(f"expected renew_interval < renew_deadline < duration: {self}")

    def stretched(self, round_trip: float) -> LeaseTimings:
        """Return the timings if a renewal may take as long as `round_trip`."""
        duration = min(
            max(self.duration, round_trip * _ROUND_TRIPS), max(self.duration, self.longest_duration)
        )
        deadline = self.renew_deadline * duration / self.duration
        return replace(self, duration=duration, renew_deadline=deadline)


#: The timings for schedulers and controller managers. Their lease is longer, because they may suddenly have
#: thousands of pods to process, before a slow renewal has extended it. They renew less often, because each
#: renewal makes all replicas write, also in an idle cluster.
CONTROL_LOOP_TIMINGS = LeaseTimings(duration=6.0, renew_deadline=5.0, renew_interval=2.0)


class LeaseLostError(Exception):
    """The lease could not be renewed in time, or another candidate has it."""


class LeaderElection:
    """One candidate for one lease. `identity` must differ between candidates."""

    def __init__(
        self,
        client: Client,
        lease_name: str,
        identity: str,
        *,
        timings: LeaseTimings = LeaseTimings(),
        retry: RetryPolicy = DEFAULT_POLICY,
        nodes: Collection[core_pb2.Node] | None = None,
    ) -> None:
        """Make a candidate that does not lead yet.

        If `nodes` is given, identities are read as `NODE.NAME`. When the holder's node is lost, this
        candidate waits only for the normal duration, even if the lease was extended. Two candidates may then
        lead for a moment: if the lost node returns, its candidate acts until its renewal fails.
        """
        self.identity = identity
        self.is_leading = False
        self._client = client
        self._clock = client.clock
        self._name = lease_name
        self._timings = timings
        self._retry = retry
        #: The record as it was last read or written.
        self._lease = coordination_pb2.Lease()
        #: When (monotonic) the record was last seen to change, or a renewal that succeeded began.
        self._seen_at = 0.0
        #: How long the slowest recent renewal took.
        self._round_trip = 0.0
        #: How long after `_seen_at` this candidate may lead: the renew deadline of its last write.
        self._lead_seconds = timings.renew_deadline
        self._leading = metrics.LEADING.labels(lease_name)
        #: While this candidate waits for the lease, the timeout that fires when the lease expires.
        self._expiry: asyncio.Timeout | None = None
        self._nodes = nodes
        if nodes is not None:
            nodes.add_handler(lambda _old, _new: self._reschedule_expiry())

    async def run(self, lead: Callable[[], Awaitable[object]]) -> None:
        """Wait for the lease, then run `lead()` while holding it.

        When the lease is lost, `lead()` is cancelled and this waits for the lease again. Ends when `lead()`
        does, with its error if it raised one. Then, or when cancelled, it releases the lease so that another
        candidate need not wait until it expires.
        """
        while True:
            await self._acquire()
            self._set_leading(leading=True)
            lost = False
            try:
                await run_group(self._hold(lead))
            except* LeaseLostError as errors:
                lost = True
                logger.warning("%s: no longer leading: %s", self._name, errors.exceptions[0])
            finally:
                self._set_leading(leading=False)
                if not lost:
                    await self._release()
            if not lost:
                return

    async def _hold(self, lead: Callable[[], Awaitable[object]]) -> None:
        async with asyncio.TaskGroup() as group:
            renewal = group.create_task(self._keep_renewing())
            group.create_task(self._lead(lead, renewal))

    async def _lead(self, lead: Callable[[], Awaitable[object]], renewal: asyncio.Task[NoReturn]) -> None:
        await lead()
        renewal.cancel()

    # -- getting the lease

    async def _acquire(self) -> None:
        backoff = Backoff(self._retry, self._client.rng)
        known = False
        while True:
            try:
                if not known:
                    await self._read()
                    known = True
                await self._wait_until_free()
                await self._take()
                return
            except (ConflictError, AlreadyExistsError, NotFoundError, CompactedError) as error:
                logger.debug("%s: another candidate was faster: %s", self._name, error.message)
                known = False
            except H9sError as error:
                if not is_retriable(error):
                    raise
                logger.warning("%s: cannot acquire the lease: %s", self._name, error.message)
                known = False
            await asyncio.sleep(backoff.next())

    async def _read(self) -> None:
        """Read the record, or start with an empty one if there is none."""
        try:
            lease = await self._client.get(coordination_pb2.Lease, self._name, NAMESPACE)
        except NotFoundError:
            lease = coordination_pb2.Lease(metadata=meta_pb2.ObjectMeta(name=self._name, namespace=NAMESPACE))
        self._observe(lease)

    def _observe(self, lease: coordination_pb2.Lease) -> None:
        if lease.metadata.resource_version != self._lease.metadata.resource_version or not self._seen_at:
            self._seen_at = self._clock.monotonic()
        self._lease = lease

    async def _wait_until_free(self) -> None:
        """Watch the record until it has no holder or has expired."""
        if self._free_in() <= 0:
            return
        changes = self._client.watch(
            coordination_pb2.Lease,
            NAMESPACE,
            name=self._name,
            after_revision=int(self._lease.metadata.resource_version),
        )
        try:
            async with time_limit(self._free_in()) as self._expiry, aclosing(changes):
                async for batch in changes:
                    for event in batch.events:
                        if event.type is EventType.DELETED:
                            raise NotFoundError(f"the lease {self._name} was deleted")
                        self._observe(event.object)
                    if self._free_in() <= 0:
                        return
                    self._reschedule_expiry()
        except TimeoutError:
            logger.info("%s: %s has not renewed", self._name, self._lease.spec.holder_identity)
        finally:
            self._expiry = None

    def _reschedule_expiry(self) -> None:
        if self._expiry is not None and not self._expiry.expired():
            self._expiry.reschedule(asyncio.get_running_loop().time() + self._free_in())

    def _free_in(self) -> float:
        """Return the seconds until this candidate may take the lease."""
        spec = self._lease.spec
        # A record without a holder is new or was released.
        if spec.holder_identity in ("", self.identity):
            return 0.0
        seconds: float = spec.lease_duration_seconds
        if self._is_node_lost(spec.holder_identity.rpartition(".")[0]):
            seconds = min(seconds, self._timings.duration)
        return self._seen_at + seconds - self._clock.monotonic()

    def _is_node_lost(self, name: str) -> bool:
        node = None if self._nodes is None else self._nodes.get("", name)
        ready = None if node is None else conditions.get(node.status.conditions, READY)
        return ready is not None and ready.reason in (NODE_SILENT, HOWBELET_UNRESPONSIVE)

    async def _take(self) -> None:
        lease = copy.deepcopy(self._lease)
        if lease.spec.holder_identity != self.identity:
            lease.spec.lease_transitions += 1
            lease.spec.acquire_time.CopyFrom(now_timestamp(self._clock))
        lease.spec.holder_identity = self.identity
        await self._write(lease, timeout=self._timings.renew_deadline)

    # -- keeping it

    async def _keep_renewing(self) -> NoReturn:
        while True:
            # All holders renew at the same moments of the wall clock, because renewals that reach the leader
            # together share one write to disk.
            pause = until_beat(self._timings.renew_interval, now=self._clock.wall())
            due = self._clock.monotonic() + pause
            await asyncio.sleep(pause)
            # Renewals are also late if this process itself is busy.
            self._round_trip = max(self._clock.monotonic() - due, self._round_trip)
            deadline = self._seen_at + self._lead_seconds
            try:
                await self._write(
                    copy.deepcopy(self._lease), timeout=max(deadline - self._clock.monotonic(), 0.0)
                )
            except TimeoutExpiredError as error:
                raise LeaseLostError(f"could not renew in time: {error.message}") from error
            except (ConflictError, NotFoundError) as error:
                raise LeaseLostError(f"another candidate changed the lease: {error.message}") from error

    async def _write(self, lease: coordination_pb2.Lease, *, timeout: float) -> None:
        """Write the record, if it has not changed since it was last seen. Raises as `Client.update` does."""
        started = self._clock.monotonic()
        timings = self._timings.stretched(self._round_trip)
        lease.spec.lease_duration_seconds = math.ceil(timings.duration)
        lease.spec.renew_time.CopyFrom(now_timestamp(self._clock))
        if self.is_leading:
            self._lease = await self._client.renew(lease, timeout=timeout)
        else:
            write = self._client.update if lease.metadata.resource_version else self._client.create
            self._lease = await write(lease, timeout=timeout)
        self._seen_at, self._lead_seconds = started, timings.renew_deadline
        self._round_trip = max(self._clock.monotonic() - started, self._round_trip * _DECAY)

    async def _release(self) -> None:
        lease = copy.deepcopy(self._lease)
        lease.spec.holder_identity = ""
        try:
            await self._write(lease, timeout=_RELEASE_TIMEOUT)
        except H9sError as error:
            logger.warning("%s: could not release the lease, it will expire: %s", self._name, error.message)

    def _set_leading(self, *, leading: bool) -> None:
        self.is_leading = leading
        self._leading.set(leading)
        metrics.LEADERSHIP_CHANGES.labels(self._name, "leader" if leading else "standby").inc()
        if leading:
            logger.info("%s: %s leads", self._name, self.identity)
