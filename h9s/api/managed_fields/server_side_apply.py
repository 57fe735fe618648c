"""Server-side apply: makes an object as one manager's configuration says, and keeps the fields of others."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from functools import partial

from h9s.api.kinds import ApiObject, Kind
from h9s.api.managed_fields import custom_objects
from h9s.api.managed_fields.conflicts import refuse_conflicts
from h9s.api.managed_fields.custom_objects import object_rule
from h9s.api.managed_fields.documents import object_values, writable_config
from h9s.api.managed_fields.last_applied import LAST_APPLIED_PATH, last_applied_values, update_last_applied
from h9s.api.managed_fields.managers import (
    APPLY,
    UPDATE,
    Entry,
    Manager,
    Managers,
    owned_paths,
    read_managers,
    release,
    write_managers,
)
from h9s.api.managed_fields.merge import merge, remove
from h9s.api.managed_fields.paths import (
    Document,
    Duplicates,
    Path,
    applied_paths,
    changed_paths,
    flatten,
    format_path,
    is_item_key,
    is_permanent,
    is_within,
    with_parent_fields,
)
from h9s.api.managed_fields.updates import initial_managers
from h9s.api.manifests.codec import to_dict
from h9s.api.manifests.merge_rules import Shape
from h9s.errors import FieldError, InvalidError

#: The manager of `kubectl apply --server-side`, which takes over from kubectl's client-side apply.
_KUBECTL = "kubectl"
#: An apply removes items of these shapes but never the whole value, since controllers add items that have no
#: manager.
_COLLECTIONS = (Shape.MAP, Shape.KEYED_LIST, Shape.SET)


def apply(
    live: ApiObject | None,
    config: Document,
    kind: Kind,
    *,
    manager: str,
    force: bool,
    now: float,
    subresource: str = "",
    read: Callable[[Document], ApiObject] | None = None,
) -> ApiObject:
    """Return the object to store; `live` is None if there is none yet.

    Fields that the manager applied before and now leaves out are removed, unless others own them too. The
    result has the configuration's name, namespace, uid and resourceVersion, if it sets them. Raises
    InvalidError, and ApplyConflictError unless `force`.

    `read` turns a document into a message, and must refuse values of the wrong type. A custom kind must
    have its definition and the version of the configuration, and `live` must be in that version.
    """
    applier = Applier(live, config, kind, Manager(manager, APPLY, subresource), now, read)
    applier.refuse_duplicates()
    result = applier.merge(keep=applier.others.values())
    follows_client_side_apply = manager == _KUBECTL and not subresource
    applier.take_ownership(result, force=force, from_last_applied=follows_client_side_apply)
    if follows_client_side_apply:
        update_last_applied(result, config)
    return result


class Applier:
    """The steps of one apply: first `merge`, then `take_ownership`."""

    def __init__(
        self,
        live: ApiObject | None,
        config: Document,
        kind: Kind,
        manager: Manager,
        now: float,
        read: Callable[[Document], ApiObject] | None = None,
    ) -> None:
        self._live = live
        self._kind = kind
        self._manager = manager
        self._now = int(now)
        self._read = read or partial(custom_objects.read_object, kind)
        self._rule = object_rule(kind)
        config = {**config, "apiVersion": kind.api_version, "kind": kind.kind}
        # Reading the configuration checks the types of all its values, which the later steps rely on.
        written = self._read(config)
        self._metadata = written.metadata
        if self._metadata.managed_fields:
            raise InvalidError("metadata.managedFields must be nil")
        # Take a custom object's content as it was read, in JSON's types, because YAML allows numbers as keys.
        config |= custom_objects.declared_content(written, kind)
        self._config = writable_config(config, kind, manager.subresource)
        #: The values of the configuration and of the live object.
        self.wanted = flatten(self._config, self._rule)
        self.before = {} if live is None else object_values(live, manager.subresource, kind)
        self._duplicates = {path for path, value in self.wanted.items() if isinstance(value, Duplicates)}
        #: The entries of all managers but the one that applies.
        self.others: Managers = {}
        if live is not None:
            self.others = read_managers(live.metadata.managed_fields, self.before)
            if not self.others:
                self.others = initial_managers(live, now, kind)
        #: What the manager has applied before.
        self.entry = self.others.pop(manager, Entry(kind.api_version, self._now))
        #: These paths are recorded for the manager besides those of the configuration.
        self.extra_paths: set[Path] = set()

    def refuse_duplicates(self) -> None:
        """Raise InvalidError if two items of a list in the configuration have the same key."""
        field_errors = [
            FieldError(format_path(path[:-1]), f"duplicate entries for key {format_path(path[-1:])}")
            for path in sorted(self._duplicates)
        ]
        if field_errors:
            raise InvalidError("; ".join(map(str, field_errors)), field_errors=field_errors)

    def merge(self, *, keep: Iterable[Entry], clear_unions: bool = False) -> ApiObject:
        """Return the live object with the configuration, and without what the manager no longer applies,
        except for the fields in `keep`."""
        # The candidates for removal are the fields that the manager has applied before, and that nobody in
        # `keep` owns.
        dropped = with_parent_fields(self.entry.paths) - with_parent_fields(owned_paths(keep))
        dropped = {
            path
            for path in dropped - self.wanted.keys()
            if path in self.before
            and not self._is_collection(path)
            and not is_permanent(path, self.before[path])
            and not is_item_key(path)
            and not is_within(path, self._duplicates)
        }
        kind = self._kind
        rule = self._rule
        document: Document = (
            {"apiVersion": kind.api_version, "kind": kind.kind} if self._live is None else to_dict(self._live)
        )
        document.get("metadata", {}).pop("managedFields", None)
        merged = merge(document, self._config, rule, clear_unions=clear_unions)
        result = self._read(remove(merged, dropped, rule))
        for name in ("name", "namespace", "uid", "resource_version"):
            if value := getattr(self._metadata, name):
                setattr(result.metadata, name, value)
        return result

    def take_ownership(self, result: ApiObject, *, force: bool, from_last_applied: bool = False) -> None:
        """Set the result's managedFields. Raises ApplyConflictError unless `force` is set.

        With `from_last_applied`, fields that are still as the last-applied annotation has them are no
        conflicts.
        """
        before = self.before
        after = object_values(result, self._manager.subresource, self._kind)
        applied = applied_paths(self.wanted) | self.extra_paths
        added = after.keys() - before.keys()
        # A controller may have removed a field without recording it, so that an updater's entry still lists
        # the field. If this apply adds it again, that outdated entry must not cause a conflict.
        updaters = {manager: entry for manager, entry in self.others.items() if manager.operation == UPDATE}
        release(updaters, added)
        changed = changed_paths(before, after)
        removed = before.keys() - after.keys()
        if not force:
            # Only a leaf can conflict. A struct, map or list has a Shape in place of its value.
            contested = {
                path for path in applied & (changed | removed) if not isinstance(self.wanted[path], Shape)
            }
            if from_last_applied:
                contested -= self._as_last_applied()
            refuse_conflicts(self.others, contested)
        release(self.others, changed | removed)
        # The apiserver restores some empty fields, such as `clusterIP: ""`, so a removal counts as a change
        # only if the manager's paths have changed too.
        if changed or (removed and applied != self.entry.paths):
            self.entry.time = self._now
        self.entry.paths = applied
        self.entry.api_version = self._kind.api_version
        write_managers(result, {**self.others, self._manager: self.entry}, self._live)

    def _is_collection(self, path: Path) -> bool:
        """Return whether the live value at a path is a list or a map that means nothing when it is empty.

        That never holds in the content of a custom object, where an empty one is not the same as none.
        """
        is_content = self._kind.is_custom and path[0] != "f:metadata"
        return not is_content and self.before[path] in _COLLECTIONS

    def _as_last_applied(self) -> set[Path]:
        """Return the last-applied annotation's own path, and the paths that still have its values."""
        values = {} if self._live is None else last_applied_values(self._live, self._kind)
        return {LAST_APPLIED_PATH} | {
            path for path, value in values.items() if self.before.get(path) == value
        }
