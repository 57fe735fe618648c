"""Shows the user of howbectl the log of the service that has failed its rehearsal."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager

from h9s.stacks.updating.rehearsal import RehearsalFailedError
from h9s.syntax.control_characters import printable


@contextmanager
def showing_last_lines() -> Iterator[None]:
    """Add the end of the log to the message of a failed rehearsal. Other programs store that message where
    everybody can read it, so it comes without the log."""
    try:
        yield
    except RehearsalFailedError as error:
        error.message += "".join(f"\n    | {printable(line)}" for line in error.last_lines)
        raise
