"""`howbectl stack exec`.

The cluster takes only a command line, and runs it with the container's own user, variables and folder. So
--env puts `env` before the user's command, and --workdir and --detach put `sh` before it. --user and
--privileged are refused.
"""

from __future__ import annotations

import os
import sys
from collections.abc import Sequence
from typing import TYPE_CHECKING

import click

from h9s._pb.core_pb2 import Pod
from h9s.api.workloads.pods import is_on_lost_node
from h9s.cli.commands.stack.arguments import complete_services, existing_stack, index_option, stack_argument
from h9s.cli.options import HowbectlCommand, pass_session, position_of_argument
from h9s.cli.session import Session
from h9s.errors import RefusedError, UsageError

if TYPE_CHECKING:
    from h9s.cli.stacks.containers import Replica
    from h9s.client.client import Client
    from h9s.stacks.members import Stack

#: These scripts get the user's words as arguments, so the shell never interprets them.
_IN_FOLDER = 'cd -- "$1" && shift && exec "$@"'
#: The container's first process inherits the background process. That one always exits with 0, because
#: PostgreSQL, for example, takes the failure of any child for a crash.
_IN_BACKGROUND = (
    'command -v -- "$1" >/dev/null || { echo "$1: not found" >&2; exit 127; }; '
    '{ exec </dev/null >/dev/null 2>&1; (exec "$@"); exit 0; } &'
)
#: The exit codes for a program that cannot be run or cannot be found.
_NOT_STARTED = (126, 127)


class _ExecCommand(HowbectlCommand):
    """A command whose options end where the container's command begins, which is at the third argument."""

    def split_arguments(self, args: list[str]) -> tuple[list[str], list[str]]:
        """Put `--` before the container's command, unless the user has."""
        position = position_of_argument(self, args, 3)
        own, words = args[:position], args[position:]
        if words and words[0] != "--":
            words.insert(0, "--")
        return own, words


@click.command("exec", cls=_ExecCommand)
@stack_argument
@click.argument("service", shell_complete=complete_services)
@click.argument("words", nargs=-1, metavar="COMMAND [ARG...]")
@click.option("-d", "--detach", is_flag=True, help="Run the command in the background. The image needs `sh`.")
@click.option(
    "-e",
    "--env",
    "variables",
    multiple=True,
    metavar="NAME[=VALUE]",
    help="Set a variable, by default to the value that it has here; may be repeated. The image needs `env`.",
)
@click.option(
    "-w", "--workdir", metavar="FOLDER", help="Run the command in this folder. The image needs `sh`."
)
@index_option
@click.option(
    "-i",
    "--interactive/--no-interactive",
    default=None,
    help="Whether to pass standard input to the command. The default is to pass it.",
)
@click.option(
    "-t/-T",
    "--tty/--no-tty",
    " /--no-TTY",
    "tty",
    default=None,
    help="Whether the command gets a terminal. By default it does if your input and output are one.",
)
@click.option("-u", "--user", metavar="USER", help="Not supported: the command runs as the service's user.")
@click.option("--privileged", is_flag=True, help="Not supported: the command has the service's privileges.")
@pass_session
def exec_command(
    session: Session,
    name: str,
    service: str,
    words: tuple[str, ...],
    detach: bool,
    variables: tuple[str, ...],
    workdir: str | None,
    index: int | None,
    interactive: bool | None,
    tty: bool | None,
    user: str | None,
    privileged: bool,
) -> None:
    """Run a command in a service's container, as `docker compose exec` does.

    howbectl exits with the command's exit code. Options after the command belong to the command. Without
    --index, it runs in the first replica that is running.

    \b
    howbectl stack exec shop web sh
    howbectl stack exec -T shop db pg_dump -U postgres >dump.sql
    """
    from h9s.cli.terminal import can_use_tty, execute, exit_with

    if not words:
        raise UsageError(f"specify the command to run: howbectl stack exec {name} {service} COMMAND")
    _refuse_other_rights(user, privileged=privileged)
    if detach and (interactive or tty):
        raise UsageError(
            "a command in the background has no input and no terminal: leave out -d, or -i and -t"
        )
    command, wrappers = _wrap(words, variables, workdir, detach=detach)
    # Python has no `sys.stdin` if the parent process has closed it.
    has_input = interactive is not False and not detach and sys.stdin is not None
    if tty is None:
        tty = has_input and sys.platform != "win32" and sys.stdin.isatty() and sys.stdout.isatty()
    has_tty = can_use_tty(tty=tty, interactive=has_input)

    async def work(client: Client) -> int:
        stack = await existing_stack(session, client, name, needs=Pod)
        replica = await _running_replica(client, stack, service, index)
        return await execute(
            client, replica.pod, replica.container, command, tty=has_tty, interactive=has_input
        )

    code = session.run(work)
    if wrappers and code in _NOT_STARTED:
        click.echo(
            f"For these options, the image needs {' and '.join(wrappers)} besides the command.", err=True
        )
    exit_with(code, "command", quiet=True)


