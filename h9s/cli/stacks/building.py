"""Builds images with the `docker` program of this machine.

Only that program knows all that a user's builds rely on: BuildKit, `.dockerignore`, remote engines and
logins.
"""

from __future__ import annotations

import asyncio
import hashlib
import json
import shutil
from collections.abc import AsyncGenerator, Mapping
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from subprocess import PIPE, STDOUT
from typing import TYPE_CHECKING, Any

import click

from h9s.errors import CommandError
from h9s.programs.runner import running
from h9s.stacks.images import image_prefix
from h9s.stacks.members import Stack, plain_name

if TYPE_CHECKING:
    from h9s.compose import Build

_CHUNK_BYTES = 1024 * 1024

_docker = partial(running, "docker", stdout=PIPE, stderr=PIPE, error=CommandError)


@dataclass(frozen=True)
class BuiltImage:
    """A service's image: its id in this machine's engine, and its name in the cluster."""

    service: str
    id: str
    name: str


def build_arguments(build: Build) -> list[str]:
    """Return the arguments of `docker` for a build."""
    arguments = ["build", f"--tag={build.image}"]
    if build.dockerfile_inline:
        arguments.append("--file=-")
    elif build.dockerfile:
        # Docker resolves --file against the current folder, unless the context is a URL. Compose resolves it
        # against the context.
        context = Path(build.context)
        arguments.append(
            f"--file={context / build.dockerfile if context.is_absolute() else build.dockerfile}"
        )
    if build.target:
        arguments.append(f"--target={build.target}")
    arguments += [f"--build-arg={name}={value}" for name, value in build.args.items()]
    arguments += [f"--label={name}={value}" for name, value in build.labels.items()]
    return [*arguments, *build.options, "--", build.context]


def content_tag(image: Mapping[str, Any]) -> str:
    """Return a tag that changes only with the files and settings of an image, from `docker image inspect`.
    The image's id would not do: newer engines put the time of each build into it."""
    settings = {key: value for key, value in image["Config"].items() if value and key != "Image"}
    content = json.dumps([image["RootFS"], image["Architecture"], settings], sort_keys=True)
    return hashlib.sha256(content.encode()).hexdigest()[:12]


async def build_image(build: Build, stack: Stack, *, quiet: bool) -> BuiltImage:
    """Build a service's image. Docker's output goes to stderr; if `quiet`,
    only when the build fails. Raises CommandError."""
    if shutil.which("docker") is None:
        raise CommandError(
            f"service {build.service} has `build`, and this machine has no `docker`: install it, or give the"
            " service an `image` and add --no-build"
        )
    if not quiet:
        click.echo(f"Building {build.service}", err=True)
    # With `quiet`, Docker's output is kept here, in case the build fails.
    held = bytearray()
    async with _docker(*build_arguments(build), stdin=PIPE, stderr=STDOUT) as process:
        assert process.stdin is not None
        assert process.stdout is not None
        process.stdin.write(build.dockerfile_inline.encode())
        process.stdin.close()
        while output := await process.stdout.read(_CHUNK_BYTES):
            if quiet:
                held += output
            else:
                click.echo(output, err=True, nl=False)
        code = await process.wait()
    if code:
        click.echo(bytes(held), err=True, nl=False)
        raise CommandError(f"the build of service {build.service} has failed; the cluster is unchanged")
    async with _docker("image", "inspect", "--", build.image) as process:
        inspected, errors = await process.communicate()
    _require_success("image inspect", process, errors)
    [image] = json.loads(inspected)
    repository = plain_name(build.service)
    return BuiltImage(build.service, image["Id"], f"{image_prefix(stack)}{repository}:{content_tag(image)}")


async def saved_image(image: BuiltImage) -> AsyncGenerator[bytes, None]:
    """Yield the archive of a built image. Raises CommandError."""
    async with _docker("save", image.id) as process:
        assert process.stdout is not None
        while chunk := await process.stdout.read(_CHUNK_BYTES):
            yield chunk
        _require_success("save", process, (await process.communicate())[1])


def _require_success(command: str, process: asyncio.subprocess.Process, errors: bytes) -> None:
    if process.returncode:
        raise CommandError(f"`docker {command}` has failed: {errors.decode(errors='replace').strip()}")
