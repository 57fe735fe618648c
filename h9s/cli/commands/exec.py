"""`howbectl exec`."""

from __future__ import annotations

from typing import TYPE_CHECKING

import click

from h9s.cli.completion import complete_pods
from h9s.cli.options import command, container_option, pass_session
from h9s.cli.resources.object_arguments import parse_pod_argument
from h9s.cli.resources.pods import choose_container, find_pods
from h9s.cli.session import Session
from h9s.cli.terminal import can_use_tty, execute, exit_with
from h9s.errors import UsageError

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
        chosen = choose_container(pod, container)
        return await execute(client, pod, chosen, words, tty=tty, interactive=interactive)

    exit_with(session.run(work), "command", quiet=quiet)
