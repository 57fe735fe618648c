"""`howbectl run`."""

from __future__ import annotations

import contextlib
from collections.abc import Sequence
from typing import TYPE_CHECKING

import click

from h9s._pb import core_pb2
from h9s.api.kinds import ApiObject, kind_of
from h9s.cli.options import command, creation_options, pass_session, timeout_option
from h9s.cli.resources.labels import parse_labels
from h9s.cli.resources.services import ServiceOptions, new_service
from h9s.cli.resources.write import create_and_report, create_objects
from h9s.cli.session import Session
from h9s.cli.terminal import attach, exit_with, wait_for_running_pod
from h9s.errors import ConflictError, NotFoundError, UsageError

if TYPE_CHECKING:
    from h9s.client.client import Client


@command("run")
@click.argument("name")
@click.argument("arguments", nargs=-1, metavar="[-- ARG...]")
@click.option("--image", required=True, help="The image to run.")
@click.option("--port", type=click.IntRange(1, 65535), help="The port that the container exposes.")
@click.option("--expose", is_flag=True, help="Also create a Service with the same name for --port.")
@click.option(
    "--env",
    "environment",
    multiple=True,
    metavar="NAME=VALUE",
    help="Set an environment variable; may be repeated.",
)
@click.option(
    "--restart",
    type=click.Choice(["Always", "OnFailure", "Never"]),
    default="Always",
    help="When to restart the container after it exits.",
)
@click.option(
    "--command", "as_command", is_flag=True, help="Use ARG... as the command, not as its arguments."
)
@click.option(
    "-l", "--labels", default="", metavar="KEY=VALUE,...", help="The labels of the pod; default: run=NAME."
)
@click.option(
    "--image-pull-policy",
    type=click.Choice(["Always", "IfNotPresent", "Never"]),
    help="When to pull the image.",
)
@click.option(
    "-i",
    "--stdin",
    "interactive",
    is_flag=True,
    help="Attach to the container and pass standard input to it.",
)
@click.option("-t", "--tty", is_flag=True, help="Allocate a terminal.")
@click.option("--attach", "joins", is_flag=True, help="Attach to the container; implied by -i.")
@click.option("--rm", "removes", is_flag=True, help="Delete the pod when it exits, or when you disconnect.")
@click.option("-q", "--quiet", is_flag=True, help="Print only the output of the program.")
@timeout_option(60.0, "How long to wait for the pod to run; default 1m.", name="--pod-running-timeout")
@creation_options
@pass_session
def run_command(
    session: Session,
    name: str,
    arguments: tuple[str, ...],
    image: str,
    port: int | None,
    expose: bool,
    environment: tuple[str, ...],
    restart: str,
    as_command: bool,
    labels: str,
    image_pull_policy: str | None,
    interactive: bool,
    tty: bool,
    joins: bool,
    removes: bool,
    quiet: bool,
    timeout: float,
    dry_run: str,
    strict: bool,
    output: str | None,
) -> None:
    """Run an image in a pod.

    \b
    howbectl run web --image=nginx --port=80 --expose
    howbectl run -it --rm shell --image=busybox -- sh
    howbectl run once --image=busybox --restart=Never --command -- sh -c 'echo hello'
    """
    joins = joins or interactive
    if removes and not joins:
        raise UsageError("--rm requires -i or --attach, to detect when the pod exits")
    if joins and (dry_run != "none" or output):
        raise UsageError("-i and --attach cannot be used with --dry-run or -o")
    if expose and port is None:
        raise UsageError("--expose requires --port")
    pod = core_pb2.Pod()
    pod.metadata.name = name
    pod.metadata.namespace = session.namespace
    pod.metadata.labels.update(parse_labels(labels.split(",")) if labels else {"run": name})
    pod.spec.restart_policy = restart
    container = pod.spec.containers.add(name=name, image=image, image_pull_policy=image_pull_policy or "")
    container.stdin = container.stdin_once = interactive
    container.tty = tty
    if as_command:
        if not arguments:
            raise UsageError("--command requires a command after --")
        container.command.extend(arguments)
    else:
        container.args.extend(arguments)
    if port is not None:
        container.ports.add(container_port=port)
    for variable in environment:
        key, equals, value = variable.partition("=")
        if not equals or not key:
            raise UsageError(f"--env {variable!r}: write NAME=VALUE")
        container.env.add(name=key, value=value)
    service: list[ApiObject] = [new_service(pod, ServiceOptions(kind="ClusterIP"))] if expose else []
    if not joins:
        create_and_report(session, [*service, pod], output, dry_run, strict=strict)
        return

    async def work(client: Client) -> int:
        created = await create_objects(client, [*service, pod], session=session, strict=strict)
        created_pod = created[-1]
        assert isinstance(created_pod, core_pb2.Pod)
        try:
            created_pod = await wait_for_running_pod(client, created_pod, timeout=timeout)
            return await attach(client, created_pod, name, tty=tty, interactive=interactive, logs=True)
        finally:
            if removes:
                await _remove(client, created, quiet=quiet)

    exit_with(session.run(work), "program", quiet=quiet)


async def _remove(client: Client, created: Sequence[ApiObject], *, quiet: bool) -> None:
    for message in created:
        metadata = message.metadata
        with contextlib.suppress(NotFoundError, ConflictError):
            await client.delete(type(message), metadata.name, metadata.namespace, uid=metadata.uid)
        if not quiet:
            click.echo(f'{kind_of(message).singular} "{metadata.name}" deleted')
