"""What each node lacks for a pending pod, and the smallest change that would place it.

A change is made to a copy of the pod, which the scheduler then tries. If the change is the repair of a node,
such as an uncordon, the copy gets a toleration instead.
"""

from __future__ import annotations

import copy
import math
from collections import Counter
from collections.abc import Callable, Iterator, Sequence

from h9s._pb.core_pb2 import Node, Pod, PodTemplateSpec
from h9s.api.nodes import device_files
from h9s.api.objects import controller_of
from h9s.api.scheduling.priorities import NEVER
from h9s.api.workloads import pods
from h9s.diagnosis import writers
from h9s.diagnosis.messages import FOR_ARCHITECTURE
from h9s.diagnosis.verdict import count, listed
from h9s.placement import taints
from h9s.placement.filters import Reason, Shortage, rejections
from h9s.placement.node import observed_node
from h9s.placement.pod_requirements import requirements_of
from h9s.placement.schedule import NodeRejection, Unschedulable
from h9s.placement.state import SchedulingState
from h9s.syntax import quantity

#: How many nodes are tried. Of those that fail in the same way, only the closest counts.
_CANDIDATES = 5
_MEBIBYTE = 2**20
#: Stands for the node in a change, until the scheduler has chosen it.
_NODE = "<node>"
#: Follows a node and a number of its pods in a message, as in "n1 has 2 of lower priority that ...".
_SPARED = (
    "of lower priority that it cannot preempt: pods whose workload sets nodeName, or that were created "
    "before the cluster was upgraded to support priorities"
)
#: The node condition, such as MemoryPressure, for the key of each taint that it causes.
_PRESSURES = {taint.key: condition for condition, taint in taints.PRESSURE_TAINTS.items()}
#: By filter: the verb for one node and for several, and what follows it before the reason's subject.
_PLAIN = {
    "pod": ("refuses", "refuse", "what the pod requests:"),
    "schedulable": ("is", "are", "cordoned"),
    "ready": ("is", "are", "not ready"),
    "version": ("is", "are", "too old for this cluster"),
    "taints": ("has", "have", "the taint"),
    "nodeSelector": ("lacks", "lack", "the label"),
    "nodeAffinity": ("does", "do", "not match Pod's node affinity/selector"),
    "devices": ("lacks", "lack", "the device"),
    "architecture": ("has", "have", "the wrong architecture for the image"),
    "hostPorts": ("has its", "have their", "host port in use"),
    "pods": ("is", "are", "full of pods"),
    "resources": ("has", "have", "too little free"),
    "volumes": ("cannot", "cannot", ""),
    "podAffinity": ("does", "do", "not match pod affinity rules"),
    "podAntiAffinity": ("does", "do", "not match pod anti-affinity rules"),
    "existingAntiAffinity": ("does", "do", "not satisfy existing pods anti-affinity rules"),
    "topologySpread": ("does", "do", "not match pod topology spread constraints"),
}


def plain_summary(refusal: Unschedulable) -> str:
    """Return the scheduler's summary in plain words, such as `all 3 nodes have too little free cpu`."""
    if refusal.cause or not refusal.rejections:
        return refusal.cause or "no node has joined yet"
    numbers = Counter(
        ("pods" if each.shortage and each.shortage.resource == "pods" else each.filter, each.subject)
        for each in refusal.counted()
    )
    clauses = []
    for (name, subject), number in sorted(numbers.items(), key=lambda each: (each[1], each[0])):
        nodes = count(number, "node")
        one, many, rest = _PLAIN.get(name, ("fails", "fail", name))
        if number == len(refusal.rejections):
            nodes = {1: "the only node", 2: "both nodes"}.get(number, f"all {nodes}")
        clauses.append(" ".join(filter(None, (nodes, one if number == 1 else many, rest, subject))))
    return listed(clauses)


def failed_constraints(rejection: NodeRejection) -> tuple[str, ...]:
    """Return all that a node fails, such as `cpu 300m short (500m requested, 200m of 2 free)`."""
    return tuple(map(_constraint, _distinct(rejection.reasons)))


