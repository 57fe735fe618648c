"""The whole history at one moment: the recent revisions in memory, and the older ones in an archive.

A key's value at an old revision is its value before the first change after that revision, or its current
value if there is none. So a read at an old revision needs only the later changes of the keys that it reads.

A `HistoryView` is cheap to make. Any thread may use it while the store continues, except for `scan`, which
needs the store's own thread.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Collection
from typing import NamedTuple, Protocol

from h9s.errors import CompactedError, HistoryNotHeldError
from h9s.store.history import compacted_error, future_revision_error, revisions_until
from h9s.store.keyspace import KeyspaceView
from h9s.store.model import ALL_KEYS, Change, KeyRange, KeyValue, RevisionRecord
from h9s.store.sorted_keys import sorted_in_runs
from h9s.store.state_machine import StateMachine


class ArchiveReader(Protocol):
    """Reads the older revisions, `first_revision < r <= last_revision`.

    Every method may block, and may be called from any thread. Raises HistoryNotHeldError if a part of the
    answer is not there any more.
    """

    @property
    def first_revision(self) -> int:
        """The revision after which the archive has the changes."""
        ...

    @property
    def last_revision(self) -> int:
        """The revision up to which the archive has the changes."""
        ...

    def values_before(self, keys: KeyRange, *, after: int, up_to: int) -> dict[str, KeyValue | None]:
        """Return the values at revision `after` of those `keys` that changed in `after < r <= up_to`."""
        ...

    def records(
        self, keys: KeyRange, *, after: int, up_to: int, limit: int = 0, newest_first: bool = False
    ) -> list[RevisionRecord]:
        """Return the revisions in `after < r <= up_to` that changed some of `keys`, with only these changes.

        They are ascending or newest first, and there are at most `limit` (0: all).
        """
        ...

    def revision_at(self, time_ms: int) -> int:
        """Return the last revision that is not later than `time_ms`; `first_revision` if all are later."""
        ...


class Difference(NamedTuple):
    """A key's values at two revisions, and the last revision in between that changed it."""

    before: KeyValue | None
    after: KeyValue | None
    revision: int


class OldRevisionView:
    """The keys of one range at an old revision. It implements `protocol.View` for them.

    `live` has the current values. `before` has the old value of each key that has changed since, or None if
    the key did not exist then.
    """

    def __init__(self, live: KeyspaceView, before: dict[str, KeyValue | None], *, revision: int) -> None:
        self._live = live
        self._before = before
        self._old_keys = list(sorted_in_runs(key for key, value in before.items() if value is not None))
        self.revision = revision

    @property
    def changed(self) -> Collection[str]:
        """The keys that have changed after this revision."""
        return self._before.keys()

    def get(self, key: str) -> KeyValue | None:
        return self._before[key] if key in self._before else self._live.get(key)

    def scan(self, prefix: str, *, after: str = "", limit: int = 0) -> list[KeyValue]:
        found: list[KeyValue] = []
        while True:
            page = self._live.scan(prefix, after=after, limit=limit)
            start = bisect_right(self._old_keys, after) if after else 0
            # Both lists may go on beyond this page. Merge them only up to the key at which `limit` cuts one
            # of them off, whichever key comes first.
            ends = [page[-1].key] if limit and len(page) == limit else []
            if limit and start + limit <= len(self._old_keys):
                ends.append(self._old_keys[start + limit - 1])
            last = min(ends, default="")
            found += self._merged(page, prefix, start, last)
            if not last or len(found) >= limit:
                return found[:limit] if limit else found
            after = last

    def siblings(self, prefix: str) -> list[KeyValue]:
        return [found for found in self.scan(prefix) if "/" not in found.key[len(prefix) :]]

    def group(self, prefix: str) -> dict[str, KeyValue]:
        return {found.key: found for found in self.siblings(prefix)}

    def _merged(self, page: list[KeyValue], prefix: str, start: int, last: str) -> list[KeyValue]:
        """Merge a page of current keys with the old keys from position `start`, both up to the key `last`
        ("": all)."""
        before = self._before
        found = [item for item in page if item.key not in before and (not last or item.key <= last)]
        end = bisect_right(self._old_keys, last) if last else len(self._old_keys)
        for key in self._old_keys[start:end]:
            value = self._before[key]
            if value is not None and key.startswith(prefix):
                found.append(value)
        found.sort()
        return found


