"""What a deploy checks in the Docker of the nodes, where its project may have run under Compose until now.

1. No new volume starts empty while Docker has its data (`empty_starts.py`).
2. No service begins to write to a folder, and no folder is copied, while the service's twin writes there.
3. All other foreign containers that touch the stack are named (`diagnosis/foreign_containers.py`).

The nodes are asked only if the deploy has new volumes, host folders, or folders to copy. One that does not
answer stops nothing.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING

from h9s._pb.core_pb2 import Namespace, Node, Pod, PodSpec
from h9s._pb.host_folders_pb2 import FindInDockerRequest, NodeDocker
from h9s._pb.volumes_pb2 import PersistentVolumeClaim
from h9s.api import conditions
from h9s.api.kinds import ApiObject
from h9s.api.stacks.foreign_containers import INTENDED_LABEL, compose_name
from h9s.api.volumes import host_folders, storage
from h9s.api.workloads import pods
from h9s.client.reporter import Reporter
from h9s.compose import Folder
from h9s.diagnosis import foreign_containers as rules
from h9s.diagnosis.foreign_containers import Finding, Sighting
from h9s.errors import ForbiddenError, RefusedError, UnsupportedError
from h9s.stacks.deploying import empty_starts
from h9s.stacks.deploying.empty_starts import NewVolumes
from h9s.stacks.deploying.existing import Existing
from h9s.stacks.deploying.plan import DeployPlan
from h9s.stacks.deploying.request import DeployRequest
from h9s.stacks.members import Workload, service_of, stack_of

if TYPE_CHECKING:
    from h9s.client.client import Client


@dataclass(frozen=True)
class DockerChecks:
    """The checks for one attempt at a deploy. They change nothing."""

    request: DeployRequest
    existing: Existing
    #: The claims that the namespace has, by their names.
    claims: Mapping[str, PersistentVolumeClaim]
    #: The converted objects, and the plan that writes them.
    objects: Sequence[ApiObject]
    plan: DeployPlan
    #: The project's folders that the deploy copies into claims.
    copied: Sequence[Folder]

    async def run(self, client: Client, reporter: Reporter) -> None:
        """Raise RefusedError for the rules 1 and 2, and report what rule 3 finds."""
        request = self.request
        new = empty_starts.find_new_volumes(request.project, self.objects, self.existing, self.claims)
        unused = empty_starts.unused_pushes(self.claims.values(), self.objects, self.existing)
        remark = empty_starts.misnamed_push(unused, new)
        # After a rollback or a redeploy, Docker's data would be older than any that the stack has had.
        if request.start_empty or request.basis is not None:
            new = NewVolumes({}, ())
        answers = await self._ask(client, new, reporter)
        has_namespace = not any(isinstance(step.message, Namespace) for step in self.plan.steps)
        empty_starts.require_no_forgotten_data(
            request.stack, request.project, new, answers, remark=remark, has_namespace=has_namespace
        )
        if remark:
            reporter.warn(remark)

        findings = [*self._on_folders(answers), *await self._on_any_node(client, answers)]
        for verdict in rules.worst_of_each(findings):
            if verdict.is_unwell:
                reporter.warn(str(verdict))
            else:
                reporter.tell(verdict.cause)

    async def _ask(self, client: Client, new: NewVolumes, reporter: Reporter) -> Sequence[NodeDocker]:
        paths = {path for workload in self._workloads() for path in self._paths_of(workload)}
        paths.update(str(folder.path) for folder in self.copied)
        if not (new.named or new.services or paths):
            return ()
        question = FindInDockerRequest(
            namespace=self.request.stack.namespace,
            projects=sorted(self._projects(())),
            directory=_sendable(self.request.project.directory),
            volumes=new.named.values(),
            services=new.services,
            paths=sorted(filter(_sendable, paths)),
        )
        try:
            answers = list((await client.find_in_docker(question)).nodes)
        except ForbiddenError:
            # This user cannot create claims either. `why` still names the containers on the stack's folders.
            return ()
        except UnsupportedError:
            answers = [NodeDocker(problem="the servers are not upgraded yet")]
        # Most new services have no unnamed volumes, so a silent node is worth a warning only for named ones.
        if new.named:
            _warn_of_silence(answers, reporter)
        return answers

    def _on_folders(self, answers: Sequence[NodeDocker]) -> Iterator[Finding]:
        """Judge the containers that the nodes have found. Raises RefusedError for rule 2."""
        projects = self._projects(answers)
        for answer in answers:
            for container in answer.containers:
                sighting = Sighting(container, answer.node_name)
                if self._is_replaced(sighting):
                    continue
                for workload in self._workloads():
                    twin = rules.is_twin(container, projects, workload.spec.template.spec)
                    yield from self._on_host_folders(sighting, workload, twin=twin)
                    yield from self._on_copied_folders(sighting, workload, twin=twin)

    def _on_host_folders(self, sighting: Sighting, workload: Workload, *, twin: bool) -> Iterator[Finding]:
        paths = {
            path: is_written
            for path, is_written in self._paths_of(workload).items()
            if self._node_of(path, workload) in ("", sighting.node)
        }
        in_use = self._paths_in_use(workload)
        new_paths = {path: is_written for path, is_written in paths.items() if path not in in_use}
        for finding in rules.on_host_folder(sighting, new_paths, twin=twin):
            if finding.verdict.level == "error":
                raise self._refusal(f"service {service_of(workload)} would be a second writer", finding)
        yield from rules.on_host_folder(sighting, paths, twin=twin)

    def _on_copied_folders(self, sighting: Sighting, workload: Workload, *, twin: bool) -> Iterator[Finding]:
        mounted = storage.claim_names(Pod(spec=workload.spec.template.spec))
        for folder in self.copied:
            # A read-only copy is renewed by each deploy, so it does not matter who else uses its folder.
            if folder.is_copy or folder.claim not in mounted:
                continue
            for finding in rules.on_host_folder(sighting, {str(folder.path): True}, twin=twin):
                if finding.verdict.level == "error":
                    raise self._refusal(f"the copy in the volume {folder.claim} would be incomplete", finding)
            yield from rules.on_replaced_folder(sighting, str(folder.path), folder.claim)

    async def _on_any_node(self, client: Client, answers: Sequence[NodeDocker]) -> list[Finding]:
        try:
            nodes = (await client.list(Node)).items
        except ForbiddenError:
            return []
        ready = (node for node in nodes if conditions.is_true(node.status.conditions, "Ready"))
        sightings = [each for each in rules.sightings_of(ready) if not self._is_replaced(each)]
        projects, adopted = self._projects(answers), self._adopted_folders()
        findings: list[Finding] = []
        for workload in self._workloads():
            findings += rules.on_any_node(sightings, projects, workload.spec.template.spec, adopted)
        return findings

    def _refusal(self, consequence: str, finding: Finding) -> RefusedError:
        return RefusedError(
            f"{consequence}: {finding.verdict.cause}. Nothing was changed. Move the project with"
            f" `howbectl stack import`, or first {finding.verdict.next_step}. If both are meant to write"
            f" there, give the container the label {INTENDED_LABEL}=true"
        )

    def _workloads(self) -> list[Workload]:
        return [each for each in self.objects if isinstance(each, Workload)]

    def _projects(self, answers: Sequence[NodeDocker]) -> set[str]:
        """Return the names that the project may have under Compose."""
        names = {compose_name(self.request.stack.name), *self.request.project.compose_names}
        return names.union(*(answer.projects for answer in answers)) - {""}

    def _is_replaced(self, sighting: Sighting) -> bool:
        replaced = self.request.replaced_containers
        return sighting.container.id in replaced or sighting.container.name in replaced

    def _adopted_folders(self) -> dict[str, str]:
        return rules.adopted_folders(
            each for each in self.claims.values() if stack_of(each) == self.request.stack.name
        )

    def _paths_of(self, workload: Workload) -> dict[str, bool]:
        """Return the host paths that the service's pods really mount, and whether they write there."""
        adopted = self._adopted_folders()
        return {
            path: is_written
            for path, is_written in host_folders.data_paths(workload.spec.template.spec).items()
            if not any(host_folders.is_inside(path, folder) for folder in adopted)
        }

    def _paths_in_use(self, workload: Workload) -> set[str]:
        """Return the host paths that the service writes to already. Refusing an update would not help."""
        own = (pod for pod in self.existing.own_pods if service_of(pod) == service_of(workload))
        specs: list[PodSpec] = [pod.spec for pod in own if pods.is_active(pod)]
        return {
            path for spec in specs for path, is_written in host_folders.data_paths(spec).items() if is_written
        }

    def _node_of(self, path: str, workload: Workload) -> str:
        """Return the node on which a service will have this path, or "" if that may be any."""
        planned = [step.message for step in self.plan.ties.steps]
        for claim in (*planned, *self.claims.values()):
            if not (isinstance(claim, PersistentVolumeClaim) and host_folders.is_tie(claim)):
                continue
            if host_folders.is_inside(path, host_folders.folder_of(claim)):
                apart = host_folders.services_apart(claim)
                return apart.get(service_of(workload), host_folders.node_of(claim))
        return ""


def _warn_of_silence(answers: Sequence[NodeDocker], reporter: Reporter) -> None:
    for answer in answers:
        if answer.problem:
            node = f"node {answer.node_name}" if answer.node_name else "a node"
            reporter.warn(
                f"cannot tell whether Docker on {node} has data for the new volumes: {answer.problem}"
            )


def _sendable(path: str) -> str:
    """Return the path, or "" if it is not valid UTF-8. Docker's API cannot name such a path either."""
    return path if path.encode(errors="ignore").decode() == path else ""
