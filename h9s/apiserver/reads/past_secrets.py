"""Hides the past values of Secrets from users who lack the permission `get` on `secrethistory`.

A value is past if it was replaced or deleted before the request began.
"""

from __future__ import annotations

from collections.abc import Iterable

from h9s._pb import api_pb2, config_pb2, history_pb2
from h9s.api.kinds import kind_of
from h9s.api.objects import encode, object_key
from h9s.apiserver.reads.metadata_only import metadata_only
from h9s.errors import CompactedError
from h9s.presentation.field_changes import VALUES_HIDDEN, without_secret_values
from h9s.store.model import KeyValue
from h9s.store.protocol import Store

SECRET = kind_of(config_pb2.Secret)


class PresentSecrets:
    """Filters the answers to one request. Objects of other kinds pass as they are."""

    def __init__(self, store: Store) -> None:
        self._store = store
        #: The revision at which the request began. Versions that are written later are never hidden.
        self._began_at = store.revision

    def present(self, found: KeyValue) -> KeyValue | None:
        """Return the version of a Secret that is stored now, or None if it was deleted.

        The later pages of a list show this in place of the version at the list's revision. A watch from the
        list's revision then sends the present version a second time.
        """
        return self._store.view().get(found.key) if found.key.startswith(SECRET.key_prefix) else found

    def require_present(self, found: KeyValue) -> KeyValue:
        """Return `found` if it is still the stored version, for a list at a revision. Otherwise raise
        CompactedError, after which clients list the present."""
        if (present := self.present(found)) is None or present.mod_revision != found.mod_revision:
            raise CompactedError(
                'Secrets have changed since: their past values need "get" on "secrethistory" in "h9s.io"'
            )
        return found

    def is_past(self, stored: api_pb2.Object) -> bool:
        """Return whether `stored` is a version of a Secret that has been replaced or deleted."""
        if stored.value.type_url != SECRET.type_url:
            return False
        metadata = _decoded(stored).metadata
        present = self._store.view().get(object_key(SECRET, metadata.namespace, metadata.name))
        return present is None or present.mod_revision != stored.mod_revision

    def filter_events(self, response: api_pb2.WatchResponse, *, keep_all: bool = False) -> None:
        """Remove past values of Secrets from the events of a watch that starts in the past, in place.

        The event of a deletion keeps only the metadata. The event of a replaced version is left out, because
        a controller would take a Secret without values for the truth. With `keep_all`, that event stays,
        without values.
        """
        for index in reversed(range(len(response.events))):
            event = response.events[index]
            stored = event.object
            if stored.mod_revision > self._began_at or stored.value.type_url != SECRET.type_url:
                continue
            if event.HasField("previous"):
                event.previous.value.value = encode(metadata_only(_decoded(event.previous)))
            if event.type == api_pb2.WatchEvent.DELETED:
                stored.value.value = encode(metadata_only(_decoded(stored)))
            elif keep_all:
                self.hide_past([stored])
            elif self.is_past(stored):
                del response.events[index]

    def hide_past(self, objects: Iterable[api_pb2.Object]) -> None:
        """Hide the values of the Secrets that have been replaced or deleted, in place. The names of their
        entries stay."""
        for stored in filter(self.is_past, objects):
            _hide(stored, None)


def hide_changes(changes: Iterable[history_pb2.RevisionChange]) -> None:
    """Replace the values of Secrets, in place, by marks that show only which differ."""
    for change in changes:
        if (change.key.group, change.key.kind) == (SECRET.group, SECRET.kind):
            _hide(*(getattr(change, side) if change.HasField(side) else None for side in ("before", "after")))


def _hide(*states: api_pb2.Object | None) -> None:
    """Hide the values in two versions of a Secret, the earlier and the later, in place. Either may be
    None."""
    before, after = (None if each is None else _decoded(each) for each in states)
    for stored, hidden in zip(states, without_secret_values(before, after), strict=True):
        if stored is not None and hidden is not None:
            hidden.metadata.annotations[VALUES_HIDDEN] = "true"
            stored.value.value = encode(hidden)


def _decoded(stored: api_pb2.Object) -> config_pb2.Secret:
    return config_pb2.Secret.FromString(stored.value.value)
