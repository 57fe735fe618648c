"""Decides whether a node grants a resize, and which containers it restarts. The functions are pure.

`asked` is the pod as the API has it, with the resources that it wants. `granted` is the same pod with the
resources that the node has granted so far.
"""

from __future__ import annotations

import copy
from collections.abc import Iterable

from h9s._pb import core_pb2
from h9s._pb.core_pb2 import ResourceRequirements
from h9s.api.workloads import pods, resize
from h9s.api.workloads.pods import Resources
from h9s.kubelet.containers.container_config import spec_hash
from h9s.kubelet.pods.actions import Waiting
from h9s.kubelet.pods.restart_policy import is_outdated, restart_policy
from h9s.kubelet.pods.sizes import PodSizes, RunSize
from h9s.kubelet.runtime.observed import ObservedContainer, ObservedPod, State
from h9s.syntax import quantity


def obstacle(
    asked: core_pb2.Pod, granted: core_pb2.Pod, others: Iterable[core_pb2.Pod], allocatable: Resources
) -> Waiting | None:
    """Return why the pod cannot get what it asks for, beside the node's other pods as they are granted. A
    request that does not grow always fits."""
    free = allocatable
    for other in others:
        if not pods.is_terminal(other):
            free = free.minus(pods.cpu_and_memory_requests(other))
    wanted = pods.cpu_and_memory_requests(asked)
    has = pods.cpu_and_memory_requests(granted)
    formatters = (quantity.format_millis, quantity.format_bytes)
    # A request is infeasible if it exceeds the whole node, and deferred if it only exceeds what is free now.
    for reason, room, verb in ((resize.INFEASIBLE, allocatable, "has"), (resize.DEFERRED, free, "has left")):
        for name, format_amount, new, old, available in zip(
            resize.RESOURCES, formatters, wanted, has, room, strict=True
        ):
            if new > max(old, available):
                offered = format_amount(max(available, 0))
                message = f"the pod requests {format_amount(new)} of {name}, and its node {verb} {offered}"
                return Waiting(reason, message)
    return None


def grant(sizes: PodSizes, asked: core_pb2.Pod, granted: core_pb2.Pod, observed: ObservedPod) -> PodSizes:
    """Return the sizes once the pod has what it asks for. `observed` must be a result of
    `sizes.applied_to`, so that its runs have the spec hashes from earlier resizes."""
    runs = {}
    for new, old in zip(resize.containers(asked), resize.containers(granted), strict=True):
        for run in observed.containers:
            if run.name == new.name and run.state is not State.CREATED:
                has = sizes.runs[run.id].resources if run.id in sizes.runs else sizes.granted[run.name]
                is_kept = not is_outdated(old, run) and not _is_replaced(asked, new, run, has)
                # The howbelet replaces a run whose hash is not that of the spec. So a run that is to stay
                # gets the hash of the new spec, and the others keep their old one.
                runs[run.id] = RunSize(has, spec_hash(new) if is_kept else run.spec_hash)
    return PodSizes(copy.deepcopy(resize.asked(asked)), runs, asked.metadata.generation)


def _is_replaced(
    pod: core_pb2.Pod, container: core_pb2.Container, run: ObservedContainer, has: ResourceRequirements
) -> bool:
    """Return whether a resize replaces the run with a new one. A container that has failed gets its new size
    without a back-off; one that is done stays done."""
    if run.state is State.EXITED:
        return run.exit_code != 0
    wanted = container.resources
    return restart_policy(pod, container) != "Never" and any(
        policy.restart_policy == "RestartContainer"
        and _amounts(has, policy.resource_name) != _amounts(wanted, policy.resource_name)
        for policy in container.resize_policy
    )


def _amounts(resources: ResourceRequirements, name: str) -> list[object]:
    return [quantity.parse(part.get(name) or "0") for part in (resources.requests, resources.limits)]
