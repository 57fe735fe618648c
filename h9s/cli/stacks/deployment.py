"""Deploys a stack: checks all, builds, hands out images, and then writes all objects in one transaction."""

from __future__ import annotations

import asyncio
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING

from h9s._pb.apps_pb2 import ReplicaSet
from h9s._pb.core_pb2 import Namespace, Pod
from h9s._pb.services_pb2 import Service
from h9s.api.image_names import short_name
from h9s.api.kinds import APPLICATIONS_LEVEL, ApiObject
from h9s.api.manifests.codec import to_dict
from h9s.api.objects import from_object
from h9s.api.stacks import STACK_LABEL
from h9s.cli.concurrency import gather_bounded
from h9s.cli.errors import CommandError
from h9s.cli.printers.objects import object_name, print_warning
from h9s.cli.resources.commits import commit_in_batches
from h9s.cli.resources.manifests import Manifest
from h9s.cli.resources.write import MAX_ATTEMPTS, MAX_BACKOFF
from h9s.cli.stacks import images
from h9s.cli.stacks.building import BuiltImage, build_image
from h9s.cli.stacks.members import WORKLOAD_KINDS, Stack, read_members
from h9s.cli.stacks.plan import Plan, Present, plan_deploy, pods_in_use
from h9s.cli.stacks.ports import claims, port_conflict
from h9s.compose import Build, Project, convert
from h9s.errors import AlreadyExistsError, ConflictError, ForbiddenError, H9sError, NotFoundError

if TYPE_CHECKING:
    from h9s.client.client import Client


def namespace_of(stack: Stack) -> Namespace:
    """Return the namespace that a deploy creates if it is missing."""
    namespace = Namespace()
    namespace.metadata.name = stack.namespace
    namespace.metadata.labels[STACK_LABEL] = stack.name
    return namespace


@dataclass(frozen=True)
class StackDeployment:
    """One run of `stack deploy`."""

    client: Client
    stack: Stack
    project: Project
    builds: Sequence[Build]
    prune: bool
    quiet: bool

    async def check(self) -> Plan:
        """Return what a deploy would do, with the cluster's consent. Changes and builds nothing."""
        level = (await self.client.cluster_status()).feature_level
        if level < APPLICATIONS_LEVEL:
            raise CommandError("the cluster is too old for stacks: finish the upgrade of all its servers")
        if self.builds:
            await images.require_permission_to_load(self.client, self.builds[0].service)
        return await self._write(self._manifests({}), dry_run=True)

    async def run(self) -> Plan:
        """Deploy the stack, and return what was done. If this raises, the stack is as it was."""
        await self.check()
        built = [await build_image(each, self.stack, quiet=self.quiet) for each in self.builds]
        missing = await images.missing_images(self.client, self.stack, built) if built else []
        manifests = self._manifests(self._images_of_services(built))
        if built:  # somebody may have taken a port meanwhile
            await self._write(manifests, dry_run=True)
        try:
            await images.load_images(self.client, missing, quiet=self.quiet)
            done = await self._write(manifests, dry_run=False)
        except H9sError:
            if missing:
                await self._remove_unused_images()
            raise
        if done.has_changes or self.prune:
            await self._remove_unused_images()
        return done

    def _images_of_services(self, built: Sequence[BuiltImage]) -> dict[str, str]:
        """A service without `build` may name the image that another one builds."""
        by_name = {
            short_name(build.image): image.name for build, image in zip(self.builds, built, strict=True)
        }
        written = {
            service: short_name(keys["image"])
            for service, keys in self.project.services.items()
            if keys.get("image")
        }
        shared = {service: by_name[name] for service, name in written.items() if name in by_name}
        return shared | {image.service: image.name for image in built}

    async def _remove_unused_images(self) -> None:
        if await images.built_images(self.client, self.stack):
            members = await read_members(self.client, self.stack, WORKLOAD_KINDS)
            await images.remove_unused_images(self.client, self.stack, await self._pods_in_use(members))

    def _manifests(self, built: Mapping[str, str]) -> list[Manifest]:
        stack = self.stack
        objects = convert(self.project, stack=stack.name, namespace=stack.namespace, images=built).objects
        return [Manifest(each, stack.name, to_dict(each)) for each in (namespace_of(stack), *objects)]

    async def _write(self, manifests: Sequence[Manifest], *, dry_run: bool) -> Plan:
        """Plan and commit; again if an object has changed in between, as a status often does."""
        for attempt in range(MAX_ATTEMPTS):
            planned = await self._plan(manifests)
            try:
                stored = await self._commit(planned, dry_run=dry_run)
            except (ConflictError, AlreadyExistsError, NotFoundError):
                if attempt == MAX_ATTEMPTS - 1:
                    raise
                await asyncio.sleep(self.client.rng.uniform(0, MAX_BACKOFF))
            else:
                if dry_run:
                    await self._check_ports(planned, stored)
                return planned
        raise AssertionError("unreachable: the last attempt returns or raises")

    async def _plan(self, manifests: Sequence[Manifest]) -> Plan:
        try:
            named = await gather_bounded(self._look_up(manifest.message) for manifest in manifests)
            members = await read_members(self.client, self.stack)
        except ForbiddenError as error:
            if self.client.config.namespace not in ("default", self.stack.namespace):
                error.message += f"; -n {self.client.config.namespace} deploys into your own namespace"
            raise
        return plan_deploy(
            self.stack,
            manifests,
            Present(named, members, await self._pods_in_use(members)),
            inactive=self.project.inactive,
            prune=self.prune,
            now=self.client.clock.wall(),
        )

    async def _look_up(self, wanted: ApiObject) -> ApiObject | None:
        try:
            return (await self.client.look_up(type(wanted), wanted.metadata.name, wanted.metadata.namespace))[
                0
            ]
        except ForbiddenError:
            if isinstance(wanted, Namespace):  # whoever may not read it cannot create it either
                return wanted
            raise

    async def _pods_in_use(self, members: Sequence[ApiObject]) -> list[Pod]:
        """Return all pods of the namespace, and those that the stack's workloads would start."""
        namespace = self.stack.namespace
        replica_sets = await self.client.list(ReplicaSet, namespace, label_selector=self.stack.selector)
        return [*(await self.client.list(Pod, namespace)).items, *pods_in_use(members, replica_sets.items)]

    async def _commit(self, planned: Plan, *, dry_run: bool) -> list[ApiObject]:
        """Return the objects as they are stored."""
        batches = commit_in_batches(
            self.client, planned.operations(), dry_run=dry_run, quiet=dry_run, warn=not dry_run
        )
        return [
            from_object(each) async for batch in batches for each in batch.objects if each.HasField("value")
        ]

    async def _check_ports(self, planned: Plan, stored: Sequence[ApiObject]) -> None:
        """Raise CommandError if a port that the deploy publishes anew is taken."""
        wanted = planned.written_services(stored)
        if not any(map(claims, wanted)):
            return
        try:
            services = (await self.client.list(Service)).items
        except ForbiddenError:
            services = (await self.client.list(Service, self.stack.namespace)).items
            ports = ", ".join(claim for service in wanted for claim in claims(service))
            print_warning(f"you may not list other namespaces; if a Service there has {ports}, it keeps it")
        touched = planned.touched()
        others = [
            each
            for each in services
            if each.metadata.namespace != self.stack.namespace or object_name(each) not in touched
        ]
        if conflict := port_conflict(wanted, others):
            orphans = f"; --prune removes {', '.join(planned.orphans)}" if planned.orphans else ""
            raise CommandError(conflict + orphans)