def mismatches(
    template: PodTemplateSpec, nodes: Sequence[Node]
) -> tuple[str, tuple[tuple[str, tuple[str, ...]], ...]]:
    """Return why nodes are not meant for a DaemonSet's pod: a summary, and what each of them fails."""
    requirements, found = requirements_of(Pod(metadata=template.metadata, spec=template.spec)), []
    for node in nodes:
        reasons = list(_distinct(rejections(requirements, observed_node(node))))
        # A DaemonSet tolerates the taints of a node's state, so labels are the likelier cause.
        labels = [each for each in reasons if each.filter in ("nodeSelector", "nodeAffinity", "devices")]
        if failed := labels or [each for each in reasons if each.filter == "taints"]:
            found.append(NodeRejection(node.metadata.name, tuple(failed)))
    return plain_summary(Unschedulable(tuple(found))), tuple(
        (each.node, failed_constraints(each)) for each in found
    )


def change_after(refusal: Unschedulable, pod: Pod, state: SchedulingState) -> str:
    """Return the smallest change that would give the refused pod a node, as an instruction without a full
    stop. Changes are tried on copies, so `pod` stays as it is."""
    if writers.is_sole_writer(pod) and (second := writers.of_second_writer(pod, state.placed_pods())):
        return second.next_step
    if not refusal.rejections:
        return "add a node: `h9s join-command` prints the command"
    owner = controller_of(pod)
    # No change moves a pod away from its data, or a DaemonSet's pod to another node.
    unchangeable_filters = {
        "pod",
        "volumes",
        "architecture",
        "nodeAffinity" if owner and owner.kind == "DaemonSet" else "",
    }
    ranked = sorted(refusal.rejections, key=lambda each: sum(map(_cost, _distinct(each.reasons))))
    # For each combination of reasons, keep the node on which they cost the least to remove.
    closest: dict[tuple[str, ...], NodeRejection] = {}
    for each in ranked:
        if unchangeable_filters.isdisjoint(reason.filter for reason in each.reasons):
            closest.setdefault(tuple(reason.summary for reason in each.reasons), each)
    tried = (_change_for(each, pod, state) for each in list(closest.values())[:_CANDIDATES])
    obstacle = refusal.cause or f"on {ranked[0].node}, {'; '.join(failed_constraints(ranked[0]))}"
    last_resort = f"fix this first: {obstacle}"
    if all(reason.filter == "architecture" for reason in ranked[0].reasons):
        last_resort = f"on {ranked[0].node}, {ranked[0].reasons[0]}: {FOR_ARCHITECTURE}"
    change = next(filter(None, tried), last_resort)
    full_nodes = [each.node for each in ranked if all(reason.shortage for reason in each.reasons)]
    remark = _why_no_preemption(pod, full_nodes, state) if full_nodes else ""
    return f"{change} ({remark})" if remark else change


def room_for_rollout(members: Sequence[Pod], state: SchedulingState | None) -> str:
    """Return the step that lets a Deployment's rollout go on if only its own old pods are in the way, or else
    "". `members` are its pods, and the caller has checked that the desired number of them is ready. `state`
    is left as it was."""
    active = list(filter(pods.is_active, members))
    waiting = next((pod for pod in active if not pod.spec.node_name), None)
    if waiting is None or state is None:
        return ""
    older = {pod.spec.node_name: pod for pod in active if controller_of(pod) != controller_of(waiting)}
    tried = [pod for node, pod in older.items() if node][:_CANDIDATES]
    for old in tried:
        # Remove the old pod from the state, try the new one, and put the old one back. `try_pod` returns a
        # node's name if the pod fits.
        state.observe(old, None)
        fits = isinstance(state.try_pod(waiting), str)
        state.observe(None, old)
        if not fits:
            return ""
    # With one old pod and one new pod, nothing serves between the end of the one and the start of the other.
    first = "accept a short downtime, and let the old pod" if len(active) == 2 else "let an old pod"
    return f"{first} stop first: set spec.strategy.rollingUpdate.maxUnavailable to 1" if tried else ""


