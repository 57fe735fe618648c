"""Gets and renews the certificates that Ingresses ask for.

Every howbe-ingress with --acme-email works out what is due: orders, new warnings, and TXT records to
remove. Only if there is any does it compete for the Lease. The holder does the work, and gives the Lease
back when nothing is left. So a cluster whose certificates are in order writes nothing.
"""

from __future__ import annotations

import asyncio
import logging
from collections import Counter
from collections.abc import Callable, Collection
from typing import NamedTuple, NoReturn

from h9s._pb import config_pb2, core_pb2
from h9s._pb.acme_pb2 import AcmeState
from h9s.api.ingress.acme import DNS_SECRET, NAMESPACE, ORDER_LEASE
from h9s.api.ingress.acme_dns import DnsSettings, settings_in
from h9s.api.ingress.routing.rules import Key, Problem, served_ingresses
from h9s.client import Client
from h9s.client.caches.object_watches import ObjectWatches
from h9s.client.election import CONTROL_LOOP_TIMINGS, LeaderElection
from h9s.client.events import EventRecorder
from h9s.client.informer import Informer
from h9s.concurrency.time_limit import is_set_within
from h9s.errors import ForbiddenError, H9sError
from h9s.ingress.acme.authority import Connect
from h9s.ingress.acme.dns01.prover import Prover, removal_time
from h9s.ingress.acme.dns01.zones import OpenZones
from h9s.ingress.acme.orders import Orders
from h9s.ingress.acme.renewals import Renewals
from h9s.ingress.acme.schedule import HOUR, Notice, Step, next_step
from h9s.ingress.acme.settings import AcmeSettings
from h9s.ingress.acme.state import StateStore, secret_name, state_in
from h9s.ingress.acme.tls_secrets import Stored, stored_in
from h9s.ingress.acme.validation import Validator
from h9s.ingress.acme.wanted import Demand, Wanted, demand_of, digest
from h9s.ingress.change_tracker import ChangeTracker

logger = logging.getLogger(__name__)

#: Several orders run at once, so that a host that is slow to fail holds up nobody.
_PARALLEL_ORDERS = 4
#: Changes within this time are taken together. Meanwhile, machines write their addresses into a new Ingress.
_BATCH_SECONDS = 1.0
# The first and the longest pause after an error of the API.
_RETRY_SECONDS = 2.0
_LONGEST_RETRY_SECONDS = 60.0
# The number of warnings is limited, because each one takes room in the stored state.
_MAX_NOTICES = 3000
_MAX_NOTICES_OF_INGRESS = 20


class _Agenda(NamedTuple):
    """What there is to do now: the orders that are due, the warnings, and when to check again."""

    demand: Demand
    #: The certificates to order now: those with the fewest failures first, and among them those whose
    #: namespace has placed the fewest orders in the last hours.
    due: list[tuple[Wanted, Step]]
    #: All current warnings by their digest, each with the uid of its Ingress.
    notices: dict[str, tuple[str, Problem]]
    next_time: float


