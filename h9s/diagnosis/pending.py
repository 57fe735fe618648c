"""Pods without a node."""

from __future__ import annotations

from h9s._pb.core_pb2 import Pod
from h9s.api import pods, stacks
from h9s.api.conditions import GATED_MESSAGE
from h9s.api.objects import controller_of
from h9s.api.storage import claim_names
from h9s.diagnosis import messages
from h9s.diagnosis.snapshot import Snapshot
from h9s.diagnosis.storage import claim_in_the_way
from h9s.diagnosis.verdict import Verdict, command, listed

NO_NODE = "no node can take it: "
#: A scheduler or a controller answers much sooner.
PATIENCE_SECONDS = 60
_CHECK_SCHEDULER = "see whether a scheduler runs: `howbectl cluster status`"


def of_pending(pod: Pod, snapshot: Snapshot) -> Verdict:
    """The cause is what the scheduler has said; the numbers and the next step are from trying the pod."""
    if needed := stacks.dependencies(pod):
        why = command("why", pod, f"stack/{pod.metadata.labels.get(stacks.STACK_LABEL, 'NAME')}")
        return Verdict(
            "idle", "Gated", f"it depends on {', '.join(needed)}", f"see what holds that up: {why}"
        )
    if gates := listed([each.name for each in pod.spec.scheduling_gates]):
        cause = f"it is not scheduled until {gates} is taken from its gates"
        return Verdict(
            "idle", "Gated", cause, f"wait for whoever set it, or remove it: {command('edit', pod)}"
        )
    if node := pod.status.nominated_node_name:
        cause = f"pods of lower priority make room for it on {node}"
        return Verdict("busy", "Pending", cause, "wait until they have stopped")
    message = pods.unscheduled_message(pod)
    if message == GATED_MESSAGE or (
        not message and snapshot.is_recent(pod.metadata.creation_timestamp, PATIENCE_SECONDS)
    ):
        return Verdict("busy", "Pending")
    if not message and (name := pod.spec.scheduler_name) not in ("", "default-scheduler"):
        cause = f"it waits for the scheduler “{name}”"
        return Verdict("warning", "Pending", cause, "start that scheduler, or remove schedulerName")
    if not message:
        return Verdict("warning", "Pending", "no scheduler has looked at it", _CHECK_SCHEDULER)
    if claim := claim_in_the_way(pod, message, snapshot):
        return claim._replace(level="error", label="Unschedulable", cause=NO_NODE + claim.cause)
    if missing := messages.missing(message):
        return Verdict("error", "Unschedulable", NO_NODE + missing[0], missing[1])
    # Replicas share the trial.
    owner, spec = controller_of(pod), pod.spec
    group = owner.uid if owner else (pod.metadata.namespace, *sorted(pod.metadata.labels.items()))
    sizes = (spec.resources, *(each.resources for each in (*spec.init_containers, *spec.containers)))
    parts = [spec.affinity, *spec.tolerations, *sizes] if owner else [spec]
    asked = (*sorted(spec.node_selector.items()), *(each.SerializeToString() for each in parts))
    key = (group, message, *claim_names(pod), *asked)
    return snapshot.remembered(key, lambda: _tried(pod, message, snapshot))


def _tried(pod: Pod, message: str, snapshot: Snapshot) -> Verdict:
    verdict = Verdict("error", "Unschedulable", NO_NODE + messages.unschedulable(message))
    if (state := snapshot.scheduler()) is None:
        step = "ask for less or relax the pod's constraints; `howbectl why` tells an administrator how much"
        return verdict._replace(next_step=step)
    # Not at the top: most commands end sooner without.
    from h9s.diagnosis.scheduling import change_after, failed_constraints

    result = state.try_pod(pod)
    if isinstance(result, str):
        return verdict._replace(next_step=f"it fits on {result} now; if it stays pending, {_CHECK_SCHEDULER}")
    nodes = () if result.cause else tuple((each.node, failed_constraints(each)) for each in result.rejections)
    return verdict._replace(next_step=change_after(result, pod, state), nodes=nodes)
