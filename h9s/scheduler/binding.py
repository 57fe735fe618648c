"""Binds pods to nodes: writes `spec.nodeName`, and reserves volumes or nodes for their claims."""

from __future__ import annotations

import asyncio
import copy
import logging
from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Sequence

from google.protobuf.timestamp_pb2 import Timestamp

from h9s._pb import api_pb2, core_pb2
from h9s.api.conditions import WAITING_FOR_VOLUME
from h9s.api.details import Details
from h9s.api.volumes import external, storage
from h9s.api.workloads.pods import unscheduled_message
from h9s.client import Client, EventRecorder, operations
from h9s.clock import now_timestamp
from h9s.errors import ConflictError, H9sError, NotFoundError
from h9s.placement.state import Binding
from h9s.placement.volume_binding import ClaimBinding
from h9s.scheduler import metrics
from h9s.scheduler.pod_status import set_unscheduled

logger = logging.getLogger(__name__)

#: How long to wait before a pod whose binding failed is scheduled again, in seconds. After a conflict the
#: change that caused it arrives in the meantime.
CONFLICT_SECONDS = 0.02
ERROR_SECONDS = 1.0
#: How long to wait before a provisioner that has refused a node is asked again, in seconds.
REFUSED_SECONDS = 1.0
#: How many pods are bound in one commit at most.
_MAX_PODS_PER_COMMIT = 32


class Binder:
    """Commits bindings. `on_failure` is called with each pod that could not be bound, after a short wait."""

    def __init__(
        self, client: Client, recorder: EventRecorder, *, on_failure: Callable[[core_pb2.Pod], None]
    ) -> None:
        self._client = client
        self._recorder = recorder
        self._on_failure = on_failure

    async def bind_batch(self, bindings: Sequence[Binding]) -> None:
        """Bind the pods of one of the `batches` in one commit; if that fails, each in a commit of its own."""
        if len(bindings) > 1:
            try:
                with metrics.BINDING_SECONDS.time():
                    await self._client.commit(bind_pods(bindings))
            except H9sError as error:
                logger.debug("%d pods are bound one by one: %s", len(bindings), error.message)
            else:
                for binding in bindings:
                    self._record_bound(binding)
                return
        await asyncio.gather(*map(self._bind, bindings))

    async def ask_provisioners(self, binding: Binding) -> None:
        """Tell external provisioners the pod's node, and say in the pod's status that it waits for them."""
        commit = await_volumes(binding, now_timestamp(self._client.clock))
        if not commit:
            return
        # Without a pause, a provisioner that refuses every node would keep the scheduler busy.
        if external.waits_for_volume(binding.pod):
            await asyncio.sleep(REFUSED_SECONDS)
        await self._commit(binding, commit)

    async def _bind(self, binding: Binding) -> None:
        if await self._commit(binding, bind_pod(*binding)):
            self._record_bound(binding)

    async def _commit(self, binding: Binding, commit: Sequence[api_pb2.Operation]) -> bool:
        """Return whether the commit has succeeded. If not, `on_failure` has been called."""
        pod, node, _ = binding
        name, full_name = node.metadata.name, f"{pod.metadata.namespace}/{pod.metadata.name}"
        try:
            with metrics.BINDING_SECONDS.time():
                await self._client.commit(commit)
        except (ConflictError, NotFoundError) as error:
            logger.debug("%s was not bound to %s: %s", full_name, name, error.message)
            metrics.ATTEMPTS.labels("conflict").inc()
            await asyncio.sleep(CONFLICT_SECONDS)
        except H9sError as error:
            logger.warning("%s could not be bound to %s: %s", full_name, name, error.message)
            metrics.ATTEMPTS.labels("error").inc()
            self._recorder.record(pod, "Warning", "FailedBinding", error.message, Details.of_error(error))
            await asyncio.sleep(ERROR_SECONDS)
        else:
            return True
        self._on_failure(pod)
        return False

    def _record_bound(self, binding: Binding) -> None:
        metrics.ATTEMPTS.labels("bound").inc()
        pod, name = binding.pod, binding.node.metadata.name
        full_name = f"{pod.metadata.namespace}/{pod.metadata.name}"
        self._recorder.record(pod, "Normal", "Scheduled", f"Successfully assigned {full_name} to {name}")


