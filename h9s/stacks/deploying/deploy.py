"""The one way to deploy a stack.

1. Read the stack and its history, and refuse to lose a variable.
2. Convert the project, and let the cluster check the result in a dry run. A dry run or a plan ends here.
3. Build images, and check again with them. Load them onto the nodes.
4. Make sure that the new pods can start, and rehearse them (`stacks/updating`).
5. Fill new claims with their files, and prepare the checkpoint.
6. Commit the objects and the new revision together.
7. Clean up.

Until step 6 nothing that runs is changed, with one exception: `unnamed_volumes` stops the pods of an older
release to copy their data. New claims and loaded images can stay behind after a failure.
"""

from __future__ import annotations

import copy
from collections.abc import Awaitable, Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING, TypeVar

from h9s._pb.core_pb2 import Namespace
from h9s._pb.docker_view_pb2 import FindProxiesResponse
from h9s._pb.stack_history_pb2 import StackHistory
from h9s._pb.volumes_pb2 import PersistentVolumeClaim
from h9s.api.details import Details, Fault
from h9s.api.kinds import ApiObject
from h9s.api.managed_fields.steps import Action, Step
from h9s.api.stacks.stopped_services import is_stopped
from h9s.client.objects.unchanged import require_unchanged
from h9s.client.objects.updates import read_merge_write
from h9s.client.reporter import Reporter, ReporterWithoutRepeats
from h9s.compose import LOST, Conversion, files
from h9s.compose.conversion.traefik.proxy import Proxy
from h9s.diagnosis.verdict import listed
from h9s.errors import H9sError
from h9s.stacks.deploying import service_images
from h9s.stacks.deploying.checks import check_plan
from h9s.stacks.deploying.converting import secret_names
from h9s.stacks.deploying.docker_checks import DockerChecks
from h9s.stacks.deploying.existing import (
    Existing,
    deployed_of,
    read_author,
    read_claims,
    read_existing,
    read_externals,
    read_loaded_images,
)
from h9s.stacks.deploying.namesakes import require_same_project
from h9s.stacks.deploying.plan import DeployPlan
from h9s.stacks.deploying.planning import make_plan
from h9s.stacks.deploying.preparing import Preparation, Wanted
from h9s.stacks.deploying.request import Caller, DeployRequest, DeployResult, OvertakenError
from h9s.stacks.deploying.revision_writer import NoRevision, PendingRevision, RevisionWriter
from h9s.stacks.deploying.unnamed_volumes import UnnamedVolumes
from h9s.stacks.deploying.volumes import StackVolumes
from h9s.stacks.history.revisions import pods_for_rollback
from h9s.stacks.images import built_images, remove_unused_images
from h9s.stacks.members import WORKLOAD_KINDS, advising_own_namespace, service_of
from h9s.stacks.proxies import read_surroundings
from h9s.stacks.updating.steps import UpdateSteps, try_out_update, update_steps
from h9s.stacks.updating.update import Update

if TYPE_CHECKING:
    from h9s.client.client import Client

T = TypeVar("T")

#: How often a deploy begins again because another one has finished first.
_MAX_ATTEMPTS = 5


async def deploy(client: Client, request: DeployRequest, caller: Caller) -> DeployResult:
    """Deploy a stack with the client's rights, and return without waiting for its pods. Raises H9sError."""
    caller = replace(caller, reporter=ReporterWithoutRepeats(caller.reporter))
    with files.using(request.source):
        for _ in range(_MAX_ATTEMPTS - 1):
            with suppress(OvertakenError):
                return await _deploy_once(client, request, caller)
        return await _deploy_once(client, request, caller)


def warn_of_conversion(conversion: Conversion, reporter: Reporter) -> None:
    """Report the warnings of a conversion. Those about lost functions come last, where the user sees them."""
    for note in conversion.notes:
        reporter.warn(note)
    for loss in conversion.losses:
        reporter.warn(f"{LOST}: {loss}")


