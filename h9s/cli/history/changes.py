"""How `history` and `diff` print the changes of an object."""

from __future__ import annotations

import json
from collections.abc import Sequence
from typing import TYPE_CHECKING, Any

import click

from h9s.api.manifests.codec import to_dict
from h9s.api.objects import key_name
from h9s.cli.history.revisions import format_time
from h9s.cli.printers.objects import as_shown
from h9s.errors import ForbiddenError
from h9s.presentation.field_changes import VALUES_HIDDEN, FieldChange, field_changes, hide_secrets

if TYPE_CHECKING:
    from h9s.client.objects.history import ObjectChange

_SIGNS = {"created": "+", "deleted": "-", "changed": "~"}

show_secrets_option = click.option("--show-secrets", is_flag=True, help="Print the values of Secrets.")


def require_values(changes: Sequence[ObjectChange]) -> None:
    """Raise ForbiddenError if the cluster has hidden the values of a Secret."""
    states = (state for each in changes if each.key.kind == "Secret" for state in (each.before, each.after))
    if any(state is not None and VALUES_HIDDEN in state.metadata.annotations for state in states):
        raise ForbiddenError('--show-secrets needs "get" on "secrethistory" in API group "h9s.io"')


def changed_fields(change: ObjectChange, *, show_secrets: bool = False) -> list[FieldChange]:
    """Return the fields that were changed; none if the object was created or deleted."""
    if change.before is None or change.after is None:
        return []
    return field_changes(change.before, change.after, show_secrets=show_secrets)


def change_author(change: ObjectChange) -> str:
    """Return who made the change, if that was recorded."""
    return change.author or "<unknown>"


def change_headline(change: ObjectChange, *, now: float) -> str:
    """Return the line of a change in `howbectl history`."""
    when = format_time(change.time, now=now)
    return f"revision {change.revision}  {when}  {change_author(change)}  {change.verb}"


def difference_headline(change: ObjectChange, *, now: float) -> str:
    """Return the line of an object in `howbectl diff --from`."""
    namespace = f" in {change.key.namespace}" if change.key.namespace else ""
    verb = change.verb
    last = f"revision {change.revision}, {format_time(change.time, now=now)}, {change_author(change)}"
    return f"{_SIGNS.get(verb, '~')} {key_name(change.key)}{namespace}  {verb}  ({last})"


def change_to_dict(change: ObjectChange, *, show_secrets: bool = False) -> dict[str, Any]:
    """Return a change for -o yaml and json."""
    data: dict[str, Any] = {
        "revision": change.revision,
        # Only the timestamp, without the age that follows it.
        "time": format_time(change.time, now=change.time).partition(" ")[0],
        "author": change.author,
        "object": {"kind": change.key.kind, "namespace": change.key.namespace, "name": change.key.name},
        "verb": change.verb,
        "fields": [field.to_dict() for field in changed_fields(change, show_secrets=show_secrets)],
    }
    for name, message in (("before", change.before), ("after", change.after)):
        if message is not None:
            data[name] = to_dict(as_shown(message))
    if not show_secrets:
        hide_secrets(data.get("before", {}), data.get("after", {}))
    return data


def format_changes(changes: Sequence[ObjectChange], output: str, *, show_secrets: bool = False) -> str:
    """Return the changes as a YAML or JSON list, ending in a newline."""
    data = [change_to_dict(change, show_secrets=show_secrets) for change in changes]
    if output == "json":
        return json.dumps(data, indent=2, ensure_ascii=False) + "\n"
    from h9s.api.manifests.yaml_text import dump

    return dump(data)