def batches(bindings: Iterable[Binding]) -> Iterator[Sequence[Binding]]:
    """Yield the bindings that share a commit: those of one namespace, if they bind no claims. One that binds
    claims has its own commit, since it depends on more objects and is more likely to conflict."""
    by_namespace: defaultdict[str, list[Binding]] = defaultdict(list)
    for binding in bindings:
        if binding.claim_bindings:
            yield (binding,)
        else:
            by_namespace[binding.pod.metadata.namespace].append(binding)
    for found in by_namespace.values():
        for start in range(0, len(found), _MAX_PODS_PER_COMMIT):
            yield found[start : start + _MAX_PODS_PER_COMMIT]


def bind_pod(
    pod: core_pb2.Pod, node: core_pb2.Node, claim_bindings: Iterable[ClaimBinding] = ()
) -> tuple[api_pb2.Operation, ...]:
    """Return the commit that sets the pod's node and binds its claims. It fails if any of the objects has
    changed, so no pod is bound with a claim whose deletion has begun meanwhile."""
    claim_changes = (
        operation for binding in claim_bindings for operation in _bind_claim(binding, node.metadata.name)
    )
    return (*bind_pods([Binding(pod, node)]), *claim_changes)


def await_volumes(binding: Binding, now: Timestamp) -> tuple[api_pb2.Operation, ...]:
    """Return the commit that nominates the node for the pod, and writes what was decided for its claims. It
    is empty if there is nothing new to write."""
    pod, name, message = binding.pod, binding.node.metadata.name, binding.awaited_volumes
    is_told = (unscheduled_message(pod), pod.status.nominated_node_name) == (message, name)
    if is_told and not any(_changes_objects(each, name) for each in binding.claim_bindings):
        return ()
    status = set_unscheduled(pod, message, now, reason=WAITING_FOR_VOLUME, nominated_node=name)
    return (status, *(operation for each in binding.claim_bindings for operation in _bind_claim(each, name)))


def bind_pods(bindings: Sequence[Binding]) -> tuple[api_pb2.Operation, ...]:
    """Return the commit that sets the nodes of pods without claims. It fails if any of the nodes or pods has
    changed."""
    nodes = {node.metadata.name: node for _, node, _ in bindings}
    updates = (operations.update(_with_node(pod, node)) for pod, node, _ in bindings)
    return (*map(operations.unchanged, nodes.values()), *updates)


def _with_node(pod: core_pb2.Pod, node: core_pb2.Node) -> core_pb2.Pod:
    changed = copy.deepcopy(pod)
    changed.spec.node_name = node.metadata.name
    return changed


def _selects_node(binding: ClaimBinding, node_name: str) -> bool:
    return binding.provision and binding.claim.metadata.annotations.get(storage.SELECTED_NODE) != node_name


def _changes_objects(binding: ClaimBinding, node_name: str) -> bool:
    return binding.volume is not None or _selects_node(binding, node_name)


def _bind_claim(binding: ClaimBinding, node_name: str) -> Iterator[api_pb2.Operation]:
    """Yield the operations for one claim: name the node on which its volume is to be provisioned, or else
    check the claim and reserve the volume that was chosen for it, if any."""
    claim = binding.claim
    if _selects_node(binding, node_name):
        changed = copy.deepcopy(claim)
        changed.metadata.annotations[storage.SELECTED_NODE] = node_name
        yield operations.update(changed)
        return
    yield operations.unchanged(claim)
    if binding.volume is not None:
        yield operations.update(storage.with_claim_ref(binding.volume, claim))
