"""Chooses the images that replace those in a project's files, and checks that a rollback gets its own back.

A tag can come to mean another image. A rollback still runs the old one, because it gives the pods exactly the
template that they had, and the cluster remembers the images of each template (`h9s.api.images.image_pins`).
Where the template cannot be the same, the image is named by its digest.
"""

from __future__ import annotations

import copy
from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING

from h9s._pb.apps_pb2 import Deployment
from h9s._pb.images_pb2 import LoadedImage
from h9s._pb.stack_history_pb2 import RevisionService, StackHistory, StackRevision
from h9s.api.images.loaded_images import holders
from h9s.api.kinds import ApiObject
from h9s.api.stacks.stack_history import without_restart_marks
from h9s.api.stacks.stack_names import BUILT_PREFIX
from h9s.api.workloads.pod_templates import same_template
from h9s.client.reporter import Reporter
from h9s.compose.conversion.context import label_value
from h9s.errors import ForbiddenError, RefusedError
from h9s.stacks.deploying.existing import Existing
from h9s.stacks.deploying.request import DeployRequest
from h9s.stacks.images import imported_mark
from h9s.stacks.members import Workload, images_of, service_of
from h9s.stacks.new_images import mark_of
from h9s.syntax.image_names import short_name

if TYPE_CHECKING:
    from h9s.client.client import Client


def running_images(existing: Existing) -> dict[str, str]:
    """Return the image of each of the stack's services."""
    found: dict[str, str] = {}
    for workload in existing.workloads:
        found |= images_of(workload.spec.template, service_of(workload))
    return found


def images_without_building(request: DeployRequest, existing: Existing) -> dict[str, str]:
    """Return the built and the imported images by service if nothing is built now: those of the revision
    that is deployed again, or else those that run."""
    if request.basis is not None:
        # Only built images are taken from the history. The others follow from the revision's files.
        images = {name: request.basis.services.get(label_value(name)) for name in request.project.services}
        return {
            name: each.image for name, each in images.items() if each and each.image.startswith(BUILT_PREFIX)
        }
    running = running_images(existing)
    built = {}
    for build in request.builds:
        image = running.get(label_value(build.service), "")
        if image.startswith(BUILT_PREFIX):
            built[build.service] = image
    return kept_imports(request, existing) | with_shared_builds(request, built) | dict(request.images)


def kept_imports(request: DeployRequest, existing: Existing) -> dict[str, str]:
    """Return the images that an import has loaded, of the services whose files still name the same image.

    That name may mean nothing on other machines. So it counts again only if the user asks for a pull.
    """
    if request.pull or request.basis is not None:
        return {}
    running = running_images(existing)
    kept = {}
    for name, service in request.project.services.items():
        image = running.get(label_value(name), "")
        is_imported = image.startswith(BUILT_PREFIX) and image.endswith(
            imported_mark(service.get("image", ""))
        )
        if is_imported and "build" not in service:
            kept[name] = image
    return kept


def warn_of_kept_imports(request: DeployRequest, existing: Existing, reporter: Reporter) -> None:
    """Say which services do not get the image that their files name."""
    for name in kept_imports(request, existing):
        reporter.warn(
            f"service {name} keeps the image that was imported as {request.project.services[name]['image']}."
            " For another one, change `image`, or deploy with --pull"
        )


def with_shared_builds(request: DeployRequest, built: Mapping[str, str]) -> dict[str, str]:
    """Return the built images by service, also for services without `build` that name such an image."""
    by_written_name = {
        short_name(each.image): built[each.service] for each in request.builds if each.service in built
    }
    shared = {}
    for name, service in request.project.services.items():
        if service.get("image") and short_name(service["image"]) in by_written_name:
            shared[name] = by_written_name[short_name(service["image"])]
    return shared | dict(built)


def require_images_without_builder(
    request: DeployRequest, images: Mapping[str, str], reporter: Reporter
) -> None:
    """Warn that nothing is built. Raises InvalidError for a service that would have no image."""
    for build in request.builds:
        if build.service in images:
            reporter.warn(
                f"nothing is built here: service {build.service} keeps the image that was built for it"
            )
        elif request.project.services[build.service].get("image"):
            reporter.warn(f"nothing is built here: service {build.service} runs its `image` as it is")
        else:
            raise request.project.places.error(
                ("services", build.service, "build"),
                "only `howbectl stack deploy` builds images: use that, or give the service an `image`",
            )


