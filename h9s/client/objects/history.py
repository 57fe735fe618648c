"""Past revisions: the revision at a time, the changes of an object, the difference between two revisions."""

from __future__ import annotations

from collections.abc import AsyncIterator
from dataclasses import dataclass

from h9s._pb import api_pb2, history_pb2
from h9s.api.kinds import ALL_KINDS_LEVEL, ApiObject
from h9s.api.objects import from_object
from h9s.client.connection.calls import Calls
from h9s.client.connection.transport import DIFF, RESOLVE, REVISIONS
from h9s.errors import HistoryNotHeldError


@dataclass(frozen=True)
class ObjectChange:
    """One revision of an object. `before` is None if it was created, `after` if it was deleted."""

    revision: int
    #: Seconds since 1970, by the cluster's clock.
    time: float
    #: Who made the change, such as "admin/alice"; empty if not recorded.
    author: str
    key: api_pb2.ObjectKey
    before: ApiObject | None
    after: ApiObject | None

    @property
    def verb(self) -> str:
        """What happened to the object: created, deleted, replaced or changed."""
        if self.before is None:
            return "created"
        if self.after is None:
            return "deleted"
        return "replaced" if self.before.metadata.uid != self.after.metadata.uid else "changed"


@dataclass(frozen=True)
class Point:
    """A revision, and when it was written. The time is in seconds since 1970, or 0 if it is not known any
    more."""

    revision: int
    time: float


@dataclass(frozen=True)
class Revisions:
    """The changes of an object or a collection, newest first."""

    changes: list[ObjectChange]
    #: Changes up to this revision are no longer known.
    first_revision: int


class History:
    """Queries of the history. Every call raises CompactedError for compacted revisions, and
    HistoryNotHeldError if no replica holds the history that it needs."""

    def __init__(self, calls: Calls) -> None:
        self._calls = calls

    async def revision_at(self, time: float) -> int:
        """Return the latest revision at a time, in seconds since 1970."""
        request = history_pb2.ResolveRequest(at_ms=int(time * 1000))
        return (await self._calls.call_any(RESOLVE, request)).revision

    async def point(self, *, revision: int = 0, time: float = 0.0) -> Point:
        """Return the point of `revision`, or of the latest revision at `time`. If neither is given, return
        the point of the oldest revision whose time is known."""
        request = history_pb2.ResolveRequest(
            at_ms=int(time * 1000), revision=revision, oldest=not (revision or time)
        )
        response = await self._calls.call_any(RESOLVE, request)
        return Point(response.revision, response.time_ms / 1000)

    async def revisions_page(self, request: history_pb2.RevisionsRequest) -> history_pb2.RevisionsResponse:
        """Return one page of revisions.

        If no replica holds the whole history, the page comes from the partial history of one replica.
        """
        # If the key names no kind, this leaves out the kinds that this version cannot read.
        request.key.feature_level = ALL_KINDS_LEVEL
        try:
            return await self._calls.call_any(REVISIONS, request)
        except HistoryNotHeldError:
            if request.partial_ok:
                raise
            request.partial_ok = True
            return await self._calls.call_any(REVISIONS, request)

    async def differences_page(self, request: history_pb2.DiffRequest) -> history_pb2.DiffResponse:
        """Return one page of the differences between two revisions."""
        request.key.feature_level = ALL_KINDS_LEVEL
        return await self._calls.call_any(DIFF, request)

    async def revisions(
        self, key: api_pb2.ObjectKey, *, limit: int = 0, up_to_revision: int = 0
    ) -> Revisions:
        """Return the changes of the object or collection `key`, newest first; at most `limit` revisions (0:
        all).

        If no replica holds all of the history, the result is what one of them has.
        """
        request = history_pb2.RevisionsRequest(
            key=key, newest_first=True, limit=limit, up_to_revision=up_to_revision
        )
        changes: list[ObjectChange] = []
        revisions = 0
        while True:
            response = await self.revisions_page(request)
            revisions += len(response.revisions)
            changes += [change for revision in response.revisions for change in changes_of(revision)]
            if not response.more or (limit and revisions >= limit):
                return Revisions(changes, response.first_revision)
            request.up_to_revision = response.revisions[-1].revision - 1
            request.limit = limit - revisions if limit else 0

    async def differences(
        self,
        key: api_pb2.ObjectKey,
        *,
        from_revision: int,
        to_revision: int = 0,
        only: history_pb2.HistoryFilter | None = None,
    ) -> AsyncIterator[ObjectChange]:
        """Yield the objects that differ between `from_revision` and `to_revision` (0: now), by key; each with
        the last revision in between that changed it.

        `only` filters the differences. If it is given, a key without a kind stands for all kinds that the
        caller may list.
        """
        request = history_pb2.DiffRequest(
            key=key, from_revision=from_revision, to_revision=to_revision, filter=only
        )
        while True:
            response = await self.differences_page(request)
            for each in response.differences:
                yield object_change(each, each.change)
            if not response.continue_token:
                return
            request.continue_token = response.continue_token


def changes_of(revision: history_pb2.Revision) -> list[ObjectChange]:
    """Return the changes of one revision."""
    return [object_change(revision, change) for change in revision.changes]


def object_change(
    source: history_pb2.Revision | history_pb2.Difference, change: history_pb2.RevisionChange
) -> ObjectChange:
    """Return a change of `source`, decoded."""
    return ObjectChange(
        revision=source.revision,
        time=source.time_ms / 1000,
        author=source.author,
        key=change.key,
        before=from_object(change.before) if change.HasField("before") else None,
        after=from_object(change.after) if change.HasField("after") else None,
    )