def _refuse_other_rights(user: str | None, *, privileged: bool) -> None:
    if user is not None:
        raise UsageError(
            "--user is not supported: a command runs as the service's own `user`. If that is root, let the "
            "command change the user, as in `su -s /bin/sh USER -c 'COMMAND'`"
        )
    if privileged:
        raise UsageError(
            "--privileged is not supported: a command has the privileges of its service. Set `privileged` or "
            "`cap_add` in the Compose file"
        )


def _wrap(
    words: Sequence[str], variables: Sequence[str], workdir: str | None, *, detach: bool
) -> tuple[list[str], list[str]]:
    """Return the command line that carries out the options, and the programs that it needs for them."""
    command = list(words)
    wrappers = set()
    if detach:
        command = ["/bin/sh", "-c", _IN_BACKGROUND, "sh", *command]
        wrappers.add("`/bin/sh`")
    if variables:
        # `env` would take such a command for one more variable.
        if "=" in command[0]:
            raise UsageError(f"{command[0]!r} is not a command; write -e before each variable")
        command = ["env", "--", *map(_assignment, variables), *command]
        wrappers.add("`env`")
    if workdir is not None:
        if not workdir.startswith("/"):
            raise UsageError(f"--workdir takes an absolute path, not {workdir!r}")
        command = ["/bin/sh", "-c", _IN_FOLDER, "sh", workdir, *command]
        wrappers.add("`/bin/sh`")
    return command, sorted(wrappers)


def _assignment(variable: str) -> str:
    """Return a value of --env as NAME=VALUE. Raises UsageError."""
    name, equals, _ = variable.partition("=")
    if not name:
        raise UsageError("--env takes NAME=VALUE or NAME, and the name is missing")
    if equals:
        return variable
    if name not in os.environ:
        raise UsageError(f"--env {name}: there is no such variable here; write {name}=VALUE")
    return f"{name}={os.environ[name]}"


async def _running_replica(client: Client, stack: Stack, name: str, index: int | None) -> Replica:
    """Return the replica of --index, or else the first that runs. Raises RefusedError, with the reason."""
    from h9s.cli.stacks.containers import Numbering, choose_services, require_replica, why_no_pods

    (service,), pods = await choose_services(client, stack, [name])
    replicas = [each for each in Numbering().replicas(pods) if each.service == name]
    if not replicas:
        raise RefusedError(why_no_pods(stack, service))
    if index is not None:
        replicas = [require_replica(name, replicas, index)]
    running = [each for each in replicas if each.status.state.HasField("running")]
    if running:
        # The pod of a lost node still says that it runs, so it is the last choice.
        return min(running, key=lambda each: is_on_lost_node(each.pod))
    raise RefusedError(
        f"{replicas[0].name} is not running ({replicas[0].state}); see `howbectl stack ps {stack.arguments}` "
        f"and `howbectl stack logs {stack.arguments} {name}`"
    )
