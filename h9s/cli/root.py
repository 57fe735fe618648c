"""`howbectl`: its commands, each loaded when it is used, and how their errors end the program.

The one-line help of each command is here, so that `howbectl --help` loads no command.
"""

from __future__ import annotations

import importlib
import os
import sys
from collections.abc import Sequence
from typing import TYPE_CHECKING, Any, NoReturn

import click

from h9s.cli.errors import format_error
from h9s.cli.options import HowbectlGroup
from h9s.cli.session import Session
from h9s.errors import H9sError

if TYPE_CHECKING:
    from click.shell_completion import CompletionItem

#: Section -> command -> one-line help.
_SECTIONS: dict[str, dict[str, str]] = {
    "Manage objects": {
        "run": "Run an image in a pod",
        "create": "Create objects from manifests",
        "apply": "Create or update objects from manifests",
        "plan": "Preview the effect of a change, or of losing a machine",
        "patch": "Update fields of an object",
        "edit": "Edit an object in an editor",
        "replace": "Replace objects with their manifests",
        "get": "List or print objects",
        "describe": "Show the details and events of an object",
        "why": "Explain why something is unhealthy, and how to fix it",
        "delete": "Delete objects",
        "label": "Set or remove labels",
        "annotate": "Set or remove annotations",
        "wait": "Wait until objects meet a condition or are deleted",
    },
    "Manage workloads": {
        "image": "Load images onto all nodes, without a registry",
        "expose": "Create a Service for the pods of an object",
        "scale": "Set the number of replicas",
        "autoscale": "Scale automatically, based on CPU or memory usage",
        "set": "Set images, variables and resources of containers",
        "rollout": "Watch, roll back, restart, pause or resume rollouts",
        "stack": "Run Compose files: deploy, list, stop, start and remove stacks",
        "sync": "Deploy stacks and manifests from a Git repository",
        "logs": "Print the logs of containers",
        "exec": "Run a command in a container",
        "cp": "Copy files and folders to and from containers",
        "attach": "Attach to the process that is running in a container",
        "port-forward": "Forward local ports to a pod",
        "top": "Show the resource usage of nodes and pods",
        "events": "List events",
        "notify": "Send a message to a webhook when something stays unhealthy",
        "volume": "List, save, restore, copy and move volumes",
        "backup": "Back up objects and volumes, and restore them",
    },
    "Look at the history": {
        "history": "Show who changed an object, what changed, and when",
        "diff": "Compare manifests with the cluster, or two revisions or times",
        "undo": "Roll an object back to an earlier state",
    },
    "Manage the cluster": {
        "worker": "List workers, or print the command that adds a machine",
        "cluster": "Manage settings, the control plane, state snapshots and reboots",
        "cordon": "Mark a node as unschedulable",
        "drain": "Evict the pods from a node, respecting disruption budgets",
        "drill": "Test failover by disconnecting a machine for a minute",
        "uncordon": "Mark a node as schedulable",
        "rebalance": "Move pods to better nodes, such as one that is back online",
        "taint": "Set or remove taints on nodes",
    },
    "Manage access": {
        "login": "Sign in with the cluster's OpenID Connect provider",
        "logout": "Delete the tokens that login saved",
        "oidc": "Set, show or remove the OpenID Connect provider",
        "user": "Create, list and revoke users",
        "certificate": "Approve or deny certificate signing requests",
        "auth": "Show who you are and what you are allowed to do",
    },
    "Others": {
        "api-resources": "List the kinds of objects",
        "explain": "Show the fields of a kind and their types",
        "config": "Show the configuration, and choose a cluster or namespace",
        "kubeconfig": "Print a kubeconfig for kubectl and Helm",
        "web": "Print a link that signs you in to the web page",
        "completion": "Print the completion script for a shell",
        "version": "Print the client and cluster versions",
    },
}
_SUMMARIES = {name: summary for section in _SECTIONS.values() for name, summary in section.items()}
#: The exit codes that shells use for a signal: 128 plus its number.
_EXIT_INTERRUPTED = 130
_EXIT_BROKEN_PIPE = 141


