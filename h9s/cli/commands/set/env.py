"""`howbectl set env`."""

from __future__ import annotations

import re
from collections.abc import Iterable, Sequence
from typing import Any

import click

from h9s._pb import config_pb2, core_pb2
from h9s.api.kinds import ApiObject, find_kind, kind_of
from h9s.cli.commands.set.common import (
    change_and_report,
    matching_containers,
    parse_workload_arguments,
    read_existing,
)
from h9s.cli.options import (
    command,
    dry_run_option,
    object_output_option,
    objects_argument,
    pass_session,
    selector_option,
)
from h9s.cli.resources.labels import is_change, parse_changes
from h9s.cli.session import Session
from h9s.client.objects.served_objects import get_object
from h9s.errors import CommandError, UsageError
from h9s.syntax.control_characters import printable


@command("env")
@objects_argument("KIND [NAME]... | KIND/NAME... NAME=VALUE... NAME-...", required=True)
@click.option(
    "-e",
    "--env",
    "more",
    multiple=True,
    metavar="NAME=VALUE",
    help="Set a variable. This is the same as the argument NAME=VALUE.",
)
@click.option(
    "-c", "--containers", "pattern", default="*", help="The containers to change, such as app or a*."
)
@click.option(
    "--from", "source", metavar="KIND/NAME", help="Set a variable for each key of a ConfigMap or Secret."
)
@click.option("--keys", default="", metavar="KEY,...", help="With --from, import only these keys.")
@click.option("--prefix", default="", help="With --from, add this prefix to the names of the variables.")
@click.option("--overwrite/--no-overwrite", default=True, help="Replace existing variables; default true.")
@click.option("--list", "lists", is_flag=True, help="Show the variables.")
@selector_option
@dry_run_option
@object_output_option("yaml", "json", "name")
@pass_session
def env_command(
    session: Session,
    arguments: tuple[str, ...],
    more: tuple[str, ...],
    pattern: str,
    source: str | None,
    keys: str,
    prefix: str,
    overwrite: bool,
    lists: bool,
    selector: str,
    dry_run: str,
    output: str | None,
) -> None:
    """Set, remove or list environment variables of containers.

    \b
    howbectl set env deploy/web LEVEL=debug OLD-
    howbectl set env deploy/web --from=secret/db --prefix=DB_
    howbectl set env deploy/web --list
    """
    workloads = parse_workload_arguments([each for each in arguments if not is_change(each)])
    changes = parse_changes([*(each for each in arguments if is_change(each)), *more])
    if lists:
        if changes.wanted or changes.removed or source:
            raise UsageError("--list cannot be used together with changes")
        _show(read_existing(session, workloads, selector), pattern)
        return
    referred = _variables_from(session, source, keys, prefix) if source else []
    if not (changes.wanted or changes.removed or referred):
        raise UsageError("specify variables, such as `LEVEL=debug` or `LEVEL-`, or their source with --from")
    added = [*(core_pb2.EnvVar(name=name, value=value) for name, value in changes.wanted.items()), *referred]

    def change(message: ApiObject) -> None:
        for container in matching_containers(message, pattern):
            set_variables(container, added, changes.removed, overwrite=overwrite)

    change_and_report(session, workloads, selector, change, subject="env", output=output, dry_run=dry_run)


def set_variables(
    container: core_pb2.Container,
    added: Iterable[core_pb2.EnvVar],
    removed: Sequence[str],
    *,
    overwrite: bool,
) -> None:
    """Set and remove variables; existing ones keep their place. Raises CommandError if one may not be
    overwritten."""
    known = {variable.name: variable for variable in container.env}
    for variable in added:
        current = known.get(variable.name)
        if current is None:
            container.env.append(variable)
        elif current != variable and not overwrite:
            raise CommandError(f"{variable.name} is already set in container {container.name}")
        else:
            current.CopyFrom(variable)
    kept = [variable for variable in container.env if variable.name not in removed]
    del container.env[:]
    container.env.extend(kept)


def _variables_from(session: Session, source: str, keys: str, prefix: str) -> list[core_pb2.EnvVar]:
    """Return a variable that refers to each key of a ConfigMap or Secret, or only to the comma-separated
    `keys` if there are any. Its name is the prefix and the key in upper case."""
    kind, _, name = source.partition("/")
    cls: Any = find_kind(kind).message if kind and name else None
    if cls not in (config_pb2.ConfigMap, config_pb2.Secret):
        raise UsageError(f"--from={source}: use configmap/NAME or secret/NAME")
    found: Any = session.run(lambda client: get_object(client, cls, name, session.namespace))
    existing_keys = sorted(found.data)
    wanted = [key for key in keys.split(",") if key]
    for key in wanted:
        if key not in existing_keys:
            raise CommandError(
                f"{source} has no key {key!r}; its keys are: {', '.join(existing_keys) or 'none'}"
            )
    variables = []
    for key in wanted or existing_keys:
        variable = core_pb2.EnvVar(name=prefix + re.sub(r"[^A-Za-z0-9_]", "_", key).upper())
        origin = variable.value_from
        selector = origin.secret_key_ref if cls is config_pb2.Secret else origin.config_map_key_ref
        selector.name, selector.key = name, key
        variables.append(variable)
    return variables


def _show(objects: Iterable[ApiObject], pattern: str) -> None:
    for message in objects:
        for container in matching_containers(message, pattern):
            click.echo(f"# {kind_of(message).kind} {message.metadata.name}, container {container.name}")
            for variable in container.env:
                click.echo(printable(_text(variable)))


def _text(variable: core_pb2.EnvVar) -> str:
    origin = variable.value_from
    if origin.HasField("secret_key_ref"):
        return f"# {variable.name} from secret {origin.secret_key_ref.name}, key {origin.secret_key_ref.key}"
    if origin.HasField("config_map_key_ref"):
        reference = origin.config_map_key_ref
        return f"# {variable.name} from configmap {reference.name}, key {reference.key}"
    if origin.HasField("field_ref"):
        return f"# {variable.name} from field path {origin.field_ref.field_path}"
    if origin.HasField("resource_field_ref"):
        return f"# {variable.name} from resource {origin.resource_field_ref.resource}"
    return f"{variable.name}={variable.value}"
