"""Chooses the pods that a drain evicts. Pure."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass
from itertools import filterfalse

from h9s._pb import api_pb2, core_pb2
from h9s.api.nodes import drain_guards
from h9s.api.objects import controller_of
from h9s.api.workloads import pods
from h9s.api.workloads.tmpfs_volumes import tmpfs_volumes
from h9s.client import operations

#: The pause before the next attempt if a disruption budget refuses an eviction, in seconds.
RETRY_SECONDS = 5.0


@dataclass(frozen=True)
class DrainOptions:
    """How to drain a node."""

    #: Leave pods of DaemonSets on the node, instead of refusing to drain it.
    ignore_daemon_sets: bool = False
    #: Also evict pods with an emptyDir, whose data is deleted with them.
    delete_empty_dir_data: bool = False
    #: Also evict pods that no controller creates again.
    force: bool = False
    #: An emptyDir counts as data only if it is on the disk, and a container can write to it.
    only_durable_data: bool = False
    #: Delete instead of evicting, without regard to disruption budgets.
    disable_eviction: bool = False
    #: Drain even if a replicated volume cannot do without the node.
    allow_last_copy: bool = False
    #: Seconds that pods have to stop; None: what each pod says.
    grace_period: int | None = None
    #: How long the drain may take, in seconds. 0 means no limit.
    timeout: float = 0.0
    dry_run: bool = False
    retry_seconds: float = RETRY_SECONDS
    #: How a refusal names the user's way to set `delete_empty_dir_data`.
    data_option: str = "--delete-emptydir-data"
    #: The same for `allow_last_copy`. It is "" if the user has no such way.
    last_copy_option: str = "--allow-last-copy"

    def removal(self, pod: core_pb2.Pod) -> api_pb2.Operation:
        """Return the operation that takes the pod off its node."""
        make = operations.delete if self.disable_eviction else operations.evict
        operation = make(pod, grace_period_seconds=self.grace_period)
        operation.allow_last_copy = self.allow_last_copy
        return operation


@dataclass(frozen=True)
class DrainSelection:
    """Which pods of a node are evicted."""

    pods_to_evict: tuple[core_pb2.Pod, ...]
    #: Which pods stay, or are lost.
    warnings: tuple[str, ...] = ()
    #: Why the node cannot be drained with these options.
    errors: tuple[str, ...] = ()


def select_pods(node_pods: Iterable[core_pb2.Pod], draining: DrainOptions) -> DrainSelection:
    """Choose the pods to evict, by kubectl's rules.

    Pods of DaemonSets stay. Pods without a controller, or with local data, are evicted only if the options
    allow it; if not, the result has `errors`, and nothing must be evicted. Pods that have ended are always
    deleted. The node's drain guard, a placeholder pod for its replicated volumes, is left out: callers deal
    with it when the other pods are gone.
    """
    pods_to_evict: list[core_pb2.Pod] = []
    daemons: list[str] = []
    unmanaged: list[str] = []
    with_data: list[str] = []
    for pod in filterfalse(drain_guards.is_drain_guard, node_pods):
        name = f"{pod.metadata.namespace}/{pod.metadata.name}"
        controller = controller_of(pod)
        ended = pods.is_terminal(pod)
        if controller is not None and controller.kind == "DaemonSet" and not ended:
            daemons.append(name)
            continue
        pods_to_evict.append(pod)
        if controller is None and not ended:
            unmanaged.append(name)
        if not ended and _has_data(pod, only_durable=draining.only_durable_data):
            with_data.append(name)
    checks = (
        (daemons, draining.ignore_daemon_sets, "DaemonSet-managed pods (--ignore-daemonsets leaves them)"),
        (
            with_data,
            draining.delete_empty_dir_data,
            f"pods with local storage ({draining.data_option} deletes it)",
        ),
        (unmanaged, draining.force, "pods without a controller (--force deletes them)"),
    )
    errors = [f"{what}: {', '.join(names)}" for names, allowed, what in checks if names and not allowed]
    warnings = []
    if daemons and draining.ignore_daemon_sets:
        warnings.append(f"ignoring DaemonSet-managed pods: {', '.join(daemons)}")
    if unmanaged and draining.force:
        warnings.append(f"deleting pods without a controller: {', '.join(unmanaged)}")
    return DrainSelection(tuple(pods_to_evict), tuple(warnings), tuple(errors))


def _has_data(pod: core_pb2.Pod, *, only_durable: bool) -> bool:
    written = {it.name for each in pods.all_containers(pod) for it in each.volume_mounts if not it.read_only}
    return any(
        not only_durable or (each.name in written and each.empty_dir.medium != "Memory")
        for each in pod.spec.volumes
        if each.HasField("empty_dir") and each.name not in tmpfs_volumes(pod)
    )
