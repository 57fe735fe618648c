"""`howbectl set`, and `set image`."""

from __future__ import annotations

from functools import partial

from h9s.api.kinds import ApiObject
from h9s.cli.commands.set import env, resources
from h9s.cli.commands.set.common import change_and_report, parse_workload_arguments
from h9s.cli.options import (
    dry_run_option,
    group,
    object_output_option,
    objects_argument,
    pass_session,
    selector_option,
)
from h9s.cli.resources.pods import pod_spec_of
from h9s.cli.session import Session
from h9s.errors import CommandError, UsageError

_ALL = "*"


@group("set")
def set_command() -> None:
    """Set images, environment variables and resources of containers."""


@set_command.command("image")
@objects_argument("KIND [NAME]... | KIND/NAME... CONTAINER=IMAGE...", required=True)
@selector_option
@dry_run_option
@object_output_option("yaml", "json", "name")
@pass_session
def _image(
    session: Session, arguments: tuple[str, ...], selector: str, dry_run: str, output: str | None
) -> None:
    """Set the images of containers, including init containers. Use * for all containers.

    \b
    howbectl set image deploy/web app=nginx:1.16.1
    howbectl set image deploy web app=nginx:1.16.1 log=busybox:1.37
    howbectl set image ds -l tier=node '*=agent:2'
    """
    images = _assignments(arguments)
    workloads = parse_workload_arguments([argument for argument in arguments if "=" not in argument])
    change = partial(_set_images, images=images)
    change_and_report(session, workloads, selector, change, subject="image", output=output, dry_run=dry_run)


def _assignments(arguments: tuple[str, ...]) -> dict[str, str]:
    """Parse CONTAINER=IMAGE arguments."""
    images = {}
    for argument in arguments:
        container, sign, image = argument.partition("=")
        if sign and not (container and image):
            raise UsageError(f"{argument!r}: write CONTAINER=IMAGE")
        if sign:
            images[container] = image
    if not images:
        raise UsageError("specify containers and their images, such as `app=nginx:1.16.1`")
    return images


def _set_images(message: ApiObject, images: dict[str, str]) -> None:
    spec = pod_spec_of(message)
    assert spec is not None, "checked before"
    containers = [*spec.containers, *spec.init_containers]
    names = [container.name for container in containers]
    for wanted in images:
        if wanted != _ALL and wanted not in names:
            raise CommandError(
                f'"{message.metadata.name}" has no container {wanted!r}; its containers are: '
                f"{', '.join(names)}"
            )
    for container in containers:
        container.image = images.get(container.name) or images.get(_ALL) or container.image


set_command.add(env.env_command)
set_command.add(resources.resources_command)
