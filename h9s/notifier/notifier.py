"""The loop that looks at the cluster, decides which alerts are due, and sends them to a webhook.

A ConfigMap lists the alerts that fire, so a restart repeats no message. A notifier writes its name there
before it sends, so of several notifiers only one does. If it is killed before it has recorded the delivery,
the message is sent again: nobody can ask a webhook whether it arrived.
"""

from __future__ import annotations

import asyncio
import copy
import hashlib
from collections.abc import Awaitable, Callable, Sequence
from typing import NoReturn

from h9s._pb import config_pb2, meta_pb2
from h9s._pb.coordination_pb2 import Lease
from h9s.api.cluster.components import COMPONENT_LABEL
from h9s.api.cluster.notifications import NOTIFIER, STATE_PREFIX
from h9s.client.client import Client
from h9s.client.election import NAMESPACE
from h9s.client.retry import is_retriable
from h9s.diagnosis.verdict import Subject, fault
from h9s.errors import AlreadyExistsError, ConflictError, DiskFullError, H9sError, NotFoundError
from h9s.notifier import reported
from h9s.notifier.alerts import CLUSTER, Alert, AlertTracker, Observation
from h9s.notifier.observer import Observer
from h9s.notifier.webhook import TIMEOUT_SECONDS, DeliveryError, Webhook, message, sentence
from h9s.settings.table import Notifications

#: The version of the rules for what counts as a problem. Raise it in a release that changes them. A server's
#: notifier shows it in the label `rules` of its Lease; a Lease without that label means 1.
RULES = 3
#: The keys of the ConfigMap: the subjects whose alerts fire, and the notifier that is sending a message.
_FIRING, _SENDER = "firing", "sender"
#: After this many seconds, a notifier that has not finished its message counts as dead.
_TAKE_OVER_SECONDS = 3 * TIMEOUT_SECONDS
#: Alerts in one message. The others follow after the next look.
_BATCH = 25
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
        on_server: bool = False,
    ) -> None:
        """Prepare the loop. `state` has the name and the namespace of the ConfigMap with the reported
        subjects. `after` is how many seconds a workload may be unwell before it is reported. `send` raises
        DeliveryError. `on_server` is set for a server's own notifier, and not for `howbectl notify`."""
        self._client = client
        self._empty_state = state
        self._cluster = Subject(CLUSTER, "", cluster)
        self._interval = min(max(after / 4, _SHORTEST_INTERVAL), _LONGEST_INTERVAL)
        self._observe = observe
        self._send = send
        self._warn = warn
        self._on_server = on_server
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
        while True:
            try:
                await self._report_cluster(await self._try_step())
            except DeliveryError as error:
                if error.message != self._last_warning:
                    self._warn(f"{error.message}; trying again")
                self._last_warning = error.message
            await asyncio.sleep(self._interval)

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
        if not alerts or self._another_sends(state):
            return
        if self._on_server and await self._older_runs():
            return
        # If another notifier has changed the ConfigMap since it was read, this update fails.
        state.data[_SENDER] = f"{self._identity} {self._client.clock.wall():.0f}"
        state = await self._client.update(state)
        try:
            await self._deliver(alerts)
        except DeliveryError:
            # Another notifier may reach the webhook.
            del state.data[_SENDER]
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
        return alerts[:_BATCH]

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
            each.metadata.labels.get("rules", "1") in older_rules
            and self._client.clock.wall() < each.spec.renew_time.seconds + each.spec.lease_duration_seconds
            for each in leases.items
        )

    def _is_own(self, state: config_pb2.ConfigMap) -> bool:
        return state.data.get(_SENDER, "").startswith(self._identity)

    def _now(self) -> float:
        return self._client.clock.monotonic()


def notifier_for(
    client: Client,
    setting: Notifications,
    namespace: str = "",
    *,
    on_sent: Callable[[str], None],
    warn: Callable[[str], None],
    on_server: bool = False,
) -> Notifier:
    """Return a notifier for the setting. Notifiers with the same URL and namespace share their ConfigMap.
    Raises UsageError for a bad URL."""
    webhook = Webhook(setting.url)
    digest = hashlib.sha256(f"{namespace} {setting.url}".encode()).hexdigest()[:12]
    metadata = meta_pb2.ObjectMeta(name=STATE_PREFIX + digest, namespace=namespace or NAMESPACE)

    async def send(alerts: Sequence[Alert]) -> None:
        await webhook.send(message(alerts, cluster=setting.cluster))
        for alert in alerts:
            on_sent(sentence(alert))

    return Notifier(
        client,
        state=config_pb2.ConfigMap(metadata=metadata),
        cluster=setting.cluster,
        after=setting.after,
        observe=Observer(client, namespace=namespace, warn=warn, on_server=on_server).observe,
        send=send,
        warn=warn,
        on_server=on_server,
    )


def _firing(state: config_pb2.ConfigMap) -> set[Subject]:
    return reported.from_text(state.data.get(_FIRING, ""))
