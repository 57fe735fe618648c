"""Judges the containers outside of h9s that touch a stack. A deploy, `why` and `doctor` share these rules.

| The foreign container                                      | Level                                       |
|------------------------------------------------------------|---------------------------------------------|
| runs as the service's *twin*, and writes where that does   | error: two databases on one folder          |
| writes where the service does, now or after Docker's start | warning                                     |
| is the same service of the Compose project, on any node    | warning: the service runs twice             |
| writes to a folder that has been moved into a volume       | warning: the stack never gets that          |
| only reads, feeds a reader, or has the label for sharing   | ok: it is named, with no next step          |
"""

from __future__ import annotations

import shlex
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from typing import NamedTuple

from h9s._pb.core_pb2 import Node, Pod, PodSpec
from h9s._pb.meta_pb2 import ForeignContainer, ForeignMount
from h9s._pb.volumes_pb2 import PersistentVolumeClaim
from h9s.api.stacks import foreign_containers
from h9s.api.stacks.foreign_containers import INTENDED_LABEL, compose_name
from h9s.api.stacks.stack_labels import STACK_LABEL
from h9s.api.stacks.stack_names import object_name
from h9s.api.volumes import host_folders, storage
from h9s.api.workloads import pods
from h9s.diagnosis.snapshot import Query, Snapshot
from h9s.diagnosis.verdict import LEVELS, Verdict
from h9s.syntax.image_names import parse_reference

_OR_LABEL = f"If that is intended, give the container the label {INTENDED_LABEL}=true"


class Sighting(NamedTuple):
    """A foreign container, and the node that reports it. Nodes that share an engine report the same ones."""

    container: ForeignContainer
    node: str

    def __str__(self) -> str:
        return f"Docker's container {self.container.name} on node {self.node}"


class Finding(NamedTuple):
    """What one foreign container means for a service."""

    container_id: str
    verdict: Verdict


def is_twin(container: ForeignContainer, projects: Collection[str], spec: PodSpec) -> bool:
    """Return whether a container on a pod's folder is a second instance of that pod's program. It is if it is
    the same service of one of these Compose projects, or has the same image and no other data."""
    if _is_same_service(container, projects, spec):
        return True
    repositories = {parse_reference(each.image)[1] for each in spec.containers}
    return parse_reference(container.image)[1] in repositories and not container.writes_elsewhere


def _is_same_service(container: ForeignContainer, projects: Collection[str], spec: PodSpec) -> bool:
    if container.project not in projects or not container.service:
        return False
    return any(each.name == object_name(container.service) for each in spec.containers)


def on_host_folder(sighting: Sighting, paths: Mapping[str, bool], *, twin: bool) -> Iterator[Finding]:
    """Judge a container if it mounts one of a service's `paths`, which say whether the service writes."""
    container = sighting.container
    touched = [(mount, folder) for mount in container.mounts for folder in mount.folders if folder in paths]
    contested = [(mount, folder) for mount, folder in touched if mount.writes and paths[folder]]
    if contested and not container.is_intended:
        cause = f"{sighting} {_does(container, 'write to', 'writes to')} {_place(*contested[0])} too"
        if twin and container.runs:
            verdict = Verdict("error", "Second writer", f"{cause}, which damages a database", _end(sighting))
        else:
            step = _end(sighting) if twin else f"{_end(sighting)}. {_OR_LABEL}"
            verdict = Verdict("warning", "Second writer", cause, step)
        yield Finding(container.id, verdict)
    elif touched:
        mount, folder = max(touched, key=lambda each: each[0].writes)
        yield Finding(
            container.id, Verdict("ok", "", f"{sighting} {_use(container, mount)} {_place(mount, folder)}")
        )


def on_replaced_folder(sighting: Sighting, folder: str, claim: str) -> Iterator[Finding]:
    """Judge a container if it mounts a folder whose place a claim has taken, or is about to take."""
    container = sighting.container
    # A monitor that mounts `/` has no interest in this folder.
    mounts = [
        each
        for each in container.mounts
        if folder in each.folders and not host_folders.is_system_path(each.source)
    ]
    if not mounts:
        return
    mount = max(mounts, key=lambda each: each.writes)
    cause = (
        f"{sighting} {_use(container, mount)} {_place(mount, folder)}, but the stack has those files in the"
        f" volume {claim}, and neither sees the other's changes"
    )
    if mount.writes and not container.is_intended:
        yield Finding(
            container.id, Verdict("warning", "Old folder in use", cause, f"{_end(sighting)}. {_OR_LABEL}")
        )
    else:
        yield Finding(container.id, Verdict("ok", "", cause))


