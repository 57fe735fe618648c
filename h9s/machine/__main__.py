"""`h9s`: sets up and maintains this machine; one module in `commands/` for each command."""

from __future__ import annotations

import gc
import importlib
import sys

import click

from h9s import __version__
from h9s.errors import UsageError
from h9s.programs.command_line import run_command

#: A command's module is only imported when it is used: each needs other parts of h9s.
_COMMANDS: dict[str, str] = {
    "setup": "Install h9s on other machines over SSH, and make them a cluster.",
    "server": "Run this machine as a server of a cluster.",
    "agent": "Run this machine as a worker of a cluster.",
    "join-command": "Print the commands that join other machines to the cluster.",
    "upgrade": "Install another version of h9s, and restart with it.",
    "repair": "Reinstall h9s after a system upgrade has replaced Python.",
    "uninstall": "Remove h9s from this machine.",
    "up": "Start or resume a local cluster on this machine.",
    "down": "Stop the local cluster.",
    "component": "Kill, freeze, hang or start individual processes of the local cluster.",
    "status": "Show what runs on this machine, and its status in the cluster.",
    "doctor": "Check this machine for problems, and suggest fixes.",
    "state-snapshot": "Save the cluster's objects and keys, without volumes.",
    "run-backups": "Run an additional backup coordinator (`h9s up` already has one).",
    "prune-backups": "Remove old backups from an append-only target.",
    "image": "Build a container image of the installed version.",
    "bundle": "Pack h9s and its libraries for machines without internet access.",
}
#: Only programs call these.
_HIDDEN_COMMANDS = (
    "stop-pods",
    "check-files",
    "check-releases",
    "upgrade-step",
    "follow-upgrade-order",
    "restart-replica",
)
_FORMER_NAMES = {"backup": "state-snapshot"}
_WITHOUT_LINUX = (
    "On macOS and Windows, run it in a virtual machine with Linux and its own Docker Engine; Docker Desktop"
    " cannot run the pods. howbectl works here, and controls a cluster on other machines"
)


class _Commands(click.Group):
    """Imports the module of a command when it is called."""

    def list_commands(self, ctx: click.Context) -> list[str]:
        del ctx
        return list(_COMMANDS)

    def get_command(self, ctx: click.Context, cmd_name: str) -> click.Command | None:
        del ctx
        cmd_name = _FORMER_NAMES.get(cmd_name, cmd_name)
        if cmd_name not in (*_COMMANDS, *_HIDDEN_COMMANDS):
            return None
        if sys.platform != "linux":
            raise UsageError(f"`h9s {cmd_name}` needs Linux. {_WITHOUT_LINUX}")
        module = importlib.import_module(f"h9s.machine.commands.{cmd_name.replace('-', '_')}")
        command: click.Command = module.command
        return command

    def format_commands(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        del ctx
        with formatter.section("Commands"):
            formatter.write_dl(list(_COMMANDS.items()))


@click.group(cls=_Commands, context_settings={"help_option_names": ["-h", "--help"]})
@click.version_option(__version__)
def cli() -> None:
    """Set up a cluster on other machines, make this machine part of one, or run one on this machine."""


def main() -> None:
    """Run the process's command line and exit."""
    # Garbage collections would only slow down the loading of modules and the exit. So they are made rare
    # here, and `gc.freeze` spares the last one its work.
    gc.set_threshold(100_000)
    code = run_command(cli, name="h9s", interrupted="interrupted")
    gc.freeze()
    sys.exit(code)


if __name__ == "__main__":
    main()
