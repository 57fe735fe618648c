"""Works out the objects that a deploy wants, from the project and from what the stack has now.

Three things keep a service's pods from being replaced without need:

- A service that an earlier release has deployed has the values of variables in its pods' spec. It stays
  *plain* for as long as nothing else replaces its pods, and then gets them from a Secret.
- Some of those services are *spared* the annotation `LIKE_DOCKER` for as long (see `like_docker`).
- A service keeps the mark with which a new image once replaced its pods (see `h9s.stacks.new_images`).

A service also becomes plain if it would need a new Secret, and the user cannot add one.
"""

from __future__ import annotations

import copy
from collections.abc import Collection, Mapping
from dataclasses import dataclass, replace
from functools import partial
from typing import TYPE_CHECKING

from h9s.api.kinds import ApiObject
from h9s.api.stacks import syncs
from h9s.api.stacks.updates import REHEARSAL
from h9s.compose import Deployed
from h9s.errors import RefusedError
from h9s.stacks.deploying import converting, like_docker
from h9s.stacks.deploying.converting import Converted
from h9s.stacks.deploying.existing import Author, Existing
from h9s.stacks.deploying.request import Caller, DeployRequest
from h9s.stacks.members import Workload, service_of, services_in
from h9s.stacks.new_images import NewImages, current_marks, find_new_images, with_marks
from h9s.stacks.updating.refusals import read_stack_update

if TYPE_CHECKING:
    from h9s.client.client import Client


@dataclass(frozen=True)
class Wanted:
    """What a deploy is going to write."""

    converted: Converted
    #: The converted objects, with the marks and annotations that the deploy adds.
    objects: list[ApiObject]


@dataclass(frozen=True)
class Preparation:
    """The conversions of one deploy."""

    client: Client
    request: DeployRequest
    caller: Caller
    existing: Existing
    author: Author
    deployed: Deployed

    async def wanted(self, images: Mapping[str, str]) -> Wanted:
        """Return the objects. `images` has those that replace the images in the files, by service."""
        if self.request.rollback is not None:
            restored = self.request.rollback.revision
            plain = [name for name, service in restored.services.items() if service.plain]
            spared = [name for name, service in restored.services.items() if not service.like_docker]
            converted = await self._convert(images, plain, spared)
            marks = {name: service.new_image_at for name, service in restored.services.items()}
        else:
            converted, new_marks = await self._convert_with_few_restarts(images)
            marks = current_marks(converted.conversion.objects, self.existing.workloads) | new_marks
            for warning in like_docker.warnings(self.existing.workloads, converted.conversion.objects):
                self.caller.reporter.warn(warning)
        if converted.plain_services:
            self._warn_of_plain_services(converted.plain_services)
        objects = with_marks(converted.conversion.objects, marks)
        return Wanted(converted, [self._with_origin(each) for each in objects])

    def _warn_of_plain_services(self, services: Collection[str]) -> None:
        fact = f"whoever may see the pods of {', '.join(sorted(services))} sees the values of their variables"
        if denial := self.author.secrets_denial:
            self.caller.reporter.warn(f"{fact}, because you cannot add Secrets: {denial}")
        else:
            self.caller.reporter.warn(
                f"{fact}, until a deploy replaces these pods. Any change to a service does that"
            )

    async def _convert_with_few_restarts(self, images: Mapping[str, str]) -> tuple[Converted, dict[str, str]]:
        """Return the conversion, and the marks of the services that get a new image.

        The services that may be plain or spared are first converted that way. If the pods of one would be
        replaced all the same, the project is converted again without it.
        """
        workloads = self.existing.workloads
        spared = like_docker.services_to_spare(workloads)
        converted = await self._convert(images, converting.services_that_may_be_plain(workloads), spared)
        new_marks = await self._new_marks(converted)
        plain = converted.plain_services
        if not spared and (not plain or self.author.secrets_denial):
            return converted, new_marks
        keeping = await self.caller.compute_objects(
            partial(
                converting.services_that_keep_their_pods,
                converted.conversion,
                workloads,
                self.client.clock.wall(),
            )
        )
        for workload in workloads:
            if service_of(workload) in new_marks:
                keeping -= services_in(workload)
        # A user who cannot add Secrets has no other choice than plain services.
        still_plain = plain if self.author.secrets_denial else plain & keeping
        if still_plain != plain or not spared <= keeping:
            converted = await self._convert(images, still_plain, spared & keeping)
        return converted, new_marks

    async def _convert(
        self, images: Mapping[str, str], plain_services: Collection[str], spared_services: Collection[str]
    ) -> Converted:
        converted = await self._convert_once(images, plain_services, spared_services)
        if self.author.secrets_denial:
            # Such a user could deploy with earlier releases, and still can.
            lacking = converting.services_with_new_secrets(converted.conversion, self.existing)
            if lacking:
                return await self._convert_once(images, {*plain_services, *lacking}, spared_services)
        return converted

    async def _convert_once(
        self, images: Mapping[str, str], plain_services: Collection[str], spared_services: Collection[str]
    ) -> Converted:
        request = self.request
        deployed = replace(self.deployed, plain_services=plain_services, spared_services=spared_services)
        return await self.caller.compute_files(
            partial(
                converting.convert_stack, request.stack, request.project, deployed, images, request.source
            )
        )

    async def _new_marks(self, converted: Converted) -> dict[str, str]:
        request, reporter = self.request, self.caller.reporter
        if request.basis is not None:
            # A redeploy updates no image.
            return {}
        found = await find_new_images(
            self.client,
            converted.conversion.objects,
            self.existing.workloads,
            self.existing.own_pods,
            pull=request.pull,
        )
        if not request.pull:
            await self._require_no_rejected_image(found, converted)
            for warning in found.changes():
                reporter.warn(warning)
        if not request.dry_run:
            for warning in found.doubts():
                reporter.warn(warning)
        return found.marks

    async def _require_no_rejected_image(self, found: NewImages, converted: Converted) -> None:
        """Refuse to take a new image unasked while the last update has failed its rehearsal. That update has
        probably pulled the image, and so has moved the tag on the node."""
        request, policy = self.request, converted.conversion.update_policy
        if not found.nodes or request.rehearse or request.rehearse_only or policy.rehearse:
            return
        last = await read_stack_update(self.client, request.stack)
        if last is None or last.spec.refusal.step != REHEARSAL:
            return
        service, node = min(found.nodes.items())
        raise RefusedError(
            f"stack {request.stack.name} was not changed: the tag of service {service} means another image on"
            f" node {node}, and the last update did not pass its rehearsal. Deploy with --rehearse to try the"
            " image again, or with --pull to take it without a rehearsal"
        )

    def _with_origin(self, obj: ApiObject) -> ApiObject:
        """Return a workload from Git with the annotation that names its commit. That restarts no pod."""
        git = self.request.git
        if git is None or not isinstance(obj, Workload):
            return obj
        workload = copy.deepcopy(obj)
        workload.metadata.annotations[syncs.ORIGIN] = syncs.origin_text(git.sync, git.commit)
        return workload
