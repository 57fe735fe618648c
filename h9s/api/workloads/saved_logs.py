"""What nodes, apiservers and clients agree on about the saved logs of removed containers."""

from __future__ import annotations

from collections.abc import Sequence

from h9s._pb import core_pb2
from h9s._pb.saved_logs_pb2 import FindSavedLogsResponse, SavedLog
from h9s.api.objects import controller_of
from h9s.api.workloads import pods

#: How long a node keeps a log after it has removed the container.
KEEP_SECONDS = 7 * 24 * 3600
#: A node keeps at most this many lines and bytes of the end of one log.
LOG_LINES = 1000
LOG_BYTES = 256 * 1024
#: A node keeps at most this many bytes of all logs together.
NODE_BYTES = 128 * 1024 * 1024
#: The most logs that one search returns.
MOST_FOUND = 1000


def owners_of(pod: core_pb2.Pod) -> list[str]:
    """Return the pod's controller as KIND/NAME, followed by its Deployment or CronJob if it has one."""
    owner = controller_of(pod)
    if owner is None:
        return []
    top_kind, top_name = pods.top_controller(pod, owner.kind, owner.name)
    controller = f"{owner.kind}/{owner.name}"
    top = f"{top_kind}/{top_name}"
    return [controller] if top == controller else [controller, top]


def newest(logs: Sequence[SavedLog], *, omitted: int = 0) -> FindSavedLogsResponse:
    """Return an answer with as many of the newest logs as it may have.

    `omitted` counts the logs that were left out before.
    """
    ordered = sorted(logs, key=lambda each: (each.ended_ms, each.attempt))
    return FindSavedLogsResponse(logs=ordered[-MOST_FOUND:], omitted=omitted + len(ordered[:-MOST_FOUND]))


def gaps(answer: FindSavedLogsResponse) -> list[str]:
    """Return warnings about what an answer lacks."""
    warnings = [
        f"saved logs on node {node} cannot be read: {why}" for node, why in sorted(answer.missing.items())
    ]
    if answer.omitted:
        shown = len(answer.logs)
        warnings.append(f"only the newest {shown:,} of {shown + answer.omitted:,} saved logs are shown")
    return warnings
