"""The HostFolders service: a deploy asks it which machines have the folders of a stack, and what their
Docker has of its project."""

from __future__ import annotations

import asyncio
import copy
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass

import grpc
import grpc.aio

from h9s._pb import api_pb2, host_folders_pb2_grpc
from h9s._pb.core_pb2 import Namespace, Node, Pod
from h9s._pb.host_folders_pb2 import (
    FindFoldersRequest,
    FindFoldersResponse,
    FindInDockerRequest,
    FindInDockerResponse,
    HostFolder,
    LookAtFoldersRequest,
    NodeFolders,
)
from h9s._pb.volumes_pb2 import PersistentVolume, PersistentVolumeClaim, StorageClass
from h9s.api import conditions
from h9s.api.cluster import releases
from h9s.api.kinds import kind_of
from h9s.api.stacks.stack_labels import SERVICE_LABEL, STACK_LABEL
from h9s.api.volumes import host_folders, replication, storage
from h9s.apiserver.admission.quotas import QuotaExceededError
from h9s.apiserver.admission.security.policy import PRIVILEGED, policy_of
from h9s.apiserver.auth.attributes import Attributes
from h9s.apiserver.commit.committer import Committer
from h9s.apiserver.commit.object_metadata import POD
from h9s.apiserver.nodes import docker_search
from h9s.apiserver.nodes.howbelet_channels import HowbeletChannels
from h9s.apiserver.rpc.calls import Service, ServicerContext, grpc_method
from h9s.apiserver.stored_objects import DecodedObjects, find
from h9s.client import operations
from h9s.errors import AdmissionError, ForbiddenError, InvalidError, TooLargeError, UnavailableError
from h9s.pki import Identity
from h9s.placement import node_affinity
from h9s.placement.volume_matching import node_affinity_terms
from h9s.store.protocol import View

MAX_PODS = 500
MAX_PATHS = 2000
#: Time enough for a disk to spin up.
LOOK_SECONDS = 15.0


@dataclass(kw_only=True, eq=False)
class HostFoldersService(Service, host_folders_pb2_grpc.HostFoldersServicer):
    """Asks the nodes which host folders they have. Whoever may run a pod with a hostPath could look at that
    path on each node anyway."""

    committer: Committer
    channels: HowbeletChannels

    @grpc_method
    async def FindFolders(
        self, request: FindFoldersRequest, caller: Identity, context: ServicerContext
    ) -> FindFoldersResponse:
        """Return which nodes have the host folders of a stack's pods. Raises what the creation of one of the
        pods would raise."""
        await self.authorize(caller, Attributes.of_kind("create", POD, request.namespace), context)
        paths = sorted({path for pod in request.pods for path in host_folders.data_paths(pod.spec)})
        if len(request.pods) > MAX_PODS or len(paths) > MAX_PATHS:
            raise TooLargeError(
                f"a stack has at most {MAX_PODS} services and {MAX_PATHS:,} paths of machines"
            )
        view = await self.current_view(context)
        for pod in request.pods:
            await self._require_admitted(pod, request.namespace, caller, view, context)
        local_class = find(view, StorageClass, "", storage.LOCAL_PATH_CLASS) or StorageClass()
        shared = [path for path in paths if host_folders.is_shared(path, local_class.metadata.annotations)]
        paths = [path for path in paths if path not in shared]
        if not paths:
            return FindFoldersResponse(shared_paths=shared)
        # A node without a version has no howbelet.
        nodes = [each for each in DecodedObjects(Node).at(view) if each.status.node_info.kubelet_version]
        answers = await asyncio.gather(*(self._ask(node, paths) for node in nodes))
        others = await _claims_of_others(view, request)
        for node, answer in zip(nodes, answers, strict=True):
            _describe(answer, node, request, view)
            for claim in others:
                if host_folders.is_tie(claim) and host_folders.node_of(claim) == node.metadata.name:
                    for path in _overlapping(paths, claim):
                        answer.folders[path].tied = True
            await asyncio.sleep(0)
        adopting = [claim for claim in others if _has_adopted(claim, view)]
        adopted = {path for claim in adopting for path in _overlapping(paths, claim)}
        return FindFoldersResponse(nodes=answers, shared_paths=shared, adopted_paths=sorted(adopted))

    @grpc_method
    async def FindInDocker(
        self, request: FindInDockerRequest, caller: Identity, context: ServicerContext
    ) -> FindInDockerResponse:
        """Return what the Docker of each node has of a project, as far as the caller may know it."""
        creation = Attributes.of_kind("create", kind_of(PersistentVolumeClaim), request.namespace)
        await self.authorize(caller, creation, context)
        docker_search.require_valid(request)
        view = await self.current_view(context)
        nodes = list(DecodedObjects(Node).at(view))
        if not any(map(docker_search.has_docker, nodes)):
            return FindInDockerResponse()
        is_confined = not await self._may_see_machines(request.namespace, caller, view, context)
        question = docker_search.narrowed(request) if is_confined else request
        answers = await docker_search.ask_nodes(self.channels, nodes, question)
        if is_confined:
            answers = docker_search.without_details(answers)
        return FindInDockerResponse(nodes=answers)

    async def _may_see_machines(
        self, namespace: str, caller: Identity, view: View, context: ServicerContext
    ) -> bool:
        """Return whether the caller may inspect nodes, or could look at them through a pod."""
        with suppress(ForbiddenError):
            await self.authorize(caller, Attributes("get", "", "nodes", "proxy"), context)
            return True
        try:
            await self._require_admitted(
                docker_search.pod_that_sees_machine(), namespace, caller, view, context
            )
        except (ForbiddenError, AdmissionError, InvalidError):
            return False
        return True

    async def _require_admitted(
        self, pod: Pod, namespace: str, caller: Identity, view: View, context: ServicerContext
    ) -> None:
        """Raise what the creation of the pod would raise, except for an exceeded quota. A dry run asks roles,
        pod security, policies and webhooks, as the pod itself would."""
        trial = copy.deepcopy(pod)
        trial.metadata.namespace, trial.metadata.name, trial.metadata.generate_name = namespace, "", "look-"
        # With this label, admission could replace a hostPath by an adopted folder's claim before the hostPath
        # is judged.
        trial.metadata.labels.pop(SERVICE_LABEL, "")
        request = api_pb2.CommitRequest(dry_run=True)
        if find(view, Namespace, "", namespace) is None:
            new = Namespace()
            new.metadata.name = namespace
            request.operations.append(operations.create(new))
        request.operations.append(operations.create(trial))
        try:
            await self.committer.commit(request, caller, timeout=self.timeout(context))
        except QuotaExceededError:
            # The quota is checked last, so all else has passed. The service's present pod may be what
            # fills the quota.
            return

    async def _ask(self, node: Node, paths: Sequence[str]) -> NodeFolders:
        if not conditions.is_true(node.status.conditions, "Ready"):
            problem = "is not ready"
        elif too_old := releases.node_problem(node):
            problem = too_old
        else:
            try:
                howbelet = host_folders_pb2_grpc.LocalFoldersStub(self.channels.to(node))
                asked = LookAtFoldersRequest(paths=paths)
                answer: NodeFolders = await howbelet.LookAtFolders(asked, timeout=LOOK_SECONDS)
            except (UnavailableError, grpc.aio.AioRpcError):
                problem = "does not answer"
            else:
                return NodeFolders(folders=answer.folders)
        return NodeFolders(
            folders=dict.fromkeys(paths, HostFolder(state=host_folders.UNKNOWN, problem=problem))
        )