async def _deploy_once(client: Client, request: DeployRequest, caller: Caller) -> DeployResult:
    attempt = await _begin(client, request, caller)
    images = await attempt.images_before_building()
    attempt, checked = await _check(attempt, images)
    if request.dry_run:
        await try_out_update(client, attempt.update(checked), caller.reporter)
        return attempt.result(checked, checked.plan)
    if request.builds and caller.builder is not None:
        built = await caller.builder.build(request.builds)
        # Builds take long, and somebody may have taken a port meanwhile.
        attempt = await _begin(client, request, caller)
        images = images | service_images.with_shared_builds(request, built)
        attempt, checked = await _check(attempt, images)
    return await attempt.carry_out(checked)


async def _check(attempt: _Attempt, images: Mapping[str, str]) -> tuple[_Attempt, _Checked]:
    """Check the deploy. If the cluster cannot store the Secrets with its variables, check it without them."""
    try:
        return attempt, await attempt.check(images)
    except H9sError as error:
        if not _cannot_store_secrets(error):
            raise
        author = replace(attempt.preparation.author, secrets_denial=error.message)
    attempt = replace(attempt, preparation=replace(attempt.preparation, author=author))
    return attempt, await attempt.check(images)


def _cannot_store_secrets(error: H9sError) -> bool:
    if error.fault == Fault.QUOTA_EXCEEDED:
        # The text has the limits that would be exceeded, such as `count/secrets=5`.
        return "secrets=" in Details.of_error(error).text
    return error.fault == Fault.NO_SECRET_KEY


async def _begin(client: Client, request: DeployRequest, caller: Caller) -> _Attempt:
    """Read all that the conversion depends on. Raises H9sError if the deploy cannot go on."""
    stack = request.stack
    surroundings = await _read_surroundings(client, request)
    author = await read_author(client, stack)
    with advising_own_namespace(client, stack):
        writer = await RevisionWriter.begin(client, request, caller, author)
    existing = writer.before.existing
    claims = await read_claims(client, stack)
    externals = await read_externals(client, stack, request.project)
    last_names = writer.before.content.secret_names if writer.before.content else {}
    restored_names = request.rollback.secret_names if request.rollback else {}
    deployed = replace(
        deployed_of(stack, claims, existing.workloads, surroundings, externals),
        unmounts=request.unmount_volumes,
        loaded_images=await read_loaded_images(client, request.project),
        secret_names=secret_names(existing, writer.before.last_number, last_names, restored_names),
    )
    return _Attempt(
        client,
        request,
        caller,
        existing,
        writer,
        Preparation(client, request, caller, existing, author, deployed),
        StackVolumes(client, stack, claims, existing.workloads, request.transfer_timeout, caller.reporter),
        earlier_claims=frozenset(claims),
    )


async def _read_surroundings(client: Client, request: DeployRequest) -> FindProxiesResponse:
    surroundings = await read_surroundings(client, request.stack, request.options)
    if request.rollback is not None:
        surroundings.options.CopyFrom(request.rollback.revision.options)
    if request.expects_proxy and not any(each.runs for each in surroundings.proxies):
        surroundings.proxies.append(Proxy().running())
    return surroundings


@dataclass(frozen=True)
class _Checked:
    """What has passed the dry run."""

    wanted: Wanted
    plan: DeployPlan
    revision: PendingRevision | NoRevision


