"""The names and phases of rehearsals. Pure.

A *rehearsal* starts a stack's next revision on copies of its data, in a namespace of its own. That namespace
is named after the stack's, its *original*: `shop--rehearsal-3f9c2d`. Only the controller manager may create
such a name, so every component can tell from the name alone what it deals with.

The original's roles, quotas, LimitRanges, admission policies and webhooks hold in the rehearsal's namespace
too. So the program that updates the stack writes the rehearsal's objects itself, with its own rights.
"""

from __future__ import annotations

import re

#: The phases of a rehearsal. In Ready, its namespace is isolated and has the copies.
COPYING, READY, FAILED = PHASES = ("Copying", "Ready", "Failed")
#: The cluster ends a rehearsal that was not renewed for this long.
EXPIRY_SECONDS = 60.0
#: The priority of its pods, which is the lowest that a pod can have.
PRIORITY = -(2**31)
#: On the saved log of a rehearsal's pod, in place of all the pod's labels: the rehearsal's id.
LABEL = "h9s.io/rehearsal"

ID = re.compile(r"[0-9a-f]{6}")
_MARK = "--rehearsal-"
_NAMESPACE = re.compile(rf"(.+){_MARK}({ID.pattern})")
#: The longest name of a namespace whose stacks can be rehearsed.
MAX_ORIGINAL_LENGTH = 63 - len(_MARK) - 6


def namespace_name(original: str, rehearsal_id: str) -> str:
    """Return the name of a rehearsal's namespace."""
    return f"{original}{_MARK}{rehearsal_id}"


def id_of(namespace: str) -> str:
    """Return the id of the rehearsal that has this namespace, or "" for any other namespace."""
    found = _NAMESPACE.fullmatch(namespace) if _MARK in namespace else None
    return found[2] if found else ""


def is_rehearsal(namespace: str) -> bool:
    """Return whether the namespace is that of a rehearsal."""
    return bool(id_of(namespace))


def original_of(namespace: str) -> str:
    """Return the original of a rehearsal's namespace. Any other namespace is its own original."""
    return namespace.rpartition(_MARK)[0] if is_rehearsal(namespace) else namespace


def group_name(namespace: str) -> str:
    """Return the name of the SnapshotGroup, in the original, from which a rehearsal gets its copies."""
    return f"rehearsal-{id_of(namespace)}"


def saved_pod_name(namespace: str, pod: str) -> str:
    """Return the name under which the original has the saved logs of a rehearsal's pod."""
    return f"rehearsal-{id_of(namespace)}-{pod}"
