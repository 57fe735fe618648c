"""Handles legacy sandboxes, which earlier howbelet versions created in advance, before there was a pod for
them.

A legacy sandbox without a pod is removed. One that has a pod stays while its containers run. Its host name is
not the pod's, so new containers start in it only if work that ends by itself must not be interrupted.

Containers of those versions waited for the right host name. One that still waits is removed, since no
howbelet sets it any more. Its program has not run: it is created again, even if the pod's restart policy
is Never.
"""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path
from typing import Any

from h9s.kubelet.runtime.observed import PodIdentity

#: The role of such a sandbox. Only its name says which pod it belongs to.
ROLE = "spare-sandbox"
#: On containers that waited for this host name before they started their program.
HOSTNAME_LABEL = "h9s.hostname"
_UNTAKEN_PREFIX = "h9s_SPARE_"
_TAKEN_PREFIX = "h9s_POD_"
#: The process name of the program that waited.
_WAITING_PROGRAM = ".h9s-gate"
PROC = Path("/proc")


def is_unassigned(name: str) -> bool:
    """Return whether the sandbox of this name has no pod."""
    return name.removeprefix("/").startswith(_UNTAKEN_PREFIX)


def assigned_pod(name: str) -> tuple[PodIdentity, int]:
    """Return the pod that the sandbox belongs to, and the sandbox's attempt. Names in Kubernetes contain no
    `_`."""
    pod, namespace, uid, attempt = name.removeprefix("/").removeprefix(_TAKEN_PREFIX).split("_")
    return PodIdentity(uid, namespace, pod), int(attempt)


def waits_for_hostname(inspected: Mapping[str, Any]) -> bool:
    """Return whether a container has not started its own program yet."""
    if HOSTNAME_LABEL not in inspected["Config"]["Labels"] or not inspected["State"]["Running"]:
        return False
    try:
        program = (PROC / str(inspected["State"]["Pid"]) / "comm").read_text("utf-8", "replace")
    except (FileNotFoundError, ProcessLookupError):
        return False
    return program.rstrip("\n") == _WAITING_PROGRAM
