"""Recognizes the emptyDirs that only stand for a tmpfs of Docker. Pure.

A tmpfs ends with its container, so nobody keeps data there: neither a drain nor a backup has to mention it.
"""

from __future__ import annotations

import posixpath

from h9s._pb.core_pb2 import Pod
from h9s.api.stacks import stack_labels
from h9s.api.workloads import pods


def tmpfs_volumes(pod: Pod) -> set[str]:
    """Return the names of the pod's emptyDirs in memory that give way to a tmpfs wherever they are
    mounted."""
    replaced, kept = set(), set()
    for container in pods.all_containers(pod):
        lines = stack_labels.container_annotation(
            pod.metadata.annotations, stack_labels.TMPFS, container.name
        )
        paths = {posixpath.normpath(line.strip().partition(":")[0]) for line in lines.splitlines()}
        for mount in container.volume_mounts:
            if posixpath.normpath(mount.mount_path) in paths:
                replaced.add(mount.name)
            else:
                kept.add(mount.name)
    in_memory = {each.name for each in pod.spec.volumes if each.empty_dir.medium == "Memory"}
    return (in_memory & replaced) - kept
