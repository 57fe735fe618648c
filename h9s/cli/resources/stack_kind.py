"""The word `stack` in the place of a kind, as in `stack/shop`.

A stack consists of many objects, so only `get`, `logs` and `why` take it. The other commands name the one to
use instead.
"""

from __future__ import annotations

import click

from h9s.api.kinds import unknown_kind_error
from h9s.client.objects.discovery import Discovery, categories_of

#: For a command, the command lines that do its work for a stack.
_INSTEAD = {
    "attach": "`howbectl stack logs -f STACK SERVICE`",
    "delete": "`howbectl stack rm STACK`",
    "describe": "`howbectl stack services STACK`, `howbectl stack ps STACK` or `howbectl why stack/STACK`",
    "edit": "`howbectl stack deploy STACK` with the changed Compose file",
    "exec": "`howbectl stack exec STACK SERVICE COMMAND`",
    "get": "`howbectl get stacks [STACK...]`, without other kinds",
    "restart": "`howbectl stack restart STACK`",
    "scale": "`howbectl stack stop STACK`, `howbectl stack start STACK`, or a service's `deployment/SERVICE`",
    "why": "`howbectl why stack/STACK`",
}
_OTHERWISE = "one of the commands that `howbectl stack --help` lists"


def is_stack_kind(name: str) -> bool:
    """Return whether the name is `stack` or `stacks`, with or without the group of the REST resource."""
    kind, _, group = name.lower().partition(".")
    return kind in ("stack", "stacks") and group in ("", "h9s.io", "v1.h9s.io")


def means_stacks(name: str, known: Discovery) -> bool:
    """Return whether the name means the stacks of `howbectl stack`. Without a group, a custom kind or a
    category of the same name goes first."""
    if not is_stack_kind(name):
        return False
    return not any(name.lower() in (*kind.names, *categories_of(kind)) for kind in known.custom_kinds())


def refuse_stacks(name: str, known: Discovery) -> None:
    """Raise InvalidError if the name means stacks. Its message has advice for the running command."""
    if means_stacks(name, known):
        context = click.get_current_context(silent=True)
        command = context.command.name if context is not None else None
        instead = _INSTEAD.get(command or "", _OTHERWISE)
        raise unknown_kind_error(name, f"a stack is not a single object: use {instead}")
