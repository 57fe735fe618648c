"""howbectl's own error, and how errors are printed. Pure.

The format is kubectl's, which scripts rely on: `Error from server (NotFound): pods "web" not found` for an
error of the cluster, `error: ...` for everything else.
"""

from __future__ import annotations

from typing import ClassVar

from h9s.cli.printers.tables import printable
from h9s.errors import (
    AlreadyExistsError,
    CompactedError,
    ConflictError,
    ForbiddenError,
    H9sError,
    InternalError,
    NotFoundError,
    OverloadedError,
    RequestExpiredError,
    TooLargeError,
    UnauthenticatedError,
)

_FROM_SERVER = (
    AlreadyExistsError,
    CompactedError,
    ConflictError,
    ForbiddenError,
    InternalError,
    NotFoundError,
    OverloadedError,
    RequestExpiredError,
    TooLargeError,
    UnauthenticatedError,
)


class CommandError(H9sError):
    """howbectl understands the command but cannot do what it asks."""

    reason: ClassVar[str] = "Command"


def format_error(error: H9sError) -> str:
    """Return the message for stderr."""
    if isinstance(error, _FROM_SERVER):
        return f"Error from server ({error.reason}): {printable(error.message)}"
    return f"error: {printable(error.message)}"
