"""Judges the annotations with which a pod asks for Docker settings that Kubernetes has no fields for. Pure.

Each annotation may ask for only as much as the Pod Security Standards allow for the most similar field. A
value that cannot be parsed is a violation. The functions in `_RULES` return what is wrong with a value, or
"".
"""

from __future__ import annotations

import math
import re
from collections.abc import Iterator, Mapping

from h9s.api.stacks import stack_labels
from h9s.apiserver.admission.security.policy import BASELINE, RESTRICTED

#: The highest value of each limit. Beyond Linux's defaults, the first five give what only the capabilities
#: IPC_LOCK, SYS_NICE and SYS_RESOURCE would.
_ULIMITS = {
    "memlock": 8 * 2**20,
    "msgqueue": 819_200,
    "nice": 0,
    "rtprio": 0,
    "sigpending": 2**16,
    **dict.fromkeys(
        ("as", "core", "cpu", "data", "fsize", "locks", "nofile", "nproc", "rss", "rttime", "stack"), math.inf
    ),
}
_ULIMIT = re.compile(r"([a-z]+)=(-1|[0-9]{1,20})(?::(-1|[0-9]{1,20}))?")
_TMPFS_OPTION = re.compile(
    r"|defaults|r[ow]|nodev|(no)?(exec|suid|atime|diratime|relatime|strictatime)|a?sync|dirsync"
    r"|(size|mode|uid|gid|nr_inodes|nr_blocks)=[0-9]+[a-zA-Z%]{0,3}"
)
_MAX_SHOWN = 80


def _devices(value: str) -> str:
    return "must not be set" if value.strip() else ""


def _ulimits(value: str) -> str:
    for entry in filter(None, map(str.strip, value.split(","))):
        found = _ULIMIT.fullmatch(entry)
        if found is None or found[1] not in _ULIMITS:
            return f"must not include {entry[:_MAX_SHOWN]!r}"
        limit = _ULIMITS[found[1]]
        # An entry is `NAME=SOFT` or `NAME=SOFT:HARD`, and both limits are checked. A missing hard limit
        # counts as "0" here, which always passes. -1 means unlimited.
        if any((math.inf if each == "-1" else int(each)) > limit for each in found.groups("0")[1:]):
            return f"must not raise {found[1]} above {limit}"
    return ""


def _tmpfs(value: str) -> str:
    # Each line is a path with its options, such as `/run:size=64m,noexec`.
    options = (each.strip() for line in value.splitlines() for each in line.partition(":")[2].split(","))
    wrong = next((each for each in options if not _TMPFS_OPTION.fullmatch(each)), "")
    return f"must not include the option {wrong[:_MAX_SHOWN]!r}" if wrong else ""


def _user(value: str) -> str:
    """Return what is wrong with the user, or "". Only the image knows whether another name also has the uid
    0. That case is left to the howbelet, which starts no such container in a pod with runAsNonRoot."""
    is_root = value and re.fullmatch(r"root|[-+]?0*", value.partition(":")[0].strip())
    return "must not name root or 0" if is_root else ""


#: For each annotation: the lowest level that judges it, the reason, and what is wrong with a value.
_RULES = {
    stack_labels.DEVICES: (BASELINE, "host devices", _devices),
    stack_labels.TMPFS: (BASELINE, "tmpfs options", _tmpfs),
    stack_labels.ULIMITS: (BASELINE, "privileged ulimits", _ulimits),
    stack_labels.USER: (RESTRICTED, "root user", _user),
}


def is_judged(key: str) -> bool:
    """Return whether an annotation is one of those that this module judges, for the whole pod or for one
    container."""
    return _general_form(key) in _RULES


def violations(annotations: Mapping[str, str], level: int) -> Iterator[tuple[str, str]]:
    """Yield the reason and the detail for each kind of annotation that asks for too much."""
    keys = sorted(filter(is_judged, annotations))
    for name, (lowest, reason, problem_of) in _RULES.items():
        problems = ((key, problem_of(annotations[key])) for key in keys if _general_form(key) == name)
        if level >= lowest and (
            found := [f'annotation "{key}" {problem}' for key, problem in problems if problem]
        ):
            yield reason, "; ".join(found)


def _general_form(key: str) -> str:
    """Return the key of an annotation without the prefix that names a container: `h9s.io/user` for
    `web.container.h9s.io/user`."""
    # With two empty names, `for_container` returns just the separator ".container.".
    return key.rpartition(stack_labels.for_container("", ""))[2]
