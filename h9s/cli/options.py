"""Options that many commands have, and kubectl's ways to write options.

Global options may stand before or after the command's name, as with kubectl: every command declares them
again, and the last one given wins.
"""

from __future__ import annotations

from collections.abc import Callable, Container, Iterable, Mapping, Sequence
from typing import Any

import click

from h9s.cli.completion import (
    complete_containers,
    complete_contexts,
    complete_files,
    complete_namespaces,
    complete_objects,
)
from h9s.cli.session import CONFIG_VARIABLE, DEFAULT_CONFIG, SERVER_CONFIG, Session
from h9s.programs.command_line import Duration, F, combined
from h9s.syntax.durations import parse_duration

_BOOLEANS = {"true": True, "t": True, "1": True, "false": False, "f": False, "0": False}


class Lifetime(Duration):
    """How long a credential is valid, converted to whole seconds. The cluster has limits of its own."""

    def convert(self, value: Any, param: click.Parameter | None, ctx: click.Context | None) -> int:
        """Convert the text; fail with the parser's message."""
        seconds = super().convert(value, param, ctx)
        if not (seconds == 0 or 1 <= seconds < 2**63):
            self.fail(f"{value!r} is out of range", param, ctx)
        return int(seconds)


DURATION = Duration(parse_duration)
LIFETIME = Lifetime(parse_duration)


def _store_in_session(field: str) -> Callable[[click.Context, click.Parameter, Any], None]:
    def store(ctx: click.Context, _param: click.Parameter, value: Any) -> None:
        session = ctx.find_object(Session)
        if value is not None and session is not None:
            setattr(session, field, value)

    return store


def _store_impersonation(ctx: click.Context, param: click.Parameter, value: Any) -> None:
    session = ctx.find_object(Session)
    if value is None or session is None:
        return
    # Refuse an empty value, such as an unset variable in a script. The command would otherwise run with the
    # caller's own rights.
    if not all(value if isinstance(value, tuple) else [value]):
        raise click.BadParameter("it is empty", ctx, param)
    field = param.name or ""
    # --as-group may stand both before and after the command's name, so its values add up.
    setattr(session, field, getattr(session, field) + value if isinstance(value, tuple) else value)


def global_options(*, hidden: bool) -> list[click.Option]:
    """Return new instances of the global options, for one command. With `hidden`, its help lists only -n."""

    def option(*names: str, field: str, **attributes: Any) -> click.Option:
        return click.Option(names, expose_value=False, callback=_store_in_session(field), **attributes)

    def impersonation(*names: str, **attributes: Any) -> click.Option:
        return click.Option(
            names, expose_value=False, callback=_store_impersonation, hidden=hidden, **attributes
        )

    return [
        option(
            "-n",
            "--namespace",
            field="explicit_namespace",
            metavar="NAMESPACE",
            help="The namespace to work in.",
            shell_complete=complete_namespaces,
        ),
        option(
            "--context",
            field="context",
            metavar="NAME",
            hidden=hidden,
            help="The context to work in; `howbectl config get-contexts` lists them.",
            shell_complete=complete_contexts,
        ),
        option(
            "--config",
            field="config_path",
            metavar="FILE",
            hidden=hidden,
            help=f"The configuration file; default ${CONFIG_VARIABLE}, then {DEFAULT_CONFIG}, on servers also"
            f" {SERVER_CONFIG}.",
            shell_complete=complete_files,
        ),
        option(
            "-s",
            "--server",
            field="server",
            metavar="HOST:PORT,...",
            hidden=hidden,
            help="Addresses of apiservers, instead of those in the configuration.",
        ),
        option(
            "--request-timeout",
            field="request_timeout",
            type=DURATION,
            metavar="DURATION",
            hidden=hidden,
            help="How long to retry requests; default 10s, 0 means no limit.",
        ),
        impersonation("--as", "as_user", metavar="USER", help="Impersonate this user or ServiceAccount."),
        impersonation(
            "--as-group",
            "as_groups",
            multiple=True,
            metavar="GROUP",
            help="With --as, also impersonate this group.",
        ),
        impersonation("--as-uid", "as_uid", metavar="UID", help="With --as, also impersonate this UID."),
    ]


class HowbectlCommand(click.Command):
    """A command that has the global options and accepts kubectl's ways to write options."""

    def __init__(self, *args: Any, **attributes: Any) -> None:
        super().__init__(*args, **attributes)
        # `backup restore` has an --as of its own.
        own = {name for each in self.params for name in each.opts} & {"--as"}
        self.params.extend(each for each in global_options(hidden=True) if own.isdisjoint(each.opts))

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        """Rewrite `-o=yaml` and `--wait=false`, then parse."""
        if (session := ctx.find_object(Session)) is not None:
            # Usage errors usually exit with 2, but for `plan` and `stack deploy --plan`, 2 means that there
            # are changes. Their usage errors exit with 1, so these commands are recognized before parsing.
            is_named = "plan" in args if ctx.parent is None else self.name == "plan"
            session.plans = is_named or ("--plan" in args and self.name in ("howbectl", "stack", "deploy"))
        own, others = self.split_arguments(args)
        return super().parse_args(ctx, [*_normalize(self, ctx, own), *others])

    def split_arguments(self, args: list[str]) -> tuple[list[str], list[str]]:
        """Split a command line into the part that may have options of this command, and the rest."""
        return args, []

    def invoke(self, ctx: click.Context) -> Any:
        """Run the command, with a field manager that is named after it."""
        session = ctx.find_object(Session)
        # Only the first word counts, so `set image` writes as `howbectl-set`.
        if session is not None and ctx.parent is not None and ctx.parent.parent is None:
            session.field_manager = f"howbectl-{self.name}"
        return super().invoke(ctx)


