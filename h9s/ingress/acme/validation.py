"""Proves to the authority that the cluster has the hosts of an order.

An order has an *authorization* for each host, which is granted when one of its challenges is answered. The
answers to HTTP-01 challenges are published in a Lease, and each machine notes on its Node which revision of
that Lease it serves (see `challenges`). A machine that does not serve the latest answers yet is *silent*.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Callable, Collection, Sequence
from contextlib import AsyncExitStack, asynccontextmanager
from functools import partial

from h9s.api.ingress.acme_dns import DnsSettings
from h9s.api.ingress.routing.rules import Key
from h9s.client import Client
from h9s.ingress.acme import challenges
from h9s.ingress.acme.authority import DNS_01, HTTP_01, PENDING, AuthorityError, Authorization, Session
from h9s.ingress.acme.dns01.prover import Prover
from h9s.ingress.acme.wanted import Wanted
from h9s.ingress.change_tracker import ChangeTracker
from h9s.ingress.status import addresses_of, is_ready

#: How long to wait for a machine that does not answer challenges. Its howbe-ingress may be gone for good.
ANSWER_SECONDS = 30.0
_LOOK_SECONDS = 0.1
_POLL_SECONDS = 1.0


async def pause(retry_after: float) -> None:
    """Wait before the next look at something that the authority works on."""
    await asyncio.sleep(max(retry_after, _POLL_SECONDS))


class Validator:
    """Publishes the challenges of all orders in progress."""

    def __init__(
        self,
        client: Client,
        tracker: ChangeTracker,
        prover: Prover,
        *,
        node_name: str,
        class_names: Collection[str],
    ) -> None:
        self._annotation = challenges.answered_annotation(class_names)
        self._client = client
        self._tracker = tracker
        self._prover = prover
        self._node_name = node_name
        #: The answers to the HTTP-01 challenges of all orders in progress.
        self._pending: list[str] = []
        self._lock = asyncio.Lock()

    async def validate(
        self,
        session: Session,
        urls: Sequence[str],
        wanted: Wanted,
        dns: DnsSettings | None,
        warn: Callable[[str], None],
    ) -> None:
        """Answer the challenges of these authorizations, and return when none is pending. Raises
        AuthorityError, H9sError."""
        pending = await _pending_of(session, urls)
        types = {url: _type_for(one, wanted, dns) for url, one in pending.items()}
        answers: dict[str, dict[str, str]] = {HTTP_01: {}, DNS_01: {}}
        for url, one in pending.items():
            answers[types[url]][one.host] = one.challenges[types[url]].answer
        if dns is not None and answers[DNS_01]:
            await self._prover.publish(dns, wanted, answers[DNS_01])
        async with AsyncExitStack() as stack:
            if answers[HTTP_01]:
                revision = await stack.enter_async_context(self._published(list(answers[HTTP_01].values())))
                if silent := await self._wait_for_machines(wanted.ingresses, revision):
                    warn(f"no howbe-ingress at {', '.join(silent)} answers challenges; validating without it")
            for url, one in pending.items():
                # A challenge has a URL only while it waits for its validation to be started.
                if challenge := one.challenges[types[url]].url:
                    await _start(session, url, challenge)
            # Wait for all hosts even if one has failed. A failure that is not recorded would be repeated
            # at once.
            while pending:
                await pause(max(one.retry_after for one in pending.values()))
                pending = await _pending_of(session, list(pending))

    async def publish(self) -> int:
        """Publish the pending challenges, and no others. Return their revision. Raises H9sError."""
        async with self._lock:
            return await challenges.publish(self._client, set(self._pending))

    @asynccontextmanager
    async def _published(self, answers: Sequence[str]) -> AsyncIterator[int]:
        """Publish the answers as pending, and yield their revision. They stay published until the next
        `publish`, so that a successor can finish the validation."""
        self._pending += answers
        try:
            yield await self.publish()
        finally:
            for answer in answers:
                self._pending.remove(answer)

    async def _wait_for_machines(self, ingresses: Collection[Key], revision: int) -> list[str]:
        """Wait until all addresses of the Ingresses answer. Return those that do not in time."""
        clock, tracker = self._client.clock, self._tracker
        deadline = clock.monotonic() + ANSWER_SECONDS
        while True:
            found = filter(None, (tracker.ingresses.get(*key) for key in ingresses))
            addresses = [
                one.ip for ingress in found for one in ingress.status.load_balancer.ingress if one.ip
            ]
            answered = partial(challenges.answered_revision, annotation=self._annotation)
            # A lost machine does not count, because other machines have taken over its virtual address.
            alive = [
                one for one in tracker.nodes.items() if is_ready(one) or (answered(one) or 0) >= revision
            ]
            machines = [(addresses_of(node), answered(node)) for node in alive]
            silent = challenges.silent_addresses(addresses, machines, revision)
            # After the deadline, the order goes on without other machines, but never without this one.
            own = tracker.nodes.get("", self._node_name)
            is_late = clock.monotonic() >= deadline
            if own is not None and (answered(own) or 0) >= revision:
                if is_late or not silent:
                    return silent
            elif is_late:
                raise AuthorityError(f"node {self._node_name} answers no challenges: see howbe-ingress's log")
            await asyncio.sleep(_LOOK_SECONDS)


def _type_for(authorization: Authorization, wanted: Wanted, dns: DnsSettings | None) -> str:
    """Return the type of the challenge to answer. Raises AuthorityError."""
    host = authorization.host
    if host not in wanted.hosts:
        raise AuthorityError("the authority asks to validate a host that was not ordered", ends_order=True)
    chosen = DNS_01 if dns is not None and dns.covers(host) else HTTP_01
    if chosen not in authorization.challenges:
        reason = f"the authority offers no {chosen.upper()} challenge"
        raise AuthorityError(reason, hosts={host: reason}, ends_order=True)
    return chosen


async def _pending_of(session: Session, urls: Sequence[str]) -> dict[str, Authorization]:
    found = {url: await session.authorization(url) for url in urls}
    return {url: one for url, one in found.items() if one.status == PENDING}


async def _start(session: Session, url: str, challenge: str) -> None:
    try:
        await session.validate(challenge)
    except AuthorityError as error:
        # The authority refuses if the howbe-ingress that worked on the order before this one has started the
        # validation meanwhile. That is no error. In that case, the authorization no longer has the
        # challenge's URL.
        if not error.ends_order:
            raise
        if any(one.url == challenge for one in (await session.authorization(url)).challenges.values()):
            raise
