"""How errors and warnings are printed.

The format is kubectl's, which scripts rely on: `Error from server (NotFound): pods "web" not found` for an
error of the cluster, `error: ...` for everything else.
"""

from __future__ import annotations

import sys
from collections.abc import Iterator
from contextlib import contextmanager

import click

from h9s.errors import (
    AlreadyExistsError,
    CommandError,
    CompactedError,
    ConflictError,
    ForbiddenError,
    FutureRevisionError,
    H9sError,
    InternalError,
    InvalidError,
    NotFoundError,
    OverloadedError,
    RequestExpiredError,
    TooLargeError,
    UnauthenticatedError,
)
from h9s.syntax.control_characters import printable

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


@contextmanager
def naming_duration_option() -> Iterator[None]:
    """Name the option --duration instead of the field, if the cluster refuses the lifetime of a credential in
    the block."""
    try:
        yield
    except InvalidError as error:
        for each in error.field_errors:
            if each.path == "spec.expirationSeconds":
                error.message = f"--duration: {each.message}"
        raise


def print_warning(text: str) -> None:
    """Print a warning on stderr, as kubectl does."""
    click.echo(f"Warning: {printable(text)}", err=True)


def confirm(question: str) -> bool:
    """Ask the user. Raises CommandError if the input ends without an answer."""
    try:
        return click.confirm(question, err=True)
    except click.Abort:
        if sys.stdin.isatty():
            raise
        click.echo(err=True)
        raise CommandError(
            "there was no confirmation, so nothing was changed: use --yes in scripts"
        ) from None


def format_error(error: H9sError) -> str:
    """Return the message for stderr."""
    if isinstance(error, _FROM_SERVER):
        return f"Error from server ({error.reason}): {printable(error.message)}"
    if isinstance(error, InvalidError) and (resource := _too_new_resource(error)):
        return f"error: the apiserver is too old for {resource}: upgrade it"
    hint = _resource_version_hint(error) if isinstance(error, FutureRevisionError) else ""
    return f"error: {printable(error.message)}{hint}"


def _too_new_resource(error: InvalidError) -> str:
    """If the error says that an older apiserver does not know a built-in kind, return that kind's resource.
    Otherwise return ""."""
    from h9s.api.details import Details, Fault
    from h9s.api.kinds import KINDS

    unknown = Details.of_error(error)
    for kind in KINDS:
        name = f"{kind.kind}.{kind.group}" if kind.group else kind.kind
        # The error of a read names the unknown kind, and that of a write the unknown protobuf message. A kind
        # without a `feature_level` is known to every version.
        on_read = error.fault == Fault.UNKNOWN_KIND and unknown.kind == name
        on_write = error.fault == Fault.UNKNOWN_MESSAGE and unknown.value == kind.message.DESCRIPTOR.full_name
        if kind.feature_level and (on_read or on_write):
            return kind.resource
    return ""


def _resource_version_hint(error: FutureRevisionError) -> str:
    """Return a hint if the user seems to have given a resourceVersion of the REST API instead of a revision.
    Otherwise return ""."""
    from h9s.api.resource_versions import is_plain_revision, revision_of

    if "revision" not in error.details:
        return ""
    number, latest = int(error.details["revision"]), int(error.details["latest_revision"])
    if is_plain_revision(number, latest=latest):
        return ""
    revision = revision_of(number)
    if not 0 < revision <= latest:
        return ""
    return f". If {number} is a resourceVersion from kubectl, use its revision: {revision}"