class HowbectlGroup(HowbectlCommand, click.Group):
    """A command with subcommands."""

    command_class = HowbectlCommand

    def split_arguments(self, args: list[str]) -> tuple[list[str], list[str]]:
        """Leave all from the subcommand's name on to that subcommand."""
        position = position_of_argument(self, args, 1)
        return args[:position], args[position:]

    def add(self, subcommand: click.Command, *aliases: str) -> None:
        """Add a subcommand under its own name and these others."""
        for name in (subcommand.name, *aliases):
            self.add_command(subcommand, name)


def position_of_argument(command: click.Command, args: Sequence[str], number: int) -> int:
    """Return the index of the first, second or a later word that is neither an option nor an option's value.
    If `--` comes before it, return the index of that. If there is neither, return the length of `args`."""
    options = (each for each in command.params if isinstance(each, click.Option) and not each.is_flag)
    with_value = {name for each in options for name in each.opts}
    found = 0
    is_value = False
    for position, word in enumerate(args):
        if is_value:
            is_value = False
        elif word == "--":
            return position
        elif word.startswith("-"):
            is_value = _lacks_value(word, with_value)
        else:
            found += 1
            if found == number:
                return position
    return len(args)


def _lacks_value(word: str, with_value: Container[str]) -> bool:
    """Return whether the word ends with an option whose value is the next word, as `--env` and `-ie` do."""
    if word.startswith("--"):
        return word in with_value
    for position in range(1, len(word)):
        # All that follows the first letter which takes a value is that value, as in `-eA=1`.
        if f"-{word[position]}" in with_value:
            return position == len(word) - 1
    return False


def _with_dry_run_value(args: list[str]) -> list[str]:
    """Rewrite a `--dry-run` without a value to `--dry-run=client`, as kubectl understands it. Click would
    take the next argument for the value, as in `delete --dry-run pod web`."""
    result = list(args)
    for position, word in enumerate(args):
        if word == "--":
            break
        following = args[position + 1] if position + 1 < len(args) else ""
        if word == "--dry-run" and following not in _DRY_RUNS:
            result[position] = "--dry-run=client"
    return result


def _normalize(command: click.Command, ctx: click.Context, args: list[str]) -> list[str]:
    flags: dict[str, str | None] = {}
    value_options: set[str] = set()
    for param in command.params:
        if isinstance(param, click.Option) and param.is_flag:
            off = param.secondary_opts[0] if param.secondary_opts else None
            flags.update(dict.fromkeys(param.opts, off))
        elif isinstance(param, click.Option):
            value_options.update(name for name in param.opts if not name.startswith("--"))
            if "--dry-run" in param.opts:
                args = _with_dry_run_value(args)
    try:
        return normalize_arguments(args, flags=flags, value_options=value_options)
    except ValueError as error:
        raise click.UsageError(str(error), ctx=ctx) from error


def command(name: str, **attributes: Any) -> Callable[[Callable[..., Any]], HowbectlCommand]:
    """Decorate a function as a command."""
    return click.command(name, cls=HowbectlCommand, **attributes)


def group(name: str, **attributes: Any) -> Callable[[Callable[..., Any]], HowbectlGroup]:
    """Decorate a function as a command with subcommands."""
    return click.group(name, cls=HowbectlGroup, **attributes)


def _session_flag(*names: str, field: str, help: str) -> Callable[[F], F]:  # noqa: A002
    return click.option(
        *names, is_flag=True, expose_value=False, callback=_store_in_session(field), help=help
    )


def objects_argument(metavar: str, *, required: bool = False) -> Callable[[F], F]:
    """Add the arguments that name kinds and objects, as the parameter `arguments`."""
    return click.argument(
        "arguments", nargs=-1, required=required, metavar=metavar, shell_complete=complete_objects
    )


def timeout_option(default: float, text: str, *, name: str = "--timeout") -> Callable[[F], F]:
    """Add an option for the parameter `timeout`, in seconds. `text` is its help."""
    return click.option(name, "timeout", type=DURATION, default=default, metavar="DURATION", help=text)


def output_option(*formats: str) -> Callable[[F], F]:
    """Add -o with these formats."""
    return click.option("-o", "--output", type=click.Choice(formats), help="The output format.")


