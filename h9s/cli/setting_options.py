"""Options of commands that follow from the table of settings."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, TypeVar

import click

from h9s.cli import options
from h9s.settings.schema import DURATION, FLAG, NUMBER, Group

F = TypeVar("F", bound=Callable[..., Any])

_ATTRIBUTES: dict[object, dict[str, Any]] = {
    FLAG: {"is_flag": True},
    NUMBER: {"type": click.IntRange(0, 1_000_000), "metavar": "N"},
    DURATION: {"type": options.DURATION},
}


def setting_option(
    group: type[Group], name: str, *names: str, keeps: bool = False, **more: Any
) -> Callable[[F], F]:
    """Add an option with the type, help and default of a setting.

    `keeps` is for commands that keep the stored value: the option is then None unless it is given. `names`
    and `more` are passed to `click.option`.
    """
    field = group.fields[name]
    attributes = {"help": field.meaning, **_ATTRIBUTES.get(field.type, {})}
    if field.default:
        default = field.type.show(field.default)
        attributes["help"] += f" {'At first' if keeps else 'Default'}: {default!r}."
        attributes["default"] = None if keeps else default
    return click.option(*(names or [f"--{field.attribute.replace('_', '-')}"]), **attributes | more)