class HistoryView:
    """The history of `machine` at this moment. `archive` has what is no longer in memory."""

    def __init__(self, machine: StateMachine, archive: ArchiveReader | None) -> None:
        history = machine.history
        self._live = machine.view()
        self._time_ms = machine.time_ms
        self._compact_revision = history.compact_revision
        #: Memory has the changes after this revision, so `_recent[0]` is the revision that follows it.
        self._oldest_recent_revision = history.oldest_recent_revision
        self._recent = history.after(history.oldest_recent_revision)
        # An archive with a gap to the revisions in memory cannot be used.
        has_no_gap = archive is not None and archive.last_revision >= history.oldest_recent_revision
        self._archive = archive if has_no_gap else None

    @property
    def revision(self) -> int:
        """The latest revision."""
        return self._live.revision

    @property
    def compact_revision(self) -> int:
        """The revision up to which the cluster has dropped its history."""
        return self._compact_revision

    @property
    def first_revision(self) -> int:
        """The oldest revision that can be read here."""
        archive, held = self._archive, self._oldest_recent_revision
        # The archive may have been shortened since this view was made.
        if archive is not None and archive.last_revision >= held:
            held = min(archive.first_revision, held)
        return max(held, self._compact_revision)

    def view(self, revision: int, keys: KeyRange) -> OldRevisionView:
        """Return a view of `keys` at `revision`. Raises CompactedError, HistoryNotHeldError or
        FutureRevisionError."""
        self.require(revision)
        before: dict[str, KeyValue | None] = {}
        if revision < self._oldest_recent_revision:
            before = self._archived().values_before(keys, after=revision, up_to=self._oldest_recent_revision)
        # Only a key's first change after `revision` counts. So if a single key is asked for, and the archive
        # has a change of it, the revisions in memory add nothing.
        is_complete = keys.is_single and before
        recent = [] if is_complete else self._recent_after(revision)
        for record in recent:
            for change in record.changes:
                if keys.covers(change.key) and change.key not in before:
                    before[change.key] = change.previous
        return OldRevisionView(self._live, before, revision=revision)

    def records(
        self, keys: KeyRange, *, after: int, up_to: int = 0, limit: int = 0, newest_first: bool = False
    ) -> list[RevisionRecord]:
        """Return the revisions in `after < r <= up_to` (0: the latest) that changed some of `keys`, with only
        these changes. They are ascending or newest first, and there are at most `limit` (0: all). Raises the
        errors of `view`."""
        self.require(after)
        up_to = min(up_to or self.revision, self.revision)
        sources = [self._old_records, self._recent_records]
        if newest_first:
            sources.reverse()
        found: list[RevisionRecord] = []
        for source in sources:
            if limit and len(found) == limit:
                break
            room = limit - len(found) if limit else 0
            found += source(keys, after, up_to, room, newest_first)
        return found

    def differences(self, keys: KeyRange, *, after: int, up_to: int = 0) -> dict[str, Difference]:
        """Return the keys whose values differ between the revisions `after` and `up_to` (0: the latest),
        sorted. Raises the errors of `view`."""
        up_to = min(up_to or self.revision, self.revision)
        old = self.view(after, keys)
        new = self.view(up_to, keys)
        changed = [key for key in old.changed if _value(old.get(key)) != _value(new.get(key))]
        deleted = self._deletions({key for key in changed if new.get(key) is None}, after, up_to)
        found = {}
        for key in sorted_in_runs(changed):
            new_value = new.get(key)
            revision = deleted[key] if new_value is None else new_value.mod_revision
            found[key] = Difference(old.get(key), new_value, revision)
        return found

    def _deletions(self, keys: set[str], after: int, up_to: int) -> dict[str, int]:
        """Return the revisions that deleted these keys, which existed at `after` and not at `up_to`."""
        found: dict[str, int] = {}
        for record in self._recent_after(after):
            if record.revision > up_to:
                break
            found.update((change.key, record.revision) for change in record.changes if change.key in keys)
        # The other keys were deleted before the revisions in memory, by their last change in the archive.
        for key in keys - found.keys():
            (last,) = self._old_records(KeyRange.only(key), after, up_to, 1, True)
            found[key] = last.revision
        return found

    def record(self, revision: int) -> RevisionRecord:
        """Return one revision with all its changes. Raises the errors of `view`."""
        (found,) = self.records(ALL_KEYS, after=revision - 1, up_to=revision)
        return found

    def revision_at(self, time_ms: int) -> int:
        """Return the last revision that existed at `time_ms` (milliseconds since 1970).

        Raises CompactedError or HistoryNotHeldError if the history begins later.
        """
        if time_ms >= self._time_ms:
            return self.revision
        # `recent` counts the revisions in memory, up to the last one that is not later than `time_ms`.
        recent = revisions_until(self._recent, time_ms)
        if recent:
            return self._oldest_recent_revision + recent
        found = first = self._oldest_recent_revision
        if self._archive is not None:
            found, first = min(self._archive.revision_at(time_ms), found), self._archive.first_revision
        # A result of `first` means that every revision held here is later, so the moment lies before the
        # history. Only revision 0 is right even then, because nothing came before it.
        if found > first or not found:
            self.require(found)
            return found
        raise self._too_old("that moment", self.first_revision)

    def require(self, revision: int) -> None:
        """Raise the errors of `view` unless the revision can be read."""
        if revision < self._compact_revision:
            raise compacted_error(revision, self._compact_revision)
        if revision > self.revision:
            raise future_revision_error(revision, self.revision)
        if revision < self.first_revision:
            raise self._too_old(f"revision {revision}", self.first_revision)

    def _too_old(self, what: str, first: int) -> CompactedError | HistoryNotHeldError:
        if first <= self._compact_revision:
            return CompactedError(f"{what} is not in the history any more: it starts at revision {first}")
        return HistoryNotHeldError(
            f"{what} is not held by this replica: its own history starts at revision {first},"
            f" the cluster's at {self._compact_revision}"
        )

    def _archived(self) -> ArchiveReader:
        assert self._archive is not None, "a revision below those in memory is only read with an archive"
        return self._archive

    def _old_records(
        self, keys: KeyRange, after: int, up_to: int, limit: int, newest_first: bool
    ) -> list[RevisionRecord]:
        if after >= self._oldest_recent_revision:
            return []
        up_to = min(up_to, self._oldest_recent_revision)
        return self._archived().records(
            keys, after=after, up_to=up_to, limit=limit, newest_first=newest_first
        )

    def _recent_records(
        self, keys: KeyRange, after: int, up_to: int, limit: int, newest_first: bool
    ) -> list[RevisionRecord]:
        records = self._recent_after(after)[: max(0, up_to - max(after, self._oldest_recent_revision))]
        ordered = reversed(records) if newest_first else records
        found: list[RevisionRecord] = []
        for record in ordered:
            changes = covered(record.changes, keys)
            if changes:
                found.append(record._replace(changes=changes))
                if len(found) == limit:
                    break
        return found

    def _recent_after(self, revision: int) -> list[RevisionRecord]:
        return self._recent[max(0, revision - self._oldest_recent_revision) :]


def _value(item: KeyValue | None) -> bytes | None:
    return None if item is None else item.value


def require_held(after: int, up_to: int, *, first: int, last: int) -> None:
    """Raise HistoryNotHeldError unless an archive of `first < r <= last` has all of `after < r <= up_to`. It
    may have been shortened since the caller chose the range."""
    if after < first or up_to > max(after, last):
        raise HistoryNotHeldError(
            f"revisions {after} to {up_to} are not held by this replica: its archive has {first} to {last}"
        )


def covered(changes: tuple[Change, ...], keys: KeyRange) -> tuple[Change, ...]:
    """Return the changes of `keys`."""
    if all(keys.covers(change.key) for change in changes):
        return changes
    return tuple(change for change in changes if keys.covers(change.key))