def object_output_option(*formats: str) -> Callable[[F], F]:
    """Add -o with these formats, and --show-managed-fields."""
    return combined(output_option(*formats), show_managed_fields_option)


def filename_option(*, required: bool) -> Callable[[F], F]:
    """Add -f, -R and --skip-unknown. `read_manifests` finds the last two in the session."""
    return combined(
        click.option(
            "-f",
            "--filename",
            "filenames",
            multiple=True,
            required=required,
            metavar="FILE,...",
            shell_complete=complete_files,
            help="Manifests, URLs or folders of manifests, or - for standard input; may be repeated.",
        ),
        _session_flag(
            "-R", "--recursive", field="recursive", help="With -f FOLDER, also read its subfolders."
        ),
        _session_flag(
            "--skip-unknown",
            field="skip_unknown",
            help="Skip objects whose kind does not exist in the cluster.",
        ),
    )


#: This flag is stored in the session, where the printers read it.
show_managed_fields_option = _session_flag(
    "--show-managed-fields",
    field="show_managed_fields",
    help="Include metadata.managedFields in YAML and JSON.",
)
apply_options = combined(
    click.option(
        "--server-side", is_flag=True, help="Fail instead of changing a field that another manager owns."
    ),
    click.option(
        "--force-conflicts",
        is_flag=True,
        help="With --server-side, take over fields that other managers own.",
    ),
    click.option(
        "--field-manager",
        default="howbectl",
        metavar="NAME",
        help="The name of the manager that owns the applied fields; default: howbectl.",
    ),
)
prune_options = combined(
    click.option(
        "--prune",
        is_flag=True,
        help="Delete previously applied objects that match -l and are not in the manifests.",
    ),
    click.option(
        "--all", "everything", is_flag=True, help="With --prune, delete objects regardless of their labels."
    ),
)
if_revision_option = click.option(
    "--if-revision",
    type=click.IntRange(min=1),
    metavar="REVISION",
    help="Fail if any of the objects has changed since this revision, which `howbectl plan` prints.",
)
selector_option = click.option(
    "-l", "--selector", default="", metavar="SELECTOR", help="A label selector, such as a=b,c!=d,e in (f,g)."
)
all_namespaces_option = click.option("-A", "--all-namespaces", is_flag=True, help="Include all namespaces.")
all_option = click.option(
    "--all", "all_of_kind", is_flag=True, help="Select all objects of this kind in the namespace."
)
no_headers_option = click.option("--no-headers", is_flag=True, help="Do not print headers.")
container_option = click.option(
    "-c",
    "--container",
    default="",
    help="The container name; default: the first container.",
    shell_complete=complete_containers,
)
grace_period_option = click.option(
    "--grace-period",
    type=int,
    default=-1,
    metavar="SECONDS",
    help="The time that pods get to stop; default: their own grace period.",
)
running_timeout_option = timeout_option(
    60.0, "How long to wait for a running pod; default 1m.", name="--pod-running-timeout"
)
gateway_options = combined(
    click.option(
        "--local",
        is_flag=True,
        help="Use the machine's local address, which forwards to all gateways. Works only on a machine of "
        "the cluster.",
    ),
    click.option(
        "--address",
        metavar="HOST:PORT",
        help="Reach the gateways at this address, such as that of a load balancer or a tunnel.",
    ),
)
_DRY_RUNS = ("none", "client", "server")
dry_run_option = click.option(
    "--dry-run",
    type=click.Choice(_DRY_RUNS),
    default="none",
    help="Print what would be done, without doing it. Without a value, it means `client`. With `server`, the "
    "cluster also validates the request.",
)
strict_option = click.option(
    "--strict",
    is_flag=True,
    help="Treat warnings as errors, such as those about fields that have no effect.",
)
creation_options = combined(dry_run_option, strict_option, object_output_option("yaml", "json", "name"))

pass_session = click.make_pass_decorator(Session)


def normalize_arguments(
    arguments: Iterable[str], *, flags: Mapping[str, str | None], value_options: Container[str]
) -> list[str]:
    """Rewrite kubectl's `-o=yaml` and `--wait=false`, which click does not know, to options that click knows.

    `flags` maps each boolean option (`--wait`, `-w`) to the option that switches it off (`--no-wait`), or to
    None if leaving it out does. `value_options` are the short options with a value (`-o`). All other
    arguments stay as they are: they may be options of a subcommand. So does everything after `--`, which is
    the command of a container. Raises ValueError for a value that is not a boolean.
    """
    result: list[str] = []
    rest = iter(arguments)
    for argument in rest:
        if argument == "--":
            return [*result, argument, *rest]
        name, equals, value = argument.partition("=")
        if equals and name in flags:
            switch = _flag(name, value, flags[name])
            result.extend([switch] if switch else [])
        elif equals and name in value_options:
            result.extend((name, value))
        else:
            result.append(argument)
    return result


def _flag(name: str, value: str, off: str | None) -> str | None:
    wanted = _BOOLEANS.get(value.lower())
    if wanted is None:
        raise ValueError(f"{name}={value}: the value must be true or false")
    return name if wanted else off
