"""The part of a deploy that asks the cluster about the stack's host folders. It writes nothing.

1. It reads the claims of the namespace, and asks all nodes what they have at the stack's paths.
2. It sets the shared paths aside (`shared_paths.py`), and plans the ties of the others (`plan.py`).
3. It gives way to the claims that have the names which the ties need (`conflicts.py`).

The nodes answer only a user who may create pods with these mounts. For another user, all ties stay as they
are, and the deploy is refused only if a service begins to write to a path that has none.
"""

from __future__ import annotations

import copy
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING

from h9s._pb.core_pb2 import Pod
from h9s._pb.host_folders_pb2 import FindFoldersResponse
from h9s._pb.volumes_pb2 import PersistentVolumeClaim
from h9s.api.kinds import ApiObject
from h9s.api.managed_fields.steps import Step
from h9s.api.stacks.stack_labels import LOCALHOST_GROUP
from h9s.api.volumes import host_folders, storage
from h9s.api.volumes.untied_host_folders import has_one_pod
from h9s.errors import AdmissionError, ForbiddenError
from h9s.stacks.host_folders import conflicts, shared_paths
from h9s.stacks.host_folders.claims import deletion_step
from h9s.stacks.host_folders.nodes import Nodes
from h9s.stacks.host_folders.plan import plan_ties
from h9s.stacks.host_folders.services import Service, future_pod, local_claim_names, running_node
from h9s.stacks.host_folders.ties import Ties
from h9s.stacks.host_folders.workloads import find_workloads, paths_of
from h9s.stacks.members import Stack, Workload, stack_of

if TYPE_CHECKING:
    from h9s.client.client import Client


@dataclass(frozen=True)
class _Claims:
    """The claims of the stack's namespace."""

    #: All claims, including ordinary ones and those that are being deleted.
    in_namespace: Sequence[PersistentVolumeClaim]
    #: Those that stand for the folders of this stack, whether tied or adopted.
    own: list[PersistentVolumeClaim]
    #: Those that stand for the folders of other stacks.
    foreign: list[PersistentVolumeClaim]


