"""Finds out what would become of one project, from Docker and from a dry run of its deploy."""

from __future__ import annotations

import copy
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import TYPE_CHECKING, Any

from h9s._pb.core_pb2 import Node
from h9s._pb.volumes_pb2 import PersistentVolumeClaim
from h9s.api.kinds import ApiObject
from h9s.api.stacks.stack_volumes import IMPORTING
from h9s.api.volumes import host_folders
from h9s.cli.stacks.importing.containers import Container
from h9s.cli.stacks.importing.differences import (
    docker_name,
    find_differences,
    has_other_mounts,
    proxy_variables,
)
from h9s.cli.stacks.importing.engine import Engine
from h9s.cli.stacks.importing.host_folders import Replication, add_adopted_folders, add_new_folders
from h9s.cli.stacks.importing.images import ServiceImage, choose_image
from h9s.cli.stacks.importing.projects import DockerProject
from h9s.cli.stacks.importing.records import Phase, Record
from h9s.cli.stacks.importing.volumes import Data, DataPlan, check_other_users, measure_copies
from h9s.client.reporter import CollectingReporter
from h9s.compose import LOST, Conversion, Project
from h9s.concurrency.bounded import gather_bounded
from h9s.concurrency.threads import in_thread
from h9s.diagnosis.verdict import listed
from h9s.errors import CommandError
from h9s.placement import node_affinity
from h9s.stacks.deploying.deploy import deploy
from h9s.stacks.deploying.existing import read_claims
from h9s.stacks.deploying.request import Caller, DeployRequest, DeployResult
from h9s.stacks.deploying.volumes import claims_of
from h9s.stacks.installation.check import Checked
from h9s.stacks.installation.search import Found
from h9s.stacks.installation.survival import Survival
from h9s.stacks.members import WORKLOAD_KINDS, Stack, Workload, read_members, service_of

if TYPE_CHECKING:
    from h9s.client.client import Client


@dataclass(eq=False)
class ProjectPlan:
    """What becomes of a project. It is filled step by step, until it has a refusal."""

    running: DockerProject
    found: Found
    #: Set if an earlier import of the project was interrupted.
    record: Record | None
    refusals: list[str] = field(default_factory=list)
    #: Whether an earlier import has left it in a state from which only `--undo` leads on.
    must_go_back: bool = False
    #: What Docker knows of its images by their ids, and of its volumes by their names.
    inspected_images: dict[str, Mapping[str, Any]] = field(default_factory=dict)
    inspected_volumes: dict[str, Mapping[str, Any]] = field(default_factory=dict)
    images: list[ServiceImage] = field(default_factory=list)
    #: The deploy, and the result of its dry run.
    deploy: tuple[DeployRequest, Conversion] | None = None
    data: DataPlan = field(default_factory=DataPlan)
    losses: list[str] = field(default_factory=list)
    warnings: list[str] = field(default_factory=list)
    notes: list[str] = field(default_factory=list)
    #: Everything that the dry run has warned of, so that the deploy need not repeat it.
    said: set[str] = field(default_factory=set)
    survival: Survival | None = None
    #: The command line of a later deploy.
    command: str = ""

    @property
    def name(self) -> str:
        return self.running.name

    @property
    def project(self) -> Project:
        assert self.found.project is not None, "a project whose files cannot be read is refused"
        return self.found.project

    @property
    def request(self) -> DeployRequest:
        assert self.deploy is not None, "a project without a dry run is refused"
        return self.deploy[0]

    @property
    def conversion(self) -> Conversion:
        assert self.deploy is not None, "a project without a dry run is refused"
        return self.deploy[1]

    @property
    def is_copied(self) -> bool:
        """Whether an interrupted import has completed the copies, so that the stack may have run on them."""
        return self.record is not None and self.record.phase is Phase.DEPLOYING

    @property
    def troubles(self) -> dict[str, str]:
        """The services that do not work under Docker either, each with what is the matter with it."""
        if not self.running.is_running:
            return {}
        containers = (each for name in self.project.order for each in self.running.containers_of(name))
        return {each.service: each.trouble for each in containers if each.trouble}


