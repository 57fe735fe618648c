"""Stores the ACME account, the orders in progress and the failures, in one Secret for each authority."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

from google.protobuf.message import DecodeError

from h9s._pb import api_pb2, config_pb2, meta_pb2
from h9s._pb.acme_pb2 import AcmeFailure, AcmeState
from h9s.api.ingress.acme import ACCOUNT_PREFIX, NAMESPACE
from h9s.client import Client
from h9s.client import operations as ops
from h9s.ingress.acme.schedule import DAY, HOUR, ORDER_WINDOW, WEEK
from h9s.ingress.acme.wanted import digest
from h9s.monitoring.certificates import date_of

logger = logging.getLogger(__name__)

_ENTRY = "state"
#: The largest state, with a margin below the 1 MiB that a Secret holds.
MAX_BYTES = 900_000
_SHORT_MESSAGE = 80
#: How many entries `shrink` removes before it measures the state again.
_SHRINK_STEP = 100


def secret_name(directory_url: str) -> str:
    """Return the name of the Secret for an authority."""
    return ACCOUNT_PREFIX + digest(directory_url)


def state_in(secret: config_pb2.Secret | None) -> AcmeState:
    """Return the state in a Secret; an empty one if that is missing or damaged."""
    try:
        return AcmeState.FromString(b"" if secret is None else secret.data.get(_ENTRY, b""))
    except DecodeError:
        logger.error("the Secret with the ACME account is damaged: starting with a new account")
        return AcmeState()


def count_failure(
    failure: AcmeFailure, *, kind: str, message: str, version: str, retry_after: float, now: float
) -> None:
    """Count one more failure in `failure`. `version` identifies the configuration that has failed.

    Each new message is reported as an event. So the message is replaced only if the `kind` of failure
    differs, or after an hour, when the last event has expired.
    """
    failure.count += 1
    failure.time, failure.version = now, version
    if retry_after:
        failure.retry_after = now + retry_after
        message += f"; it asks to wait until {date_of(failure.retry_after)}"
    if kind != failure.kind or now - failure.described >= HOUR:
        failure.kind, failure.message, failure.described = kind, message, now


def forget_old(state: AcmeState, now: float) -> None:
    """Remove what no decision needs any more."""
    # The orders that were placed and the certificates that were issued count against the authority's limits
    # for a time. The oldest come first.
    for uses, window in ((state.placed, ORDER_WINDOW), (state.issued, WEEK)):
        while uses and uses[0].time + window <= now:
            del uses[0]
    for name, order in list(state.orders.items()):
        if order.started + (WEEK if order.finalized else DAY) <= now:
            del state.orders[name]
    # These are TXT records at the DNS provider. Give up on one whose removal still fails after a week.
    for key, record in list(state.records.items()):
        if record.failure.count and record.added + WEEK <= record.failure.time:
            del state.records[key]
    for failures in (state.host_failures, state.certificate_failures):
        for key in [key for key, one in failures.items() if max(one.time, one.retry_after) + WEEK <= now]:
            del failures[key]


def shrink(state: AcmeState) -> None:
    """Drop details until the state fits into a Secret.

    The failures of hosts are dropped last, because they keep orders within the authority's limits.
    """
    if state.ByteSize() <= MAX_BYTES:
        return
    for failure in (*state.host_failures.values(), *state.certificate_failures.values()):
        failure.message = failure.message[:_SHORT_MESSAGE]
    if state.ByteSize() > MAX_BYTES:
        state.holders.clear()
    left = sorted((one.added, key) for key, one in state.records.items() if one.failure.count)
    while left and state.ByteSize() > MAX_BYTES:
        for _, key in left[:_SHRINK_STEP]:
            logger.warning("giving up removing the TXT record %s", state.records[key].name)
            del state.records[key]
        del left[:_SHRINK_STEP]
    oldest = sorted(state.host_failures, key=lambda host: state.host_failures[host].time)
    while oldest and state.ByteSize() > MAX_BYTES:
        for host in oldest[:_SHRINK_STEP]:
            del state.host_failures[host]
        del oldest[:_SHRINK_STEP]


class StateStore:
    """Reads and writes the state. Only the howbe-ingress that holds the Lease for ACME uses it.

    Each write fails if another process has written since. So a process that has lost the Lease without
    knowing it cannot begin anything.
    """

    def __init__(self, client: Client, name: str, secret: config_pb2.Secret | None) -> None:
        """Begin with the state in `secret`, which is the Secret as it is stored now, or None."""
        self._client = client
        self._secret = secret or config_pb2.Secret(
            metadata=meta_pb2.ObjectMeta(name=name, namespace=NAMESPACE)
        )
        self._lock = asyncio.Lock()
        #: The state as it is stored. Only `change` may change it.
        self.state = state_in(secret)

    @asynccontextmanager
    async def change(self, *others: api_pb2.Operation) -> AsyncIterator[AcmeState]:
        """Yield a copy of the state, and store it afterwards, in one transaction after the `others`. Raises
        H9sError."""
        async with self._lock:
            state = AcmeState()
            state.CopyFrom(self.state)
            yield state
            forget_old(state, self._client.clock.wall())
            shrink(state)
            if state == self.state and not others:
                return
            metadata = self._secret.metadata
            self._secret.data[_ENTRY] = state.SerializeToString()
            write = ops.update if metadata.resource_version else ops.create
            answer = await self._client.commit([*others, write(self._secret)])
            metadata.resource_version = str(answer.revision)
            self.state = state
