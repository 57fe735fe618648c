"""The options that name a past state: `--at-revision 812`, `--at 10m`."""

from __future__ import annotations

from datetime import UTC, datetime
from typing import TYPE_CHECKING

import click

from h9s.errors import CompactedError, UsageError
from h9s.presentation.history import PointInTime, parse_time
from h9s.programs.command_line import combined
from h9s.syntax.durations import human_duration

if TYPE_CHECKING:
    from h9s.client.client import Client


past_options = combined(
    click.option(
        "--at-revision",
        type=click.IntRange(min=1),
        metavar="REVISION",
        help="Show the state at this revision.",
    ),
    click.option(
        "--at", metavar="TIME", help="Show the state at this time, such as 10m (ago) or 2026-11-20T10:00:00Z."
    ),
)


def parse_past_options(at_revision: int | None, at: str | None, *, now: float) -> PointInTime:
    """Parse the values of the two options. Raises UsageError."""
    if at_revision is not None and at is not None:
        raise UsageError("specify --at-revision or --at, not both")
    if at is not None:
        return PointInTime(time=parse_time(at, now=now))
    return PointInTime(revision=at_revision or 0)


async def revision_at(client: Client, point: PointInTime) -> int:
    """Return the revision of a point in time; 0 means now. Raises CompactedError, HistoryNotHeldError."""
    return await client.history.revision_at(point.time) if point.time else point.revision


async def revision_since(client: Client, point: PointInTime) -> int:
    """Return the first revision to compare, as `revision_at` does. For a time before the cluster existed,
    that is 1. Raises CompactedError if the cluster no longer has that revision."""
    try:
        return await revision_at(client, point)
    except CompactedError:
        # If no history was ever dropped, the time must lie before the cluster's first revision.
        if (await client.cluster_status()).compact_revision:
            raise
        return 1


def format_time(time: float, *, now: float) -> str:
    """Format a time with its age, such as `2026-11-20T10:00:00Z (3m12s ago)`."""
    stamp = datetime.fromtimestamp(time, UTC).strftime("%Y-%m-%dT%H:%M:%SZ")
    return f"{stamp} ({human_duration(now - time)} ago)"