async def compare_with_docker(plan: ProjectPlan, engine: Engine) -> None:
    """Refuse the project unless its files reproduce its containers. Raises H9sError."""
    project = plan.project
    for image_id in {each.image_id for each in plan.running.containers}:
        if image := await engine.image(image_id):
            plan.inspected_images[image_id] = image
    for key in project.model["volumes"]:
        if volume := await engine.volume(docker_name(project, "volumes", key)):
            plan.inspected_volumes[volume["Name"]] = volume
    differences = find_differences(plan.running, project, plan.inspected_images, plan.inspected_volumes)
    if not differences:
        return
    advice = "If the files are right, run `docker compose up -d` first"
    if has_other_mounts(plan.running, project):
        advice = (
            "Do not run `docker compose up` now, because it would mount other data. If the files use `~` or"
            " $HOME, set HOME to the home of the user who has started the project"
        )
    if project.missed:
        names = listed(sorted(project.missed))
        advice += f". These variables are not set here, so export them if your shell had them: {names}"
    plan.refusals += [
        *differences,
        f"Its files and variables, including `.env`, do not reproduce its containers. {advice}.",
    ]


@dataclass(frozen=True)
class Planner:
    """What the plans of all projects have in common. An H9sError of its methods refuses the project."""

    client: Client
    engine: Engine
    #: The nodes that this machine is. Only a cluster of `h9s up` has more than one.
    nodes: Sequence[Node]
    containers: Sequence[Container]
    replication: Replication | None
    replace_volumes: bool
    timeout: float

    @property
    def _node_names(self) -> list[str]:
        return [node.metadata.name for node in self.nodes]

    async def try_out(self, plan: ProjectPlan, stack: Stack, checked: Checked, *, has_proxy: bool) -> None:
        """Fill in the images, the deploy and the data. `has_proxy` says that a proxy is deployed before."""
        if not plan.is_copied and await read_members(self.client, stack, WORKLOAD_KINDS):
            raise CommandError(
                f"the cluster has a stack {stack.name} already: remove that, or give this one another name"
                " with --name"
            )
        await self._choose_images(plan, stack)
        options = copy.deepcopy(checked.options)
        options.preferred_node = self._node_names[0]
        request = DeployRequest(
            stack,
            plan.project,
            options=options,
            images={each.service: each.name for each in plan.images if each.name},
            is_import=True,
            start_empty=True,
            replaced_containers=[each.id for each in plan.running.containers],
            transfer_timeout=self.timeout,
            folder=plan.name,
        )
        reporter = CollectingReporter()
        trial = replace(request, dry_run=True, expects_proxy=has_proxy)
        result = await deploy(self.client, trial, Caller(reporter))
        plan.deploy = request, result.conversion
        self._sort_warnings(plan, reporter.warnings)
        await self._plan_data(plan, result, checked)

    async def _choose_images(self, plan: ProjectPlan, stack: Stack) -> None:
        used = {}
        for name in plan.project.order:
            ids = {each.image_id for each in plan.running.containers_of(name)}
            if len(ids) > 1:
                raise CommandError(f"the containers of service {name} run different images: recreate them")
            if ids:
                used[name] = plan.inspected_images[ids.pop()]
        services = plan.project.services
        plan.images = await gather_bounded(
            choose_image(self.engine, stack, name, services[name], image) for name, image in used.items()
        )

    def _sort_warnings(self, plan: ProjectPlan, warnings: Sequence[str]) -> None:
        plan.said = set(warnings)
        plan.losses += plan.conversion.losses
        plan.notes = plan.conversion.notes
        plan.warnings += (each for each in warnings if each not in plan.notes and not each.startswith(LOST))
        for name in plan.project.order:
            containers = plan.running.containers_of(name)
            if not containers:
                continue
            if added := proxy_variables(containers[0], plan.project.services[name]):
                plan.warnings.append(
                    f"service {name} no longer gets {listed(added)} from the settings of `docker`: put them"
                    " into its `environment` if it needs them"
                )
            is_stopped = not any(each.is_running for each in containers)
            if trouble := plan.troubles.get(name):
                plan.warnings.append(
                    f"service {name} {trouble} under Docker: it is started, but not waited for"
                )
            elif is_stopped and plan.running.is_running:
                plan.warnings.append(
                    f"service {name} has ended under Docker. It runs again, and is restarted if it fails."
                    " To prevent that, give it a profile"
                )

    async def _plan_data(self, plan: ProjectPlan, result: DeployResult, checked: Checked) -> None:
        stack = plan.request.stack
        existing = await read_claims(self.client, stack)
        data = Data(
            plan.running,
            plan.project,
            stack,
            plan.conversion,
            plan.inspected_images,
            plan.inspected_volumes,
            existing,
        ).plan()
        plan.data = data
        add_adopted_folders(data, stack, existing)
        if plan.is_copied:
            return
        others = [each for each in self.containers if each.project != plan.name]
        folders = self._tied_folders(result)
        if self.replication is not None:
            objects = plan.conversion.objects
            folders = [each for each in folders if _is_own_folder(each, checked, objects)]
            await in_thread(add_new_folders, data, stack, folders, self.replication, objects, others)
        check_other_users(data, others)
        self._require_runnable_here(plan)
        for name in data.claims.keys() & existing.keys():
            self._check_existing_claim(plan, existing[name])
        await in_thread(measure_copies, data)
        plan.refusals += dict.fromkeys(data.refusals)
        plan.warnings += dict.fromkeys(data.warnings)

    def _require_runnable_here(self, plan: ProjectPlan) -> None:
        """Compose ignores `deploy.placement`, which may keep a service away from its copies."""
        for workload in plan.conversion.objects:
            if not isinstance(workload, Workload) or claims_of(workload).isdisjoint(plan.data.claims):
                continue
            if not node_affinity.matches(workload.spec.template.spec, self.nodes[0]):
                raise CommandError(
                    f"the data of service {service_of(workload)} begins on node {self._node_names[0]}, where"
                    " its `deploy.placement` or `platform` does not let it run: change that"
                )

    def _tied_folders(self, result: DeployResult) -> list[str]:
        """Return the host folders that would keep services on this machine."""
        folders = []
        for step in result.steps:
            claim = step.message
            if isinstance(claim, PersistentVolumeClaim) and host_folders.is_tie(claim):
                folder, node = host_folders.folder_of(claim), host_folders.node_of(claim)
                if node and node not in self._node_names:
                    raise CommandError(
                        f"its services would use the folder {folder} of node {node}, and not that of this"
                        f" machine: add `node.hostname == {self._node_names[0]}` to their constraints"
                    )
                folders.append(folder)
        return folders

    def _check_existing_claim(self, plan: ProjectPlan, claim: PersistentVolumeClaim) -> None:
        """Only a claim that nothing but an unfinished import has written to is overwritten unasked."""
        if IMPORTING in claim.metadata.annotations or host_folders.is_tie(claim):
            return
        name, namespace = claim.metadata.name, claim.metadata.namespace
        if self.replace_volumes:
            plan.warnings.append(f"the data that the claim {name} has now is replaced")
            return
        plan.refusals.append(
            f"the claim {name} exists already, and may have data that Docker lacks. Save that with `howbectl"
            f" volume pull -n {namespace} {name} FOLDER`, and add --replace-volumes to overwrite it"
        )


def _is_own_folder(folder: str, checked: Checked, objects: Sequence[ApiObject]) -> bool:
    """Return whether the stack writes to a host folder, or the check advises to move it. Any other stack only
    watches the folder, as a backup job does, and has no use for a copy."""
    for workload in objects:
        if isinstance(workload, Workload):
            paths = host_folders.data_paths(workload.spec.template.spec)
            if any(is_written and host_folders.is_inside(path, folder) for path, is_written in paths.items()):
                return True
    remedies = checked.survival.remedies if checked.survival else ()
    return any(folder in remedy.paths for remedy in remedies)
