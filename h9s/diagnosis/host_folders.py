"""Host folders that are lost, services that may not have the right one, and unfinished pushes.

A *push* uploads a local folder into a claim, as `howbectl volume push` does.
"""

from __future__ import annotations

from collections.abc import Iterable

from h9s._pb.apps_pb2 import Deployment
from h9s._pb.core_pb2 import Node, Pod
from h9s._pb.volumes_pb2 import PersistentVolumeClaim
from h9s.api.kinds import ApiObject
from h9s.api.stacks.stack_labels import SERVICE_LABEL
from h9s.api.stacks.stack_volumes import CONTENT, PARTIAL
from h9s.api.volumes import host_folders
from h9s.api.volumes.untied_host_folders import has_one_pod, names_its_node, untied_paths
from h9s.diagnosis.snapshot import Query, Snapshot
from h9s.diagnosis.verdict import Verdict, listed


def folder_problem(obj: ApiObject, snapshot: Snapshot) -> Verdict | None:
    """Return a warning about a service that nothing ties to the node of its host folder, or that uses the
    folder on another node than the rest of its stack."""
    if not (isinstance(obj, Deployment) and SERVICE_LABEL in obj.metadata.labels and has_one_pod(obj)):
        return None
    template, namespace = obj.spec.template, obj.metadata.namespace
    if not host_folders.data_paths(template.spec) or not snapshot.sees(
        Query(PersistentVolumeClaim, namespace)
    ):
        return None
    claims = snapshot.find(PersistentVolumeClaim, namespace)
    if paths := untied_paths(obj, template, claims):
        cause = f"it writes to {listed(paths)} on its machine, but a new pod may start on another machine"
        step = "deploy the stack again, which ties the service to the node it runs on"
        for claim in (each for each in claims if each.metadata.HasField("deletion_timestamp")):
            if host_folders.mounts(template.spec, host_folders.folder_of(claim)):
                cause += f", since the claim {claim.metadata.name} is being deleted"
                step = "run `howbectl stack rm`, which leaves the folder as it is, and deploy the stack again"
        return Verdict("warning", "Not tied", cause, step)
    if names_its_node(template.spec):
        return None
    # A tie is a claim that stands for a host folder, and keeps its services on that folder's machine.
    for claim in filter(host_folders.is_tie, claims):
        node = host_folders.services_apart(claim).get(obj.metadata.labels[SERVICE_LABEL])
        if node and host_folders.is_for(claim, template.metadata.labels):
            folder = host_folders.folder_of(claim)
            home = host_folders.node_of(claim)
            return Verdict(
                "warning",
                "Apart",
                f"it uses the {folder} on node {node}, while other services of the stack use the one on "
                f"{home}",
                "choose its machine in the Compose file, for example with the constraint `node.hostname == "
                f"{home}`",
            ).through(claim)
    return None


def missing_folder(pods: Iterable[Pod], snapshot: Snapshot) -> Verdict | None:
    """Return a warning about a service that has started on an empty folder, because its own was gone."""
    for pod in pods:
        if SERVICE_LABEL not in pod.metadata.labels or not host_folders.data_paths(pod.spec):
            continue
        for event in snapshot.warnings(pod):
            if event.reason == host_folders.FOLDER_MISSING:
                step = f"put the files back on node {pod.spec.node_name}, then delete the pod"
                return Verdict("warning", "Folder gone", event.message, step).through(pod)
    return None


def partial_push(obj: ApiObject) -> Verdict | None:
    """Return a warning about a claim into which a push has begun to write, and has not ended."""
    if not (
        isinstance(obj, PersistentVolumeClaim)
        and obj.metadata.annotations.get(CONTENT, "").startswith(PARTIAL)
    ):
        return None
    cause = "a push to it has not finished, so it may contain a mix of old and new files"
    step = (
        "if that push is no longer running, push again; or restore the claim and remove its annotation "
        f"{CONTENT}"
    )
    return Verdict("warning", "Partly pushed", cause, step)


def lost_folder(claim: PersistentVolumeClaim, snapshot: Snapshot) -> Verdict | None:
    """Return the verdict on the claim of a host folder whose node is no longer in the cluster."""
    node = host_folders.node_of(claim) if host_folders.is_tie(claim) else ""
    if not node or snapshot.get(Node, "", node) is not None or not snapshot.sees(Query(Node)):
        return None
    cause = f"{host_folders.folder_of(claim)} is on node {node}, which has left the cluster"
    step = "restore the stack from a backup, or copy the files to another machine and deploy it again"
    return Verdict("error", "Lost", cause, step)
