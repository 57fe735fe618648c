"""Reads and writes `metadata.managedFields`."""

from __future__ import annotations

from collections.abc import Iterable, Set
from dataclasses import dataclass, field
from typing import NamedTuple, TypeAlias

from h9s._pb import meta_pb2
from h9s.api.kinds import ApiObject
from h9s.api.managed_fields.paths import Path, Values, decode_fields, encode_fields

APPLY = "Apply"
UPDATE = "Update"
#: An object keeps at most this many entries with the operation Update.
MAX_UPDATERS = 10

_FIELDS_TYPE = "FieldsV1"
#: This manager gets the fields of the oldest updaters when there are too many updaters.
_ANCIENT = "ancient-changes"
#: An object of this size still fits into a transaction.
_MAX_OBJECT_BYTES = 1400 * 1024
#: A path is a tuple of steps, where `f:name` is a field or a map's key. This step is a wildcard for all keys
#: of a map that no other manager names. It is not a valid key itself.
_OTHER_KEYS = "f:*"
#: The paths of the maps that may get the wildcard: the data of ConfigMaps and Secrets.
_LARGE_MAPS = (("f:data",), ("f:binaryData",))


class Manager(NamedTuple):
    """The values that tell the entries of managedFields apart."""

    name: str
    operation: str
    subresource: str = ""


@dataclass
class Entry:
    """The paths that one manager owns, and when it last changed the object, or 0 if that is unknown."""

    api_version: str
    time: int = 0
    paths: set[Path] = field(default_factory=set)
    #: Whether it is stored without paths too, to show that the manager has applied the object.
    keep_empty: bool = False


Managers: TypeAlias = dict[Manager, Entry]


def read_managers(entries: Iterable[meta_pb2.ManagedFieldsEntry], live: Values) -> Managers:
    """Return the managers of an object with these values.

    As in Kubernetes, there are none if an entry is invalid.
    """
    managers: Managers = {}
    for stored in entries:
        if (
            stored.operation not in (APPLY, UPDATE)
            or stored.fields_type != _FIELDS_TYPE
            or not stored.api_version
        ):
            return {}
        try:
            paths = decode_fields(stored.fields_v1.raw)
        except ValueError:
            return {}
        manager = Manager(stored.manager, stored.operation, stored.subresource)
        if manager not in managers:
            # An apply that is stored without paths must stay stored, although it owns nothing.
            keep_empty = stored.operation == APPLY and not paths
            managers[manager] = Entry(stored.api_version, stored.time.seconds, keep_empty=keep_empty)
        # A manager that is listed several times owns the paths of all its entries.
        managers[manager].paths |= paths
    # Expand the wildcards that `_abbreviate_large_maps` has written.
    for parent in _LARGE_MAPS:
        wildcard = (*parent, _OTHER_KEYS)
        if owner := next((entry for entry in managers.values() if wildcard in entry.paths), None):
            owner.paths |= {path for path in live if path[:-1] == parent} - owned_paths(managers.values())
            owner.paths.remove(wildcard)
    return managers


def owned_paths(entries: Iterable[Entry]) -> set[Path]:
    """Return the paths of all these entries."""
    return set().union(*(entry.paths for entry in entries))


def release(managers: Managers, paths: Set[Path]) -> None:
    """Take paths away from all managers."""
    for entry in managers.values():
        entry.paths = entry.paths - paths


def write_managers(message: ApiObject, managers: Managers, stored: ApiObject | None) -> None:
    """Set the managedFields of a message that is to replace `stored`."""
    managers = {manager: entry for manager, entry in managers.items() if entry.paths or entry.keep_empty}
    if len(managers) > MAX_UPDATERS:
        _merge_oldest_updaters(managers)
    _write(message, managers)
    if message.ByteSize() > _MAX_OBJECT_BYTES:
        _abbreviate_large_maps(managers)
        _write(message, managers)
    if not managers and stored is not None and stored.metadata.managed_fields:
        # The apiserver keeps the stored entries if a write has none. As in Kubernetes, a single empty entry
        # tells it to remove them.
        message.metadata.managed_fields.add()


def _write(message: ApiObject, managers: Managers) -> None:
    entries = message.metadata.managed_fields
    del entries[:]
    for manager in _in_order(managers):
        entry = managers[manager]
        written = entries.add(
            manager=manager.name,
            operation=manager.operation,
            subresource=manager.subresource,
            api_version=entry.api_version,
            fields_type=_FIELDS_TYPE,
        )
        written.fields_v1.raw = encode_fields(entry.paths)
        if entry.time:
            written.time.seconds = entry.time


def _in_order(managers: Managers) -> list[Manager]:
    return sorted(managers, key=lambda manager: (manager.operation, managers[manager].time, manager))


def _merge_oldest_updaters(managers: Managers) -> None:
    """Merge the oldest updaters into `ancient-changes`, in place, so that `MAX_UPDATERS` remain."""
    ancient = Manager(_ANCIENT, UPDATE)
    updaters = [manager for manager in _in_order(managers) if manager.operation == UPDATE]
    if len(updaters) <= MAX_UPDATERS:
        return
    oldest_first = [manager for manager in updaters if manager != ancient]
    # The merged entry takes one of the places.
    kept_count = MAX_UPDATERS - 1
    for manager in oldest_first[:-kept_count]:
        entry = managers.pop(manager)
        merged = managers.setdefault(ancient, entry)
        merged.paths |= entry.paths
        merged.time = entry.time


def _abbreviate_large_maps(managers: Managers) -> None:
    """Replace the keys of each large map by a wildcard, for the manager with the most of them.

    The keys of a ConfigMap can be most of its size, and then there is no room to name them again. Other
    managers lose their share in these keys.
    """
    for parent in _LARGE_MAPS:
        keys = {
            manager: {path for path in managers[manager].paths if path[:-1] == parent}
            for manager in _in_order(managers)
        }
        if any(keys.values()):
            owner, owned = max(keys.items(), key=lambda item: len(item[1]))
            release(managers, owned)
            managers[owner].paths.add((*parent, _OTHER_KEYS))
