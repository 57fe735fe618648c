"""Keeps a restored cluster from using NFS volumes and host paths before they are filled. Pure.

A pod gets a scheduling gate. CronJobs and DaemonSets would make new pods without one, so they make none.
"""

from __future__ import annotations

from collections.abc import Iterable

from h9s._pb.apps_pb2 import DaemonSet
from h9s._pb.batch_pb2 import CronJob
from h9s._pb.cluster_backups_pb2 import BackupPart
from h9s._pb.core_pb2 import Pod
from h9s.backups.inventory import uses

#: The pod's gate, the annotation of a CronJob that is suspended for this, and a label that no node has.
GATE = "h9s.io/restore"

Workload = CronJob | DaemonSet


def needs_any(workload: Workload, parts: Iterable[BackupPart]) -> bool:
    """Whether its pods would mount one of them, on whichever node."""
    spec = workload.spec.job_template.spec if isinstance(workload, CronJob) else workload.spec
    pod = Pod(spec=spec.template.spec)
    pod.metadata.namespace = workload.metadata.namespace
    for part in parts:
        pod.spec.node_name = part.node_name
        if uses(pod, part):
            return True
    return False


def hold(workload: Workload) -> None:
    """Let it make no pods."""
    if isinstance(workload, DaemonSet):
        workload.spec.template.spec.node_selector[GATE] = "waiting"
    elif not workload.spec.suspend:
        workload.spec.suspend, workload.metadata.annotations[GATE] = True, "waiting"


def release(workload: Workload) -> bool:
    """Undo `hold`. Returns whether there was anything to undo."""
    if isinstance(workload, DaemonSet):
        return bool(workload.spec.template.spec.node_selector.pop(GATE, ""))
    if not workload.metadata.annotations.pop(GATE, ""):
        return False
    workload.spec.suspend = False
    return True
