"""What `build:` asks of `docker build`."""

from __future__ import annotations

from dataclasses import dataclass

from h9s.api.stacks.stack_names import object_name
from h9s.compose.conversion.keys import Keys
from h9s.compose.project import Project


@dataclass(frozen=True)
class Build:
    """The build of one service's image."""

    service: str
    image: str
    #: An absolute path or a URL.
    context: str
    #: The path of the Dockerfile relative to the context, or "" for Docker's default.
    dockerfile: str
    dockerfile_inline: str
    args: dict[str, str]
    target: str
    labels: dict[str, str]
    #: Further arguments of `docker build`.
    options: tuple[str, ...]


def builds(project: Project, *, stack: str) -> list[Build]:
    """Return the builds of the services, each after those of the services that it depends on."""
    services = Keys(project.services, ("services",), project.places)
    named = (name for name in project.order if "build" in project.services[name])
    return [build_of(services.section(name), name, stack) for name in named]


def build_of(service: Keys, name: str, stack: str) -> Build:
    """Return the build of a service that has one."""
    keys = service.section("build")
    options = [f"--{key.replace('_', '-')}" for key in ("no_cache", "pull") if keys.boolean(key)]
    if "network" in keys:
        options.append(f"--network={keys.take('network')}")
    if "shm_size" in keys:
        options.append(f"--shm-size={keys.take('shm_size')}")
    if "platform" in service:
        options.append(f"--platform={service.peek('platform')}")
    options += (f"--add-host={host.replace('=', ':', 1)}" for host in keys.take("extra_hosts", ()))
    options += (f"--cache-from={image}" for image in keys.take("cache_from", ()))
    options += (f"--tag={tag}" for tag in keys.take("tags", ()))
    return Build(
        service=name,
        image=service.take("image") or f"{stack.lower()}-{object_name(name)}:latest",
        context=keys.take("context"),
        dockerfile=keys.take("dockerfile", ""),
        dockerfile_inline=keys.take("dockerfile_inline", ""),
        args={key: value for key, value in keys.take("args", {}).items() if value is not None},
        target=keys.take("target", ""),
        labels={key: value or "" for key, value in keys.take("labels", {}).items()},
        options=tuple(options),
    )
