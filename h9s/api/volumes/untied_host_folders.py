"""Which folders of its machine a workload writes to although its next pod may run elsewhere. Pure."""

from __future__ import annotations

from collections.abc import Iterable

from h9s._pb.apps_pb2 import DaemonSet
from h9s._pb.batch_pb2 import Job
from h9s._pb.core_pb2 import Pod, PodSpec, PodTemplateSpec
from h9s._pb.volumes_pb2 import PersistentVolumeClaim
from h9s.api.kinds import ApiObject
from h9s.api.volumes import host_folders, storage


def has_one_pod(workload: ApiObject) -> bool:
    """Return whether the workload runs at most one pod at a time.

    Only such a workload is tied to the machine that has its folder.
    """
    if isinstance(workload, Job):
        return workload.spec.parallelism <= 1
    if isinstance(workload, DaemonSet):
        return False
    spec = getattr(workload, "spec", None)
    return getattr(spec, "replicas", 1) <= 1


def untied_paths(
    workload: ApiObject, pod: Pod | PodTemplateSpec, claims: Iterable[PersistentVolumeClaim]
) -> list[str]:
    """Return the host paths that the workload writes to, although nothing keeps its pods on one machine.

    `pod` is the workload's template, or the workload itself if it is a pod. `claims` are those of its
    namespace.
    """
    if names_its_node(pod.spec):
        return []
    folders = [host_folders.folder_of(c) for c in claims if host_folders.is_for(c, pod.metadata.labels)]
    return [
        path
        for path, is_written in sorted(host_folders.data_paths(pod.spec).items())
        if is_written and not host_folders.is_shared(path, workload.metadata.annotations)
        if not any(host_folders.is_inside(path, folder) for folder in folders)
    ]


def names_its_node(spec: PodSpec) -> bool:
    """Return whether the pod can run on only one node, whichever nodes there are."""
    terms = (
        spec.affinity.node_affinity.required_during_scheduling_ignored_during_execution.node_selector_terms
    )
    is_named = len(terms) == 1 and any(
        each.key in (storage.HOSTNAME_LABEL, "metadata.name")
        and each.operator == "In"
        and len(each.values) == 1
        for each in (*terms[0].match_expressions, *terms[0].match_fields)
    )
    return is_named or bool(spec.node_name) or storage.HOSTNAME_LABEL in spec.node_selector
