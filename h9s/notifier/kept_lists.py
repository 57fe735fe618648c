"""Spares a notifier reading the whole cluster again while nothing but Leases changes."""

from __future__ import annotations

from collections.abc import Sequence

from h9s._pb.coordination_pb2 import Lease
from h9s._pb.history_pb2 import HistoryFilter, RevisionsRequest
from h9s.api.kinds import ApiObject
from h9s.client.client import Client
from h9s.client.operations import key_of
from h9s.diagnosis.snapshot import Query
from h9s.errors import CompactedError, FutureRevisionError, HistoryNotHeldError


class KeptLists:
    """The lists of objects that a notifier has read, kept while nothing but Leases changes. `client` must be
    allowed to read the history of all kinds."""

    def __init__(self, client: Client) -> None:
        self._client = client
        self._lists: dict[Query, Sequence[ApiObject]] = {}
        #: No list is older than this.
        self._revision = 0

    async def current(self) -> dict[Query, Sequence[ApiObject]]:
        """Return the lists that are still right. The caller adds those that it reads. Raises H9sError."""
        # Ask whether anything but a Lease has changed since the lists were read.
        request = RevisionsRequest(
            after_revision=self._revision,
            filter=HistoryFilter(skipped_kinds=[key_of(Lease)]),
            newest_first=True,
            limit=1,
            partial_ok=True,
        )
        try:
            page = await self._client.history.revisions_page(request)
        except (CompactedError, FutureRevisionError, HistoryNotHeldError):
            # The history cannot tell what has changed since then, so everything is read again.
            self._lists, self._revision = {}, 0
            return {}
        # Drop the lists if something has changed, or if the answer is older than the lists.
        if page.revisions or page.more or page.revision < self._revision:
            self._lists = {}
        # Changes of Leases were not asked for, so their lists are never kept.
        self._lists = {query: found for query, found in self._lists.items() if query.cls is not Lease}
        self._revision = page.revision
        return self._lists
