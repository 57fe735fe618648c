"""Builds the commits that write the decisions of one round of scheduling. Pure."""

from __future__ import annotations

import copy
from collections.abc import Iterator
from typing import TypeAlias

from google.protobuf.timestamp_pb2 import Timestamp

from h9s._pb import api_pb2, core_pb2, meta_pb2
from h9s.api import conditions
from h9s.api.conditions import GATED, GATED_MESSAGE
from h9s.api.objects import key_of
from h9s.api.workloads.pods import unscheduled_message
from h9s.client import operations
from h9s.placement.preemption import Nomination, Victim
from h9s.placement.schedule import Unschedulable
from h9s.placement.state import SchedulingCycle
from h9s.scheduler.binding import await_volumes, bind_pod
from h9s.scheduler.pod_status import set_unscheduled

Commit: TypeAlias = tuple[api_pb2.Operation, ...]


def commits_of(cycle: SchedulingCycle, now: Timestamp) -> list[Commit]:
    """Return one commit for each pod with something to write. The commits are independent of each other."""
    commits = [bind_pod(*binding) for binding in cycle.bindings]
    commits += (await_volumes(binding, now) for binding in cycle.provisionings)
    commits += (
        leave_pending(pod, why, cycle.nominations.get(key_of(pod)), now) for pod, why in cycle.unschedulable
    )
    commits += (mark_gated(pod, now) for pod in cycle.gated)
    return [commit for commit in commits if commit]


def mark_gated(pod: core_pb2.Pod, now: Timestamp) -> Commit:
    """Return the commit that says that the pod waits for its scheduling gates."""
    return (set_unscheduled(pod, GATED_MESSAGE, now, reason=GATED),)


def leave_pending(
    pod: core_pb2.Pod, why: Unschedulable, nomination: Nomination | None, now: Timestamp
) -> Commit:
    """Return the commit that says why the pod waits and for which node, and deletes its victims. It is empty
    if there is nothing new to write.

    The commit fails if the pod or a victim has changed, so no victim goes for a pod that no longer needs the
    room. It also fails if one of the healthy pods that a victim's disruption budget needs has changed.
    """
    # Without a nomination, the empty name clears the pod's nominated node.
    node, victims, staying = nomination or Nomination("")
    if not victims and (why.summary(), node) == (unscheduled_message(pod), pod.status.nominated_node_name):
        return ()
    deletions = (operation for victim in victims for operation in _preempt(victim, pod, node, now))
    checks = map(operations.unchanged, staying)
    return (set_unscheduled(pod, why.summary(), now, nominated_node=node), *deletions, *checks)


def preemption_message(victim: Victim, pod: core_pb2.Pod, node: str) -> str:
    """Return the message for the victim's owners. A pod of another namespace is named by its uid, because
    those owners may not be allowed to know the names there."""
    metadata = pod.metadata
    name = metadata.name if metadata.namespace == victim.pod.metadata.namespace else metadata.uid
    text = f"Preempted by pod {name} on node {node}: "
    text += f"priority {pod.spec.priority} goes before {victim.pod.spec.priority}"
    if victim.broken_budget:
        text += f". No room was found without breaking PodDisruptionBudget {victim.broken_budget}"
    return text


def _preempt(victim: Victim, pod: core_pb2.Pod, node: str, now: Timestamp) -> Iterator[api_pb2.Operation]:
    marked = copy.deepcopy(victim.pod)
    message = preemption_message(victim, pod, node)
    condition = meta_pb2.Condition(
        type="DisruptionTarget", status="True", reason="PreemptionByScheduler", message=message
    )
    conditions.set_condition(marked.status.conditions, condition, now)
    yield operations.update_status(marked)
    yield operations.delete(marked)
