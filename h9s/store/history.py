"""The recent revisions in memory, for watches and reads at an old revision.

Two revisions limit the history. `compact_revision` is the same on all replicas, and the changes up to it are
dropped everywhere. `oldest_recent_revision` differs between replicas, and only the changes after it are in
memory. The changes between the two are read from an archive (see `store.history_view`).

There are no gaps between revisions, so the position of a revision in the list is known.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence

from h9s.errors import CompactedError, FutureRevisionError
from h9s.store.model import RevisionRecord

#: About what a record needs besides its values, in bytes.
_RECORD_OVERHEAD = 400


class History:
    """The recent revisions, `oldest_recent_revision < r <= revision`, in memory."""

    def __init__(self) -> None:
        self._records: list[RevisionRecord] = []
        self.compact_revision = 0
        self.oldest_recent_revision = 0
        #: The latest revision.
        self.revision = 0
        #: About how much memory it needs.
        self.size_bytes = 0

    def __len__(self) -> int:
        return len(self._records)

    def append(self, record: RevisionRecord) -> None:
        """Add the next revision."""
        self._records.append(record)
        self.revision = record.revision
        self.size_bytes += size_of(record)

    def extend_last(self, record: RevisionRecord) -> None:
        """Add changes and an author to the latest revision. Call this only while the entry that made that
        revision is applied, so that no reader has seen it without these changes."""
        last = self._records.pop()
        self.size_bytes -= size_of(last)
        self.append(
            last._replace(changes=last.changes + record.changes, author=f"{last.author}, {record.author}")
        )

    def after(self, revision: int, *, limit: int = 0) -> list[RevisionRecord]:
        """Return the revisions above `revision`, ascending, at most `limit` (0: all). Raises the errors of
        `require`."""
        self.require(revision)
        start = revision - self.oldest_recent_revision
        return self._records[start : start + limit if limit else None]

    def newest_first_above(self, revision: int) -> Iterator[RevisionRecord]:
        """Yield the revisions above `revision`, newest first. Raises the errors of `require`."""
        self.require(revision)
        for position in range(len(self._records) - 1, revision - self.oldest_recent_revision - 1, -1):
            yield self._records[position]

    def require(self, revision: int) -> None:
        """Raise CompactedError or FutureRevisionError unless all revisions after `revision` are in memory."""
        if revision < self.compact_revision:
            raise compacted_error(revision, self.compact_revision)
        if revision < self.oldest_recent_revision:
            raise CompactedError(
                f"the changes after revision {revision} are not in memory,"
                f" only those after {self.oldest_recent_revision}"
            )
        if revision > self.revision:
            raise future_revision_error(revision, self.revision)

    def replace(
        self, records: Iterable[RevisionRecord], *, compact_revision: int, oldest_recent_revision: int
    ) -> None:
        """Replace the history. `records` are the revisions after `oldest_recent_revision`, in order."""
        self._records = list(records)
        self.compact_revision = compact_revision
        self.oldest_recent_revision = oldest_recent_revision
        self.revision = oldest_recent_revision + len(self._records)
        self.size_bytes = sum(map(size_of, self._records))

    def compact(self, revision: int) -> None:
        """Drop the changes up to `revision`."""
        up_to = min(revision, self.revision)
        if up_to > self.compact_revision:
            self.compact_revision = up_to
            self.release(up_to)

    def release(self, revision: int) -> None:
        """Remove the changes up to `revision` from memory. They may be in the archive."""
        released = min(revision, self.revision) - self.oldest_recent_revision
        if released <= 0:
            return
        self.size_bytes -= sum(map(size_of, self._records[:released]))
        del self._records[:released]
        self.oldest_recent_revision += released


def size_of(record: RevisionRecord) -> int:
    """Return about how much memory a record needs, in bytes."""
    return _RECORD_OVERHEAD + sum(
        len(change.current.value) if change.current is not None else 0 for change in record.changes
    )


def revisions_until(records: Sequence[RevisionRecord], time_ms: int) -> int:
    """Find the last record with a time of at most `time_ms`, and return its position plus 1; 0 without one.

    The times need not ascend, because a leader's clock may have been ahead and then set back. So the search
    goes backwards, and ignores the times of all earlier records.
    """
    for position in range(len(records) - 1, -1, -1):
        if records[position].time_ms <= time_ms:
            return position + 1
    return 0


def compacted_error(revision: int, compact_revision: int) -> CompactedError:
    """Return the error for a `revision` below `compact_revision`."""
    return CompactedError(f"revision {revision} has been compacted: the history starts at {compact_revision}")


def future_revision_error(revision: int, latest: int) -> FutureRevisionError:
    """Return the error for a `revision` above the latest."""
    return FutureRevisionError.of(revision, latest=latest)
