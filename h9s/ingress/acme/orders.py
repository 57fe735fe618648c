"""Carries out one order: registers the account, places the order, has its hosts validated, and stores the
result.

The key and the order's URL are stored right after the order is placed. The Secret is written in the
transaction that ends the order. So if this process dies in between, the next holder of the Lease continues
the order, and gets the same certificate. An order whose URL could not be stored is never validated, and is
placed again.

The authority limits orders and certificates, so both are counted in the stored state: `placed` has the recent
orders by namespace, and `issued` the recent certificates by their hosts. `wanted` is always the certificate
that Ingresses ask for, and `wanted.secret` is the namespace and name of its Secret.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Mapping, Sequence
from functools import partial

from h9s._pb import config_pb2
from h9s._pb.acme_pb2 import AcmeOrder, AcmeState, AcmeUse
from h9s.api.ingress.acme_dns import DnsSettings
from h9s.client import Client
from h9s.client.events import EventRecorder, EventSeverity
from h9s.concurrency.time_limit import time_limit
from h9s.errors import ForbiddenError, H9sError
from h9s.ingress import metrics
from h9s.ingress.acme.authority import (
    PENDING,
    PROCESSING,
    READY,
    VALID,
    AuthorityError,
    Connect,
    Order,
    Session,
)
from h9s.ingress.acme.renewals import Renewals
from h9s.ingress.acme.schedule import DELAYED, ERROR_BACKOFF, next_step
from h9s.ingress.acme.state import StateStore, count_failure
from h9s.ingress.acme.tls_secrets import (
    Stored,
    checked_expiry,
    new_key,
    signing_request,
    stored_in,
    write_secret,
)
from h9s.ingress.acme.validation import Validator, pause
from h9s.ingress.acme.wanted import Demand, Wanted, digest
from h9s.ingress.change_tracker import ChangeTracker
from h9s.monitoring.certificates import date_of

logger = logging.getLogger(__name__)

#: The time for one attempt. The next one continues the same order.
ATTEMPT_SECONDS = 300.0
#: The extra time for each host that is proven by DNS, besides the wait for the name servers.
_RECORD_SECONDS = 10.0


class Orders:
    """Carries out orders while this process holds the Lease."""

    def __init__(
        self,
        client: Client,
        tracker: ChangeTracker,
        store: StateStore,
        validator: Validator,
        renewals: Renewals,
        *,
        connect: Connect,
        email: str,
        recorder: EventRecorder,
    ) -> None:
        self._client = client
        self._clock = client.clock
        self._tracker = tracker
        self._store = store
        self._validator = validator
        self._renewals = renewals
        self._connect = connect
        self._email = email
        self._recorder = recorder
        self._registering = asyncio.Lock()

    async def attempt(self, wanted: Wanted, hosts: Sequence[str], demand: Demand) -> None:
        """Get the certificate for these hosts, or store why not. Raises H9sError if the state cannot be
        written."""
        # The caller's copy of the Secret may be from before the last order.
        _, stored = await self._read(wanted)
        # A host's version is a hash of its configuration. A failed host is retried sooner when that changes.
        versions, dns = demand.versions, demand.dns
        step = next_step(
            wanted,
            stored,
            self._store.state,
            versions=versions,
            email=self._email,
            now=self._clock.wall(),
            suggested=self._renewals.time_for(stored.certificate_id),
        )
        if step.hosts != hosts:
            # By the current Secret and state, this order is not due any more.
            return
        seconds = ATTEMPT_SECONDS
        if dns is not None and (records := sum(map(dns.covers, hosts))):
            seconds += dns.wait_seconds + records * _RECORD_SECONDS
        async with self._store.change() as state:
            state.account_key = state.account_key or new_key()
        try:
            async with self._connect(self._store.state.account_key) as session:
                if await self._register(session):
                    async with time_limit(seconds):
                        order = await self._place(session, wanted, hosts, stored)
                        chain = await self._complete(session, wanted, order, dns)
                    await self._keep(wanted, order, chain)
        except TimeoutError:
            late = AuthorityError(f"the authority has not finished the order in {seconds:.0f} s")
            await self._fail(wanted, hosts, versions, late)
        except AuthorityError as error:
            await self._fail(wanted, hosts, versions, error)
        except H9sError:
            raise
        except Exception as error:
            # No answer of an authority may end the process that forwards the cluster's requests.
            logger.exception("secret %s/%s: the order has failed", *wanted.secret)
            unexpected = AuthorityError(f"unexpected {type(error).__name__}: see howbe-ingress's log")
            await self._fail(wanted, hosts, versions, unexpected)

    async def _register(self, session: Session) -> bool:
        """Find or create the account, and return whether to go on. Only one call runs at a time, so that the
        account is created once, and a failure counts once."""
        async with self._registering:
            if self._must_wait(self._store.state):
                return False
            try:
                await session.register()
            except AuthorityError as error:
                await self._fail_all(error)
                return False
            return True

    async def _place(
        self, session: Session, wanted: Wanted, hosts: Sequence[str], stored: Stored
    ) -> AcmeOrder:
        """Return the order in progress for these hosts, or a new one."""
        name = "/".join(wanted.secret)
        order = self._store.state.orders.get(name)
        if order is not None and order.url and tuple(order.hosts) == hosts:
            return order
        now = self._clock.wall()
        async with self._store.change() as state:
            state.placed.add(key=wanted.secret[0], time=now)
        url = await self._place_instead_of(session, hosts, stored)
        order = AcmeOrder(hosts=hosts, key=new_key(), url=url, started=now)
        async with self._store.change() as state:
            state.orders[name].CopyFrom(order)
            self._note_answer(state)
        return order

    async def _place_instead_of(self, session: Session, hosts: Sequence[str], stored: Stored) -> str:
        """Place an order that names the certificate which it replaces, if possible, and return its URL. The
        authority then lifts its limits, and may revoke that certificate."""
        if self._renewals.is_known(stored.certificate_id) and not stored.hosts.isdisjoint(hosts):
            try:
                return await session.place_order(hosts, stored.certificate_id)
            except AuthorityError as error:
                # The authority refuses to replace a certificate of another account, or one that an
                # abandoned order has already replaced. Such a refusal blames no host, and the order is
                # placed without the certificate.
                if not error.ends_order or error.hosts:
                    raise
                logger.info(
                    "ordering without naming certificate %s: %s", stored.certificate_id, error.message
                )
        return await session.place_order(hosts)

    async def _complete(
        self, session: Session, wanted: Wanted, order: AcmeOrder, dns: DnsSettings | None
    ) -> bytes:
        """Take the order from whatever state it has to its certificate."""
        previous_status = ""
        while True:
            current = await session.order(order.url)
            if current.status == VALID:
                return await session.certificate(current.certificate)
            # An unchanged status means that the authority has not acted on the last step yet.
            if current.status in (previous_status, PROCESSING):
                await pause(current.retry_after)
            elif current.status == PENDING:
                warn = partial(self._record, wanted, "Warning", DELAYED)
                await self._validator.validate(session, current.authorizations, wanted, dns, warn)
            elif current.status == READY:
                await self._finalize(session, wanted, order, current.finalize)
            else:
                await self._uncount(wanted)
                raise await _cause_of(session, current)
            previous_status = current.status

    async def _finalize(self, session: Session, wanted: Wanted, order: AcmeOrder, url: str) -> None:
        """Ask for the order's certificate. It is counted first, because it counts for the authority even if
        the answer is lost."""
        async with self._store.change() as state:
            stored = state.orders["/".join(wanted.secret)]
            if not stored.finalized:
                stored.CopyFrom(order)
                stored.finalized = self._clock.wall()
                state.issued.add(key=digest(*order.hosts), time=stored.finalized)
        try:
            await session.finalize(url, signing_request(order.key, order.hosts))
        except AuthorityError as error:
            if error.ends_order:
                await self._uncount(wanted)
            raise

    async def _uncount(self, wanted: Wanted) -> None:
        """Take back the count of a certificate, because the authority has issued nothing for this order."""
        async with self._store.change() as state:
            if (order := state.orders.get("/".join(wanted.secret))) is not None:
                use = AcmeUse(key=digest(*order.hosts), time=order.finalized)
                if use in state.issued:
                    state.issued.remove(use)
                order.finalized = 0.0

    async def _keep(self, wanted: Wanted, order: AcmeOrder, chain: bytes) -> None:
        """Check the certificate, and store it in its Secret in the transaction that ends the order."""
        expiry = checked_expiry(chain, order.key, order.hosts, self._clock.wall())
        before, stored = await self._read(wanted)
        if stored.is_foreign:
            return
        try:
            write = write_secret(wanted.secret, before, chain, order.key, order.hosts)
            async with self._store.change(write) as state:
                state.orders.pop("/".join(wanted.secret), None)
                state.certificate_failures.pop(digest(*wanted.hosts), None)
                self._note_answer(state)
                for host in order.hosts:
                    state.host_failures.pop(host, None)
                    state.holders[host] = wanted.secret[0]
        except H9sError as error:
            # Operation 0 of the transaction writes the certificate's Secret. Any other error concerns the
            # state.
            if error.operation != 0:
                raise
            raise AuthorityError(f"it cannot be written: {error.message[:400]}", kind=error.reason) from error
        metrics.ACME_ATTEMPTS.labels("issued").inc()
        hosts = ", ".join(order.hosts[:5]) + (", ..." if order.hosts[5:] else "")
        message = f"secret {wanted.secret[1]!r} has a certificate for {hosts} until {date_of(expiry)}"
        self._record(wanted, "Normal", "CertificateIssued", message)

    async def _fail(
        self, wanted: Wanted, hosts: Sequence[str], versions: Mapping[str, str], error: AuthorityError
    ) -> None:
        if error.affects_all:
            await self._fail_all(error)
            return
        metrics.ACME_ATTEMPTS.labels("failed").inc()
        logger.warning("secret %s/%s: %s", *wanted.secret, error.message)
        blamed = {host: error.hosts[host] for host in hosts if host in error.hosts}
        count = partial(count_failure, retry_after=error.retry_after, now=self._clock.wall())
        async with self._store.change() as state:
            self._note_answer(state)
            if error.ends_order:
                state.orders.pop("/".join(wanted.secret), None)
            for host, reason in blamed.items():
                count(state.host_failures[host], kind=error.kind, message=reason, version=versions[host])
            if blamed:
                state.certificate_failures.pop(digest(*wanted.hosts), None)
            else:
                failure = state.certificate_failures[digest(*wanted.hosts)]
                count(failure, kind=error.kind, message=error.message, version="")

    async def _fail_all(self, error: AuthorityError) -> None:
        metrics.ACME_ATTEMPTS.labels("failed").inc()
        logger.warning("no certificates can be ordered: %s", error.message)
        async with self._store.change() as state:
            count_failure(
                state.authority_failure,
                kind=error.kind,
                message=error.message,
                version=self._email,
                retry_after=error.retry_after,
                now=self._clock.wall(),
            )

    def _note_answer(self, state: AcmeState) -> None:
        """Record that the authority works again, unless another order has just found otherwise."""
        if not self._must_wait(state):
            state.ClearField("authority_failure")

    def _must_wait(self, state: AcmeState) -> bool:
        return ERROR_BACKOFF.retry_time(state.authority_failure, self._email) > self._clock.wall()

    async def _read(self, wanted: Wanted) -> tuple[config_pb2.Secret | None, Stored]:
        namespace, name = wanted.secret
        try:
            secret, _ = await self._client.look_up(config_pb2.Secret, name, namespace)
        except ForbiddenError:
            # No Ingress names the Secret any more.
            return None, Stored(is_foreign=True)
        return secret, stored_in(secret)

    def _record(self, wanted: Wanted, severity: EventSeverity, reason: str, message: str) -> None:
        logger.info("%s: %s", wanted.secret[0], message)
        for key in wanted.ingresses:
            if (ingress := self._tracker.ingresses.get(*key)) is not None:
                self._recorder.record(ingress, severity, reason, message)


async def _cause_of(session: Session, order: Order) -> AuthorityError:
    """Return why an order is invalid."""
    authorizations = [await session.authorization(url) for url in order.authorizations]
    hosts = {one.host: f"validation has failed: {one.error}" for one in authorizations if one.error}
    reason = order.error or next(iter(hosts.values()), f"it is {order.status}")
    return AuthorityError(
        f"the authority has ended the order: {reason}", kind="invalid", hosts=hosts, ends_order=True
    )
