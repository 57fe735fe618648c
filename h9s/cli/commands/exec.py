"""`howbectl exec`."""

from __future__ import annotations

from typing import TYPE_CHECKING

import click

from h9s._pb import api_pb2
from h9s.cli.completion import complete_pods
from h9s.cli.options import command, container_option, pass_session
from h9s.cli.resources.object_arguments import parse_pod_argument
from h9s.cli.resources.pods import choose_container, find_pods
from h9s.cli.session import Session
from h9s.cli.terminal import can_use_tty, exit_with, local_terminal_size, stream_until_exit
from h9s.errors import CommandError, UnavailableError, UsageError

if TYPE_CHECKING:
    from h9s.client.client import Client


@command("exec")
@click.argument("argument", metavar="POD | KIND/NAME", shell_complete=complete_pods)
@click.argument("words", nargs=-1, metavar="-- COMMAND [ARG...]")
@click.option("-i", "--stdin", "interactive", is_flag=True, help="Pass standard input to the container.")
@click.option("-t", "--tty", is_flag=True, help="Allocate a terminal for the command.")
@container_option
@click.option("-q", "--quiet", is_flag=True, help="Print only the output of the command.")
@pass_session
def exec_command(
    session: Session,
    argument: str,
    words: tuple[str, ...],
    interactive: bool,
    tty: bool,
    container: str,
    quiet: bool,
) -> None:
    """Run a command in a container and exit with its exit code.

    \b
    howbectl exec web -- ls /
    howbectl exec -it deploy/web -c app -- sh
    """
    if not words:
        raise UsageError(f"specify the command to run: howbectl exec {argument} -- COMMAND")
    tty = can_use_tty(tty=tty, interactive=interactive)

    async def work(client: Client) -> int:
        pod = (await find_pods(client, parse_pod_argument(argument), session.namespace))[0]
        start = api_pb2.ExecRequest.Start(
            namespace=session.namespace,
            pod=pod.metadata.name,
            container=choose_container(pod, container),
            command=words,
            stdin=interactive,
            tty=tty,
            size=local_terminal_size() if tty else None,
        )
        try:
            call = await client.exec(start)
        except UnavailableError as error:
            raise CommandError(f"the command could not be started: {error.message}") from error
        return await stream_until_exit(call, tty=tty, interactive=interactive)

    exit_with(session.run(work), "command", quiet=quiet)
