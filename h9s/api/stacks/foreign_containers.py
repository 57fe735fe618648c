"""What nodes report about *foreign* containers: those of their Docker that h9s does not own. Pure.

Such a container counts while it runs, and while Docker would start it again at its own next start. A node
reports it in two places:

- A stack's pod has a condition with the containers that mount its host folders. Whoever sees the pod sees
  these, and only the node can follow the symbolic links in the pod's paths.
- The node has an annotation with all of them. It serves the cases in which the pod may be on another node: a
  service that also runs under Compose, and a folder that has been moved into a volume.
"""

from __future__ import annotations

import copy
import json
import re
from collections.abc import Iterable, Mapping, Sequence
from functools import lru_cache

from google.protobuf import json_format

from h9s._pb.core_pb2 import Node, Pod
from h9s._pb.meta_pb2 import Condition, ConditionDetails, ForeignContainer, ForeignMount
from h9s.api import conditions
from h9s.api.volumes import host_folders

#: The type of the pod's condition. The pod has it only while it is true.
CONDITION = "h9s.io/ForeignContainers"
#: On a node: its Docker's containers outside of h9s that belong to Compose or mount host folders, as JSON.
ANNOTATION = "h9s.io/foreign-containers"
#: On a Docker container outside of h9s: `true` if it is meant to run beside stacks and share their folders.
INTENDED_LABEL = "h9s.io/beside-stacks"

#: Many components watch the nodes, so the annotation leaves out what does not fit into this many bytes.
_LONGEST_ANNOTATION = 64 * 1024
_MOST_IN_CONDITION = 20
#: The folder of a volume in Docker's own storage. The name of an anonymous one has 64 hexadecimal digits.
_VOLUME = re.compile(r".*/volumes/[^/]+/_data")
_ANONYMOUS_VOLUME = re.compile(r".*/volumes/[0-9a-f]{64}/_data")


def compose_name(name: str) -> str:
    """Return the name that Compose gives to the project in a folder of this name."""
    return re.sub(r"[^a-z0-9_-]", "", name.lower()).lstrip("_-")


def on_folders(containers: Iterable[ForeignContainer], folders: Mapping[str, str]) -> list[ForeignContainer]:
    """Return the containers that mount one of the folders, a part or a parent of it, each with only these
    mounts. `folders` has each path as the stack names it, with its form without symbolic links."""
    found = []
    for container in containers:
        reduced = copy.deepcopy(container)
        del reduced.mounts[:]
        for mount in container.mounts:
            touched = [folder for folder, real in folders.items() if _touches(mount, folder, real)]
            if touched:
                reduced.mounts.add(source=mount.source, writes=mount.writes, folders=touched)
            elif _writes_data(mount):
                reduced.writes_elsewhere = True
        if reduced.mounts:
            found.append(reduced)
    return found


def _touches(mount: ForeignMount, folder: str, real_folder: str) -> bool:
    is_same_spelling = mount.source == folder
    return is_same_spelling or host_folders.overlaps(mount.real_source or mount.source, real_folder)


def _writes_data(mount: ForeignMount) -> bool:
    is_incidental = host_folders.is_system_path(mount.source) or _ANONYMOUS_VOLUME.fullmatch(mount.source)
    return mount.writes and not is_incidental


def pod_condition(containers: Sequence[ForeignContainer]) -> Condition:
    """Return the condition of a pod whose folders these containers mount. Of many, it keeps the writers."""
    writers_first = sorted(containers, key=lambda each: not any(mount.writes for mount in each.mounts))
    kept = writers_first[:_MOST_IN_CONDITION]
    names = ", ".join(each.name for each in kept)
    return Condition(
        type=CONDITION,
        status="True",
        reason="FolderIsMounted",
        message=f"containers outside of h9s mount its host folders: {names}",
        details=ConditionDetails(foreign_containers=kept),
    )


def of_pod(pod: Pod) -> Sequence[ForeignContainer]:
    """Return the foreign containers that mount the pod's host folders."""
    condition = conditions.get(pod.status.conditions, CONDITION)
    return condition.details.foreign_containers if condition else ()


def node_annotation(containers: Iterable[ForeignContainer]) -> str:
    """Return the annotation with the containers that belong to Compose or mount host folders, or ""."""
    entries, size = [], 0
    for container in containers:
        short = copy.deepcopy(container)
        short.ClearField("image")
        del short.mounts[:]
        for mount in container.mounts:
            if not (host_folders.is_system_path(mount.source) or _VOLUME.fullmatch(mount.source)):
                short.mounts.append(mount)
        entry = json.dumps(json_format.MessageToDict(short), separators=(",", ":"))
        if (short.project or short.mounts) and size + len(entry) < _LONGEST_ANNOTATION:
            entries.append(entry)
            size += len(entry) + 1
    return f"[{','.join(entries)}]" if entries else ""


def of_node(node: Node) -> Sequence[ForeignContainer]:
    """Return the containers in the node's annotation. They are shared, and must not be changed."""
    return _read(node.metadata.annotations.get(ANNOTATION, ""))


@lru_cache(maxsize=64)
def _read(annotation: str) -> Sequence[ForeignContainer]:
    try:
        document = {"foreignContainers": json.loads(annotation or "[]")}
        details = json_format.ParseDict(document, ConditionDetails(), ignore_unknown_fields=True)
    except (ValueError, TypeError, json_format.ParseError):
        # Somebody has edited it, and the node is about to write it again.
        return ()
    return tuple(details.foreign_containers)
