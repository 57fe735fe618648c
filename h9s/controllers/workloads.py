"""What the controllers of workloads share: which changes concern a workload, and how its commits begin."""

from __future__ import annotations

import copy
from collections.abc import Callable, Iterable, Sequence
from typing import Any, ClassVar

from h9s._pb import api_pb2, config_pb2
from h9s.api.kinds import ApiObject, kind_of
from h9s.api.labels import Selector
from h9s.api.objects import controller_of
from h9s.client import operations
from h9s.client.informer import Index, Key, key_of
from h9s.controllers.cluster import Cluster
from h9s.controllers.controller import Controller, Watch
from h9s.controllers.resource_quota import may_admit_more


class WorkloadController(Controller[Key]):
    """The base of the controllers of workloads, which control other objects by a selector. Its keys are those
    of the workloads of the kind `events_on`."""

    events_on: ClassVar[type[Any]]

    def __init__(self, cluster: Cluster) -> None:
        super().__init__(cluster)
        self._kind = kind_of(self.events_on).kind
        self._workloads = cluster.cache.of(self.events_on)
        self._by_namespace = Index(self._workloads, lambda workload: (workload.metadata.namespace,))

    def _selector(self, workload: Any) -> Selector:
        return Selector.from_spec(workload.spec.selector)

    def _keys_of_part(self, part: ApiObject) -> Iterable[Key]:
        """Return the workload that controls a pod, revision or ReplicaSet, or those that may adopt it."""
        controller, namespace = controller_of(part), part.metadata.namespace
        if controller is not None:
            return ((namespace, controller.name),) if controller.kind == self._kind else ()
        return self._keys_in(namespace, lambda each: self._selector(each).matches(part.metadata.labels))

    def _keys_in(self, namespace: str, is_wanted: Callable[[Any], bool]) -> list[Key]:
        """Return the keys of the namespace's workloads for which `is_wanted` is true."""
        return [key_of(each) for each in self._by_namespace.get(namespace) if is_wanted(each)]

    def _watch_obstacles(self, lacks_pods: Callable[[Any], bool]) -> Sequence[Watch[Key]]:
        """Return the watches that retry refused pods when the cause may be gone: a quota may admit more, or a
        service account is new. They enqueue the namespace's workloads for which `lacks_pods` is true."""

        def of_quota(old: config_pb2.ResourceQuota | None, new: config_pb2.ResourceQuota | None) -> list[Key]:
            return (
                self._keys_in(old.metadata.namespace, lacks_pods) if old and may_admit_more(old, new) else []
            )

        def of_account(old: ApiObject | None, new: ApiObject | None) -> list[Key]:
            return self._keys_in(new.metadata.namespace, lacks_pods) if new and old is None else []

        return Watch(self._cluster.resource_quotas, of_quota), Watch(
            self._cluster.service_accounts, of_account
        )


def guarded(
    workload: Any, status: Any, changes: Sequence[api_pb2.Operation]
) -> tuple[api_pb2.Operation, ...]:
    """Return the changes, preceded by an operation that fails if the workload has changed since it was read.
    That operation is the update of its status, or a check if the status stays the same. The result is empty
    if there is nothing to write."""
    if status == workload.status:
        return (operations.unchanged(workload), *changes) if changes else ()
    updated = copy.deepcopy(workload)
    updated.status.CopyFrom(status)
    return (operations.update_status(updated), *changes)
