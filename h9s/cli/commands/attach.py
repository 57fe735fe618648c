"""`howbectl attach`."""

from __future__ import annotations

from typing import TYPE_CHECKING

import click

from h9s.cli.completion import complete_pods
from h9s.cli.options import command, container_option, pass_session, running_timeout_option
from h9s.cli.resources.object_arguments import parse_pod_argument
from h9s.cli.resources.pods import choose_container, find_pods
from h9s.cli.session import Session
from h9s.cli.terminal import attach, exit_with, wait_for_running_pod

if TYPE_CHECKING:
    from h9s.client.client import Client


@command("attach")
@click.argument("argument", metavar="POD | KIND/NAME", shell_complete=complete_pods)
@click.option("-i", "--stdin", "interactive", is_flag=True, help="Pass standard input to the container.")
@click.option("-t", "--tty", is_flag=True, help="Use the container's terminal.")
@container_option
@click.option("-q", "--quiet", is_flag=True, help="Print only the output of the program.")
@running_timeout_option
@pass_session
def attach_command(
    session: Session, argument: str, interactive: bool, tty: bool, container: str, quiet: bool, timeout: float
) -> None:
    """Attach to the process that is running in a container.

    Prints the output of the process from now on, and exits with its exit code. The process keeps running if
    you disconnect.

    \b
    howbectl attach web
    howbectl attach -it shell
    """

    async def work(client: Client) -> int:
        pod = (await find_pods(client, parse_pod_argument(argument), session.namespace))[0]
        pod = await wait_for_running_pod(client, pod, timeout=timeout)
        return await attach(client, pod, choose_container(pod, container), tty=tty, interactive=interactive)

    exit_with(session.run(work), "program", quiet=quiet)
