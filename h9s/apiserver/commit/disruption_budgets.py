"""Whether PodDisruptionBudgets allow an eviction. Pure.

An eviction lowers `disruptionsAllowed` of the pod's budget in the transaction that deletes the pod. So
concurrent evictions never exceed the budget. Unlike in Kubernetes, the transaction also counts the healthy
pods that stay. A machine that fails can take some of the budget's pods and the active controller manager with
it, and the budget's status is then outdated until another controller manager has taken over.
"""

from __future__ import annotations

import functools
import itertools
from collections.abc import Iterator

from google.protobuf.timestamp_pb2 import Timestamp

from h9s._pb import core_pb2, meta_pb2, policy_pb2
from h9s.api import conditions
from h9s.api.details import Fault
from h9s.api.kinds import kind_of
from h9s.api.labels import Selector
from h9s.api.objects import encode
from h9s.api.workloads import pods
from h9s.apiserver.commit.read_write_set import ReadWriteSet
from h9s.errors import RefusedError, TooManyDisruptionsError

_TARGET = "DisruptionTarget"
_BUDGET = kind_of(policy_pb2.PodDisruptionBudget)
_NODE = kind_of(core_pb2.Node)
_POD = kind_of(core_pb2.Pod)


def protects(budget: policy_pb2.PodDisruptionBudget, pod: core_pb2.Pod) -> bool:
    """Return whether the budget selects the pod. Without a selector it selects none, with an empty one
    all."""
    if not budget.spec.HasField("selector") or budget.metadata.namespace != pod.metadata.namespace:
        return False
    return Selector.from_label_selector(budget.spec.selector).matches(pod.metadata.labels)


def charge(pod: core_pb2.Pod, keys: ReadWriteSet, index: int) -> None:
    """Charge the eviction to the pod's budget, if it has one. The changed budget is written to `keys`, the
    keys of the transaction. `index` is the position of the eviction among the Commit's operations.

    Raises TooManyDisruptionsError, or RefusedError if several budgets protect the pod.
    """
    if pod.status.phase != pods.RUNNING or pod.metadata.HasField("deletion_timestamp"):
        return
    budget = _budget_of(pod, keys)
    is_ready = pods.is_ready(pod)
    if budget is None or (not is_ready and budget.spec.unhealthy_pod_eviction_policy == "AlwaysAllow"):
        return
    status = budget.status
    # A pod that is not ready costs no disruption as long as enough others are.
    has_enough_healthy = 0 < status.desired_healthy <= status.current_healthy
    if is_ready or not has_enough_healthy:
        _require_allowed_disruption(budget, pod)
        status.disruptions_allowed -= 1
        keys.read_object(_BUDGET, pod.metadata.namespace, budget.metadata.name, index).value = encode(budget)
    staying = list(itertools.islice(_other_healthy_pods(budget, pod, keys), max(0, status.desired_healthy)))
    if len(staying) < status.desired_healthy:
        raise _too_few(budget, pod, len(staying) + 1 if is_ready else len(staying))
    # Guard the pods that stay, so that the eviction is decided again if one of them changes meanwhile.
    for key in staying[: pods.MAX_GUARDED_BY_DISRUPTION]:
        keys.read(key, index)


def mark(pod: core_pb2.Pod, now: Timestamp) -> None:
    """Set the condition DisruptionTarget in the pod's status, in place."""
    condition = meta_pb2.Condition(
        type=_TARGET, status="True", reason="EvictionByEvictionAPI", message="Eviction API: evicting"
    )
    conditions.set_condition(pod.status.conditions, condition, now)


def _budget_of(pod: core_pb2.Pod, keys: ReadWriteSet) -> policy_pb2.PodDisruptionBudget | None:
    budgets = (
        policy_pb2.PodDisruptionBudget.FromString(value)
        for _, value in keys.scan_unguarded(_BUDGET, pod.metadata.namespace)
    )
    protectors = [budget for budget in budgets if protects(budget, pod)]
    if len(protectors) > 1:
        names = ", ".join(sorted(budget.metadata.name for budget in protectors))
        raise RefusedError(
            f"pod {pod.metadata.name!r} has several PodDisruptionBudgets, {names}: only one is supported"
        ).with_details(fault=Fault.DISRUPTION_BUDGET)
    return protectors[0] if protectors else None


def _require_allowed_disruption(budget: policy_pb2.PodDisruptionBudget, pod: core_pb2.Pod) -> None:
    if budget.status.observed_generation < budget.metadata.generation:
        raise TooManyDisruptionsError(
            f"cannot evict pod {pod.metadata.name!r}:"
            f" PodDisruptionBudget {budget.metadata.name!r} has no current status yet: try again"
        ).with_details(fault=Fault.DISRUPTION_BUDGET)
    if budget.status.disruptions_allowed <= 0:
        raise _too_few(budget, pod, budget.status.current_healthy)


def _other_healthy_pods(
    budget: policy_pb2.PodDisruptionBudget, pod: core_pb2.Pod, keys: ReadWriteSet
) -> Iterator[str]:
    """Yield the keys of the budget's healthy pods, without this one."""
    # A pod of a lost node is still marked as ready until the controller manager has seen the loss.
    is_lost = functools.cache(functools.partial(_is_lost, keys))
    selector = Selector.from_label_selector(budget.spec.selector)
    # A pod whose bytes do not contain this label value cannot match, so it need not be decoded.
    wanted = max(budget.spec.selector.match_labels.values(), key=len, default="").encode()
    for key, value in keys.scan_unguarded(_POD, pod.metadata.namespace):
        if wanted not in value:
            continue
        other = core_pb2.Pod.FromString(value)
        if (
            other.metadata.name != pod.metadata.name
            and selector.matches(other.metadata.labels)
            and pods.is_ready(other)
            and not other.metadata.HasField("deletion_timestamp")
            and not is_lost(other.spec.node_name)
        ):
            yield key


def _is_lost(keys: ReadWriteSet, node_name: str) -> bool:
    node = core_pb2.Node.FromString(keys.peek(_NODE, "", node_name) or b"")
    ready = conditions.get(node.status.conditions, "Ready")
    return ready is not None and ready.status != "True"


def _too_few(
    budget: policy_pb2.PodDisruptionBudget, pod: core_pb2.Pod, healthy: int
) -> TooManyDisruptionsError:
    return TooManyDisruptionsError(
        f"cannot evict pod {pod.metadata.name!r}: PodDisruptionBudget {budget.metadata.name!r} needs"
        f" {budget.status.desired_healthy} healthy pods and has {healthy}"
    ).with_details(fault=Fault.DISRUPTION_BUDGET)
