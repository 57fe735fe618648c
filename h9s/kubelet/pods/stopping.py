"""Decides how running containers are stopped. The functions are pure.

A container gets its preStop hook, then its stop signal, then SIGKILL when the grace period is over,
repeated until it ends. Sidecars end after the containers that started after them.
"""

from __future__ import annotations

from h9s._pb import core_pb2
from h9s.kubelet.containers import container_roles
from h9s.kubelet.pods.actions import (
    Action,
    KillContainer,
    PodActions,
    RemoveContainer,
    RemoveSandbox,
    RunPreStop,
    TerminateContainer,
    merge,
)
from h9s.kubelet.pods.sync_state import HookKind, HookState, PodSyncState
from h9s.kubelet.runtime.observed import ObservedContainer, ObservedPod

#: The interval between repeated SIGKILLs.
_KILL_AGAIN_SECONDS = 2.0
#: The minimum time after the stop signal, even if the preStop hook or other containers have used up the grace
#: period.
_LEAST_GRACE_SECONDS = 2.0


def stop(
    container: ObservedContainer,
    sync_state: PodSyncState,
    now: float,
    *,
    grace: float,
    why: str,
    hook_address: str | None = None,
    since: float | None = None,
    is_crash: bool = False,
) -> PodActions:
    """Return the next action towards a container's end.

    The `grace` seconds count from `since`, or else from the first action. `hook_address` is the pod's
    address, if the container has a preStop hook. With `is_crash`, the end counts for the back-off.
    """
    # What has been done so far to stop this container, or None if nothing has.
    known = sync_state.stops.get(container.id)
    least = min(_LEAST_GRACE_SECONDS, grace)
    # The stop has not begun. It begins with the hook if there is time for one, and else with the signal.
    if known is None and grace > 0:
        deadline = max((now if since is None else since) + grace, now + least)
        action: Action = TerminateContainer(container, why, is_crash)
        if hook_address is not None and deadline > now + least:
            action = RunPreStop(container, why, hook_address, is_crash)
        return PodActions((action,), wake_at=deadline)
    # `due` is the time of the next SIGKILL. Without a grace period, the first one is due at once.
    due = now
    if known is not None:
        deadline = (known.begun_at if since is None else since) + grace
        # Only the hook has begun. The signal follows when the hook ends, or the grace period does.
        if known.terminated_at is None and grace > 0:
            hook = sync_state.hooks.get((container.id, HookKind.PRE_STOP))
            if hook is HookState.RUNNING and deadline > now:
                return PodActions(wake_at=deadline)
            return PodActions((TerminateContainer(container, why, is_crash=is_crash),), wake_at=deadline)
        due = max(deadline, (known.terminated_at or now) + least)
        if known.killed_at is not None:
            due = max(due, known.killed_at + _KILL_AGAIN_SECONDS)
    if due > now:
        return PodActions(wake_at=due)
    return PodActions((KillContainer(container),), wake_at=now + _KILL_AGAIN_SECONDS)


def stop_all(
    pod: core_pb2.Pod | None,
    observed: ObservedPod,
    sync_state: PodSyncState,
    now: float,
    *,
    grace: float | None,
    why: str,
) -> PodActions | None:
    """Return the next actions to stop everything that runs, or None if nothing runs. Without `grace`, each
    container's own grace period counts."""
    if not observed.running:
        return None
    return merge(
        stop(
            container,
            sync_state,
            now,
            grace=container.grace_seconds if grace is None else grace,
            why=why,
            hook_address=hook_address(pod, observed, container.name),
            since=sync_state.ending_since,
        )
        for container in _next_to_stop(pod, observed, sync_state)
    )


def _next_to_stop(
    pod: core_pb2.Pod | None, observed: ObservedPod, sync_state: PodSyncState
) -> list[ObservedContainer]:
    """Return the containers whose turn it is to stop: first all but the sidecars, then the sidecars, the last
    one first. Containers that are being stopped are always included."""
    order = [container.name for container in container_roles.sidecars(pod)] if pod is not None else []
    running = observed.running
    chosen = [container for container in running if container.name not in order]
    if not chosen:
        last = max(order.index(container.name) for container in running)
        chosen = [container for container in running if container.name == order[last]]
    return [one for one in running if one in chosen or one.id in sync_state.stops]


def teardown(
    pod: core_pb2.Pod | None,
    observed: ObservedPod,
    sync_state: PodSyncState,
    *,
    now: float,
    grace: float | None = None,
) -> PodActions:
    """Return the actions for a pod that has to be removed. `pod` is None if its spec is not known any
    more."""
    # Without a grace period, the containers are removed at once.
    stops = stop_all(pod, observed, sync_state, now, grace=grace, why="the pod ends") if grace != 0 else None
    if stops is not None:
        return stops
    removals: list[Action] = [RemoveContainer(container.id) for container in observed.containers]
    removals += [RemoveSandbox(sandbox.id) for sandbox in observed.sandboxes]
    return PodActions(tuple(removals), finished=not removals)


def hook_address(pod: core_pb2.Pod | None, observed: ObservedPod, name: str) -> str | None:
    """Return the pod's address for the preStop hook of this container, or None if it has no such hook, or no
    network."""
    container = container_roles.find(pod, name) if pod is not None else None
    if container is None or not container.lifecycle.HasField("pre_stop") or observed.sandbox is None:
        return None
    return observed.sandbox.address
