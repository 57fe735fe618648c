"""The loop that looks at the cluster, decides which alerts are due, and sends them to one destination.

Each destination has its own loop, so one that fails neither delays the others nor repeats their messages.
Its ConfigMap lists the alerts that fire, so a restart repeats no message. A notifier writes its name there
before it sends, so of several notifiers only one does. If it is killed before it has recorded the delivery,
the message is sent again: nobody can ask a destination whether it arrived.
"""

from __future__ import annotations

import asyncio
import copy
from collections.abc import Awaitable, Callable, Sequence
from functools import partial
from typing import NoReturn

from h9s._pb import config_pb2, meta_pb2
from h9s._pb.coordination_pb2 import Lease
from h9s.api.cluster.components import COMPONENT_LABEL
from h9s.api.cluster.notifications import FAILURE_KEY, NOTIFIER, STATE_PREFIX
from h9s.client.client import Client
from h9s.client.election import NAMESPACE
from h9s.client.retry import is_retriable
from h9s.concurrency.tasks import cancel_and_wait
from h9s.diagnosis.verdict import Subject, fault
from h9s.errors import AlreadyExistsError, ConflictError, DiskFullError, H9sError, NotFoundError
from h9s.notifier import reported
from h9s.notifier.alerts import CLUSTER, Alert, AlertTracker, Observation
from h9s.notifier.destinations import Destination, WebhookDestination, destinations_of, id_of
from h9s.notifier.observer import Observer
from h9s.notifier.saved import is_held
from h9s.notifier.webhook import TIMEOUT_SECONDS, DeliveryError, sentence
from h9s.settings.table import Notifications

#: The version of the rules for what counts as a problem. Raise it in a release that changes them. A server's
#: notifier shows it in the label `rules` of its Lease; a Lease without that label means 1.
RULES = 3
#: The keys of the ConfigMap: the subjects whose alerts fire, and the notifier that is sending a message.
_FIRING, _SENDER = "firing", "sender"
#: After this many seconds, a notifier that has not finished its message counts as dead.
_TAKE_OVER_SECONDS = 3 * TIMEOUT_SECONDS
#: The limits of the time between two looks, in seconds.
_SHORTEST_INTERVAL = 0.5
_LONGEST_INTERVAL = 10.0


