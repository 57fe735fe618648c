"""Rules for Users."""

from __future__ import annotations

import re

from h9s._pb import access_pb2
from h9s.api import rules
from h9s.api.rules import check
from h9s.api.rules.check import FieldErrors

_GROUP = re.compile(r"[!-~]([ -~]{0,126}[!-~])?")
RESERVED_GROUPS = ("system:", "h9s:")
_MASTERS = "system:masters"
_MAX_GROUPS = 64


@rules.spec
def user_errors(user: access_pb2.User) -> FieldErrors:
    """Return the errors in a User's groups."""
    groups = user.spec.groups
    if len(groups) > _MAX_GROUPS:
        return check.error("spec.groups", f"must have at most {_MAX_GROUPS} items")
    errors: FieldErrors = []
    for index, group in enumerate(groups):
        path = f"spec.groups[{index}]"
        if not _GROUP.fullmatch(group):
            errors += check.error(
                path, "must have 1 to 128 printable ASCII characters, and no space at its ends"
            )
        elif group.startswith(RESERVED_GROUPS) and group != _MASTERS:
            errors += check.error(
                path, f"{group!r} is reserved: of system: and h9s:, only {_MASTERS} can be given"
            )
        elif group in groups[:index]:
            errors += check.error(path, f"{group!r} is given twice")
    return errors
