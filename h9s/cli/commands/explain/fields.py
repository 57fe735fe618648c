"""What `explain` says about fields."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import dataclass

from h9s.api.kinds import Kind
from h9s.errors import UsageError
from h9s.syntax.suggestions import suggestion


@dataclass(frozen=True)
class FieldHelp:
    """The help for one field. `depth` counts the levels below the field that the command line names. `remark`
    says why the field has no effect, or is empty."""

    name: str
    type: str
    remark: str
    depth: int = 0
    required: bool = False
    description: str = ""
    #: The values that it may have; empty if any.
    enum: tuple[str, ...] = ()


@dataclass(frozen=True)
class Help:
    """The type and the fields of what the command line names."""

    path: tuple[str, ...]
    type: str
    remark: str
    fields: tuple[FieldHelp, ...]
    description: str = ""
    #: What a schema says about the value: (`MINIMUM`, `1`).
    limits: tuple[tuple[str, str], ...] = ()


def no_such_field(kind: Kind, walked: Sequence[str], name: str, known: Iterable[str]) -> UsageError:
    """Return the error for a field that does not exist, with a suggestion."""
    return UsageError(f"{'.'.join([kind.plural, *walked])} has no field {name!r}{suggestion(name, known)}")
