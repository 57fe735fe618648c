"""Which device files a pod needs, and whether a node has them. Pure.

Each howbelet lists the device files of its machine in an annotation of its Node. A pod names those that it
needs in an annotation too, and runs only on a node that lists them. Unlike the resources of `devices.py`,
these files are not counted: as in Docker, any number of containers can have the same one.

A node without a list is taken to have every device. It runs h9s 0.4.0, or has too many devices to list.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping

from h9s._pb.core_pb2 import Node

#: On a Node: the device files of its machine, and the links to them, one per line.
PRESENT = "h9s.io/device-files"
#: On a pod: the device files, or folders of them, that its node must have, one per line.
NEEDED = "h9s.io/needs-devices"
#: The value of `PRESENT` on a machine whose devices are too many to list.
UNKNOWN = "unknown"

#: These paths are on every machine, or come and go with its programs and volumes.
_NOT_LISTED = re.compile(
    r"""/dev/(
        null|zero|full|u?random|kmsg|mem|port|console|ptmx|tty\d*|vcs[au]?\d*|std(in|out|err)
        |fuse|net|loop(-control|\d+(p\d+)?)|mapper/control|drbd\d*
        |block|char|cpu|disk/by-(diskseq|loop-[a-z]+)|fd|hugepages|mqueue|pts|shm
    )(/|$)""",
    re.VERBOSE,
)


def is_listed(path: str) -> bool:
    """Return whether a node that has a device at this path says so. Only such a path ties a pod to nodes."""
    return path.startswith("/dev/") and not _NOT_LISTED.match(path)


def needed_by(annotations: Mapping[str, str]) -> tuple[str, ...]:
    """Return the devices that a pod with these annotations needs."""
    return tuple(annotations[NEEDED].splitlines()) if NEEDED in annotations else ()


def present_on(node: Node) -> frozenset[str] | None:
    """Return the device files that the node lists, or None if it has no list."""
    text = node.metadata.annotations.get(PRESENT, UNKNOWN)
    return None if text == UNKNOWN else frozenset(text.splitlines())


def missing(needed: Iterable[str], present: frozenset[str] | None) -> list[str]:
    """Return the needed paths that are not present. A folder is present if a device in it is."""
    if present is None:
        return []
    absent = (path for path in needed if path not in present)
    return [path for path in absent if not any(each.startswith(f"{path}/") for each in present)]


def has_needed(node: Node, annotations: Mapping[str, str]) -> bool:
    """Return whether the node has all devices that a pod with these annotations needs."""
    needed = needed_by(annotations)
    return not needed or not missing(needed, present_on(node))
