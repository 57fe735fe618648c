"""Decides whether an ended container may run again, and whether a pod is finished. The functions are pure.

A container's own restart policy overrides its pod's, and rules on exit codes override both. For a regular
init container, Always means OnFailure; a sidecar restarts until its pod is finished. An ephemeral container
runs once.
"""

from __future__ import annotations

import copy
from dataclasses import replace

from h9s._pb import core_pb2
from h9s.api.stacks import stack_labels
from h9s.api.workloads import pods
from h9s.clock import seconds_of
from h9s.kubelet.containers import container_roles
from h9s.kubelet.containers.container_config import spec_hash
from h9s.kubelet.pods.sync_state import PodSyncState
from h9s.kubelet.runtime.observed import ObservedContainer, State

#: The status reason of a pod that has exceeded `activeDeadlineSeconds`.
DEADLINE_EXCEEDED = "DeadlineExceeded"


def restart_policy(pod: core_pb2.Pod, container: core_pb2.Container) -> str:
    """Return the container's policy as the spec has it: Always, OnFailure or Never. With Always, the
    container starts again after a stop."""
    if container_roles.is_ephemeral(pod, container.name):
        return "Never"
    policy = container.restart_policy or pod.spec.restart_policy or "Always"
    if policy == "Always" and container_roles.is_regular_init_container(pod, container.name):
        return "OnFailure"
    return policy


def _policy_after_exit(pod: core_pb2.Pod, container: core_pb2.Container) -> str:
    """Return the policy that decides about a restart. For a container of a stack, an annotation can turn the
    pod's Always into OnFailure."""
    policy = restart_policy(pod, container)
    may_end = (
        policy == "Always" and not container.restart_policy and stack_labels.may_end(pod, container.name)
    )
    return "OnFailure" if may_end else policy


def may_restart(pod: core_pb2.Pod, container: core_pb2.Container, last: ObservedContainer) -> bool:
    """Return whether the container may run again after `last`, which has ended."""
    if any(_applies(rule.exit_codes, last.exit_code) for rule in container.restart_policy_rules):
        return True
    match _policy_after_exit(pod, container):
        case "Never":
            return False
        case "OnFailure":
            return last.exit_code != 0 or last.was_stopped or _has_new_work(pod, container, last)
    return True


def is_outdated(container: core_pb2.Container, run: ObservedContainer) -> bool:
    """Return whether the run was created from another spec."""
    if not run.spec_hash or run.spec_hash == spec_hash(container):
        return False
    if container.resources.ByteSize():
        return True
    # While a resize waits, a container that had no `resources` is given empty ones. That changes its hash but
    # not its meaning, so compare once more without them.
    without = copy.deepcopy(container)
    without.ClearField("resources")
    return run.spec_hash != spec_hash(without)


def is_finished(pod: core_pb2.Pod, sync_state: PodSyncState, now: float) -> bool:
    """Return whether the pod's phase is final, or will be when the running containers have ended: all main
    containers have ended and may not restart, or an init container failed for good, or the deadline has
    passed, or it is evicted."""
    if pods.is_terminal(pod) or is_past_deadline(pod, now) or sync_state.eviction is not None:
        return True
    lasts = [sync_state.of(container.name).last for container in pod.spec.containers]
    if any(last is not None and last.state is State.RUNNING for last in lasts):
        return False
    if any(
        has_failed_for_good(pod, container, sync_state)
        for container in container_roles.regular_init_containers(pod)
    ):
        return True
    return bool(pod.spec.containers) and all(
        _has_ended_for_good(pod, container, sync_state) for container in pod.spec.containers
    )


def update_ending(pod: core_pb2.Pod, sync_state: PodSyncState, now: float) -> PodSyncState:
    """Return the sync state, updated with whether the whole pod has to end, and since when."""
    has_to_end = pod.metadata.HasField("deletion_timestamp") or sync_state.shutdown_at is not None
    if has_to_end or is_finished(pod, sync_state, now):
        return sync_state.start_ending(now)
    return replace(sync_state, ending_since=None)


def has_failed_for_good(pod: core_pb2.Pod, container: core_pb2.Container, sync_state: PodSyncState) -> bool:
    """Return whether the container's last run failed and it may not restart."""
    last = sync_state.of(container.name).last
    return _has_ended_for_good(pod, container, sync_state) and last is not None and last.exit_code != 0


def _has_ended_for_good(pod: core_pb2.Pod, container: core_pb2.Container, sync_state: PodSyncState) -> bool:
    last = sync_state.of(container.name).last
    return last is not None and last.state is State.EXITED and not may_restart(pod, container, last)


def deadline(pod: core_pb2.Pod) -> float | None:
    """Return until when the pod may be active, in seconds since 1970, or None if it has no limit or has not
    started."""
    if not pod.spec.HasField("active_deadline_seconds") or not pod.status.HasField("start_time"):
        return None
    return seconds_of(pod.status.start_time) + pod.spec.active_deadline_seconds


def is_past_deadline(pod: core_pb2.Pod, now: float) -> bool:
    """Return whether the pod has reached its activeDeadlineSeconds."""
    limit = deadline(pod)
    return limit is not None and now >= limit


def _has_new_work(pod: core_pb2.Pod, container: core_pb2.Container, last: ObservedContainer) -> bool:
    # A container that has succeeded runs again if its spec has changed since, unless it is an init container.
    return is_outdated(container, last) and not container_roles.is_regular_init_container(pod, container.name)


def _applies(rule: core_pb2.ContainerRestartRuleOnExitCodes, code: int) -> bool:
    return (code in rule.values) if rule.operator == "In" else (code not in rule.values)