async def _claims_of_others(view: View, request: FindFoldersRequest) -> list[PersistentVolumeClaim]:
    """Return the claims of host folders that belong to other stacks, in all namespaces."""
    own = {(request.namespace, pod.metadata.labels.get(STACK_LABEL)) for pod in request.pods}
    found = []
    for count, stored in enumerate(view.scan(kind_of(PersistentVolumeClaim).key_prefix)):
        if host_folders.FOLDER.encode() in stored.value:
            claim = PersistentVolumeClaim.FromString(stored.value)
            is_own = (claim.metadata.namespace, claim.metadata.labels.get(STACK_LABEL)) in own
            if host_folders.folder_of(claim) and not is_own:
                found.append(claim)
        if count % 1000 == 999:
            await asyncio.sleep(0)
    return found


def _has_adopted(claim: PersistentVolumeClaim, view: View) -> bool:
    """Return whether the files of the claim's folder have been moved into its volume.

    Any editor can write a claim that says so, and get it bound. So its volume must confirm it. Moves up to
    0.4.0 did not mark the volume: such a claim counts if the pods of its namespace may use host folders.
    """
    if not host_folders.is_adopted(claim):
        return False
    volume = find(view, PersistentVolume, "", claim.spec.volume_name)
    if volume is not None and host_folders.confirms_adoption(volume, claim):
        return True
    namespace = find(view, Namespace, "", claim.metadata.namespace)
    return namespace is not None and policy_of(namespace.metadata).enforce.level == PRIVILEGED


def _overlapping(paths: Sequence[str], claim: PersistentVolumeClaim) -> list[str]:
    folder = host_folders.folder_of(claim)
    return [path for path in paths if host_folders.overlaps(path, folder)]


def _describe(answer: NodeFolders, node: Node, request: FindFoldersRequest, view: View) -> None:
    """Fill in the node's name, whether it takes pods, and the services that may run on it: those whose
    placement allows the node (`allowed_services`), and those whose volumes do (`reachable_services`)."""
    answer.node_name = node.metadata.name
    is_tainted = any(taint.effect != "PreferNoSchedule" for taint in node.spec.taints)
    is_ready = conditions.is_true(node.status.conditions, "Ready")
    answer.takes_pods = is_ready and not (is_tainted or node.spec.unschedulable)
    for pod in request.pods:
        service = pod.metadata.labels.get(SERVICE_LABEL, "")
        if node_affinity.matches(pod.spec, node):
            answer.allowed_services.append(service)
        claims = (find(view, PersistentVolumeClaim, request.namespace, it) for it in storage.claim_names(pod))
        volumes = (find(view, PersistentVolume, "", each.spec.volume_name) for each in claims if each)
        if all(_is_on(volume, node) for volume in volumes if volume):
            answer.reachable_services.append(service)


def _is_on(volume: PersistentVolume, node: Node) -> bool:
    if replication.is_replicated(volume):
        # Only the primary, which this label names, counts: other pods may keep the volume there.
        return volume.metadata.labels.get(storage.HOSTNAME_LABEL) == node.metadata.name
    terms = node_affinity_terms(volume)
    return terms is None or node_affinity.matches_any(terms, node.metadata.name, node.metadata.labels)
