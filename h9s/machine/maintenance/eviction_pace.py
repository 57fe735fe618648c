"""Chooses the pods that a round of reboots evicts next, so that their workloads keep serving. Pure."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Sequence

from h9s._pb.core_pb2 import Pod
from h9s._pb.maintenance_pb2 import MaintenanceStatus
from h9s.api.objects import controller_of
from h9s.api.workloads import pods
from h9s.diagnosis.verdict import is_deleted
from h9s.machine.maintenance.observed import Observed
from h9s.presentation import plans

#: A replacement that has found no node for this long will find none until the machine is back.
_NO_ROOM_SECONDS = 30


def next_evictions(leaving: Sequence[Pod], observed: Observed, status: MaintenanceStatus) -> Iterator[Pod]:
    """Yield those of the pods that can leave the machine now.

    Even without a disruption budget, a workload gives up only one ready pod or a quarter of them, and then
    waits until its pods on other nodes are ready.
    """
    machine = status.remaining[0]
    leaving = _movable_first(leaving, observed, status)

    # Pods that serve no workload go at once. The others go workload by workload.
    serving: defaultdict[str, list[Pod]] = defaultdict(list)
    for pod in filter(pods.is_active, leaving):
        owner = _owner(pod)
        if pods.is_ready(pod) and owner and observed.workloads.get(owner) not in status.ignored:
            serving[owner].append(pod)
        else:
            yield pod

    members: defaultdict[str, list[Pod]] = defaultdict(list)
    for pod in filter(pods.is_active, observed.pods):
        members[_owner(pod)].append(pod)
    stopping = {_owner(pod) for pod in leaving if is_deleted(pod)}
    for owner, own in serving.items():
        is_short = owner in stopping or len(members[owner]) < observed.replicas.get(owner, 0)
        yield from _next_of_workload(own, members[owner], machine, is_short=is_short, now=observed.now)


def _movable_first(leaving: Sequence[Pod], observed: Observed, status: MaintenanceStatus) -> Sequence[Pod]:
    """Return the pods that can run elsewhere or, when none of those is left, the others.

    What can run nowhere else goes last, because the replacements of the others may need it to start.
    """
    stopped = {
        prediction.subject
        for prediction in status.predictions
        if prediction.machine == status.remaining[0] and prediction.severity == plans.OUTAGE
    }
    movable = [pod for pod in leaving if observed.workloads.get(_owner(pod)) not in stopped]
    return movable or leaving


def _next_of_workload(
    serving: Sequence[Pod], members: Sequence[Pod], machine: str, *, is_short: bool, now: float
) -> Sequence[Pod]:
    """Return those of a workload's ready pods on the machine that can go now.

    `members` has all its active pods. `is_short` says that it has yet to replace one that was evicted.
    """
    starting = [pod for pod in members if not pods.is_ready(pod) and pod.spec.node_name != machine]
    if starting and all(_finds_no_room(pod, now) for pod in starting):
        # No replacement can start before the machine is back, so waiting would not help.
        return serving
    if starting or is_short:
        return []
    return serving[: max(1, len(members) // 4)]


def _finds_no_room(pod: Pod, now: float) -> bool:
    return pods.is_unschedulable(pod) and now - pod.metadata.creation_timestamp.seconds >= _NO_ROOM_SECONDS


def _owner(pod: Pod) -> str:
    """Return the uid of the pod's controller, or "" if it has none."""
    owner = controller_of(pod)
    return owner.uid if owner is not None else ""