@dataclass(frozen=True)
class _Attempt:
    """One attempt at a deploy, with what it has read at its beginning."""

    client: Client
    request: DeployRequest
    caller: Caller
    existing: Existing
    writer: RevisionWriter
    preparation: Preparation
    volumes: StackVolumes
    earlier_claims: frozenset[str]

    async def images_before_building(self) -> dict[str, str]:
        """Return the images for the first dry run, in which each build is taken to give the image that
        runs."""
        request, builder, reporter = self.request, self.caller.builder, self.caller.reporter
        images = service_images.images_without_building(request, self.existing)
        if not request.is_import:
            service_images.warn_of_kept_imports(request, self.existing, reporter)
        if request.basis is not None:
            await service_images.require_built_images(self.client, request.basis, self.existing)
        elif builder is None:
            service_images.require_images_without_builder(request, images, reporter)
        elif request.builds:
            await builder.require_permission(request.builds)
            if request.dry_run:
                names = ", ".join(each.service for each in request.builds)
                reporter.warn(
                    f"a plan builds nothing: if their sources have changed, these get new pods: {names}"
                )
        return images

    async def check(self, images: Mapping[str, str]) -> _Checked:
        """Convert the project, and try the result in a dry run. This changes nothing."""
        reporter = self.caller.reporter
        wanted = await self.preparation.wanted(images)
        require_same_project(self.request, wanted, self.writer.before)
        if self.request.basis is not None:
            wanted = replace(wanted, objects=service_images.with_digests(wanted.objects, self.request.basis))
        if self.request.rollback is not None:
            if stopped := sorted(service_of(each) for each in self.existing.workloads if is_stopped(each)):
                reporter.warn(f"a rollback starts the services that were stopped: {listed(stopped)}")
            history = self.writer.before.history
            objects = service_images.with_earlier_images(
                wanted.objects, self.request.rollback.revision, history, self.existing, reporter
            )
            wanted = replace(wanted, objects=objects)
        warn_of_conversion(wanted.converted.conversion, reporter)
        self.volumes.require_files(wanted.converted.conversion)
        if not self.request.is_import:
            self.volumes.require_finished_imports(wanted.converted.conversion)

        async def try_out(plan: DeployPlan) -> tuple[DeployPlan, PendingRevision | NoRevision]:
            await self._require_unchanged(plan.steps)
            return await self.writer.try_out(wanted, plan)

        first = await self._plan(wanted, self.existing)
        plan, revision = await self._until_no_race(wanted, first, try_out)
        copied = self.volumes.to_push(wanted.converted.conversion)
        in_docker = DockerChecks(
            self.request, self.existing, self.volumes.claims, wanted.objects, plan, copied
        )
        await in_docker.run(self.client, reporter)
        await check_plan(self.client, self.existing, wanted.objects, plan, reporter)
        return _Checked(wanted, plan, revision)

    async def carry_out(self, checked: _Checked) -> DeployResult:
        """Take the steps from loading images to cleaning up."""
        request, builder, reporter = self.request, self.caller.builder, self.caller.reporter
        unnamed = UnnamedVolumes(
            self.client,
            request.stack,
            self.volumes.claims,
            self.existing.workloads,
            request.transfer_timeout,
            reporter,
        )
        carries = await unnamed.to_carry(checked.wanted.objects, may_lose=request.unmount_volumes)
        update = self.update(checked)
        try:
            if builder is not None:
                await builder.load()
            async with update_steps(self.client, update, reporter, timeout=request.update_timeout) as steps:
                await self._check_update(checked, update, steps)
                if request.rehearse_only:
                    return self.result(checked, checked.plan)
                for each in carries:
                    await unnamed.carry(each)
                done = await self._fill_and_commit(checked, steps, has_carried=bool(carries))
        except H9sError:
            if builder is not None and request.builds:
                await self._remove_unused_images(self.writer.before.history)
            raise

        for each in carries:
            await unnamed.release(each)
        await self.volumes.mark_replaced(checked.wanted.converted.conversion)
        if done.has_changes or request.prune:
            await self._remove_unused_images(self._history_after(checked))
        return replace(self.result(checked, done), restore=steps.restore)

    def update(self, checked: _Checked) -> Update:
        """Return what the deploy does to the stack's services."""
        policy = copy.deepcopy(checked.wanted.converted.conversion.update_policy)
        policy.rehearse = policy.rehearse or self.request.makes_rehearsals_the_rule
        return Update(
            self.request.stack,
            self.existing.members,
            self.existing.own_pods,
            checked.plan.stored_steps(),
            policy,
            self.request.action,
            self.preparation.author.name,
            self.request.git,
        )

    async def _check_update(self, checked: _Checked, update: Update, steps: UpdateSteps) -> None:
        """Take step 4."""
        request, conversion = self.request, checked.wanted.converted.conversion

        async def fill(namespace: str, objects: Sequence[ApiObject]) -> None:
            if self.volumes.to_push(conversion):
                async with self.caller.push_limit:
                    await self.volumes.push_to_rehearsal(conversion, namespace, objects)

        is_asked_for = request.rehearse_only or (request.rehearse and bool(update.renewed))
        await steps.check(always_rehearse=is_asked_for, fill=fill)

    async def _fill_and_commit(
        self, checked: _Checked, steps: UpdateSteps, *, has_carried: bool
    ) -> DeployPlan:
        """Take steps 5 and 6, and return the plan that was committed."""
        request, revision = self.request, checked.revision
        conversion = checked.wanted.converted.conversion
        has_folders = bool(self.volumes.to_push(conversion))
        if has_folders:
            async with self.caller.push_limit:
                await self.volumes.push(conversion, checked.plan.ties.nodes)
        number = revision.history.revisions[-1].number if isinstance(revision, PendingRevision) else 0
        await steps.prepare_data(number, request.rollback.data if request.rollback else None)
        if steps.checkpoint is not None and isinstance(revision, PendingRevision):
            revision.history.revisions[-1].checkpoint = steps.checkpoint.metadata.name
        # This deploy changes objects of these kinds before it commits, so `if_store_revision` ignores them.
        own_kinds = (PersistentVolumeClaim, Namespace, *(WORKLOAD_KINDS if has_carried else ()))

        async def commit(plan: DeployPlan) -> DeployPlan:
            await self._require_unchanged(
                [step for step in plan.steps if not isinstance(step.message, own_kinds)]
            )
            return await self.writer.commit(plan, revision, await steps.operations())

        needs_new_plan = bool(request.builds or has_carried or has_folders)
        first = await self._plan_again(checked.wanted) if needs_new_plan else checked.plan
        return await self._until_no_race(checked.wanted, first, commit)

    def result(self, checked: _Checked, plan: DeployPlan) -> DeployResult:
        """Return what the caller learns of a plan that was tried out or committed."""
        conversion = checked.wanted.converted.conversion
        created_early = self.volumes.claims.keys() - self.earlier_claims
        steps = []
        for step in plan.stored_steps():
            # A claim that gets files is created before the last plan is made, which then finds it existing.
            is_new = (
                isinstance(step.message, PersistentVolumeClaim)
                and step.message.metadata.name in created_early
            )
            steps.append(Step(Action.CREATE, step.message) if is_new else step)
        changed = (
            self.volumes.changed_folders(conversion, self.earlier_claims)
            if self.request.basis is None and not self.request.is_import
            else ()
        )
        return DeployResult(
            steps=steps,
            conversion=conversion,
            orphans=plan.orphans,
            notes=plan.ties.notes,
            changed_folders=list(changed),
            known_claims=frozenset(self.volumes.claims),
            content=checked.wanted.converted.content,
            history=None if checked.revision is NoRevision.NOT_STORED else self._history_after(checked),
            has_new_revision=isinstance(checked.revision, PendingRevision),
            has_changes=plan.has_changes,
        )

    def _history_after(self, checked: _Checked) -> StackHistory:
        if isinstance(checked.revision, PendingRevision):
            return checked.revision.history
        return self.writer.before.history

    async def _until_no_race(
        self, wanted: Wanted, first: DeployPlan, write: Callable[[DeployPlan], Awaitable[T]]
    ) -> T:
        """Write the plan. If an object has changed in between, as a status often does, plan and write
        again."""
        is_first = True

        async def next_plan() -> DeployPlan:
            nonlocal is_first
            if is_first:
                is_first = False
                return first
            return await self._plan_again(wanted)

        return await read_merge_write(self.client, next_plan, write)

    async def _plan_again(self, wanted: Wanted) -> DeployPlan:
        existing = await read_existing(self.client, self.request.stack)
        await self.writer.read_again()
        return await self._plan(wanted, existing)

    async def _plan(self, wanted: Wanted, existing: Existing) -> DeployPlan:
        return await make_plan(
            self.client,
            self.request,
            wanted,
            existing,
            self.writer.before,
            self.caller.compute_objects,
            may_delete_secrets=self.preparation.author.may_delete_secrets,
        )

    async def _require_unchanged(self, steps: Sequence[Step]) -> None:
        if self.request.if_store_revision is not None:
            await require_unchanged(self.client, steps, self.request.if_store_revision)

    async def _remove_unused_images(self, history: StackHistory) -> None:
        stack = self.request.stack
        if await built_images(self.client, stack):
            in_use = [*(await read_existing(self.client, stack)).pods_in_use(), *pods_for_rollback(history)]
            await remove_unused_images(self.client, stack, in_use, self.caller.reporter.warn)
