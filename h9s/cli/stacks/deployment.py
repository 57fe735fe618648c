"""Deploys a stack.

The steps are: check everything in a dry run, build the images, load them onto the nodes, fill new claims with
their files, and write all objects in one transaction. Unused images are removed at the end.

Pods that an older release has deployed may have unnamed volumes that are not in a claim. A deploy *carries*
these: it stops the pod, copies the volumes into a claim, and deletes the pod after it has written the
objects.
"""

from __future__ import annotations

import copy
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import partial
from typing import TYPE_CHECKING

from h9s._pb import api_pb2
from h9s._pb.core_pb2 import Namespace
from h9s._pb.docker_view_pb2 import FindProxiesResponse
from h9s._pb.volumes_pb2 import PersistentVolumeClaim
from h9s.api.kinds import ApiObject
from h9s.api.managed_fields.steps import Step
from h9s.api.objects import from_object, object_name
from h9s.cli.stacks import images
from h9s.cli.stacks.building import BuiltImage, build_image
from h9s.client.objects.commits import commit_in_batches
from h9s.client.objects.unchanged import require_unchanged
from h9s.client.reporter import Reporter
from h9s.compose import Build, Conversion, Project, convert
from h9s.errors import H9sError
from h9s.stacks.deploy_plan import DeployPlan
from h9s.stacks.deployed import deployed_of
from h9s.stacks.deploying.volumes import StackVolumes
from h9s.stacks.images import built_images, image_prefix, remove_unused_images
from h9s.stacks.members import WORKLOAD_KINDS, Stack, Workload, read_members, service_of
from h9s.stacks.writing import StackWriter
from h9s.syntax.image_names import short_name

if TYPE_CHECKING:
    from h9s.client.client import Client


