"""Serializes an object once per revision: gets, lists and watches of all clients share the bytes.

An entry is found by the stored bytes that an apiserver has just sent. So the cache is never stale, and it
shows nobody an object that the apiservers did not show them.
"""

from __future__ import annotations

from collections import OrderedDict, deque
from collections.abc import Collection
from typing import Any, TypeAlias

from h9s._pb import api_pb2
from h9s._pb.config_pb2 import ConfigMap, Secret
from h9s._pb.extensions_pb2 import CustomObject
from h9s.api import resource_versions
from h9s.api.custom_resources import versions
from h9s.api.kinds import ApiObject
from h9s.api.kubernetes.documents import item_text, metadata_document, to_document
from h9s.api.kubernetes.kubernetes_json import compact_json
from h9s.api.objects import decode
from h9s.gateway.custom.resources import CustomResource
from h9s.gateway.encoding.tables import RowCells
from h9s.gateway.resources import Resource
from h9s.syntax.names import LAST_APPLIED

#: Enough for some 30,000 pods.
_MAX_BYTES = 192 * 1024 * 1024
#: Replaced and deleted versions stay for a while: other watches are about to send them too.
_MAX_OUTDATED_BYTES = 8 * 1024 * 1024

#: An object's resource, revision and stored bytes.
_Key: TypeAlias = tuple[Resource, int, bytes]


class SerializedObject:
    """One version of an object. Each of its JSON texts is made when it is first needed."""

    def __init__(self, resource: Resource, revision: int, value: bytes) -> None:
        """Decode the stored bytes. `revision` is 0 for an object that is not stored."""
        self.resource, self.revision, self.value = resource, revision, value
        # These are not cached properties. Before Python 3.12, all instances share one lock for such a
        # property, so a worker thread would block the event loop.
        self._item = self._metadata = self._brief = b""
        self._cells: RowCells | None = None
        #: The message that is decoded below is kept until the first JSON text is made, which saves decoding
        #: it again. It is in a list because `pop` is atomic, so only one thread can take it.
        self._unused: list[ApiObject] = []
        message = self._stored()
        self._unused.append(message)
        metadata = message.metadata
        self.name = metadata.name
        self.uid = metadata.uid
        #: The resourceVersion that REST clients see, or 0 if the object is not stored.
        self.version = revision and resource_versions.of_object(revision, metadata.namespace, metadata.name)

    def message(self) -> ApiObject:
        """Return a new message, with the resourceVersion of the gRPC API. A custom object has the version of
        the resource, and the defaults of today's schema."""
        message, resource = self._stored(), self.resource
        if isinstance(resource, CustomResource) and isinstance(message, CustomObject):
            return versions.in_version(resource.definition, message, resource.api_version)
        return message

    def document(self) -> dict[str, Any]:
        """Return a new document, as clients see it."""
        return to_document(self._versioned(self.message()), self.resource.api_version)

    @property
    def item(self) -> bytes:
        """The object as an item of a list: without kind and apiVersion."""
        if not self._item:
            self._item = item_text(self._versioned(self.message()), self.resource.api_version)
        return self._item

    @property
    def brief(self) -> bytes:
        """The object without managed fields and the last applied manifest. Secrets and ConfigMaps have
        their keys, with empty values. It has h9s' notes, which the web page reads."""
        if not self._brief:
            message = self._versioned(self.message())
            _abridge(message)
            self._brief = compact_json(to_document(message, self.resource.api_version, with_notes=True))
        return self._brief

    @property
    def metadata(self) -> bytes:
        """The value of `metadata`."""
        if not self._metadata:
            self._metadata = compact_json(metadata_document(self._versioned(self._stored())))
        return self._metadata

    @property
    def cells(self) -> RowCells:
        """The cells of the object's row in a Table."""
        if self._cells is None:
            self._cells = RowCells(self.message(), self.resource.stored)
        return self._cells

    def shrink(self) -> None:
        """Free the message that was kept for its first text: the cache's limit does not count it."""
        self._unused.clear()

    def _stored(self) -> ApiObject:
        assert self.resource.stored is not None
        try:
            return self._unused.pop()
        except IndexError:
            return decode(self.resource.stored, self.value, self.revision)

    def _versioned(self, message: ApiObject) -> ApiObject:
        message.metadata.resource_version = str(self.version or "")
        return message


