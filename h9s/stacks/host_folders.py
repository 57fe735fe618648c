"""The part of a deploy that asks the cluster for the stack's host folders. `ties.py` decides."""

from __future__ import annotations

import copy
from collections.abc import Collection, Iterable, Sequence
from typing import TYPE_CHECKING

from h9s._pb.apps_pb2 import DaemonSet
from h9s._pb.core_pb2 import Pod
from h9s._pb.host_folders_pb2 import FindFoldersResponse
from h9s._pb.volumes_pb2 import PersistentVolumeClaim
from h9s.api.kinds import ApiObject
from h9s.api.managed_fields.steps import Action, Step
from h9s.api.stacks.stack_volumes import IMAGE_VOLUMES
from h9s.api.volumes import host_folders, storage
from h9s.api.volumes.untied_host_folders import has_one_pod, names_its_node
from h9s.api.workloads import pods
from h9s.errors import AdmissionError, ForbiddenError, RefusedError
from h9s.stacks import host_folder_ties
from h9s.stacks.host_folder_ties import Ties
from h9s.stacks.members import Stack, Workload, service_of, stack_of

if TYPE_CHECKING:
    from h9s.client.client import Client


class HostFolders:
    """Of one attempt at a deploy. `staying`: the services that stay although the manifests lack them."""

    def __init__(
        self,
        stack: Stack,
        manifests: Sequence[ApiObject],
        members: Sequence[ApiObject],
        running: Sequence[Pod],
        staying: Collection[str],
    ) -> None:
        self._stack, self._running = stack, running
        #: They get the annotation `host_folders.SHARED`.
        self.manifests = [copy.deepcopy(each) if isinstance(each, Workload) else each for each in manifests]
        self._deployed = {service_of(each): each for each in members if isinstance(each, Workload)}
        self._wanted = {service_of(each): each for each in self.manifests if isinstance(each, Workload)}
        self._workloads = {name: it for name, it in self._deployed.items() if name in staying} | self._wanted
        self._claims: list[PersistentVolumeClaim] = []

    async def tie(self, client: Client, *, may_lose: bool) -> Ties:
        """What the deploy has to write and to say. Raises RefusedError, and what reading raises."""
        if not any(host_folders.data_paths(it.spec.template.spec) for it in self._workloads.values()):
            return Ties()
        present = (await client.list(PersistentVolumeClaim, self._stack.namespace)).items
        existing = [each for each in present if not each.metadata.HasField("deletion_timestamp")]
        folders = list(filter(host_folders.folder_of, existing))
        self._claims = [each for each in folders if stack_of(each) == self._stack.name]
        asked = {name: self._pod(each) for name, each in self._workloads.items()}
        asked = {name: pod for name, pod in asked.items() if host_folders.data_paths(pod.spec)}
        try:
            found = await client.find_folders(self._stack.namespace, asked.values())
        except (ForbiddenError, AdmissionError) as error:
            if new := self._untied_paths(only_new=True):
                error.message = (
                    f"to find the machine that has {new[0]}, you must be allowed to mount it: {error.message}"
                )
                raise
            return self._untied(f"you may not look for it ({error.message})")
        paths = {path for pod in asked.values() for path in host_folders.data_paths(pod.spec)}
        shared = self._shared(found, paths)
        self._mark(shared)
        tied = [each for each in self._claims if host_folders.is_tie(each)]
        freed = [each for each in tied if _is_freed(each, paths, shared)]
        services = [self._service(name, asked.get(name), shared) for name in sorted(self._workloads)]
        kept = [each for each in tied if each not in freed]
        planned = host_folder_ties.Planner(self._stack, services, kept, found, may_lose=may_lose).plan()
        for claim in (each for each in folders if each not in self._claims):
            self._give_way(planned, claim)
        self._require_free_names(planned, present)
        planned.steps += [Step(Action.PRUNE, each, before=each) for each in freed]
        for folder in map(host_folders.folder_of, freed):
            planned.add_note(folder, f"{folder} is shared now: new pods may start on any node")
        planned.warnings += _doubts(found, shared)
        return planned

    def _pod(self, workload: Workload) -> Pod:
        """As admission will make it, but for the ties."""
        pod = Pod(metadata=workload.spec.template.metadata, spec=workload.spec.template.spec)
        for claim in filter(host_folders.is_adopted, self._claims):
            folder = host_folders.folder_of(claim)
            for path in host_folders.data_paths(pod.spec):
                is_lost = isinstance(workload, DaemonSet) or not host_folders.is_inside(path, folder)
                if is_lost and host_folders.overlaps(path, folder):
                    cure = (
                        "a global service cannot have it"
                        if isinstance(workload, DaemonSet)
                        else "mount that alone"
                    )
                    raise RefusedError(
                        f"service {service_of(workload)} would see old files in {path}: the volume"
                        f" {claim.metadata.name} has taken the place of {folder}, and {cure}"
                    )
            host_folders.mount_adopted(pod.spec, claim)
        unnamed = workload.metadata.annotations.get(IMAGE_VOLUMES)
        if unnamed and unnamed not in storage.claim_names(pod):
            pod.spec.volumes.add(name="unnamed").persistent_volume_claim.claim_name = unnamed
        return pod

    def _service(self, name: str, asked: Pod | None, shared: Collection[str]) -> host_folder_ties.Service:
        workload, before = self._workloads[name], self._deployed.get(name)
        pod = asked or self._pod(workload)
        # Those with a volume in their manifest are on NFS.
        local = {
            c.metadata.name
            for c in self.manifests
            if isinstance(c, PersistentVolumeClaim) and not c.spec.volume_name
        }
        local |= {each.metadata.name for each in self._claims}
        own = [
            each
            for each in self._running
            if (stack_of(each), service_of(each)) == (self._stack.name, name)
            if each.spec.node_name and not pods.is_terminal(each)
        ]
        nodes = {each.spec.node_name for each in list(filter(pods.is_active, own)) or own}
        return host_folder_ties.Service(
            name,
            {
                path: writes
                for path, writes in host_folders.data_paths(pod.spec).items()
                if path not in shared
            },
            has_one_pod(workload),
            frozenset(local.intersection(storage.claim_names(pod))),
            earlier=host_folders.data_paths(before.spec.template.spec) if before else (),
            node=nodes.pop() if len(nodes) == 1 else "",
        )

    def _shared(self, found: FindFoldersResponse, paths: Collection[str]) -> set[str]:
        """The paths that tie nothing. One node with a network file system is enough, since another may be
        its server; but a tie ends only if its own node has one."""
        nodes, shared = host_folder_ties.Nodes(found), set()
        for path in paths:
            remote = nodes.having(host_folders.ON_NETWORK, [path])
            if (claim := self._claim_for(path)) is not None:
                is_remote = host_folders.node_of(claim) in remote
            else:
                is_remote = bool(
                    remote or (self._was_shared(path) and nodes.having(host_folders.UNKNOWN, [path]))
                )
            is_labelled = any(
                host_folders.is_shared(path, it.metadata.annotations) for it in self._wanted.values()
            )
            shared |= {path} if is_remote or is_labelled or path in found.shared_paths else set()
        return shared

    def _claim_for(self, path: str) -> PersistentVolumeClaim | None:
        return next(
            (it for it in self._claims if host_folders.is_inside(path, host_folders.folder_of(it))), None
        )

    def _was_shared(self, path: str) -> bool:
        return any(host_folders.is_shared(path, it.metadata.annotations) for it in self._deployed.values())

    def _mark(self, shared: Collection[str]) -> None:
        """From this, `why` and admission know that the workload needs no tie."""
        for workload in self._wanted.values():
            own = sorted(it for it in host_folders.data_paths(workload.spec.template.spec) if it in shared)
            if own:
                workload.metadata.annotations[host_folders.SHARED] = ",".join(own)

    def _untied_paths(self, *, only_new: bool = False) -> list[str]:
        earlier = written_paths(self._deployed.values()) if only_new else ()
        wanted = written_paths(self._wanted.values())
        return [it for it in wanted if not (self._claim_for(it) or self._was_shared(it) or it in earlier)]

    def _untied(self, cause: str) -> Ties:
        """Leave all as it is."""
        paths = (host_folders.data_paths(each.spec.template.spec) for each in self._wanted.values())
        self._mark({path for own in paths for path in own if self._was_shared(path)})
        text = "each machine has its own, and a new pod may start on any of them, because"
        return Ties(warnings=[f"{path}: {text} {cause}" for path in self._untied_paths()])

    def _give_way(self, planned: Ties, other: PersistentVolumeClaim) -> None:
        """A namespace has one claim for a path. If another stack has it, that folder ties nothing here."""
        folder = host_folders.folder_of(other)
        if not any(step.message.metadata.name == other.metadata.name for step in planned.steps):
            return
        problem = (
            f"{folder}: stack {stack_of(other)} has its claim in this namespace, so a new pod may start on"
            " any machine: choose one with the constraint `node.hostname == NAME`, or another namespace"
        )
        if any(host_folders.is_inside(path, folder) for path in self._untied_paths(only_new=True)):
            raise RefusedError(problem)
        planned.steps = [
            step
            for step in planned.steps
            if not host_folders.is_inside(step.message.metadata.annotations[host_folders.FOLDER], folder)
        ]
        planned.notes_by_folder.pop(folder, None)
        specs = (each.spec.template.spec for each in self._workloads.values())
        if any(host_folders.mounts(spec, folder) and not names_its_node(spec) for spec in specs):
            planned.warnings.append(problem)

    def _require_free_names(self, planned: Ties, present: Sequence[PersistentVolumeClaim]) -> None:
        named = (each for each in (*self.manifests, *present) if isinstance(each, PersistentVolumeClaim))
        others = {each.metadata.name: each for each in named}
        for step in (each for each in planned.steps if each.action is Action.CREATE):
            if (other := others.get(step.message.metadata.name)) is not None:
                cause = (
                    "is being deleted: stop the pods that use it, and deploy again"
                    if other.metadata.HasField("deletion_timestamp")
                    else "is another volume: rename or delete that, or choose another namespace with -n"
                )
                path = step.message.metadata.annotations[host_folders.FOLDER]
                raise RefusedError(f"{path} needs the claim {other.metadata.name}, which {cause}")