@dataclass(frozen=True)
class StackDeployment:
    """One run of `stack deploy`."""

    client: Client
    stack: Stack
    project: Project
    builds: Sequence[Build]
    prune: bool
    quiet: bool
    volumes: StackVolumes
    #: Whether services may lose volumes that were removed from the Compose file.
    unmounts: bool
    #: Refuse the deploy if one of its objects has changed since this revision.
    if_revision: int | None = None
    #: Whether to ask the registries which images the tags stand for now.
    pull: bool = False
    #: The proxies and stack options that the conversion needs, from `read_surroundings`.
    surroundings: FindProxiesResponse = field(default_factory=FindProxiesResponse)
    #: Further annotations for the stack's workloads. Changing them restarts no pod.
    annotations: Mapping[str, str] = field(default_factory=dict)
    #: Those of the project's `external` entries that exist in the cluster, from `read_externals`. Each is a
    #: section of the Compose file, such as "secrets", and a key in it.
    externals: Collection[tuple[str, str]] = ()
    #: The result of `conversion`, if the caller has it already. Only for a deploy that builds nothing.
    converted: Conversion | None = None

    async def check(self, built: Mapping[str, str] | None = None) -> DeployPlan:
        """Return what a deploy would do, after the cluster has accepted it in a dry run. Changes and builds
        nothing. `built` has the names of the built images by service."""
        if self.builds:
            await images.require_permission_to_load(self.client, self.builds[0].service)
        objects = self.conversion(built or {}).objects
        checked = await self._writer.write(objects, dry_run=True, check=self._require_unchanged)
        await self._writer.warn_of_risks(objects)
        return checked

    async def preview(self) -> list[Step]:
        """Return the steps of `check`, with the objects as the cluster would store them. Nothing is built:
        each build is assumed to give the image that is in use."""
        members = await read_members(self.client, self.stack, WORKLOAD_KINDS) if self.builds else ()
        in_use = {
            service_of(each): image
            for each in members
            if isinstance(each, Workload)
            if (image := each.spec.template.spec.containers[0].image).startswith(image_prefix(self.stack))
        }
        built = [BuiltImage(each.service, "", in_use.get(each.service, each.image)) for each in self.builds]
        if built:
            names = ", ".join(each.service for each in built)
            self.volumes.reporter.warn(
                f"a plan builds nothing: if their sources have changed, these get new pods: {names}"
            )
        checked = await self.check(self._images_of_services(built))
        stored = {object_name(each): each for each in checked.stored}
        return [
            replace(step, message=stored.get(object_name(step.message), step.message))
            for step in checked.steps
        ]

    async def _require_unchanged(self, steps: Sequence[Step], but: tuple[type[ApiObject], ...] = ()) -> None:
        """With `if_revision`, raise CommandError if an object of the steps has changed since then. Objects of
        the classes in `but` are not checked."""
        if self.if_revision is not None:
            others = [step for step in steps if not isinstance(step.message, but)]
            await require_unchanged(self.client, others, self.if_revision)

    async def run(self) -> DeployPlan:
        """Deploy the stack, and return what was done.

        If this raises, the stack is unchanged, with two exceptions: new claims stay, and so do pods that
        `StackVolumes.carry` has stopped.
        """
        checked = await self.check()
        built = [await build_image(each, self.stack, quiet=self.quiet) for each in self.builds]
        missing = await images.missing_images(self.client, self.stack, built) if built else []
        conversion = self.conversion(self._images_of_services(built))
        manifests = conversion.objects
        carried = await self.volumes.to_carry(manifests, may_lose=self.unmounts)
        if built:
            # Builds take long, so check again: somebody may have taken a port meanwhile.
            await self._writer.write(manifests, dry_run=True, check=self._require_unchanged)
        try:
            await images.load_images(self.client, missing, quiet=self.quiet)
            for each in carried:
                await self.volumes.carry(each)
            await self.volumes.push(conversion, checked.ties.nodes)
            # This deploy has itself changed objects of these kinds by now, so --if-revision must ignore them.
            own = (PersistentVolumeClaim, Namespace, *(WORKLOAD_KINDS if carried else ()))
            done = await self._writer.write(
                manifests,
                dry_run=False,
                check=partial(self._require_unchanged, but=own),
                entry_points=conversion.entry_points,
            )
        except H9sError:
            if missing:
                await self._remove_unused_images()
            raise
        for each in carried:
            await self.volumes.release(each)
        await self.volumes.mark_replaced(conversion)
        if done.has_changes or self.prune:
            await self._remove_unused_images()
        return done

    def _images_of_services(self, built: Sequence[BuiltImage]) -> dict[str, str]:
        """Return the built image of each service that has one. A service without `build` may name the image
        that another one builds."""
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
        if await built_images(self.client, self.stack):
            members = await read_members(self.client, self.stack, WORKLOAD_KINDS)
            await remove_unused_images(
                self.client, self.stack, await self._writer.pods_in_use(members), self.volumes.reporter.warn
            )

    def conversion(self, built: Mapping[str, str]) -> Conversion:
        """Return what the project becomes in this cluster. `built` has the built images by service."""
        if self.converted is not None:
            return copy.deepcopy(self.converted)
        stack = self.stack
        deployed = deployed_of(
            stack, self.volumes.claims, self.volumes.workloads, self.surroundings, self.externals
        )
        deployed = replace(deployed, unmounts=self.unmounts)
        made = convert(
            self.project, stack=stack.name, namespace=stack.namespace, images=built, deployed=deployed
        )
        for workload in (each for each in made.objects if isinstance(each, Workload)):
            workload.metadata.annotations.update(self.annotations)
        return made

    @property
    def _writer(self) -> StackWriter:
        return StackWriter(
            self.client,
            self.stack,
            self._commit,
            self.volumes.reporter.warn,
            self.project.inactive,
            prune=self.prune,
            unmounts=self.unmounts,
            # `run` copies the unnamed volumes of old pods itself, so the writer need not protect them.
            carries=True,
            pull=self.pull,
        )

    async def _commit(self, operations: Sequence[api_pb2.Operation], dry_run: bool) -> list[ApiObject]:
        reporter = Reporter() if dry_run else self.volumes.reporter
        batches = commit_in_batches(self.client, operations, reporter, dry_run=dry_run)
        return [
            from_object(each) async for batch in batches for each in batch.objects if each.HasField("value")
        ]
