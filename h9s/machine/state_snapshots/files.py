"""The files in the directory of state snapshots: names that sort by time, and which of them stay."""

from __future__ import annotations

from collections.abc import Iterable
from datetime import UTC, datetime
from pathlib import Path
from typing import NamedTuple

from h9s.errors import usage_error_from_os

#: The suffix stays, since users' scripts and earlier versions of h9s look for it.
_NAME = "h9s-%Y-%m-%dT%H-%M-%SZ.backup"
#: An unfinished file that nobody has written to for so many seconds was left by a process that was killed.
_ABANDONED_SECONDS = 3600


class StateSnapshotFile(NamedTuple):
    """A snapshot in the directory. `made_at` is the time in its name, in seconds since 1970."""

    made_at: float
    path: Path


def new_path(directory: Path, *, now: float) -> Path:
    """Return the path of a snapshot that is made now. Creates the directory; raises UsageError."""
    with usage_error_from_os(f"cannot create {directory}"):
        directory.mkdir(parents=True, exist_ok=True, mode=0o700)
    return directory / datetime.fromtimestamp(now, UTC).strftime(_NAME)


def unfinished(path: Path) -> Path:
    """Return where the snapshot `path` is written until it is whole."""
    return path.with_name(f".{path.name}.unfinished")


def list_state_snapshots(directory: Path) -> list[StateSnapshotFile]:
    """Return the snapshots whose names have the form that `new_path` gives, the oldest first. Raises
    UsageError."""
    with usage_error_from_os(f"cannot read {directory}"):
        paths = list(directory.iterdir()) if directory.exists() else []
    return sorted(
        StateSnapshotFile(made_at, path) for path in paths if (made_at := _made_at(path.name)) is not None
    )


def remove_old(directory: Path, *, keep: int, now: float) -> None:
    """Remove all but the newest `keep` snapshots. Raises UsageError."""
    # Names later than now come from a clock that was wrong. Remove those first. Otherwise they
    # would count as the newest, and each new snapshot would be removed instead.
    snapshots = sorted(
        list_state_snapshots(directory), key=lambda snapshot: (snapshot.made_at <= now, snapshot)
    )
    _remove([snapshot.path for snapshot in snapshots[:-keep]])


def remove_abandoned(directory: Path, *, now: float) -> None:
    """Remove what was never finished, since it takes room. Raises UsageError."""
    paths = directory.glob(unfinished(Path("h9s-*")).name)
    _remove([path for path in paths if _is_abandoned(path, now)])


def _is_abandoned(path: Path, now: float) -> bool:
    try:
        return now - path.stat().st_mtime > _ABANDONED_SECONDS
    except FileNotFoundError:
        # `h9s state-snapshot` has just finished it.
        return False


def _remove(paths: Iterable[Path]) -> None:
    for path in paths:
        with usage_error_from_os(f"cannot remove the old state snapshot {path}"):
            path.unlink(missing_ok=True)


def _made_at(name: str) -> float | None:
    try:
        return datetime.strptime(name, _NAME).replace(tzinfo=UTC).timestamp()
    except ValueError:
        return None
