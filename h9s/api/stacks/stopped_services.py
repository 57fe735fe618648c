"""How a service of a stack is stopped and started again. Pure.

The pods are ended by ordinary fields, such as `replicas`, so this works with controllers of any version. The
annotation `STOPPED` tells a stopped service from one that was scaled to zero, and remembers its replicas.
"""

from __future__ import annotations

import copy

from h9s._pb.apps_pb2 import DaemonSet, Deployment, StatefulSet
from h9s._pb.batch_pb2 import Job
from h9s.api.kinds import ApiObject, M

#: On a workload: the replicas that it had before it was stopped, or `true` if it has no such field. A
#: DaemonSet also gets it as a node selector, which no node matches.
STOPPED = "h9s.io/stopped"


def is_stopped(obj: ApiObject) -> bool:
    """Return whether the object was stopped, and nobody has started it in another way since, such as by
    scaling it."""
    if isinstance(obj, DaemonSet):
        return STOPPED in obj.spec.template.spec.node_selector
    if isinstance(obj, Deployment | StatefulSet):
        return STOPPED in obj.metadata.annotations and not obj.spec.replicas
    return isinstance(obj, Job) and STOPPED in obj.metadata.annotations and obj.spec.suspend


def stopped(workload: M) -> M:
    """Return a copy of the workload that runs no pods."""
    result = copy.deepcopy(workload)
    if is_stopped(workload):
        return result
    result.metadata.annotations[STOPPED] = "true"
    if isinstance(result, Deployment | StatefulSet):
        result.metadata.annotations[STOPPED] = str(result.spec.replicas)
        result.spec.replicas = 0
    elif isinstance(result, DaemonSet):
        result.spec.template.spec.node_selector[STOPPED] = "true"
    elif isinstance(result, Job):
        result.spec.suspend = True
    return result


def started(obj: M) -> M:
    """Return the object as it was before it was stopped.

    If its annotation has no valid number of replicas, it gets one replica.
    """
    if not is_stopped(obj):
        return obj
    result = copy.deepcopy(obj)
    replicas = result.metadata.annotations.pop(STOPPED, "")
    if isinstance(result, Deployment | StatefulSet):
        result.spec.replicas = int(replicas) if replicas.isdecimal() and len(replicas) < 10 else 1
    elif isinstance(result, DaemonSet):
        del result.spec.template.spec.node_selector[STOPPED]
    elif isinstance(result, Job):
        result.spec.suspend = False
    return result
