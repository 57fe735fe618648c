"""Lists: pages of one revision, built in slices so that the event loop can run in between.

A page ends at the caller's limit, or earlier at a size that every client can receive. The continue token has
the revision and the last key, so the next page shows the same state.
"""

from __future__ import annotations

import asyncio
import base64
import binascii
from collections.abc import Callable
from typing import NamedTuple

from h9s._pb import api_pb2
from h9s.apiserver.reads.selection import Selection, is_custom_key, type_url_of_key
from h9s.apiserver.secret_encryption import NO_ENCRYPTION, SecretEncryption
from h9s.errors import CompactedError, InvalidError
from h9s.store.history_view import OldRevisionView
from h9s.store.model import KeyRange, KeyValue
from h9s.store.protocol import Store, View

#: Objects between two pauses for the event loop: well under a millisecond.
_SLICE = 200
#: A page is serialized in one piece, at 2 ms or more per MiB, and blocks the event loop.
MAX_PAGE_BYTES = 4 * 1024 * 1024
_MAX_KEPT_VIEWS = 32
#: A view is not cached if more objects than this have changed since its revision: it holds their old values.
_MAX_KEPT_OBJECTS = 20_000
#: A view that is at most this many revisions old is built on the event loop, an older one in a thread.
_MAX_RECENT_REVISIONS = 100
_KEEP_SECONDS = 30.0


class ContinueToken(NamedTuple):
    """Where the next page starts: after `last_key`, at `revision`."""

    revision: int
    last_key: str

    def encode(self) -> str:
        """Return the token as text, opaque to clients."""
        return base64.urlsafe_b64encode(f"{self.revision} {self.last_key}".encode()).decode()

    @classmethod
    def decode(cls, text: str, *, selection: Selection) -> ContinueToken:
        """Return the token that `encode` has made into this text. Raises InvalidError for a damaged token, or
        one of another list."""
        try:
            plain = base64.b64decode(text, altchars=b"-_", validate=True).decode()
            revision, _, last_key = plain.partition(" ")
            token = cls(int(revision), last_key)
        except (binascii.Error, ValueError) as error:
            raise InvalidError("the continue token is damaged: start the list again") from error
        if token.revision <= 0 or not selection.covers(token.last_key):
            raise InvalidError("the continue token belongs to another list: start the list again")
        return token


class PagedListViews:
    """Views of old revisions. They take time to build, so those of unfinished lists are cached for a
    while."""

    def __init__(self, store: Store) -> None:
        self._store = store
        #: The cached views, by revision and keys.
        self._kept: dict[tuple[int, KeyRange], View] = {}

    async def at(self, revision: int, keys: KeyRange) -> View:
        """Return the state of `keys` at `revision`.

        Raises CompactedError, HistoryNotHeldError, FutureRevisionError.
        """
        kept = self._kept.get((revision, keys))
        if kept is not None:
            return kept
        store = self._store
        if store.oldest_recent_revision <= revision and store.revision - revision <= _MAX_RECENT_REVISIONS:
            return store.view(revision)
        if not keys.is_single:
            # This scan only makes the store sort its current keys. An older view would otherwise have to
            # sort them again.
            store.view().scan(keys.first, limit=1)
        return await store.read_history(lambda past: past.view(revision, keys))

    def keep(self, view: View, keys: KeyRange) -> None:
        """Cache the view for the next page, unless the cache is full or the view is too large."""
        kept = (view.revision, keys)
        size = len(view.changed) if isinstance(view, OldRevisionView) else 0
        if kept in self._kept or len(self._kept) >= _MAX_KEPT_VIEWS or size > _MAX_KEPT_OBJECTS:
            return
        self._kept[kept] = view
        asyncio.get_running_loop().call_later(_KEEP_SECONDS, self._kept.pop, kept)


async def fill_page(
    response: api_pb2.ListResponse,
    view: View,
    selection: Selection,
    *,
    after: str,
    limit: int,
    encryption: SecretEncryption = NO_ENCRYPTION,
    version_of: Callable[[KeyValue], KeyValue | None] | None = None,
) -> None:
    """Put the selected objects after the key `after` into `response`, decrypted; at most `limit` (0: all).

    Set the continue token where there is more. `version_of` gives what to list in place of a stored value, or
    None to leave the object out.
    """
    response.revision = view.revision
    # Without a limit, this counts down from -1 and never reaches 0.
    remaining = limit or -1
    size = 0
    # `scanned` is the last key that was read from the view. `after` goes into the continue token, and moves
    # only to keys that the caller may read.
    scanned = after
    while True:
        found = view.scan(selection.prefix, after=scanned, limit=_SLICE)
        for stored in found:
            # The token must not contain a key that the caller may not read.
            if not selection.covers(stored.key):
                continue
            version = stored if version_of is None else version_of(stored)
            if version is None:
                continue
            item = encryption.decrypt(version)
            if selection.custom is not None and is_custom_key(item.key):
                is_selected = await selection.custom.selected(item) is not None
            else:
                is_selected = selection.selects is None or selection.selects(item)
            if not is_selected:
                after = item.key
                continue
            if not remaining or size > MAX_PAGE_BYTES:
                response.continue_token = ContinueToken(view.revision, after).encode()
                return
            write_object(response.objects.add(), selection.shown(item))
            after = item.key
            remaining -= 1
            size += len(item.value)
        if len(found) < _SLICE:
            return
        scanned = found[-1].key
        await asyncio.sleep(0)


def write_object(message: api_pb2.Object, found: KeyValue) -> None:
    """Copy the stored bytes and their revisions into the message."""
    value = message.value
    value.type_url = type_url_of_key(found.key)
    value.value = found.value
    message.create_revision = found.create_revision
    message.mod_revision = found.mod_revision


async def revision_at(store: Store, at_ms: int) -> int:
    """Return the last revision that is not newer than `at_ms` (milliseconds since 1970).

    Raises InvalidError, HistoryNotHeldError, and CompactedError if there was none yet or it is compacted.
    """
    if at_ms < 0:
        raise InvalidError(f"the time {at_ms} ms is negative")
    revision = await store.read_history(lambda past: past.revision_at(at_ms))
    if not revision:
        raise CompactedError("the cluster had no revision yet at that time")
    return revision