class SerializationCache:
    """The latest known version of each object, up to a limit of memory; the oldest entries go first."""

    def __init__(self, *, max_bytes: int = _MAX_BYTES, max_outdated_bytes: int = _MAX_OUTDATED_BYTES) -> None:
        self._max_bytes, self._max_outdated_bytes = max_bytes, max_outdated_bytes
        #: All entries, the oldest first.
        self._entries: OrderedDict[_Key, SerializedObject] = OrderedDict()
        #: The latest version of each object, by resource and uid.
        self._latest: dict[tuple[Resource, str], SerializedObject] = {}
        #: The entries of replaced and deleted versions, in the order in which they became outdated.
        self._outdated: deque[SerializedObject] = deque()
        #: The entry that was made last. Only this one may still hold its decoded message; see `shrink`.
        self._newest: SerializedObject | None = None
        self._bytes = self._outdated_bytes = 0

    def __len__(self) -> int:
        return len(self._entries)

    def get(self, resource: Resource, stored: api_pb2.Object, *, deleted: bool = False) -> SerializedObject:
        """Return the entry for an object of an apiserver's answer. With `deleted`, this was its last
        version."""
        key = (resource, stored.mod_revision, stored.value.value)
        entry = self._entries.get(key)
        if entry is None:
            if self._newest is not None:
                self._newest.shrink()
            entry = self._newest = self._entries[key] = SerializedObject(*key)
            self._bytes += _size(entry)
            self._track(entry, deleted=deleted)
            self._evict()
        return entry

    def forget(self, resources: Collection[Resource]) -> None:
        """Free the memory of resources that are no longer served."""
        gone = frozenset(resources)
        for key in [key for key in self._entries if key[0] in gone]:
            self._remove(self._entries[key])

    def _track(self, entry: SerializedObject, *, deleted: bool) -> None:
        """Record which version of the entry's object is the latest, and mark the other as outdated.

        After a deletion, both are outdated.
        """
        identity = (entry.resource, entry.uid)
        known = self._latest.pop(identity, None)
        if known is None and not deleted:
            self._latest[identity] = entry
            return
        # Versions can arrive in any order. The one with the higher revision is the latest.
        outdated = sorted(filter(None, (known, entry)), key=lambda each: each.revision)
        if not deleted:
            self._latest[identity] = outdated.pop()
        self._outdated += outdated
        self._outdated_bytes += sum(map(_size, outdated))

    def _evict(self) -> None:
        while self._outdated_bytes > self._max_outdated_bytes:
            self._outdated_bytes -= _size(self._outdated[0])
            self._remove(self._outdated.popleft())
        while self._bytes > self._max_bytes:
            self._remove(next(iter(self._entries.values())))

    def _remove(self, entry: SerializedObject) -> None:
        removed = self._entries.pop((entry.resource, entry.revision, entry.value), None)
        if removed is not None:
            self._bytes -= _size(removed)
            if self._latest.get((entry.resource, entry.uid)) is removed:
                del self._latest[entry.resource, entry.uid]


def _abridge(message: ApiObject) -> None:
    message.metadata.ClearField("managed_fields")
    message.metadata.annotations.pop(LAST_APPLIED, None)
    if isinstance(message, Secret):
        # Other tools keep copies of the whole Secret in annotations of their own.
        message.metadata.ClearField("annotations")
        message.ClearField("string_data")
        message.data.update(dict.fromkeys(message.data, b""))
    elif isinstance(message, ConfigMap):
        message.data.update(dict.fromkeys(message.data, ""))
        message.binary_data.update(dict.fromkeys(message.binary_data, b""))


def _size(entry: SerializedObject) -> int:
    """Return an estimate of the memory of an entry with all its texts."""
    return 4 * len(entry.value) + 1500
