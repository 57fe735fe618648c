"""All keys at one revision, in a persistent map: old versions stay valid, and share structure.

Keys are grouped by everything up to their last `/` (the objects of one kind in one namespace), so that a
scan reads only what it returns.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Iterable, Iterator, Mapping

from h9s.store.immutable_map import Map, MapMutation
from h9s.store.model import Change, KeyValue
from h9s.store.sorted_keys import Group, Groups, SortedKeys, group_of

EMPTY: Groups = Map()
_NO_KEYS: Group = Map()


class KeyspaceEditor:
    """Makes many changes to one version, and copies each changed group only once."""

    __slots__ = ("_groups", "_touched")

    def __init__(self, groups: Groups) -> None:
        self._groups = groups
        self._touched: dict[str, MapMutation[str, KeyValue]] = {}

    def get(self, key: str) -> KeyValue | None:
        """Return the key's value after the changes so far."""
        name = key[: key.rfind("/") + 1]
        touched = self._touched.get(name)
        if touched is not None:
            return touched.get(key)
        group = self._groups.get(name)
        return None if group is None else group.get(key)

    def set(self, key: str, value: KeyValue) -> None:
        """Create the key, or replace its value."""
        self._touch(key)[key] = value

    def delete(self, key: str) -> None:
        """Delete an existing key."""
        del self._touch(key)[key]

    def finish(self) -> Groups:
        """Return the new version. Do not use the editor afterwards."""
        groups = self._groups
        for name, mutation in self._touched.items():
            group: Group = mutation.finish()
            groups = groups.set(name, group) if group else groups.delete(name)
        return groups

    def _touch(self, key: str) -> MapMutation[str, KeyValue]:
        name = key[: key.rfind("/") + 1]
        touched = self._touched.get(name)
        if touched is None:
            group: Group = self._groups.get(name) or Map()
            touched = self._touched[name] = group.mutate()
            # `finish` deletes a group that ends up empty, so a new group has to be there as well.
            if name not in self._groups:
                self._groups = self._groups.set(name, group)
        return touched


def undo(groups: Groups, changes: Iterable[Change]) -> Groups:
    """Return the keys as they were before `changes`, given newest first."""
    editor = KeyspaceEditor(groups)
    for change in changes:
        if change.previous is None:
            editor.delete(change.key)
        else:
            editor.set(change.key, change.previous)
    return editor.finish()


class KeyspaceView:
    """An immutable view of all keys at `revision`. It implements `protocol.View`."""

    __slots__ = ("_groups", "_sorted_keys", "revision")

    def __init__(self, groups: Groups, *, revision: int, sorted_keys: SortedKeys | None = None) -> None:
        self._groups = groups
        self._sorted_keys = sorted_keys if sorted_keys is not None else SortedKeys()
        self.revision = revision

    def get(self, key: str) -> KeyValue | None:
        group = self._groups.get(group_of(key))
        return None if group is None else group.get(key)

    def scan(self, prefix: str, *, after: str = "", limit: int = 0) -> list[KeyValue]:
        found: list[KeyValue] = []
        for name, group in self._groups_under(prefix, after):
            keys = self._sorted_keys.of(name, group)
            for position in range(bisect_right(keys, after) if after else 0, len(keys)):
                if keys[position].startswith(prefix):
                    found.append(group[keys[position]])
                    if limit and len(found) == limit:
                        return found
        return found

    def siblings(self, prefix: str) -> Iterable[KeyValue]:
        group = self._groups.get(prefix)
        return () if group is None else group.values()

    def group(self, prefix: str) -> Mapping[str, KeyValue]:
        return self._groups.get(prefix) or _NO_KEYS

    def __iter__(self) -> Iterator[KeyValue]:
        return iter(self.scan(""))

    def __len__(self) -> int:
        return sum(len(group) for group in self._groups.values())

    def _groups_under(self, prefix: str, after: str) -> list[tuple[str, Group]]:
        """Return the groups that may have keys which begin with `prefix` and sort after `after`, in order. If
        the prefix is the name of a group, that is only this group."""
        exact = self._groups.get(prefix)
        if exact is not None:
            return [(prefix, exact)]
        matching = [name for name in self._groups if name.startswith(prefix) or prefix.startswith(name)]
        # Skip the groups that sort before the group of `after`. A group such as `a/` is kept if `after` is in
        # `a/b/`, because its key `a/c` comes later.
        last = group_of(after)
        names = sorted(name for name in matching if name >= last or last.startswith(name))
        return [(name, self._groups[name]) for name in names]
