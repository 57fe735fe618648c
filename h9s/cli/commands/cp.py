"""`howbectl cp`: copies files as a tar archive. Python handles the local end, and the container's own `tar`
the other."""

from __future__ import annotations

from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING

import click

from h9s._pb import core_pb2
from h9s.cli.options import command, pass_session
from h9s.cli.reporter import TerminalReporter
from h9s.cli.resources.pods import choose_container
from h9s.cli.session import Session
from h9s.client.objects.served_objects import get_object
from h9s.errors import CommandError, UnavailableError, UsageError
from h9s.transfers.archives import RemoteContainer

if TYPE_CHECKING:
    from h9s.client.client import Client


@command("cp")
@click.argument("source", metavar="SOURCE")
@click.argument("destination", metavar="TARGET")
@click.option("-c", "--container", default="", help="The container name; default: the first container.")
@click.option("--no-preserve", is_flag=True, help="Do not preserve ownership and permissions.")
@pass_session
def cp_command(session: Session, source: str, destination: str, container: str, no_preserve: bool) -> None:
    """Copy files and folders to and from containers.

    The `tar` program must be installed in the container.

    \b
    howbectl cp web:/etc/nginx/nginx.conf nginx.conf
    howbectl cp ./pages web:/usr/share/nginx/html -c app
    """
    from_spec = parse_file_spec(source)
    to_spec = parse_file_spec(destination)
    if bool(from_spec.pod) == bool(to_spec.pod):
        raise UsageError("one path must be in a pod, as in POD:PATH, and the other must be local")
    in_pod = from_spec if from_spec.pod else to_spec
    namespace = in_pod.namespace or session.namespace

    async def work(client: Client) -> None:
        pod = await get_object(client, core_pb2.Pod, in_pod.pod, namespace)
        remote = RemoteContainer(client, namespace, in_pod.pod, choose_container(pod, container))
        try:
            if from_spec.pod:
                await remote.download(from_spec.path, Path(to_spec.path), TerminalReporter())
            else:
                await remote.upload(Path(from_spec.path), to_spec.path, preserve=not no_preserve)
        except UnavailableError as error:
            raise CommandError(f"the connection to the container was lost: {error.message}") from error

    session.run(work)


@dataclass(frozen=True)
class FileSpec:
    """A local path, or a path in a pod. An empty namespace means the namespace of the command."""

    path: str
    pod: str = ""
    namespace: str = ""


def parse_file_spec(text: str) -> FileSpec:
    """Parse `PATH`, `POD:PATH` or `NAMESPACE/POD:PATH`. Raises UsageError."""
    pod, colon, path = text.partition(":")
    # A local path may contain a colon, as in `./a:b` or `C:\data`.
    if not colon or pod.startswith((".", "/")) or Path(text).drive:
        if not text:
            raise UsageError("a path must not be empty")
        return FileSpec(text)
    namespace, slash, name = pod.rpartition("/")
    if not name or not path or "/" in namespace or bool(slash) != bool(namespace):
        raise UsageError(f"{text!r}: write [NAMESPACE/]POD:PATH")
    return FileSpec(path, name, namespace)