def _why_no_preemption(pod: Pod, full_nodes: Sequence[str], state: SchedulingState) -> str:
    """Return why the pod preempts no others, but only where its user may expect that it does. Otherwise
    return ""."""
    spec = pod.spec
    if spec.priority_class_name and spec.HasField("priority") and not spec.priority:
        return f"its priority is 0: check the PriorityClass “{spec.priority_class_name}” and its name"
    if spec.priority > 0 and spec.preemption_policy == NEVER:
        return "it does not preempt other pods, because its preemptionPolicy is Never"
    found = ((name, state.spared(pod, name)) for name in full_nodes)
    return next((f"{name} has {number} {_SPARED}" for name, number in found if number), "")


def _distinct(reasons: Sequence[Reason]) -> Iterator[Reason]:
    """Yield the reasons with each taint by itself, and without the taints that only repeat that the node is
    cordoned or not ready."""
    implied = {taint.key for each in reasons if each.filter != "taints" for taint in each.taints}
    for each in reasons:
        if each.filter != "taints":
            yield each
            continue
        for taint in each.taints:
            if taint.key not in implied:
                name = taints.describe(taint)
                yield Reason("taints", "", f"untolerated taint {name}", taints=(taint,), subject=name)


def _cost(reason: Reason) -> float:
    """Return how much it costs to remove a reason. Putting a node back to work costs less than giving up
    resources, which costs less than giving up a rule."""
    if reason.shortage:
        if not reason.shortage.allocatable:
            # A node that lacks the resource is a worse choice than one where all of it is in use.
            return 2.2
        # This goes from 1, if almost all of the request is free, to 2, if nothing is.
        return 2 - max(reason.shortage.free, 0) / reason.shortage.requested
    return {"schedulable": 0.5, "ready": 0.9}.get(reason.filter, 2.5)


def _change_for(rejection: NodeRejection, pod: Pod, state: SchedulingState) -> str:
    """Return the changes that would let the pod fit on the rejected node, or "" if the scheduler would still
    refuse. One change can bring up another constraint."""
    is_writer = writers.is_sole_writer(pod)
    pod = copy.deepcopy(pod)
    node, reasons = rejection
    changes: list[str] = []
    while True:
        mends = [_mend(pod, each, is_writer=is_writer) for each in _distinct(reasons)]
        new = [each for each in mends if each not in changes]
        if not new or not all(new):
            return ""
        changes += dict.fromkeys(new)
        # The result is a node's name if the pod fits, and else the scheduler's refusal.
        result = state.try_pod(pod)
        if isinstance(result, str):
            # Without its request, the pod also fits on nodes where that resource cannot be freed up.
            if not any(each.shortage and each.shortage.free <= 0 for each in rejection.reasons):
                node = result
            break
        reasons = next(each.reasons for each in result.rejections if each.node == node)
        # Only the node's limit of pods is left, and no change of the pod can simulate a free place.
        if all(each.shortage and each.shortage.resource == "pods" for each in reasons):
            break
    return f"{', and '.join(changes).replace(_NODE, node)}; then it fits on {node}"


