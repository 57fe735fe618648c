"""Judges pods that have no node yet.

A `Snapshot` has the objects of the cluster that were read for the diagnosis, as far as the user may see them.
"""

from __future__ import annotations

from h9s._pb.core_pb2 import Pod
from h9s._pb.volumes_pb2 import PersistentVolumeClaim
from h9s.api.details import Details, Fault
from h9s.api.objects import controller_of
from h9s.api.stacks import stack_labels
from h9s.api.volumes import external
from h9s.api.volumes.storage import claim_names
from h9s.api.workloads import pods
from h9s.diagnosis import messages, writers
from h9s.diagnosis.snapshot import Query, Snapshot
from h9s.diagnosis.verdict import State, Verdict, command, condition, listed
from h9s.diagnosis.volumes import claim_in_the_way

#: How long a new object may wait for a scheduler or a controller without a warning. They act much sooner.
PATIENCE_SECONDS = 60
_OWN_SCHEDULER = ("", "default-scheduler")
_CHECK_SCHEDULER = "check that a scheduler is running: `howbectl cluster status`"


def of_pending(pod: Pod, snapshot: Snapshot) -> Verdict:
    """Return why the pod has no node. For an unschedulable pod, this tries to place it as the scheduler does.
    If the user may not read the objects that this needs, it quotes the scheduler."""
    # The pod of a stack's service waits for the services in its `depends_on`.
    if needed := stack_labels.dependencies(pod):
        why = command("why", pod, f"stack/{pod.metadata.labels.get(stack_labels.STACK_LABEL, 'NAME')}")
        return Verdict(
            "idle",
            "Gated",
            f"it depends on {', '.join(needed)}",
            f"find out what is blocking that: {why}",
            is_dependent=True,
        )
    if gates := listed([each.name for each in pod.spec.scheduling_gates]):
        cause = f"it will not be scheduled until {gates} is removed from its scheduling gates"
        return Verdict(
            "idle", "Gated", cause, f"wait for whoever set the gate, or remove it: {command('edit', pod)}"
        )
    if external.waits_for_volume(pod):
        waiting = Verdict("busy", "Pending", f"it is {pods.unscheduled_message(pod)}")
        return claim_in_the_way(pod, snapshot) or waiting
    if node := pod.status.nominated_node_name:
        cause = f"pods with a lower priority are being preempted to make room for it on {node}"
        return Verdict("busy", "Pending", cause, "wait until they have stopped")
    if warnings := snapshot.warnings(pod):
        event = warnings[0]
        # One refusal may be a conflict, which the next attempt does not meet.
        if event.reason == "FailedBinding" and event.count > 1:
            cause, step = messages.refusal(event.message, Details.of_event(event), pod)
            return Verdict(
                "error", "Cannot start", f"the scheduler is not allowed to assign it a node: {cause}", step
            )
    if not pods.is_unschedulable(pod):
        return _untried(pod, snapshot)
    if second := _second_writer(pod, snapshot):
        return _unschedulable(second, second.cause)
    if claim := claim_in_the_way(pod, snapshot) or _missing_claim(pod, snapshot):
        return _unschedulable(claim, claim.cause)
    # Trying a pod is expensive, so pods that ask for the same share one result. `key` has what they must have
    # in common.
    owner, spec = controller_of(pod), pod.spec
    group = owner.uid if owner else (pod.metadata.namespace, *sorted(pod.metadata.labels.items()))
    sizes = (spec.resources, *(each.resources for each in (*spec.init_containers, *spec.containers)))
    parts = [spec.affinity, *spec.tolerations, *sizes] if owner else [spec]
    asked = (*sorted(spec.node_selector.items()), *(each.SerializeToString() for each in parts))
    message = pods.unscheduled_message(pod)
    key = (group, message, *claim_names(pod), *asked)
    tried = snapshot.remembered(key, lambda: _tried(pod, snapshot))
    return _unschedulable(tried, tried.cause or snapshot.details(pod, "FailedScheduling").text or message)


def _unschedulable(verdict: Verdict, detail: str) -> Verdict:
    cause = f"no node can run it: {detail}"
    return verdict._replace(level="error", label=State.UNSCHEDULABLE, cause=cause, detail=detail)


def _untried(pod: Pod, snapshot: Snapshot) -> Verdict:
    """Judge a pod that the scheduler has neither placed nor found unschedulable."""
    # A pod with this condition has had scheduling gates. Nothing records when they were removed, so its age
    # does not show how long it has waited.
    if condition(pod, "PodScheduled", "False") or snapshot.is_recent(
        pod.metadata.creation_timestamp, PATIENCE_SECONDS
    ):
        return Verdict("busy", "Pending")
    if (name := pod.spec.scheduler_name) not in _OWN_SCHEDULER:
        cause = f"it is waiting for the scheduler “{name}”"
        return Verdict("warning", "Pending", cause, "start that scheduler, or remove schedulerName")
    return Verdict("warning", "Pending", "no scheduler has processed it yet", _CHECK_SCHEDULER)


def _second_writer(pod: Pod, snapshot: Snapshot) -> Verdict | None:
    """Return a verdict if the pod needs its volume to itself, and another pod writes to it and will stay."""
    if not writers.is_sole_writer(pod):
        return None
    return writers.of_second_writer(pod, snapshot.find(Pod, pod.metadata.namespace))


def _missing_claim(pod: Pod, snapshot: Snapshot) -> Verdict | None:
    claims = Query(PersistentVolumeClaim, pod.metadata.namespace)
    for name in claim_names(pod):
        if snapshot.sees(claims) and not snapshot.get(PersistentVolumeClaim, claims.namespace, name):
            return messages.missing(Details(Fault.NOT_FOUND, "PersistentVolumeClaim", name))
    return None


def _tried(pod: Pod, snapshot: Snapshot) -> Verdict:
    """Try to place the pod, and return the verdict. It has a cause only if the trial fails."""
    verdict = Verdict("error", State.UNSCHEDULABLE)
    if (state := snapshot.scheduler()) is None:
        change = "request fewer resources or relax the pod's constraints"
        if writers.is_sole_writer(pod):
            change = f"{writers.WAIT_FOR_PREDECESSOR}, if there is one, or else request fewer resources"
        step = f"{change}; an administrator can see by how much with `howbectl why`"
        return verdict._replace(next_step=step)
    # This is imported here, because most commands end sooner without it.
    from h9s.diagnosis.scheduling import change_after, failed_constraints, plain_summary

    result = state.try_pod(pod)
    # The result is the name of the node that the pod would get.
    if isinstance(result, str):
        return verdict._replace(next_step=f"it fits on {result} now; if it stays pending, {_CHECK_SCHEDULER}")
    nodes = () if result.cause else tuple((each.node, failed_constraints(each)) for each in result.rejections)
    step = change_after(result, pod, state)
    # Another scheduler has its own reasons.
    cause = plain_summary(result) if result.rejections and pod.spec.scheduler_name in _OWN_SCHEDULER else ""
    return verdict._replace(cause=cause, next_step=step, nodes=nodes)
