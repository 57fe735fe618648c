"""Records which fields a create, update or patch has set."""

from __future__ import annotations

from h9s.api.kinds import ApiObject, Kind, kind_of
from h9s.api.managed_fields.documents import object_values
from h9s.api.managed_fields.last_applied import last_applied_values
from h9s.api.managed_fields.managers import (
    UPDATE,
    Entry,
    Manager,
    Managers,
    read_managers,
    release,
    write_managers,
)
from h9s.api.managed_fields.paths import applied_paths, changed_paths
from h9s.syntax.names import LAST_APPLIED

#: The managers of an object that was written without recording: one for the fields in the last-applied
#: annotation, one for the rest.
LAST_APPLIER = Manager("last-applied-configuration", UPDATE)
_BEFORE_FIRST_APPLY = Manager("before-first-apply", UPDATE)


def record_update(
    new: ApiObject,
    old: ApiObject | None,
    *,
    manager: str,
    now: float,
    subresource: str = "",
    kind: Kind | None = None,
) -> None:
    """Set `new.metadata.managed_fields`: the manager takes over the fields that it adds or changes.

    The client may send entries of its own in `new`. Valid ones replace the stored entries, and a single empty
    one clears them. A write through a subresource ignores what the client has sent.

    An existing object without entries gets none until it has been applied. A write that changes no field
    changes no entry.

    A custom object needs `kind`, with its definition, for its schema to count.
    """
    sent = new.metadata.managed_fields
    if subresource:
        del sent[:]
    if old is not None:
        is_reset = len(sent) == 1 and not sent[0].ByteSize()
        has_entries = bool(sent or old.metadata.managed_fields)
        is_tracked = has_entries or LAST_APPLIED in old.metadata.annotations
        if is_reset or not is_tracked:
            return
    before = {} if old is None else object_values(old, subresource, kind)
    after = object_values(new, subresource, kind)
    managers = read_managers(sent, before) if sent else {}
    if old is not None and not managers:
        managers = read_managers(old.metadata.managed_fields, before)
        if not managers and LAST_APPLIED in old.metadata.annotations and before != after:
            managers = initial_managers(old, now, kind)
    if old is None or managers:
        changed = changed_paths(before, after)
        # All managers lose the fields that this write changes or removes.
        release(managers, changed | (before.keys() - after.keys()))
        if changed:
            entry = managers.setdefault(
                Manager(manager, UPDATE, subresource), Entry(kind_of(new).api_version)
            )
            entry.paths |= changed
            entry.time = int(now)
    write_managers(new, managers, old)


def initial_managers(live: ApiObject, now: float, kind: Kind | None = None) -> Managers:
    """Return managers for the fields of an object that has none yet."""
    api_version = kind_of(live).api_version
    paths = changed_paths({}, object_values(live, kind=kind))
    applied = applied_paths(last_applied_values(live, kind))
    return {
        LAST_APPLIER: Entry(api_version, int(now), paths & applied),
        _BEFORE_FIRST_APPLY: Entry(api_version, int(now), paths - applied),
    }