async def require_built_images(client: Client, revision: StackRevision, existing: Existing) -> None:
    """Raise RefusedError if the cluster no longer has an image that was built for this revision."""
    running = set(running_images(existing).values())
    needed = {
        name: each.image
        for name, each in revision.services.items()
        if each.built and each.image not in running
    }
    if not needed:
        return
    try:
        loaded = (await client.list(LoadedImage)).items
    except ForbiddenError as error:
        subject = f"the built images of revision {revision.number}"
        error.message = f"cannot check that {subject} are still there: {error.message}"
        raise
    present = {each.spec.image for each in loaded if holders(each)}
    if lacking := sorted(name for name, image in needed.items() if image not in present):
        raise RefusedError(
            f"the image that was built for {', '.join(lacking)} in revision {revision.number} is gone."
            " Nothing was changed: check out the sources of that revision, and run `howbectl stack deploy`"
        )


def with_digests(objects: Sequence[ApiObject], revision: StackRevision) -> list[ApiObject]:
    """Return the objects with the digests that `with_earlier_images` once added to this revision's images."""
    result = [copy.deepcopy(each) if isinstance(each, Workload) else each for each in objects]
    for workload in result:
        if isinstance(workload, Workload):
            for name, image in images_of(workload.spec.template, service_of(workload)).items():
                service = revision.services.get(name)
                if service is not None and service.image.startswith(f"{image}@sha256:"):
                    _replace_image(workload, image, service.image)
    return result


def with_earlier_images(
    objects: Sequence[ApiObject],
    restored: StackRevision,
    history: StackHistory,
    existing: Existing,
    reporter: Reporter,
) -> list[ApiObject]:
    """Return the objects of a rollback, with a digest in each image that would otherwise stay the newer
    one."""
    later = _later_versions(restored, history, existing)
    result = []
    for each in objects:
        if not isinstance(each, Workload) or _has_known_template(each, existing):
            result.append(each)
            continue
        workload = copy.deepcopy(each)
        for name, image in images_of(workload.spec.template, service_of(workload)).items():
            service = restored.services.get(name)
            if (
                service is None
                or "@" in image
                or not any(_has_moved(service, other) for other in later.get(name, ()))
            ):
                continue
            if service.digest:
                _replace_image(workload, image, f"{image}@{service.digest}")
            else:
                reporter.warn(
                    f"service {name} may not get its earlier image back: {image} has come to mean another one"
                    f" since revision {restored.number}, and the earlier one has no digest from a registry"
                )
        result.append(workload)
    return result


def _later_versions(
    restored: StackRevision, history: StackHistory, existing: Existing
) -> dict[str, list[RevisionService]]:
    """Return what each service has run since that revision, including what it runs now."""
    later: dict[str, list[RevisionService]] = {}
    for revision in history.revisions:
        if revision.number > restored.number:
            for name, service in revision.services.items():
                later.setdefault(name, []).append(service)
    for workload in existing.workloads:
        for name, image in images_of(workload.spec.template, service_of(workload)).items():
            later.setdefault(name, []).append(RevisionService(image=image, new_image_at=mark_of(workload)))
    return later


def _has_moved(earlier: RevisionService, later: RevisionService) -> bool:
    """Return whether the same name has stood for another image."""
    if earlier.image != later.image:
        return False
    if earlier.digest and later.digest:
        return earlier.digest != later.digest
    return earlier.new_image_at != later.new_image_at


def _has_known_template(wanted: Workload, existing: Existing) -> bool:
    """Return whether the workload has this template now, or is a Deployment that still remembers it."""
    for current in existing.workloads:
        if type(current) is not type(wanted) or current.metadata.name != wanted.metadata.name:
            continue
        templates = [current.spec.template]
        if isinstance(current, Deployment):
            templates += existing.templates_of(current)
        return any(same_template(without_restart_marks(each), wanted.spec.template) for each in templates)
    return False


def _replace_image(workload: Workload, old: str, new: str) -> None:
    spec = workload.spec.template.spec
    for container in (*spec.init_containers, *spec.containers):
        if container.image == old:
            container.image = new
