"""Triggers recounts of ResourceQuotas, and tells when a quota may admit more pods.

The apiserver adds objects to the usage of their quota when it stores them, and recounts the usage whenever
the status is written. This controller writes the status of new and changed quotas, and of all at regular
intervals.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import ClassVar

from h9s._pb import config_pb2
from h9s.client import operations
from h9s.client.informer import Key
from h9s.controllers.cluster import Cluster
from h9s.controllers.controller import Controller, Watch, watch_own
from h9s.controllers.decision import NOTHING_TO_DO, Decision
from h9s.errors import InvalidError
from h9s.syntax import quantity

#: How often a quota is recounted, in seconds. A count that was made during a deletion may be too high until
#: then.
RECOUNT_SECONDS = 60.0


def decide(quota: config_pb2.ResourceQuota, *, due: bool) -> Decision:
    """Trigger a recount if the status does not match the limits in the spec, or if a recount is `due`."""
    if quota.metadata.HasField("deletion_timestamp"):
        return NOTHING_TO_DO
    counted = quota.status.hard == quota.spec.hard and quota.status.used.keys() == quota.spec.hard.keys()
    if counted and not due:
        return Decision(requeue_after=RECOUNT_SECONDS)
    # The status is written as it is: the apiserver fills in the new count.
    return Decision((operations.update_status(quota),), requeue_after=RECOUNT_SECONDS)


class ResourceQuotaController(Controller[Key]):
    """Triggers the recounts of ResourceQuotas. Its keys are their namespaces and names."""

    name: ClassVar[str] = "resourcequota"

    def __init__(self, cluster: Cluster) -> None:
        super().__init__(cluster)
        self._quotas = cluster.resource_quotas
        #: When each quota was last counted, in monotonic seconds.
        self._counted: dict[Key, float] = {}

    def watches(self) -> Sequence[Watch[Key]]:
        return (watch_own(self._quotas),)

    async def decide(self, key: Key) -> Decision:
        quota = self._quotas.get(*key)
        if quota is None:
            self._counted.pop(key, None)
            return NOTHING_TO_DO
        now = self._clock.monotonic()
        # A quota that this process has never counted is due at once.
        due = now - self._counted.get(key, now - RECOUNT_SECONDS) >= RECOUNT_SECONDS
        decision = decide(quota, due=due)
        if decision.operations:
            self._counted[key] = now
        return decision


def may_admit_more(old: config_pb2.ResourceQuota, new: config_pb2.ResourceQuota | None) -> bool:
    """Return whether the quota may now admit objects that it refused: it was deleted, its spec has changed,
    its usage has decreased, or its usage cannot be read."""
    if new is None or new.spec != old.spec:
        return True
    try:
        return any(
            quantity.parse(new.status.used.get(name) or "0") < quantity.parse(used)
            for name, used in old.status.used.items()
        )
    except InvalidError:
        return True
