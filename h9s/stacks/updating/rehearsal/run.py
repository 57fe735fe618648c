"""Takes the steps of a rehearsal, with the rights of the user who updates the stack."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from contextlib import aclosing, suppress
from dataclasses import dataclass
from typing import TYPE_CHECKING, TypeAlias

from h9s._pb.api_pb2 import LogsRequest
from h9s._pb.apps_pb2 import Deployment
from h9s._pb.batch_pb2 import Job
from h9s._pb.config_pb2 import ConfigMap, Secret
from h9s._pb.core_pb2 import Pod
from h9s._pb.image_pins_pb2 import ImagePin
from h9s._pb.services_pb2 import Service
from h9s._pb.updates_pb2 import RehearsalStatus
from h9s._pb.volumes_pb2 import PersistentVolume, PersistentVolumeClaim
from h9s.api.kinds import ApiObject
from h9s.api.stacks import rehearsals
from h9s.api.stacks.updates import REHEARSAL
from h9s.api.workloads import pods
from h9s.client import operations
from h9s.client.reporter import Reporter
from h9s.client.retry import is_retriable
from h9s.concurrency.bounded import gather_bounded
from h9s.concurrency.time_limit import time_limit
from h9s.diagnosis.verdict import listed
from h9s.errors import ForbiddenError, H9sError, NotFoundError, RefusedError
from h9s.stacks.members import Stack, Workload, service_of, stack_of
from h9s.stacks.updating.refusals import UpdateRefusedError
from h9s.stacks.updating.rehearsal import objects
from h9s.stacks.updating.rehearsal.obstacles import obstacle_of
from h9s.stacks.updating.rehearsal.request import RehearsalRequest
from h9s.stacks.updating.rehearsal.services import RehearsedService, describe, workloads_to_start
from h9s.stacks.updating.rehearsal.verdict import (
    Failure,
    Judge,
    Limits,
    ObservedService,
    Passed,
    observe,
    seconds_to_settle,
)
from h9s.stacks.updating.rehearsal.volumes import HOW_TO_EXCLUDE, RehearsalVolumes
from h9s.stacks.updating.update import Update

if TYPE_CHECKING:
    from h9s.client.client import Client

#: Pushes the project's folders into a rehearsal's new claims. It gets the rehearsal's namespace, and its
#: workloads and claims.
Fill: TypeAlias = Callable[[str, Sequence[ApiObject]], Awaitable[None]]

_POLL_SECONDS = 1.0
_DEFAULT_SECONDS = 600.0
#: The run of a sync may take an hour. These three limits keep a rehearsal within that.
_COPY_SECONDS, _MAX_SYNC_SECONDS, _TASK_SECONDS = 900.0, 900.0, 1200.0
#: The unchanged services start first. They get this long to come up.
_HEAD_START_SECONDS = 60.0
_CLEAN_UP_SECONDS = 60.0
_LOG_LINES, _LOG_BYTES, _LOG_SECONDS = 10, 2000, 5.0


class RehearsalFailedError(UpdateRefusedError):
    """The verdict on an update that does not come up."""

    #: The end of the failed service's log, if the user may read it. It is for this user's eyes only.
    last_lines: Sequence[str] = ()


async def rehearse(client: Client, update: Update, reporter: Reporter, *, fill: Fill | None = None) -> None:
    """Return if the update comes up on copies of the data. Nothing that runs is changed.

    Raises UpdateRefusedError. Its `is_final` is False if the rehearsal could not be held or was disturbed.
    """
    try:
        await _rehearse(client, update, reporter, fill)
    except UpdateRefusedError:
        raise
    except H9sError as error:
        raise _no_verdict(update.stack, error.message) from error


async def _rehearse(client: Client, update: Update, reporter: Reporter, fill: Fill | None) -> None:
    stack = update.stack
    workloads = workloads_to_start(update)
    if not workloads:
        reporter.warn("the rehearsal has no service to start")
        return
    if len(stack.namespace) > rehearsals.MAX_ORIGINAL_LENGTH:
        cause = f"a rehearsal needs a namespace with at most {rehearsals.MAX_ORIGINAL_LENGTH} characters"
        raise UpdateRefusedError(stack, REHEARSAL, cause, is_final=True)

    configuration = await _read_configuration(client, update, workloads)
    secrets = {each.metadata.name: each for each in configuration if isinstance(each, Secret)}
    services = describe(workloads, update, secrets)
    _require_no_obstacle(stack, services)
    claims = (await client.list(PersistentVolumeClaim, stack.namespace)).items
    volumes = RehearsalVolumes(update, services, claims, await _read_shares(client, update, claims))
    await _use_running_images(client, update, services, volumes)

    request = RehearsalRequest(client, update, volumes.copied)
    run = _Run(client, update, reporter, request, services, volumes)
    async with request.held(reporter):
        await run.wait_for_copies()
        await run.start(configuration, fill)
        passed = await run.wait_for_verdict()
    for remark in passed.remarks:
        reporter.warn(remark)
    if volumes.excluded:
        names = listed(sorted(volumes.excluded), limit=20)
        reporter.warn(f"the rehearsal ran without the data of these excluded volumes: {names}")
    reporter.tell(f"The rehearsal of stack {stack.name} has passed.")
    await run.wait_until_gone()


def _require_no_obstacle(stack: Stack, services: Sequence[RehearsedService]) -> None:
    for service in services:
        if obstacle := obstacle_of(service):
            cause = (
                f"a rehearsal would mean nothing, because {obstacle}. List the service under"
                " x-h9s-update.rehearsal.skip, or update the stack without a rehearsal"
            )
            raise UpdateRefusedError(stack, REHEARSAL, cause, service=service.name, is_final=True)


def _no_verdict(stack: Stack, cause: str, service: str = "") -> UpdateRefusedError:
    return UpdateRefusedError(stack, REHEARSAL, f"the rehearsal has no verdict: {cause}", service=service)


async def _read_configuration(
    client: Client, update: Update, workloads: Sequence[Workload]
) -> list[Secret | ConfigMap]:
    """Return the Secrets and ConfigMaps that the pods use, as they would be after the update."""
    wanted: set[tuple[type[Secret | ConfigMap], str]] = set()
    for workload in workloads:
        references = pods.references(Pod(spec=workload.spec.template.spec))
        wanted.update((Secret, name) for name in references.secrets)
        wanted.update((ConfigMap, name) for name in references.config_maps)
    written = {(type(step.message), step.message.metadata.name): step.message for step in update.steps}
    found = []
    for kind, name in sorted(wanted, key=lambda each: each[1]):
        obj = written.get((kind, name))
        if obj is None:
            # One that is missing is missing for the real pods too.
            with suppress(NotFoundError):
                obj = await client.get(kind, name, update.stack.namespace)
        if isinstance(obj, Secret | ConfigMap):
            found.append(obj)
    return found


async def _read_shares(
    client: Client, update: Update, claims: Sequence[PersistentVolumeClaim]
) -> list[PersistentVolume]:
    """Return the stored volumes of the stack's NFS shares. A deploy has them among its objects, but a pull
    does not."""
    found = []
    for claim in claims:
        # Of a stack's claims, only those of shares are bound without a class.
        is_share = claim.spec.volume_name and not claim.spec.storage_class_name
        if is_share and stack_of(claim) == update.stack.name:
            with suppress(ForbiddenError, NotFoundError):
                found.append(await client.get(PersistentVolume, claim.spec.volume_name, ""))
    return found


async def _use_running_images(
    client: Client, update: Update, services: Sequence[RehearsedService], volumes: RehearsalVolumes
) -> None:
    # Without the right to read pins, the nodes go by the tags.
    with suppress(ForbiddenError):
        pins = (await client.list(ImagePin, update.stack.namespace)).items
        for each in services:
            if not each.is_renewed:
                objects.use_running_images(volumes.specs[each.name], each.name, update.pods, pins)


@dataclass(frozen=True)
class _Run:
    """A rehearsal that the cluster has been asked for."""

    client: Client
    update: Update
    reporter: Reporter
    request: RehearsalRequest
    services: Sequence[RehearsedService]
    volumes: RehearsalVolumes

    async def wait_for_copies(self) -> None:
        """Wait until the namespace is isolated and has its copies."""
        copied = listed(sorted(map(self.volumes.name_in_file, self.volumes.copied)))
        self.reporter.tell(
            f"Rehearsing stack {self.update.stack.name}{copied and f' on copies of {copied}'}."
        )
        deadline = self._now() + _COPY_SECONDS
        while (await self._status()).phase != rehearsals.READY:
            if self._now() > deadline:
                raise RefusedError(f"the copies were not ready within {_COPY_SECONDS / 60:.0f} minutes")
            await asyncio.sleep(_POLL_SECONDS / 4)

    async def start(self, configuration: Sequence[Secret | ConfigMap], fill: Fill | None) -> None:
        """Create the rehearsal's objects. In the real update the unchanged services are up already, so here
        they start first."""
        namespace, specs = self.request.namespace, self.volumes.specs
        workloads = [objects.workload_of(each, specs[each.name], namespace, specs) for each in self.services]
        members, empty_claims = self.update.members_after, self.volumes.empty.values()
        supporting = objects.supporting_objects(namespace, members, configuration, empty_claims)
        await self._create(supporting)
        if fill is not None:
            await fill(namespace, [*workloads, *supporting])

        renewed = {each.name for each in self.services if each.is_renewed}
        early = {each.name for each in self.services if renewed.isdisjoint({each.name, *each.needs})}
        if early and renewed:
            await self._create([each for each in workloads if service_of(each) in early])
            await self._wait_for_head_start()
            workloads = [each for each in workloads if service_of(each) not in early]
        await self._create(workloads)

    async def wait_for_verdict(self) -> Passed:
        """Follow the services until the rehearsal has passed. Raises UpdateRefusedError if it has not."""
        judge, shown = Judge(self._limits(), self._now()), ""
        while True:
            observed = await self._observe()
            if len(observed) < len(self.services):
                raise RefusedError("one of its workloads was deleted")
            outcome = judge.judge(observed, self._now())
            if isinstance(outcome, Passed):
                return outcome
            if outcome is not None:
                raise await self._refusal(outcome)
            waiting = listed([each.name for each in observed if not each.is_up])
            text = f"waiting for {waiting}" if waiting else "all services are up, and must stay so"
            if text != shown:
                self.reporter.tell(f"Rehearsal: {text}")
                shown = text
            await asyncio.sleep(_POLL_SECONDS)

    async def wait_until_gone(self) -> None:
        """Wait until the rehearsal has given back the quota and the room that the real update may need."""
        deadline = self._now() + _CLEAN_UP_SECONDS
        for kind in (Pod, PersistentVolumeClaim, Deployment, Job, Service, Secret, ConfigMap):
            with suppress(ForbiddenError):
                while (await self.client.list(kind, self.request.namespace, metadata_only=True)).items:
                    if self._now() > deadline:
                        self.reporter.warn(f"namespace {self.request.namespace} is still being deleted")
                        return
                    await asyncio.sleep(_POLL_SECONDS / 4)

    def _limits(self) -> Limits:
        seconds = self.update.policy.rehearsal_seconds or _DEFAULT_SECONDS
        if self.update.git is not None:
            seconds = min(seconds, _MAX_SYNC_SECONDS)
        return Limits(
            services=seconds, tasks=_TASK_SECONDS if self.update.git else max(seconds, _TASK_SECONDS)
        )

    async def _status(self) -> RehearsalStatus:
        """Return what the cluster says of the rehearsal. Raises H9sError if it has given it up."""
        status = await self.request.status()
        if status.phase != rehearsals.FAILED:
            return status
        if status.claim_name not in self.volumes.copied:
            raise RefusedError(status.message)
        name = self.volumes.name_in_file(status.claim_name)
        if status.is_too_large:
            cause = (
                f"a rehearsal does not copy {name} unasked, because {status.message}. List it under"
                f" x-h9s-update.checkpoint.include to copy it, or {HOW_TO_EXCLUDE}"
            )
            raise UpdateRefusedError(self.update.stack, REHEARSAL, cause, is_final=True)
        raise RefusedError(
            f"{name} could not be copied: {status.message}. If that stays so, {HOW_TO_EXCLUDE}"
        )

    async def _create(self, new: Sequence[ApiObject]) -> None:
        if new:
            await self.client.commit([operations.create(each) for each in new])

    async def _wait_for_head_start(self) -> None:
        """Wait until the services that were started are up, or one has crashed. That one may need a service
        that has not been started yet, so nothing is judged here."""
        deadline = self._now() + _HEAD_START_SECONDS
        while self._now() < deadline:
            observed = await self._observe()
            if any(each.crashes for each in observed):
                return
            if all(each.is_up for each in observed):
                await asyncio.sleep(seconds_to_settle(observed))
                return
            await asyncio.sleep(_POLL_SECONDS)

    async def _observe(self) -> list[ObservedService]:
        """Return the services as they are now. The apiservers may be away until the rehearsal expires."""
        deadline = self._now() + rehearsals.EXPIRY_SECONDS
        while True:
            try:
                return await self._read_services()
            except H9sError as error:
                if not is_retriable(error) or self._now() > deadline:
                    raise
            await asyncio.sleep(_POLL_SECONDS)

    async def _read_services(self) -> list[ObservedService]:
        client, namespace = self.client, self.request.namespace
        listings = await gather_bounded(client.list(kind, namespace) for kind in (Deployment, Job))
        workloads = [each for it in listings for each in it.items if isinstance(each, Deployment | Job)]
        # The pods are read after the workloads, so that a Job's failure comes with the pod that explains it.
        found = (await client.list(Pod, namespace)).items
        # The status is read last, so that no verdict comes from a rehearsal that the cluster has given up.
        await self._status()
        return observe(self.services, workloads, found)

    async def _refusal(self, failure: Failure) -> UpdateRefusedError:
        stack = self.update.stack
        if not failure.is_final:
            return _no_verdict(stack, failure.cause, failure.service)
        cause = f"in the rehearsal, {failure.cause}"
        if any(each.name == failure.service and not each.is_renewed for each in self.services):
            cause += (
                ". The update does not change this service: if it needs something outside the stack, list it"
                " under x-h9s-update.rehearsal.skip"
            )
        if self.volumes.excluded:
            cause += f". These excluded volumes were empty: {listed(sorted(self.volumes.excluded))}"
        saved_pod = rehearsals.saved_pod_name(self.request.namespace, failure.pod)
        log = f"{saved_pod}/{failure.container}" if failure.pod else ""
        error = RehearsalFailedError(stack, REHEARSAL, cause, service=failure.service, log=log, is_final=True)
        if failure.pod:
            error.last_lines = await self._last_lines(failure)
        return error

    async def _last_lines(self, failure: Failure) -> list[str]:
        """Return the end of the container's log, or of its previous one if it has just been restarted."""
        data = b""
        for previous in (False, True):
            request = LogsRequest(
                namespace=self.request.namespace,
                pod=failure.pod,
                container=failure.container,
                previous=previous,
                tail_lines=_LOG_LINES,
            )
            with suppress(H9sError, TimeoutError):
                async with time_limit(_LOG_SECONDS), aclosing(self.client.logs(request)) as chunks:
                    async for chunk in chunks:
                        data = (data + chunk.data)[-_LOG_BYTES:]
            if data:
                break
        return data.decode(errors="replace").splitlines()

    def _now(self) -> float:
        return self.client.clock.monotonic()
