"""Which objects a List or a Watch selects: a key or a collection, with label and field selectors.

Stored bytes are decoded only for selectors, and once for all requests. Custom objects: see `custom_objects`.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import TypeAlias

from h9s._pb import api_pb2, config_pb2, core_pb2
from h9s.api.fields import FieldSelector
from h9s.api.kinds import EXTENSIONS_LEVEL, KINDS, ApiObject, Kind, kind_by, kind_of
from h9s.api.labels import Operator, Selector
from h9s.api.objects import collection_prefix, decode, encode, object_key, parse_key
from h9s.apiserver.auth import notifier_role
from h9s.apiserver.auth.authorization import hidden_kinds, may_read_custom_objects, sees_only_metadata
from h9s.apiserver.auth.component_permissions import is_notifier
from h9s.apiserver.errors import require_scope
from h9s.apiserver.reads.custom_objects import CustomObjectFilter, CustomObjectReads
from h9s.apiserver.reads.metadata_only import metadata_only as metadata_only_of
from h9s.errors import InvalidError
from h9s.pki import Identity
from h9s.store.model import KeyRange, KeyValue

_MAX_CACHED_OBJECTS = 2048
#: The cache needs a limit in bytes too: old versions stay until newer ones displace them, and each of Helm's
#: releases can have a megabyte.
_MAX_CACHED_BYTES = 8 << 20
#: A longer value is decoded once for all watches, instead of being searched by each.
_MAX_SEARCHED_BYTES = 16 * 1024
POD = kind_of(core_pb2.Pod)
_SECRET_PREFIX = kind_of(config_pb2.Secret).key_prefix
_BUILT_IN_PREFIXES = tuple({f"/{kind.group or 'core'}/" for kind in KINDS})

Predicate: TypeAlias = Callable[[KeyValue], bool]


class ObjectCache:
    """Decodes stored values, and caches the messages. Do not change them."""

    def __init__(self) -> None:
        #: By key and mod_revision: the message and its stored size. `_bytes` is the sum of these sizes.
        self._cached: dict[tuple[str, int], tuple[ApiObject, int]] = {}
        self._bytes = 0

    def of(self, found: KeyValue) -> ApiObject:
        """Return the message, without `metadata.resource_version`."""
        key = (found.key, found.mod_revision)
        entry = self._cached.get(key)
        if entry is None:
            entry = self._cached[key] = decode(kind_of_key(found.key), found.value, 0), len(found.value)
            self._bytes += len(found.value)
            while len(self._cached) > _MAX_CACHED_OBJECTS or self._bytes > _MAX_CACHED_BYTES:
                _, size = self._cached.pop(next(iter(self._cached)))
                self._bytes -= size
        return entry[0]


class Selection:
    """What a caller has asked for and may read.

    - `prefix` begins all keys. With `exact`, it is the only key.
    - `selects` tells whether a value is selected. If it is None, all are.
    - `node_name`, unless it is "", is the node whose pods alone are selected.
    - `kind` is None for all kinds. A watch of a custom kind ends with its definition.
    - `custom` selects custom objects in place of `selects`. It is None if the kind is a built-in one, or if
      the selection was made without `custom_reads`.
    - `metadata_only` and `for_notifier` reduce what the caller gets of each object: see `shown_part`.
    """

    __slots__ = (
        "_hidden",
        "_hides_custom",
        "custom",
        "exact",
        "for_notifier",
        "kind",
        "metadata_only",
        "node_name",
        "prefix",
        "selects",
    )

    def __init__(
        self,
        prefix: str,
        *,
        exact: bool = False,
        selects: Predicate | None = None,
        hidden: tuple[str, ...] = (),
        hides_custom: bool = False,
        node_name: str = "",
        metadata_only: bool = False,
        for_notifier: bool = False,
        kind: Kind | None = None,
        custom: CustomObjectFilter | None = None,
    ) -> None:
        """Make the selection. `hidden` has the prefixes of keys that the caller may not read. With
        `hides_custom`, it may not read any custom objects either."""
        self._hides_custom = hides_custom
        self.metadata_only = metadata_only
        self.for_notifier = for_notifier
        self.kind = kind
        self.custom = custom
        self.node_name = node_name
        self.prefix = prefix
        self.exact = exact
        self.selects = selects
        self._hidden = hidden

    @property
    def keys(self) -> KeyRange:
        """The range of all keys that may be selected."""
        return KeyRange.only(self.prefix) if self.exact else KeyRange.under(self.prefix)

    def covers(self, key: str) -> bool:
        """Return whether the key may be selected and read by the caller. If not, its value need not be
        decrypted."""
        if self.exact:
            return key == self.prefix
        if self._hides_custom and is_custom_key(key):
            return False
        return key.startswith(self.prefix) and not key.startswith(self._hidden)

    def shown(self, found: KeyValue) -> KeyValue:
        """Return what the caller gets of a decrypted value."""
        return shown_part(found, metadata_only=self.metadata_only, for_notifier=self.for_notifier)


class NarrowedSelection(Selection):
    """The part of a selection of all kinds that is under `prefixes`, not under `skipped`, and in `namespace`
    ("": anywhere)."""

    __slots__ = ("_namespace", "_prefixes", "_skipped", "_whole")

    def __init__(
        self, whole: Selection, *, prefixes: tuple[str, ...], skipped: tuple[str, ...], namespace: str
    ) -> None:
        super().__init__(whole.prefix, metadata_only=whole.metadata_only, for_notifier=whole.for_notifier)
        self._whole, self._prefixes, self._skipped, self._namespace = whole, prefixes, skipped, namespace

    def covers(self, key: str) -> bool:
        if key.startswith(self._skipped) or not key.startswith(self._prefixes):
            return False
        # A key has the form /GROUP/KIND/NAMESPACE/NAME.
        return self._whole.covers(key) and (not self._namespace or key.split("/")[3:4] == [self._namespace])


def select(
    key: api_pb2.ObjectKey,
    *,
    labels: str,
    fields: str,
    caller: Identity,
    objects: ObjectCache,
    custom_reads: CustomObjectReads | None = None,
    kind: Kind | None = None,
    metadata_only: bool = False,
) -> Selection:
    """Return the selection of a List or Watch that is authorized. `kind` is that of the key, if it may be a
    custom one. Raises InvalidError."""
    label_selector = Selector.parse(labels)
    field_selector = FieldSelector.parse(fields)
    kind = kind or (kind_by(key.group, key.kind) if key.kind else None)
    predicate = _predicate(label_selector, field_selector, objects, kind)
    metadata_only = metadata_only or sees_only_metadata(caller, kind)
    custom = None
    if custom_reads is not None and (kind is None or kind.is_custom):
        custom = CustomObjectFilter(custom_reads, label_selector, field_selector)
    if kind is None:
        if key.group or key.namespace or key.name:
            raise InvalidError("a key without a kind means every object: leave out group, namespace and name")
        # An older client cannot decode the kinds that came after its feature level.
        too_new = (each for each in KINDS if each.feature_level > key.feature_level)
        return Selection(
            "/",
            selects=predicate,
            hidden=tuple(map(collection_prefix, (*hidden_kinds(caller), *too_new))),
            hides_custom=key.feature_level < EXTENSIONS_LEVEL or not may_read_custom_objects(caller),
            metadata_only=metadata_only,
            for_notifier=is_notifier(caller),
            custom=custom,
        )
    field_selector.check(kind)
    if key.name or key.namespace:
        require_scope(kind, key.namespace)
    return Selection(
        object_key(kind, key.namespace, key.name) if key.name else collection_prefix(kind, key.namespace),
        exact=bool(key.name),
        selects=predicate,
        node_name=_node_name(field_selector) if kind is POD and not key.name else "",
        metadata_only=metadata_only,
        for_notifier=is_notifier(caller),
        kind=kind,
        custom=custom,
    )


def is_custom_key(key: str) -> bool:
    """Return whether a custom object is stored under this key."""
    return not key.startswith(_BUILT_IN_PREFIXES)


def key_prefixes(key: str) -> tuple[str, str]:
    """Return the prefixes that a watch of the key may have, such as `/core/Pod/` and `/core/Pod/default/` for
    `/core/Pod/default/web`."""
    kind_end = key.index("/", key.index("/", 1) + 1) + 1
    return key[:kind_end], key[: key.rindex("/") + 1]


def shown_part(found: KeyValue, *, metadata_only: bool, for_notifier: bool) -> KeyValue:
    """Return what a caller gets of a decrypted value."""
    if metadata_only:
        return found._replace(value=encode(metadata_only_of(decode(kind_of_key(found.key), found.value, 0))))
    if for_notifier and found.key.startswith(_SECRET_PREFIX):
        return found._replace(
            value=encode(notifier_role.visible_part(config_pb2.Secret.FromString(found.value)))
        )
    return found


#: The cache of `_kind_and_url`, by the beginning of the key: /GROUP/KIND.
_KINDS: dict[str, tuple[Kind, str]] = {}


def kind_of_key(key: str) -> Kind:
    """Return the kind whose object is stored under this key."""
    return _kind_and_url(key)[0]


def type_url_of_key(key: str) -> str:
    """Return the Any type URL of the value stored under this key."""
    return _kind_and_url(key)[1]


def _kind_and_url(key: str) -> tuple[Kind, str]:
    prefix = key[: key.index("/", key.index("/", 1) + 1)]
    known = _KINDS.get(prefix)
    if known is None:
        kind = parse_key(key)[0]
        known = _KINDS[prefix] = (kind, kind.type_url)
    return known


def _node_name(fields: FieldSelector) -> str:
    """Return the node of a selector `spec.nodeName=...`, as howbelets use it."""
    return next(
        (each.value for each in fields.requirements if each.equal and each.path == "spec.nodeName"), ""
    )


def _predicate(
    labels: Selector, fields: FieldSelector, objects: ObjectCache, kind: Kind | None
) -> Predicate | None:
    """Return the test for the selectors, or None if there are none and so all objects are selected."""
    if not labels and not fields:
        return None
    # A selected object must contain the texts that the selectors ask for. Protobuf stores strings as they
    # are, so searching the bytes for the longest text rules out most objects far quicker than decoding them.
    needed = [
        each.values[0]
        for each in labels.requirements
        if each.operator is Operator.IN and len(each.values) == 1
    ]
    if kind is kind_of(core_pb2.Event):
        needed += [
            each.value for each in fields.requirements if each.equal and each.path in ("type", "reason")
        ]
    longest = max(needed, key=len, default="").encode()

    def selects(found: KeyValue) -> bool:
        if len(found.value) <= _MAX_SEARCHED_BYTES and longest not in found.value:
            return False
        message = objects.of(found)
        return labels.matches(message.metadata.labels) and fields.matches(message)

    return selects