class RootGroup(HowbectlGroup):
    """Loads `NAME_command` of `h9s.cli.commands.NAME` when the command is used."""

    def list_commands(self, ctx: click.Context) -> list[str]:  # noqa: ARG002
        """Return all commands, in the order of the help."""
        return list(_SUMMARIES)

    def get_command(self, ctx: click.Context, cmd_name: str) -> click.Command | None:  # noqa: ARG002
        """Load a command."""
        if cmd_name not in _SUMMARIES:
            return None
        name = cmd_name.replace("-", "_")
        command = getattr(importlib.import_module(f"h9s.cli.commands.{name}"), f"{name}_command")
        assert isinstance(command, click.Command)
        return command

    def resolve_command(
        self, ctx: click.Context, args: list[str]
    ) -> tuple[str | None, click.Command | None, list[str]]:
        """Suggest the most similar command if there is no such command."""
        if not ctx.resilient_parsing and args[0] not in _SUMMARIES and not args[0].startswith("-"):
            ctx.fail(f"there is no command {args[0]!r}{_nearest(args[0])}")
        return super().resolve_command(ctx, args)

    def shell_complete(self, ctx: click.Context, incomplete: str) -> list[CompletionItem]:
        """Complete commands, without loading them, and options."""
        from click.shell_completion import CompletionItem

        commands = [
            CompletionItem(name, help=summary)
            for name, summary in _SUMMARIES.items()
            if name.startswith(incomplete)
        ]
        return commands + click.Command.shell_complete(self, ctx, incomplete)

    def format_commands(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:  # noqa: ARG002
        """List the commands by section."""
        for title, commands in _SECTIONS.items():
            with formatter.section(title):
                formatter.write_dl(list(commands.items()))

    def invoke(self, ctx: click.Context) -> Any:
        """Run the command. End silently after an interrupt, or if nobody reads the output any more."""
        try:
            super().invoke(ctx)
            if sys.stdout is not None:  # None if the parent process has closed it
                sys.stdout.flush()
        except KeyboardInterrupt:
            ctx.exit(_EXIT_INTERRUPTED)
        except BrokenPipeError:
            _silence_stdout()
            ctx.exit(_EXIT_BROKEN_PIPE)

    def main(
        self,
        args: Sequence[str] | None = None,
        prog_name: str | None = None,
        complete_var: str | None = None,
        standalone_mode: bool = True,  # noqa: ARG002
        **extra: Any,
    ) -> NoReturn:
        """Run one command line and exit with its code. Every error is one message on stderr."""
        session = extra.setdefault("obj", Session())
        try:
            # On Windows, click would replace wildcards and variables in the arguments.
            code = super().main(
                args,
                prog_name or "howbectl",
                complete_var,
                standalone_mode=False,
                windows_expand_args=False,
                **extra,
            )
        except click.Abort:
            code = _EXIT_INTERRUPTED
        except click.exceptions.NoArgsIsHelpError as error:
            click.echo(error.format_message())
            code = 0
        # For a command that prints a plan, exit code 2 means that there are changes. So its errors all use 1.
        except click.ClickException as error:
            click.echo(_explain_usage(error), err=True)
            code = 1 if session.plans else error.exit_code
        except H9sError as error:
            click.echo(format_error(error), err=True)
            code = 1 if session.plans else error.exit_code
        except OSError as error:
            # Only errors of files that are opened by name have a file name.
            what = f"cannot use {error.filename}" if error.filename else "the output cannot be written"
            _silence_stdout()
            click.echo(f"error: {what}: {error.strerror or error}", err=True)
            code = 1
        sys.exit(code if isinstance(code, int) else 0)


def _explain_usage(error: click.ClickException) -> str:
    text = f"error: {error.format_message()}"
    context = error.ctx if isinstance(error, click.UsageError) else None
    return f"{text}\nSee '{context.command_path} --help'." if context is not None else text


def _nearest(name: str) -> str:
    from h9s.syntax.suggestions import suggestion

    return suggestion(name, _SUMMARIES) or "; `howbectl --help` lists them"


def _silence_stdout() -> None:
    """Keep the interpreter from complaining when it flushes stdout at exit."""
    os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())


@click.group(cls=RootGroup, context_settings={"help_option_names": ["-h", "--help"]})
def howbectl() -> None:
    """howbectl controls an h9s cluster.

    \b
    howbectl get pods                      list the pods
    howbectl apply -f web.yaml             create or update the objects in a file
    howbectl describe pod web              show the details and events of a pod
    """


# Every command has the global options, but only the help of howbectl itself lists them all.
for _option in howbectl.params:
    if isinstance(_option, click.Option):
        _option.hidden = False
