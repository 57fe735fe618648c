"""Sets and computes OOM scores. When memory runs out, the kernel first kills the process with the highest
score. See proc(5)."""

from __future__ import annotations

import logging
from pathlib import Path

logger = logging.getLogger(__name__)

#: The scores are Kubernetes': that of the kubelet itself, and those of pods by their QoS class.
_OWN = -999
_GUARANTEED = -997
_BEST_EFFORT = 1000
_LOWEST_BURSTABLE = 3
_HIGHEST_BURSTABLE = 999
OWN_FILE = Path("/proc/self/oom_score_adj")


def protect(file: Path = OWN_FILE) -> None:
    """Have the kernel kill this process, and those that it starts, last. A refusal of the kernel is
    logged."""
    try:
        file.write_text(str(_OWN), encoding="ascii")
    except OSError as error:
        logger.warning(
            "the kernel refuses h9s a negative OOM score (%s; it requires CAP_SYS_RESOURCE): if memory runs "
            "out, it may kill h9s before other programs",
            error.strerror,
        )


def is_protected(file: Path = OWN_FILE) -> bool:
    """Return whether this process has the score of `protect`."""
    return int(file.read_text(encoding="ascii")) <= _OWN


def container_score(qos_class: str, *, request_bytes: int, node_bytes: int, may_protect: bool = False) -> int:
    """Return a container's OOM score.

    BestEffort containers are killed before Burstable ones, and among those the one with the smallest request
    first. A Guaranteed container keeps the neutral 0 unless `may_protect`, because a lower score takes a
    privilege.
    """
    if qos_class == "Guaranteed":
        return _GUARANTEED if may_protect else 0
    # `node_bytes` is 0 if the node's memory is not known, so that no share of it can be computed.
    if qos_class == "BestEffort" or not node_bytes:
        return _BEST_EFFORT
    return max(_LOWEST_BURSTABLE, min(1000 - 1000 * request_bytes // node_bytes, _HIGHEST_BURSTABLE))