class Notifier:
    """Sends each alert once."""

    def __init__(
        self,
        client: Client,
        *,
        state: config_pb2.ConfigMap,
        cluster: str,
        after: float,
        observe: Callable[[], Awaitable[Observation]],
        send: Callable[[Sequence[Alert]], Awaitable[None]],
        warn: Callable[[str], None],
        defers_to_older: bool = False,
        batch: int = WebhookDestination.batch,
        longest_pause: float = 0.0,
    ) -> None:
        """Prepare the loop. `state` has the name and the namespace of the ConfigMap with the reported
        subjects. `after` is how many seconds a workload may be unwell before it is reported. `send` raises
        DeliveryError. With `defers_to_older`, nothing is sent while a server's notifier has older rules.
        `batch` and `longest_pause` are those of the `Destination`."""
        self._client = client
        self._empty_state = state
        self._cluster = Subject(CLUSTER, "", cluster)
        self._interval = min(max(after / 4, _SHORTEST_INTERVAL), _LONGEST_INTERVAL)
        self._observe = observe
        self._send = send
        self._warn = warn
        self._defers_to_older = defers_to_older
        self._batch = batch
        self._longest_pause = max(longest_pause, self._interval)
        self._identity = f"{client.rng.getrandbits(64):016x}"
        self._tracker = AlertTracker(after=after)
        #: The alert that the cluster does not answer is tracked in memory, because the ConfigMap cannot be
        #: written then.
        self._cluster_tracker = AlertTracker(after=after)
        self._cluster_firing: set[Subject] = set()
        #: The alerts that were delivered, but are not yet recorded in the ConfigMap.
        self._unrecorded: Sequence[Alert] = ()
        #: The version of the ConfigMap that names another sender, and when it was first seen.
        self._other_sender = ("", 0.0)
        #: Whether alerts wait because the ConfigMap has no room for them.
        self._is_full = False
        self._last_warning = ""

    async def run(self) -> NoReturn:
        """Run until cancelled. Raises errors that a retry would not fix, such as ForbiddenError."""
        pause = self._interval
        while True:
            try:
                await self._report_cluster(await self._try_step())
                pause = self._interval
            except DeliveryError as error:
                if error.message != self._last_warning:
                    self._warn(f"{error.message}; trying again")
                self._last_warning = error.message
                pause = min(2 * pause, self._longest_pause)
            await asyncio.sleep(pause)

    async def _try_step(self) -> str:
        """Do one step. Return why the cluster does not answer, or "" if it does."""
        try:
            await self._step()
        except (ConflictError, AlreadyExistsError, NotFoundError):
            # Somebody else has changed the ConfigMap. The next step reads it again.
            return ""
        except H9sError as error:
            if not is_retriable(error) and not isinstance(error, DiskFullError):
                raise
            return error.message
        return ""

    async def _report_cluster(self, failure: str) -> None:
        """Send or resolve the alert that the cluster does not answer. `failure` is "" if it answers."""
        # The only subject here is the cluster itself. It always exists, and has a problem if it has failed.
        seen = Observation({self._cluster: fault(failure, "")} if failure else {}, {self._cluster}, {CLUSTER})
        alerts = self._cluster_tracker.due(seen, firing=self._cluster_firing, now=self._now())
        if alerts:
            await self._deliver(alerts)
            # A due alert is always a change: a firing one was resolved, or it has begun to fire.
            self._cluster_firing = set() if self._cluster_firing else {self._cluster}

    async def _step(self) -> None:
        """Look at the cluster. If alerts are due, become the sender, send them, and record that."""
        state = await self._read_state()
        if self._unrecorded:
            state = await self._record(state)
        alerts = await self._next_alerts(_firing(state))
        if not alerts and FAILURE_KEY in state.data:
            del state.data[FAILURE_KEY]
            await self._client.update(state)
        if not alerts or self._another_sends(state):
            return
        if self._defers_to_older and await self._older_runs():
            return
        # If another notifier has changed the ConfigMap since it was read, this update fails.
        state.data[_SENDER] = f"{self._identity} {self._client.clock.wall():.0f}"
        state = await self._client.update(state)
        try:
            await self._deliver(alerts)
        except DeliveryError as error:
            # Another notifier may reach the destination.
            del state.data[_SENDER]
            state.data[FAILURE_KEY] = error.message
            await self._client.update(state)
            raise
        self._unrecorded = alerts
        await self._record(state)

    async def _next_alerts(self, firing: set[Subject]) -> list[Alert]:
        seen = reported.with_storable_subjects(await self._observe())
        due = self._tracker.due(seen, firing=firing, now=self._now())
        alerts = reported.fitting(due, firing)
        was_full, self._is_full = self._is_full, len(alerts) < len(due)
        if self._is_full and not was_full:
            self._warn(f"{len(firing):,} problems are reported; further ones wait until some are resolved")
        return alerts[: self._batch]

    async def _deliver(self, alerts: Sequence[Alert]) -> None:
        await self._send(alerts)
        self._last_warning = ""

    async def _read_state(self) -> config_pb2.ConfigMap:
        metadata = self._empty_state.metadata
        state, _ = await self._client.look_up(config_pb2.ConfigMap, metadata.name, metadata.namespace)
        return state or await self._client.create(copy.deepcopy(self._empty_state))

    async def _record(self, state: config_pb2.ConfigMap) -> config_pb2.ConfigMap:
        """Write the delivered alerts into the ConfigMap, and give up the role of the sender."""
        firing = _firing(state) | {alert.subject for alert in self._unrecorded}
        firing -= {alert.subject for alert in self._unrecorded if not alert.is_firing}
        state.data[_FIRING] = reported.to_text(firing)
        state.data.pop(FAILURE_KEY, None)
        if self._is_own(state):
            del state.data[_SENDER]
        state = await self._client.update(state)
        self._unrecorded = ()
        return state

    def _another_sends(self, state: config_pb2.ConfigMap) -> bool:
        """Return whether another notifier is sending. Its claim expires if the ConfigMap does not change for
        `_TAKE_OVER_SECONDS`."""
        if _SENDER not in state.data or self._is_own(state):
            return False
        if self._other_sender[0] != state.metadata.resource_version:
            self._other_sender = (state.metadata.resource_version, self._now())
        return self._now() - self._other_sender[1] < _TAKE_OVER_SECONDS

    async def _older_runs(self) -> bool:
        """Return whether a server's notifier has older rules. It would resolve what only this one finds, and
        the two would contradict each other for as long as both run."""
        leases = await self._client.list(Lease, NAMESPACE, label_selector=f"{COMPONENT_LABEL}={NOTIFIER}")
        older_rules = [str(number) for number in range(RULES)]
        return any(
            each.metadata.labels.get("rules", "1") in older_rules and is_held(each, self._client.clock.wall())
            for each in leases.items
        )

    def _is_own(self, state: config_pb2.ConfigMap) -> bool:
        return state.data.get(_SENDER, "").startswith(self._identity)

    def _now(self) -> float:
        return self._client.clock.monotonic()


async def notify(
    client: Client,
    setting: Notifications,
    namespace: str = "",
    *,
    on_sent: Callable[[str], None],
    warn: Callable[[str], None],
    on_server: bool = False,
) -> None:
    """Run a notifier for each destination of the setting, until cancelled or until one raises an error.

    Notifiers with the same URL and namespace share their ConfigMap. `on_server` is set for a server's own
    notifiers, and not for `howbectl notify`. Raises UsageError for a bad URL.
    """
    observer = Observer(client, namespace=namespace, warn=warn, on_server=on_server)

    async def send(destination: Destination, alerts: Sequence[Alert]) -> None:
        await destination.send(alerts, setting.cluster)
        for alert in alerts:
            on_sent(f"{sentence(alert)} (to {destination.label})" if setting.recipients else sentence(alert))

    notifiers = []
    for each in destinations_of(setting):
        name = STATE_PREFIX + id_of(each, namespace)
        metadata = meta_pb2.ObjectMeta(name=name, namespace=namespace or NAMESPACE)
        notifier = Notifier(
            client,
            state=config_pb2.ConfigMap(metadata=metadata),
            cluster=setting.cluster,
            after=setting.after,
            observe=observer.observe,
            send=partial(send, each),
            warn=warn,
            # Servers of 0.4.0 know only the webhook, so a recipient must not wait for them.
            defers_to_older=on_server and isinstance(each, WebhookDestination),
            batch=each.batch,
            longest_pause=each.longest_pause,
        )
        notifiers.append(notifier)
    tasks = [asyncio.create_task(each.run(), name=NOTIFIER) for each in notifiers]
    try:
        await asyncio.gather(*tasks)
    finally:
        await cancel_and_wait(*tasks)


def _firing(state: config_pb2.ConfigMap) -> set[Subject]:
    return reported.from_text(state.data.get(_FIRING, ""))