def written_paths(objects: Iterable[ApiObject]) -> list[str]:
    """The folders of machines that services write to which have one pod, and do not name its node."""
    single = (each for each in objects if isinstance(each, Workload) and has_one_pod(each))
    specs = (each.spec.template.spec for each in single if not names_its_node(each.spec.template.spec))
    return sorted(
        {path for spec in specs for path, writes in host_folders.data_paths(spec).items() if writes}
    )


def _is_freed(claim: PersistentVolumeClaim, paths: Collection[str], shared: Collection[str]) -> bool:
    own = [path for path in paths if host_folders.is_inside(path, host_folders.folder_of(claim))]
    return bool(own) and all(path in shared for path in own)


def _doubts(found: FindFoldersResponse, shared: Collection[str]) -> list[str]:
    nodes, doubts = host_folder_ties.Nodes(found), []
    for path in sorted(it for it in shared if nodes.having(host_folders.ON_NETWORK, [it])):
        # One machine with files of its own may be the server.
        filled = nodes.having(host_folders.FILLED, [path])
        lacking = nodes.having(host_folders.MISSING, [path]) | nodes.having(host_folders.EMPTY, [path])
        if lacking := lacking | (filled if len(filled) > 1 else set()):
            names = ", ".join(sorted(lacking))
            doubts.append(
                f"{path} is on a network file system, but not on {names}: mount it there too, or a pod may"
                " start without the files"
            )
    return doubts + [
        f"another stack has moved files of {path} into a volume: this one sees them as they were before"
        for path in found.adopted_paths
    ]