def on_any_node(
    sightings: Iterable[Sighting], projects: Collection[str], spec: PodSpec, adopted: Mapping[str, str]
) -> Iterator[Finding]:
    """Judge what the nodes' annotations say about a pod. `adopted` has the claim of each adopted folder."""
    for container, node in sightings:
        if _is_same_service(container, projects, spec) and not container.is_intended:
            sighting = Sighting(container, node)
            cause = (
                f"{sighting} {_does(container, 'run', 'runs')} the same service of the Compose project"
                f" {container.project}"
            )
            yield Finding(
                container.id, Verdict("warning", "Runs twice", cause, f"{_end(sighting)}. {_OR_LABEL}")
            )
        for folder, claim in adopted.items():
            for user in foreign_containers.on_folders([container], {folder: folder}):
                yield from on_replaced_folder(Sighting(user, node), folder, claim)


def sightings_of(nodes: Iterable[Node]) -> list[Sighting]:
    """Return the containers in the annotations of these nodes."""
    return [Sighting(each, node.metadata.name) for node in nodes for each in foreign_containers.of_node(node)]


def worst_of_each(findings: Iterable[Finding]) -> list[Verdict]:
    """Return one verdict for each container, the worst first."""
    by_container: dict[str, Verdict] = {}
    for each in sorted(findings, key=lambda each: LEVELS.index(each.verdict.level)):
        by_container.setdefault(each.container_id, each.verdict)
    return list(by_container.values())


def on_folders_of(pod: Pod) -> Iterator[Finding]:
    """Judge the containers in the condition of a stack's pod."""
    projects = [compose_name(pod.metadata.labels.get(STACK_LABEL, ""))]
    for container in foreign_containers.of_pod(pod):
        sighting, twin = Sighting(container, pod.spec.node_name), is_twin(container, projects, pod.spec)
        yield from on_host_folder(sighting, host_folders.data_paths(pod.spec), twin=twin)


def of_pods(own: Iterable[Pod], snapshot: Snapshot) -> list[Verdict]:
    """Return the verdicts on the foreign containers that touch these pods, the worst first."""
    active = [pod for pod in own if STACK_LABEL in pod.metadata.labels and pods.is_active(pod)]
    if not active:
        return []
    sees_nodes = snapshot.may_read(Query(Node))
    # What a node has reported before it went down may no longer be true, and must not hide the outage.
    reachable = (
        pod for pod in active if not (pods.is_on_lost_node(pod) or snapshot.is_down(pod.spec.node_name))
    )
    findings = [finding for pod in reachable for finding in on_folders_of(pod)]
    if sees_nodes:
        nodes = snapshot.find(Node, by=(foreign_containers.ANNOTATION,))
        sightings = sightings_of(node for node in nodes if not snapshot.is_down(node.metadata.name))
        for pod in active if sightings else ():
            projects = [compose_name(pod.metadata.labels[STACK_LABEL])]
            findings += on_any_node(sightings, projects, pod.spec, _adopted_folders(pod, snapshot))
    return worst_of_each(findings)


def with_foreign_containers(verdict: Verdict, own: Sequence[Pod], snapshot: Snapshot) -> Verdict:
    """Add the foreign containers that touch these pods to a verdict.

    A second writer comes before all other trouble, which it may well cause. A warning replaces only a good
    verdict. All other containers are named in the evidence.
    """
    found = of_pods(own, snapshot)
    if not found:
        return verdict
    first = found[0]
    if first.level == "error" or (first.is_warning and verdict.level == "ok"):
        earlier = (verdict.cause, *verdict.evidence) if verdict.is_unwell else verdict.evidence
        return first._replace(evidence=(*map(str, found[1:]), *earlier))
    return verdict._replace(evidence=(*verdict.evidence, *map(str, found)))


def _adopted_folders(pod: Pod, snapshot: Snapshot) -> dict[str, str]:
    namespace, names = pod.metadata.namespace, storage.claim_names(pod)
    if not names or not snapshot.may_read(Query(PersistentVolumeClaim, namespace)):
        return {}
    claims = (snapshot.get(PersistentVolumeClaim, namespace, name) for name in names)
    return adopted_folders(each for each in claims if each is not None)


def adopted_folders(claims: Iterable[PersistentVolumeClaim]) -> dict[str, str]:
    """Return the folders whose place these claims have taken, each with the name of its claim."""
    return {
        host_folders.folder_of(each): each.metadata.name for each in claims if host_folders.is_adopted(each)
    }


def _does(container: ForeignContainer, base_form: str, present: str) -> str:
    """Return a verb for what a container does, or would do after its restart."""
    if container.runs:
        return present
    policy = f"(stopped, restart policy {container.restart_policy})"
    return f"{policy} would come back when Docker restarts, and {base_form}"


def _use(container: ForeignContainer, mount: ForeignMount) -> str:
    return _does(container, "write to", "writes to") if mount.writes else _does(container, "read", "reads")


def _place(mount: ForeignMount, folder: str) -> str:
    return folder if mount.source == folder else f"{folder} (it mounts {mount.source})"


def _end(sighting: Sighting) -> str:
    """Return the step that ends a container for good."""
    name = shlex.quote(sighting.container.name)
    stop = f" and `docker stop {name}`" if sighting.container.runs else ""
    return f"run `docker update --restart=no {name}`{stop} on {sighting.node}"
