"""Ties a stack's new pod to the node of its host folders, and warns of workloads that nothing ties."""

from __future__ import annotations

from h9s._pb.apps_pb2 import DaemonSet
from h9s._pb.core_pb2 import Node, Pod, PodSpec
from h9s._pb.volumes_pb2 import PersistentVolumeClaim, StorageClass
from h9s.api.kinds import ApiObject, kind_of
from h9s.api.objects import controller_of
from h9s.api.stacks.stack_labels import SERVICE_LABEL, STACK_LABEL
from h9s.api.stacks.stack_volumes import volume_of_claim
from h9s.api.volumes import host_folders, storage
from h9s.api.volumes.untied_host_folders import has_one_pod, untied_paths
from h9s.api.workloads.pod_templates import template_of
from h9s.apiserver.commit.read_write_set import ReadWriteSet
from h9s.placement import node_affinity

_CLAIM = kind_of(PersistentVolumeClaim)
_CLASS = kind_of(StorageClass)
_NODE = kind_of(Node)
#: The taints of a node whose machine is lost.
_LOST = ("node.kubernetes.io/not-ready", "node.kubernetes.io/unreachable")
#: A selector with only these labels chooses no machine, even if the cluster has only one that matches it now.
_PLATFORM = {"kubernetes.io/os", "kubernetes.io/arch"}


def tie(pod: Pod, keys: ReadWriteSet) -> None:
    """Tie a stack's pod to the node of its host folders, in place. Each folder has a claim on that node, and
    the pod gets a volume for the claim.

    The claims are read without guards. If a folder moves at the same moment, the pod is replaced afterwards.
    """
    labels, spec = pod.metadata.labels, pod.spec
    has_data = any(
        each.HasField("host_path") or each.HasField("persistent_volume_claim") for each in spec.volumes
    )
    if STACK_LABEL not in labels or SERVICE_LABEL not in labels or not has_data:
        return
    service = labels[SERVICE_LABEL]
    for claim in _folder_claims(pod.metadata.namespace, keys):
        if not host_folders.is_for(claim, labels):
            continue
        # These services do not follow the claim. Each has a node of its own, or "" if it is tied to none.
        nodes_apart = host_folders.services_apart(claim)
        if not host_folders.mounts(spec, host_folders.folder_of(claim)):
            placed_with = claim.metadata.annotations.get(host_folders.PLACED_WITH, "").split(",")
            # The pod does not use the folder, but its new volumes must be made on the folder's node.
            if service in placed_with and _gets_new_volume(pod, keys):
                _add(spec, claim)
            continue
        if host_folders.is_adopted(claim):
            host_folders.mount_adopted(spec, claim)
        elif service not in nodes_apart:
            _add(spec, claim)
        elif nodes_apart[service]:
            # The service uses the same path on another node.
            spec.node_selector[storage.HOSTNAME_LABEL] = nodes_apart[service]
        else:
            continue
        # Like a pod with a named volume, a tied pod is not evicted from a lost machine, where its data is.
        for key in sorted(set(_LOST) - {each.key for each in spec.tolerations}):
            spec.tolerations.add(key=key, operator="Exists", effect="NoExecute")


def _folder_claims(namespace: str, keys: ReadWriteSet) -> list[PersistentVolumeClaim]:
    """Return the namespace's claims of host folders. Only those whose bytes contain the mark are decoded."""
    mark = host_folders.FOLDER.encode()
    stored = sorted(each for each in keys.scan_unguarded(_CLAIM, namespace) if mark in each[1])
    return [PersistentVolumeClaim.FromString(value) for _, value in stored]


def _gets_new_volume(pod: Pod, keys: ReadWriteSet) -> bool:
    stored = (keys.peek(_CLAIM, pod.metadata.namespace, name) for name in storage.claim_names(pod))
    return any(not PersistentVolumeClaim.FromString(each or b"").spec.volume_name for each in stored)


def _add(spec: PodSpec, claim: PersistentVolumeClaim) -> None:
    """Add a volume for the claim, unless the pod has one. No container mounts it, so a howbelet of any
    version runs the pod."""
    name = claim.metadata.name
    if not volume_of_claim(spec, name):
        spec.volumes.add(name=name).persistent_volume_claim.claim_name = name


def warning(new: ApiObject, old: ApiObject | None, keys: ReadWriteSet) -> str:
    """Return a warning about data that the object's next pod may not find. Return "" if there is no such
    data, or `old` had the same."""
    if isinstance(new, StorageClass) and (setting := new.metadata.annotations.get(host_folders.SHARED)):
        if new.metadata.name != storage.LOCAL_PATH_CLASS:
            return f"{host_folders.SHARED} applies only to the class {storage.LOCAL_PATH_CLASS}"
        if not all(each.strip().startswith("/") and "*" not in each for each in setting.split(",")):
            return f"{host_folders.SHARED} takes absolute paths without patterns, separated by commas"
    paths = _untied(new, keys)
    if not paths or (old is not None and paths <= _untied(old, keys)):
        return ""
    cure = (
        "`howbectl stack deploy` ties it to the machine that has the folder"
        if STACK_LABEL in new.metadata.labels
        else f"use a claim, or choose the machine with a nodeSelector for {storage.HOSTNAME_LABEL}"
    )
    return (
        f"hostPath {min(paths)[:200]}: each machine has its own copy, and a new pod may start on another "
        f"machine, on an empty folder: {cure}"
    )


def _untied(obj: ApiObject, keys: ReadWriteSet) -> set[str]:
    """Return the host paths in which a workload with one pod keeps data, although nothing keeps that pod on
    one machine."""
    pod = obj if isinstance(obj, Pod) else template_of(obj)
    if pod is None or not pod.spec.volumes or isinstance(obj, DaemonSet) or controller_of(obj) is not None:
        return set()
    if not (has_one_pod(obj) and any(host_folders.data_paths(pod.spec).values())):
        return set()
    local_class = StorageClass.FromString(keys.peek(_CLASS, "", storage.LOCAL_PATH_CLASS) or b"")
    found = untied_paths(obj, pod, _folder_claims(obj.metadata.namespace, keys))
    paths = {path for path in found if not host_folders.is_shared(path, local_class.metadata.annotations)}
    return set() if paths and _selects_one_node(pod.spec, keys) else paths


def _selects_one_node(spec: PodSpec, keys: ReadWriteSet) -> bool:
    """Return whether the pod selects exactly one node, for example by a label that only the machine with the
    disk has."""
    if node_affinity.required_terms(spec) is None and _PLATFORM.issuperset(spec.node_selector):
        return False
    nodes = (Node.FromString(value) for _, value in keys.scan_unguarded(_NODE, ""))
    return sum(node_affinity.matches(spec, node) for node in nodes) == 1