def _mend(pod: Pod, reason: Reason, *, is_writer: bool) -> str:
    """Change the pod so that the reason no longer holds. Returns what a user would do; "" if nothing."""
    spec = pod.spec
    for taint in reason.taints:
        spec.tolerations.add(key=taint.key, value=taint.value)
    if reason.shortage:
        return _lower_request(pod, reason.shortage)
    match reason.filter:
        case "schedulable":
            return f"run `howbectl uncordon {_NODE}`"
        case "ready":
            return f"bring {_NODE} back (`howbectl why node/{_NODE}`)"
        case "taints" if reason.taints[0].key in _PRESSURES:
            return f"resolve the {_PRESSURES[reason.taints[0].key]} on {_NODE} (`howbectl why node/{_NODE}`)"
        case "taints":
            return f"give the pod a toleration for the taint {taints.describe(reason.taints[0])}"
        case "nodeSelector":
            labels = reason.subject
            for pair in labels.split(","):
                spec.node_selector.pop(pair.partition("=")[0], None)
            return f"remove {labels} from the pod's nodeSelector (or add that to the labels of {_NODE})"
        case "nodeAffinity":
            spec.affinity.ClearField("node_affinity")
            return "make the pod's node affinity preferred instead of required"
        case "devices":
            pod.metadata.annotations.pop(device_files.NEEDED, "")
            return f"plug {reason.subject} into {_NODE}"
        case "podAntiAffinity" | "existingAntiAffinity" if is_writer:
            # The rule protects its data. A trial without it stands in for the end of the other pod.
            _relax(pod, reason.filter)
            return writers.WAIT_FOR_PREDECESSOR
        case "hostPorts":
            for container in (*spec.init_containers, *spec.containers):
                container.ClearField("ports")
            return f"give the pod another host port ({reason.detail})"
    return _relax(pod, reason.filter)


def _relax(pod: Pod, name: str) -> str:
    """Remove from the pod what the filter `name` objects to, and return what a user would do instead. Return
    "" for a filter that cannot be relaxed."""
    if name == "topologySpread":
        pod.spec.ClearField("topology_spread_constraints")
        return "set whenUnsatisfiable: ScheduleAnyway in the pod's topology spread constraints"
    if name == "existingAntiAffinity":
        pod.metadata.ClearField("labels")
        return "relax the anti-affinity of the running pods that select this one"
    if name == "podAntiAffinity":
        pod.spec.affinity.ClearField("pod_anti_affinity")
        return "make the pod's anti-affinity preferred instead of required"
    if name == "podAffinity":
        pod.spec.affinity.ClearField("pod_affinity")
        return "make the pod's affinity to other pods preferred instead of required"
    return ""


def _lower_request(pod: Pod, shortage: Shortage) -> str:
    """Lower the pod's request in place to what the node has free, and return what a user would do. If the
    node is full of pods, the pod stays as it is."""
    name, requested, free, allocatable = shortage
    missing = _amount(name, requested - free, math.ceil)
    left = _amount(name, max(free, 0), math.floor)
    if name == "pods":
        return f"move {missing} of its pods off {_NODE}"
    containers = (*pod.spec.init_containers, *pod.spec.containers)
    for resources in (pod.spec.resources, *(each.resources for each in containers)):
        resources.requests.pop(name, None)
        resources.limits.pop(name, None)
    containers[-1].resources.requests[name] = left
    make_room = f"free up {missing} of {name} on {_NODE}" if requested <= allocatable else ""
    if free <= 0:
        return make_room or f"remove the pod's request for {name}"
    lower = f"lower the pod's {name} request from {_amount(name, requested, math.ceil)} to {left}"
    return f"{lower} (or {make_room})" if make_room else lower


def _constraint(reason: Reason) -> str:
    if reason.shortage is None or reason.shortage.resource == "pods":
        return reason.detail
    name, requested, free, allocatable = reason.shortage
    missing, wanted = (_amount(name, each, math.ceil) for each in (requested - free, requested))
    left, whole = (_amount(name, each, math.floor) for each in (max(free, 0), allocatable))
    return f"{name} {missing} short ({wanted} requested, {left} of {whole} free)"


def _amount(resource: str, amount: int, rounded: Callable[[float], int]) -> str:
    """Format an amount as a manifest has it. What is needed is rounded up and what is there down, so that the
    advice holds."""
    if resource == "cpu":
        return quantity.format_millis(amount)
    if resource in ("memory", "ephemeral-storage") and amount >= _MEBIBYTE:
        return quantity.format_bytes(rounded(amount / _MEBIBYTE) * _MEBIBYTE)
    return str(amount)
