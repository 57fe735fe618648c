"""Prints objects as YAML, JSON or names, and kubectl's one-line results such as `pod/web created`."""

from __future__ import annotations

import copy
from collections.abc import Sequence

import click

from h9s.api.kinds import ApiObject
from h9s.api.objects import object_name as object_name
from h9s.cli.session import Session

DRY_RUN_REMARKS = {"none": "", "client": " (dry run)", "server": " (server dry run)"}


def print_document(document: object, output: str, *, indent: int = 4) -> None:
    """Print a document that is not a stored object, as yaml or json."""
    import json

    from h9s.api.manifests.yaml_text import dump

    click.echo(dump(document) if output == "yaml" else json.dumps(document, indent=indent) + "\n", nl=False)


def print_reports(
    reports: Sequence[tuple[ApiObject, str]], *, output: str | None = None, dry_run: str = "none"
) -> None:
    """Print `deployment.apps/web created` for each object; if -o is given, print the objects instead."""
    if output:
        print_objects([message for message, _ in reports], output, single=len(reports) == 1)
    else:
        for message, verb in reports:
            click.echo(f"{object_name(message)} {verb}{DRY_RUN_REMARKS[dry_run]}")


def print_objects(messages: Sequence[ApiObject], output: str, *, single: bool) -> None:
    """Print objects as yaml, json or names. With `single`, one object is printed by itself, not as a list."""
    if output == "name":
        click.echo("".join(f"{object_name(message)}\n" for message in messages), nl=False)
    else:
        from h9s.api.manifests.codec import to_json, to_yaml

        messages = [as_shown(message) for message in messages]
        write = to_yaml if output == "yaml" else to_json
        click.echo(write(messages[0]) if single else write(messages), nl=False)


def print_watch_event(event: str, message: ApiObject, output: str) -> None:
    """Print an object with the type of its change: as a yaml document, or as one line of json."""
    import json

    from h9s.api.manifests.codec import to_dict
    from h9s.api.manifests.yaml_text import dump

    document = {"type": event, "object": to_dict(as_shown(message))}
    if output == "yaml":
        click.echo(f"---\n{dump(document)}", nl=False)
    else:
        click.echo(json.dumps(document, separators=(",", ":"), ensure_ascii=False))


def as_shown(message: ApiObject) -> ApiObject:
    """Return the object without managedFields, which are long and rarely of interest, unless the user wants
    them."""
    context = click.get_current_context(silent=True)
    session = context.find_object(Session) if context else None
    if session and session.show_managed_fields:
        return message
    shown = copy.deepcopy(message)
    shown.metadata.ClearField("managed_fields")
    return shown
