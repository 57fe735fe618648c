"""Leader election: of several equal processes, only the holder of a Lease object acts.

The Lease object is called the *record* here.

The semantics are those of Kubernetes' client-go: a candidate takes the lease if its record has not changed
for the lease's duration *by the candidate's own clock*, so clocks need not agree. The holder stops acting if
it could not renew for `renew_deadline`, which is shorter.

The lease's duration is in its record, so the holder may extend it: when the apiservers answer slowly, each
renewal allows more time for the next one. A busy cluster keeps its schedulers and controllers, and in an idle
one a dead holder is still replaced within seconds.

A holder that is alive keeps the lease only while it shows that it can do the work:

- Its writes of the record are padded. If its large packets are dropped, it loses the lease as if it were
  dead, and cannot take it again.
- If its node is lost, a candidate on another node writes itself into the record, so the holder's next renewal
  is refused. That candidate begins only when the holder must have stopped. Nothing happens without such a
  candidate, so the last machine that is able keeps the lease.
- If its commits reach no leader although its renewals do, or its machine shuts down, it *makes way*: it stops
  and releases the lease. It takes it again only if nobody else does.
"""

from __future__ import annotations

import asyncio
import copy
import logging
import math
from collections.abc import Awaitable, Callable
from contextlib import aclosing, suppress
from dataclasses import dataclass, replace
from typing import NoReturn

from h9s._pb import coordination_pb2, core_pb2, meta_pb2
from h9s.api.cluster.components import REPLACED_HOLDER, is_lost
from h9s.client.client import Client
from h9s.client.connection import metrics
from h9s.client.informer import Collection
from h9s.client.results import EventType
from h9s.client.retry import DEFAULT_POLICY, Backoff, RetryPolicy, is_retriable, run_group
from h9s.clock import now_timestamp
from h9s.concurrency.periods import until_beat
from h9s.concurrency.time_limit import is_set_within, time_limit
from h9s.errors import (
    AlreadyExistsError,
    CompactedError,
    ConflictError,
    H9sError,
    NotFoundError,
    TimeoutExpiredError,
)
from h9s.programs.shutdown_notice import until_machine_shuts_down

logger = logging.getLogger(__name__)

NAMESPACE = "h9s-system"
_RELEASE_TIMEOUT = 2.0
#: A timer may fire this many seconds early.
_TIMER_SLACK = 0.005
#: How long a candidate that should not lead leaves a free lease to the others, in seconds.
_YIELD_SECONDS = 2.0
#: A holder makes way after this many renewals in a row that have overtaken its commits.
_OVERTAKING_RENEWALS = 3
#: For so many seconds after that, it lets other candidates go first.
_DISTRUST_SECONDS = 300.0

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


@dataclass(frozen=True)
class _Replaced:
    """A holder whose lease was taken before it expired. The times are monotonic."""

    identity: str = ""
    #: From then on it has stopped, or the apiserver refuses its commits.
    stops_at: float = -math.inf
    #: From then on it has stopped in any case.
    expires_at: float = -math.inf


class LeaseLostError(Exception):
    """The lease could not be renewed in time, or another candidate has it."""


class _MakeWayError(Exception):
    """The holder should leave the lease to another candidate."""