class Issuer:
    """The part of a howbe-ingress that orders certificates."""

    def __init__(
        self,
        client: Client,
        tracker: ChangeTracker,
        *,
        settings: AcmeSettings,
        connect: Connect,
        open_zones: OpenZones,
        class_names: Collection[str],
        node_name: str,
        recorder: EventRecorder,
    ) -> None:
        self._client = client
        self._clock = client.clock
        self._tracker = tracker
        self._email = settings.email
        #: The name of the Secret with the account and the state of all orders.
        self._account = secret_name(settings.directory_url)
        self._connect = connect
        self._open_zones = open_zones
        self._class_names = class_names
        self._node_name = node_name
        self._recorder = recorder
        identity = f"{node_name}-{client.rng.getrandbits(32):08x}"
        self._election = LeaderElection(
            client,
            ORDER_LEASE,
            identity,
            timings=CONTROL_LOOP_TIMINGS,
            nodes=tracker.nodes,
            node_of=lambda holder: holder.rpartition("-")[0],
            acts_outside=True,
        )
        self._changed = asyncio.Event()
        self._secrets = ObjectWatches(client, node_name=node_name, on_change=lambda _: self._changed.set())
        #: The watched Secrets, each with the resourceVersion that was parsed.
        self._stored: dict[Key, tuple[str | None, Stored]] = {}
        self._renewals = Renewals(connect, self._clock, on_change=self._changed.set)
        self._namespaces = Informer(client, core_pb2.Namespace)
        for informer in (tracker.ingresses, tracker.classes, self._namespaces):
            informer.add_handler(lambda _old, _new: self._changed.set())

    async def run(self) -> NoReturn:
        """Order and renew certificates, until cancelled."""
        async with asyncio.TaskGroup() as group:
            group.create_task(self._secrets.run(), name="acme-secrets")
            group.create_task(self._namespaces.run(), name="acme-namespaces")
            group.create_task(self._renewals.run(), name="acme-renewals")
            group.create_task(self._keep_issuing(), name="acme-orders")
        raise AssertionError("these tasks do not end")

    async def _keep_issuing(self) -> NoReturn:
        await self._tracker.wait_for_sync()
        await self._namespaces.synced.wait()
        delay = _RETRY_SECONDS
        while True:
            try:
                await self._look()
                delay = _RETRY_SECONDS
            except* H9sError as errors:
                _log(errors)
                await asyncio.sleep(delay)
                delay = min(2 * delay, _LONGEST_RETRY_SECONDS)

    async def _look(self) -> None:
        """Do what is due, or wait until something may be."""
        self._changed.clear()
        state = state_in(await self._secrets.get(config_pb2.Secret, NAMESPACE, self._account, user="account"))
        agenda = await self._agenda(state)
        # This is when the next TXT record is to be removed. The `()` says that no order is in progress here.
        removal = removal_time(state, agenda.demand.dns, ())
        has_news = any(name not in state.reported for name in agenda.notices)
        if agenda.due or has_news or removal <= self._clock.wall():
            await self._election.run(self._lead)
            await asyncio.sleep(_BATCH_SECONDS)
        else:
            await self._wait(min(agenda.next_time, removal))

    async def _lead(self) -> None:
        """Order certificates, and remove records, until nothing is due."""
        secret, _ = await self._client.look_up(config_pb2.Secret, self._account, NAMESPACE)
        store = StateStore(self._client, self._account, secret)
        prover = Prover(store, self._open_zones, self._clock)
        validator = Validator(
            self._client, self._tracker, prover, node_name=self._node_name, class_names=self._class_names
        )
        orders = Orders(
            self._client,
            self._tracker,
            store,
            validator,
            self._renewals,
            connect=self._connect,
            email=self._email,
            recorder=self._recorder,
        )
        running: dict[asyncio.Task[None], Wanted] = {}
        removing: asyncio.Task[None] | None = None

        def busy() -> set[Key]:
            """Return the Secrets whose order is in progress. Their TXT records must stay."""
            # Orders that are due but not yet running count too. The last holder of the Lease may have
            # begun one, and the authority may be validating its records now.
            return {wanted.secret for wanted in (*running.values(), *(one for one, _ in agenda.due))}

        async with asyncio.TaskGroup() as group:
            while True:
                self._changed.clear()
                running = {task: wanted for task, wanted in running.items() if not task.done()}
                agenda = await self._agenda(store.state)
                await self._report(store, agenda)
                for wanted, step in agenda.due:
                    if len(running) < _PARALLEL_ORDERS and not _overlaps(wanted, running.values()):
                        task = group.create_task(orders.attempt(wanted, step.hosts, agenda.demand))
                        task.add_done_callback(lambda _: self._changed.set())
                        running[task] = wanted
                removal = removal_time(store.state, agenda.demand.dns, busy())
                # One removal runs at a time. Its end sets `_changed`, so no timer is needed meanwhile.
                if removing is not None and not removing.done():
                    removal = float("inf")
                elif removal <= self._clock.wall():
                    removing = group.create_task(self._remove_records(prover, agenda.demand.dns, busy))
                    removing.add_done_callback(lambda _: self._changed.set())
                    removal = float("inf")
                elif not running:
                    break
                await self._wait(min(agenda.next_time, removal))
        # No challenge is pending any more, so this withdraws those that were published.
        await validator.publish()

    async def _remove_records(
        self, prover: Prover, dns: DnsSettings | None, busy: Callable[[], Collection[Key]]
    ) -> None:
        for record in await prover.remove_unused(dns, busy):
            if (ingress := self._tracker.ingresses.get(record.namespace, record.ingress)) is not None:
                message = (
                    f"cannot remove the TXT record {record.name}; trying for a week: {record.failure.message}"
                )
                self._recorder.record(ingress, "Warning", "CertificateRecordLeft", message)

    async def _wait(self, until: float) -> None:
        # The wall clock may jump, so look again after an hour at the latest.
        await is_set_within(self._changed, min(until - self._clock.wall(), HOUR))
        await asyncio.sleep(_BATCH_SECONDS)

    async def _agenda(self, state: AcmeState) -> _Agenda:
        dns = await self._dns_settings()
        demand = demand_of(
            self._tracker.ingresses.items(),
            self._served(),
            state.holders,
            dns=dns,
            namespaces=[one.metadata for one in self._namespaces.items()],
        )
        for secret in self._stored.keys() - {wanted.secret for wanted in demand.certificates}:
            self._secrets.release("/".join(secret))
            del self._stored[secret]
        steps, expiries = [], {}
        for wanted in demand.certificates:
            stored = await self._read(wanted.secret)
            now = self._clock.wall()
            suggested = self._renewals.time_for(stored.certificate_id)
            step = next_step(
                wanted,
                stored,
                state,
                versions=demand.versions,
                email=self._email,
                now=now,
                suggested=suggested,
            )
            steps.append((wanted, step))
            if stored.certificate_id:
                expiries[stored.certificate_id] = stored.not_after
        self._renewals.follow(expiries)
        notices: dict[str, tuple[str, Problem]] = {}
        counts: Counter[Key] = Counter()
        for notice in (*map(Notice, demand.problems), *(one for _, step in steps for one in step.notices)):
            key = notice.problem.ingress
            counts[key] += 1
            ingress = self._tracker.ingresses.get(*key)
            if ingress is not None and counts[key] <= _MAX_NOTICES_OF_INGRESS and len(notices) < _MAX_NOTICES:
                notices[digest(ingress.metadata.uid, notice)] = ingress.metadata.uid, notice.problem
        # Count the orders of the last hours by namespace.
        placed = Counter(use.key for use in state.placed)

        def precedence(entry: tuple[Wanted, Step]) -> tuple[int, int]:
            wanted, step = entry
            namespace, _ = wanted.secret
            return step.failures, placed[namespace]

        due = sorted(((wanted, step) for wanted, step in steps if step.hosts), key=precedence)
        return _Agenda(demand, due, notices, min((step.next_time for _, step in steps), default=float("inf")))

    async def _dns_settings(self) -> DnsSettings | None:
        try:
            secret = await self._secrets.get(config_pb2.Secret, NAMESPACE, DNS_SECRET, user="dns")
        except ForbiddenError:
            try:
                # The watch may not have noticed yet that ACME was turned on.
                secret, _ = await self._client.look_up(config_pb2.Secret, DNS_SECRET, NAMESPACE)
            except ForbiddenError:
                # ACME is off, or the apiserver is older; the watch has logged it.
                return None
        return None if secret is None else settings_in(secret)

    def _served(self) -> set[Key]:
        tracker = self._tracker
        served = served_ingresses(tracker.ingresses.items(), tracker.classes.items(), self._class_names)
        return {(one.metadata.namespace, one.metadata.name) for one in served}

    async def _read(self, name: Key) -> Stored:
        """Return what this TLS Secret contains. It is parsed again only if it has changed."""
        parsed, stored = self._stored.setdefault(name, (None, Stored()))
        # Let other tasks run between two Secrets.
        await asyncio.sleep(0)
        try:
            secret = await self._secrets.get(config_pb2.Secret, *name, user="/".join(name))
        except H9sError:
            # Leave this Secret alone, and go on with the others. The controller reports the error, and the
            # watch signals when the Secret can be read again.
            return Stored(is_foreign=True)
        version = "" if secret is None else secret.metadata.resource_version
        if version != parsed:
            stored = stored_in(secret)
            self._stored[name] = version, stored
        return stored

    async def _report(self, store: StateStore, agenda: _Agenda) -> None:
        """Record the warnings that nobody has recorded yet. Remove from the state the warnings that no longer
        apply, and the hosts that their namespace no longer holds."""
        for name, (_, problem) in agenda.notices.items():
            ingress = self._tracker.ingresses.get(*problem.ingress)
            if name not in store.state.reported and ingress is not None:
                self._recorder.record(ingress, "Warning", problem.reason, problem.message)
        served = self._served()
        ingresses = self._tracker.ingresses.snapshot()
        # The warnings of Ingresses of other classes stay, because another howbe-ingress has recorded them.
        of_others = {one.metadata.uid for key, one in ingresses.items() if key not in served}
        async with store.change() as state:
            kept = {name: uid for name, uid in state.reported.items() if uid in of_others}
            state.reported.clear()
            state.reported.update(kept | {name: uid for name, (uid, _) in agenda.notices.items()})
            for host, namespace in list(state.holders.items()):
                if agenda.demand.holders.get(host) != namespace:
                    del state.holders[host]


def _overlaps(wanted: Wanted, others: Collection[Wanted]) -> bool:
    """Return whether one of the others has the same Secret, or a host in common. Orders for one host take
    turns, so that each knows the failures and certificates of the last."""
    return any(one.secret == wanted.secret or not set(one.hosts).isdisjoint(wanted.hosts) for one in others)


def _log(errors: BaseExceptionGroup[H9sError]) -> None:
    error = errors.exceptions[0]
    if isinstance(error, BaseExceptionGroup):
        _log(error)
    else:
        logger.warning("cannot order certificates now: %s", error.message)