class HostFolders:
    """The host folders of a stack during one attempt at a deploy.

    `members` are the objects that the stack has now, and `running` has its pods. The services in `staying`
    stay although the manifests lack them.
    """

    def __init__(
        self,
        stack: Stack,
        manifests: Sequence[ApiObject],
        members: Sequence[ApiObject],
        running: Sequence[Pod],
        staying: Collection[str],
    ) -> None:
        self._stack = stack
        self._running = running
        #: The manifests to deploy. The workloads are copies, which `tie` annotates with their shared paths.
        self.manifests = [copy.deepcopy(each) if isinstance(each, Workload) else each for each in manifests]
        self._workloads = find_workloads(manifests=self.manifests, members=members, staying=staying)

    async def tie(self, client: Client, *, may_lose: bool) -> Ties:
        """Return what the deploy has to write and to say. Raises RefusedError, and the client's errors.

        With `may_lose`, a writer may be sent to a node that lacks its files.
        """
        workloads = self._workloads.resulting
        if not any(paths_of(workload) for workload in workloads.values()):
            return Ties()
        claims = await self._read_claims(client)
        pods = {name: future_pod(workload, claims.own) for name, workload in workloads.items()}
        pods_with_paths = [pod for pod in pods.values() if host_folders.data_paths(pod.spec)]
        try:
            found = await client.find_folders(self._stack.namespace, pods_with_paths)
        except (ForbiddenError, AdmissionError) as error:
            if new_paths := self._workloads.new_untied_paths(claims.own):
                error.message = (
                    f"to find the machine that has {new_paths[0]}, you must be allowed to mount it:"
                    f" {error.message}"
                )
                raise
            return self._keep_ties(claims, f"you may not look for it ({error.message})")
        return self._plan(pods, claims, found, may_lose=may_lose)

    async def untie(self, client: Client, copied_files: Collection[str]) -> list[Step]:
        """Return the steps that delete the claims of files which travel with the stack from now on."""
        # A service that the deploy leaves alone may still mount such a file from its machine.
        unmounted = set(copied_files).difference(*map(paths_of, self._workloads.resulting.values()))
        if not unmounted:
            return []
        ties = filter(host_folders.is_tie, (await self._read_claims(client)).own)
        return [deletion_step(claim) for claim in ties if host_folders.folder_of(claim) in unmounted]

    async def _read_claims(self, client: Client) -> _Claims:
        listing = await client.list(PersistentVolumeClaim, self._stack.namespace)
        claims = _Claims(in_namespace=listing.items, own=[], foreign=[])
        for claim in listing.items:
            if not host_folders.folder_of(claim) or claim.metadata.HasField("deletion_timestamp"):
                continue
            if stack_of(claim) == self._stack.name:
                claims.own.append(claim)
            else:
                claims.foreign.append(claim)
        return claims

    def _keep_ties(self, claims: _Claims, cause: str) -> Ties:
        """Leave the ties and the shared paths as they are, and warn of each path that would need a tie."""
        workloads = self._workloads
        still_shared: set[str] = set()
        for workload in workloads.wanted.values():
            still_shared.update(path for path in paths_of(workload) if workloads.was_shared(path))
        shared_paths.mark_shared(workloads, still_shared)
        risk = "each machine has its own, and a new pod may start on any of them"
        untied = workloads.untied_paths(claims.own)
        return Ties(warnings=[f"{path}: {risk}, because {cause}" for path in untied])

    def _plan(
        self, pods: Mapping[str, Pod], claims: _Claims, found: FindFoldersResponse, *, may_lose: bool
    ) -> Ties:
        """Return the ties that follow from the answers of the nodes. `pods` has one for each service."""
        nodes = Nodes(found)
        paths = {path for pod in pods.values() for path in host_folders.data_paths(pod.spec)}
        shared = shared_paths.find_shared(paths, self._workloads, claims.own, found)
        shared_paths.mark_shared(self._workloads, shared)

        tied = [claim for claim in claims.own if host_folders.is_tie(claim)]
        ending = [claim for claim in tied if shared_paths.has_become_shared(claim, paths, shared)]
        remaining = [claim for claim in tied if claim not in ending]
        services = self._describe_services(pods, claims, shared)
        ties = plan_ties(self._stack, services, remaining, nodes, may_lose=may_lose)

        for claim in claims.foreign:
            conflicts.give_way(ties, claim, self._workloads, claims.own)
        conflicts.require_free_names(ties, [*self.manifests, *claims.in_namespace])

        for claim in ending:
            folder = host_folders.folder_of(claim)
            ties.steps.append(deletion_step(claim))
            ties.add_note(folder, f"{folder} is shared now: new pods may start on any node")
        ties.warnings += shared_paths.missing_mount_warnings(shared, nodes)
        ties.warnings += [
            f"another stack has moved files of {path} into a volume: this one sees them as they were before,"
            " so a backup of them is stale, and changes to them do not reach that stack"
            for path in found.adopted_paths
        ]
        return ties

    def _describe_services(
        self, pods: Mapping[str, Pod], claims: _Claims, shared: Collection[str]
    ) -> list[Service]:
        """Return the services in the order of their names, so that the order in the file decides nothing."""
        local_claims = local_claim_names(self.manifests, claims.own)
        services = []
        for name in sorted(pods):
            paths = host_folders.data_paths(pods[name].spec)
            deployed = self._workloads.deployed.get(name)
            service = Service(
                name=name,
                has_one_pod=has_one_pod(self._workloads.resulting[name]),
                paths={path: is_written for path, is_written in paths.items() if path not in shared},
                local_claims=local_claims.intersection(storage.claim_names(pods[name])),
                deployed_paths=() if deployed is None else paths_of(deployed),
                running_on=running_node(self._stack, name, self._running),
                is_in_localhost_group=LOCALHOST_GROUP in pods[name].metadata.labels,
            )
            services.append(service)
        return services