def _node_before_dot(identity: str) -> str:
    return identity.rpartition(".")[0]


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
        node_of: Callable[[str], str] = _node_before_dot,
        acts_outside: bool = False,
        unheard_seconds: Callable[[], float] = lambda: 0.0,
        shutdown: Callable[[], Awaitable[object]] = until_machine_shuts_down,
    ) -> None:
        """Make a candidate that does not lead yet.

        If `nodes` is given, this candidate replaces a holder whose node is lost. `node_of` returns the node
        of an identity, which is `NODE.NAME` by default. The candidate then waits only for the normal
        duration, even if the lease was extended, so the failover of a machine is just as quick in a busy
        cluster. The apiserver refuses the commits of a scheduler or controller manager that was replaced in
        this way. Other work cannot be stopped like that, so with `acts_outside` the extension counts.

        `unheard_seconds` is that method of the `BatchingClient` that does the work. `shutdown` returns when
        the machine begins to shut down.
        """
        self.identity = identity
        self.is_leading = False
        self._client = client
        self._clock = client.clock
        self._name = lease_name
        self._timings = timings
        self._retry = retry
        self._node_of = node_of
        self._acts_outside = acts_outside
        self._unheard_seconds = unheard_seconds
        self._shutdown = shutdown
        #: The record as it was last read or written.
        self._lease = coordination_pb2.Lease()
        #: When (monotonic) the record was last seen to change, or a renewal that succeeded began.
        self._seen_at = 0.0
        #: How long the slowest recent renewal took.
        self._round_trip = 0.0
        #: How long after `_seen_at` this candidate may lead: the renew deadline of its last write.
        self._lead_seconds = timings.renew_deadline
        #: The holder whose lease this candidate has taken before it expired.
        self._replaced = _Replaced()
        #: Whether the record may name this candidate, so that `run` should release it at its end.
        self._may_hold = False
        #: Set when this machine shuts down, and there is another server.
        self._is_leaving = asyncio.Event()
        #: Until when (monotonic) this candidate lets others go first, because its commits have failed.
        self._distrusted_until = -math.inf
        self._leading = metrics.LEADING.labels(lease_name)
        #: While this candidate waits for the lease, the timeout that fires when it may take it.
        self._expiry: asyncio.Timeout | None = None
        self._nodes = nodes
        if nodes is not None:
            nodes.add_handler(lambda _old, _new: self._reschedule_expiry())

    async def run(self, lead: Callable[[], Awaitable[object]]) -> None:
        """Wait for the lease, then run `lead()` while holding it.

        When the lease is lost or left to another candidate, `lead()` is cancelled and this waits for the
        lease again. Ends when `lead()` does, with its error if it raised one. Then, or when cancelled, it
        releases the lease so that another candidate need not wait until it expires.
        """
        notice = asyncio.create_task(self._notice_shutdown(), name=f"{self._name}-shutdown")
        try:
            while True:
                await self._acquire()
                if await self._serve_term(lead):
                    return
        finally:
            notice.cancel()
            await self._release()

    async def _serve_term(self, lead: Callable[[], Awaitable[object]]) -> bool:
        """Lead for as long as this candidate holds the lease. Return whether `lead()` has ended by itself."""
        is_done = False
        self._set_leading(leading=True)
        try:
            await run_group(self._hold(lead))
            is_done = True
        except* LeaseLostError as errors:
            self._may_hold = False
            logger.warning("%s: no longer leading: %s", self._name, errors.exceptions[0])
        except* _MakeWayError as errors:
            logger.warning("%s: making way for another candidate: %s", self._name, errors.exceptions[0])
        finally:
            self._set_leading(leading=False)
        await self._release()
        return is_done

    async def _hold(self, lead: Callable[[], Awaitable[object]]) -> None:
        async with asyncio.TaskGroup() as group:
            renewal = group.create_task(self._keep_renewing())
            group.create_task(self._lead(lead, renewal))

    async def _lead(self, lead: Callable[[], Awaitable[object]], renewal: asyncio.Task[NoReturn]) -> None:
        await lead()
        renewal.cancel()

    async def _notice_shutdown(self) -> None:
        """Set `_is_leaving` when the machine shuts down. The only server leads to the end, so that its pods
        are still replaced."""
        await self._shutdown()
        try:
            status = await self._client.cluster_status(timeout=self._timings.renew_deadline)
        except H9sError as error:
            logger.warning("%s: cannot tell whether there is a successor: %s", self._name, error.message)
            return
        if sum(replica.connected for replica in status.replicas) > 1:
            self._is_leaving.set()
            self._reschedule_expiry()

    # -- getting the lease

    async def _acquire(self) -> None:
        backoff = Backoff(self._retry, self._client.rng)
        while True:
            try:
                await self._read()
                await self._wait_until_free()
                await self._take()
                await self._outwait_replaced()
                return
            except (ConflictError, AlreadyExistsError, NotFoundError, CompactedError) as error:
                self._may_hold = False
                logger.debug("%s: another candidate was faster: %s", self._name, error.message)
            except H9sError as error:
                self._may_hold = False
                if not is_retriable(error):
                    raise
                logger.warning("%s: cannot acquire the lease: %s", self._name, error.message)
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
        """Watch the record until this candidate may take it."""
        if self._free_in() <= 0:
            return
        changes = self._client.watch(
            coordination_pb2.Lease,
            NAMESPACE,
            name=self._name,
            after_revision=int(self._lease.metadata.resource_version or 0) or None,
        )
        with suppress(TimeoutError):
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
            finally:
                self._expiry = None

    def _reschedule_expiry(self) -> None:
        if self._expiry is not None and not self._expiry.expired():
            self._expiry.reschedule(asyncio.get_running_loop().time() + self._free_in())

    def _free_in(self) -> float:
        """Return the seconds until this candidate may write itself into the record."""
        holder, now = self._lease.spec.holder_identity, self._clock.monotonic()
        if holder == self.identity:
            return 0.0
        if self._is_leaving.is_set() or now < self._distrusted_until or self._is_node_lost(self.identity):
            return self._expires_at() + _YIELD_SECONDS - now
        return 0.0 if self._is_node_lost(holder) else self._expires_at() - now

    def _expires_at(self) -> float:
        """Return when (monotonic) the lease ends unless it is renewed."""
        spec = self._lease.spec
        # A record without a holder is new or was released.
        return self._seen_at + (spec.lease_duration_seconds if spec.holder_identity else 0)

    def _is_node_lost(self, identity: str) -> bool:
        node = None if self._nodes is None else self._nodes.get("", self._node_of(identity))
        return node is not None and is_lost(node)

    async def _take(self) -> None:
        """Write this candidate into the record. Raises ConflictError if it may not do that after all."""
        holder = self._lease.spec.holder_identity
        lease = copy.deepcopy(self._lease)
        if holder != self.identity:
            if self._clock.monotonic() + _TIMER_SLACK < self._expires_at():
                self._replaced = await self._replace_lost(holder)
            elif holder:
                logger.info("%s: %s has not renewed", self._name, holder)
            lease.spec.holder_identity = self.identity
            lease.spec.lease_transitions += 1
            lease.spec.acquire_time.CopyFrom(now_timestamp(self._clock))
        self._may_hold = True
        await self._write(lease, timeout=self._timings.renew_deadline)

    async def _replace_lost(self, holder: str) -> _Replaced:
        """Return how long to wait for a holder whose lease has not expired. Raises ConflictError unless its
        node is lost. That is read again, because the watch of the nodes may be behind."""
        name = self._node_of(holder)
        if not self._is_node_lost(holder) or not is_lost(await self._client.get(core_pb2.Node, name)):
            raise ConflictError(f"{holder} still holds the lease")
        logger.warning("%s: replacing %s, because its node is lost", self._name, holder)
        expires_at = self._expires_at()
        if self._acts_outside:
            return _Replaced(holder, stops_at=expires_at, expires_at=expires_at)
        stops_at = min(expires_at, self._seen_at + self._timings.duration)
        return _Replaced(holder, stops_at=stops_at, expires_at=expires_at)

    async def _outwait_replaced(self) -> None:
        """Keep the lease without leading, until a holder that was replaced must have stopped.

        The record is written at least once more. A commit of that holder may have been on its way into the
        log, and it is applied before that write is.
        """
        while self._clock.monotonic() < self._replaced.expires_at:
            left = self._replaced.stops_at - self._clock.monotonic()
            await asyncio.sleep(min(left, self._timings.renew_interval))
            await self._write(copy.deepcopy(self._lease), timeout=self._timings.renew_deadline)
            if left <= self._timings.renew_interval:
                return

    # -- keeping it

    async def _keep_renewing(self) -> NoReturn:
        """Renew the lease. Raises LeaseLostError and _MakeWayError."""
        # A candidate that took the lease although it is leaving has found no successor.
        leaving = asyncio.Event() if self._is_leaving.is_set() else self._is_leaving
        overtaking = 0
        while overtaking < _OVERTAKING_RENEWALS:
            # All holders renew at the same moments of the wall clock, because renewals that reach the leader
            # together share one write to disk.
            pause = until_beat(self._timings.renew_interval, now=self._clock.wall())
            due = self._clock.monotonic() + pause
            if await is_set_within(leaving, pause):
                raise _MakeWayError("this machine is shutting down")
            # Renewals are also late if this process itself is busy.
            self._round_trip = max(self._clock.monotonic() - due, self._round_trip)
            await self._renew()
            # A commit was overtaken if it was unheard already an interval before this renewal was due.
            began_to_wait = self._clock.monotonic() - self._unheard_seconds()
            overtaking = overtaking + 1 if began_to_wait < due - self._timings.renew_interval else 0
        self._distrusted_until = self._clock.monotonic() + _DISTRUST_SECONDS
        raise _MakeWayError("its commits reach no leader, although its renewals do")

    async def _renew(self) -> None:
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
        # Whoever takes the lease from this candidate must also wait for the holder that it has replaced.
        lease.spec.lease_duration_seconds = math.ceil(
            max(timings.duration, self._replaced.stops_at - started)
        )
        lease.spec.renew_time.CopyFrom(now_timestamp(self._clock))
        lease.metadata.annotations.pop(REPLACED_HOLDER, None)
        if started < self._replaced.expires_at:
            lease.metadata.annotations[REPLACED_HOLDER] = self._replaced.identity
        write = self._client.renew if self.is_leading else self._client.acquire
        self._lease = await write(lease, timeout=timeout)
        self._seen_at, self._lead_seconds = started, timings.renew_deadline
        self._round_trip = max(self._clock.monotonic() - started, self._round_trip * _DECAY)

    async def _release(self) -> None:
        """Take this candidate out of the record, if it may be there. While a holder that it has replaced may
        still act, the lease is left to expire."""
        if not self._may_hold or self._clock.monotonic() < self._replaced.stops_at:
            return
        try:
            async with time_limit(_RELEASE_TIMEOUT):
                await self._clear_holder()
        except TimeoutError:
            logger.warning("%s: could not release the lease in time, it will expire", self._name)
        except H9sError as error:
            logger.warning("%s: could not release the lease, it will expire: %s", self._name, error.message)
        self._may_hold = False

    async def _clear_holder(self) -> None:
        """Write the record without a holder. A write that was cancelled may still be committed and change the
        record first. Then it is read again, and cleared if it still names this candidate."""
        while True:
            lease = copy.deepcopy(self._lease)
            lease.spec.holder_identity = ""
            lease.spec.renew_time.CopyFrom(now_timestamp(self._clock))
            write = self._client.update if lease.metadata.resource_version else self._client.create
            with suppress(ConflictError, AlreadyExistsError):
                self._observe(await write(lease))
                return
            await self._read()
            if self._lease.spec.holder_identity != self.identity:
                return

    def _set_leading(self, *, leading: bool) -> None:
        self.is_leading = leading
        self._leading.set(leading)
        metrics.LEADERSHIP_CHANGES.labels(self._name, "leader" if leading else "standby").inc()
        if leading:
            logger.info("%s: %s leads", self._name, self.identity)
