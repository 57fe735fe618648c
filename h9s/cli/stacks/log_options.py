"""What a user asks of a stack's logs."""

from __future__ import annotations

from dataclasses import dataclass


@dataclass(frozen=True, kw_only=True)
class LogOptions:
    """The options of `howbectl stack logs`. Times are in seconds since 1970, and None means no limit."""

    follow: bool = False
    #: How many of the last lines of each log are printed.
    tail: int | None = None
    since: float | None = None
    until: float | None = None
    #: The number of the only replica to print.
    index: int | None = None
    timestamps: bool = False
    prefix: bool = True
    #: Whether prefixes may have colors. They have them only on a terminal.
    color: bool = True
