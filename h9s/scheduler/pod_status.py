"""The condition PodScheduled of pods without a node, which tells users why a pod is pending.

Until a pod has a node the scheduler writes its status. The message is written once for each reason (the
count of nodes per reason), not at every attempt.
"""

from __future__ import annotations

import copy

from google.protobuf.timestamp_pb2 import Timestamp

from h9s._pb import api_pb2, core_pb2, meta_pb2
from h9s.api import conditions
from h9s.client import operations

POD_SCHEDULED = "PodScheduled"
UNSCHEDULABLE = "Unschedulable"


def set_unscheduled(
    pod: core_pb2.Pod, message: str, now: Timestamp, *, reason: str = UNSCHEDULABLE, nominated_node: str = ""
) -> api_pb2.Operation:
    """Return the operation that sets PodScheduled to False with this message. It fails if the pod has
    changed."""
    changed = copy.deepcopy(pod)
    changed.status.nominated_node_name = nominated_node
    condition = meta_pb2.Condition(type=POD_SCHEDULED, status="False", reason=reason, message=message)
    conditions.set_condition(changed.status.conditions, condition, now)
    return operations.update_status(changed)
