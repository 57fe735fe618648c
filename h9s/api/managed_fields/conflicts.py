"""The error for an apply that would change the fields of other managers. Clients parse its wording."""

from __future__ import annotations

import json
from collections.abc import Sequence
from typing import NamedTuple

from h9s.api.managed_fields.managers import UPDATE, Manager, Managers
from h9s.api.managed_fields.paths import Path, format_path
from h9s.errors import ConflictError, FieldError


class Conflict(NamedTuple):
    """A field that another manager owns."""

    path: str
    #: The manager as messages name it, such as `"helm" with subresource "scale"`.
    manager: str


class ApplyConflictError(ConflictError):
    """An apply would change fields that other managers own. Trying again does not help, but force does."""

    def __init__(
        self, message: str, *, field_errors: Sequence[FieldError] = (), conflicts: Sequence[Conflict] = ()
    ) -> None:
        super().__init__(message)
        self.field_errors = tuple(field_errors)
        self.conflicts = tuple(conflicts)


def refuse_conflicts(others: Managers, changed: set[Path]) -> None:
    """Raise ApplyConflictError if one of these managers owns a changed path."""
    field_errors = []
    conflicts = []
    lines = []
    for manager, entry in sorted(others.items()):
        if paths := [format_path(path) for path in sorted(entry.paths & changed)]:
            name = _name(manager)
            conflicts += [Conflict(path, name) for path in paths]
            title = f"{name} using {entry.api_version}" if manager.operation == UPDATE else name
            field_errors += [FieldError(path, f"conflict with {title}") for path in paths]
            lines += [f"conflicts with {title}:", *(f"- {path}" for path in paths)]
    if len(field_errors) == 1:
        raise ApplyConflictError(
            f"Apply failed with 1 conflict: {field_errors[0].message}: {field_errors[0].path}",
            field_errors=field_errors,
            conflicts=conflicts,
        )
    if field_errors:
        raise ApplyConflictError(
            f"Apply failed with {len(field_errors)} conflicts: " + "\n".join(lines),
            field_errors=field_errors,
            conflicts=conflicts,
        )


def _name(manager: Manager) -> str:
    name = json.dumps(manager.name, ensure_ascii=False)
    if manager.subresource:
        name += f' with subresource "{manager.subresource}"'
    return name
