"""The sorted keys of the groups that were scanned: sorted once, and then kept up to date.

A *group* holds the keys that are equal up to their last slash, such as the pods of one namespace. It is an
immutable map, so each change makes a new *version* of it.

Sorting 100,000 keys takes some 60 ms, in which the event loop stands still. Following the created and
deleted keys costs next to nothing.
"""

from __future__ import annotations

import heapq
from bisect import bisect_left, insort
from collections import OrderedDict
from collections.abc import Iterable, Iterator

from h9s.store.immutable_map import Map
from h9s.store.model import Change, KeyValue

Group = Map[str, KeyValue]
Groups = Map[str, Group]

#: Versions of groups whose sorted keys are kept, for later pages of older versions too.
_REMEMBERED = 16
#: More changes than this are merged by sorting, which is fast if most keys are in order.
_FEW = 200
#: How many keys `sorted_in_runs` sorts in one step.
_RUN = 4096


def sorted_in_runs(keys: Iterable[str]) -> Iterator[str]:
    """Return the keys in order, for use in another thread. One long sort would hold the interpreter's lock,
    and so stop the event loop."""
    unsorted = list(keys)
    runs = [sorted(unsorted[start : start + _RUN]) for start in range(0, len(unsorted), _RUN)]
    if len(runs) > 1:
        return heapq.merge(*runs)
    return iter(runs[0] if runs else [])


def group_of(key: str) -> str:
    """Return the name of a key's group, such as `/core/Pod/default/` for `/core/Pod/default/web`."""
    return key[: key.rfind("/") + 1]


class _Followed:
    """A group's latest version, the sorted keys of an older one, and the keys created and deleted since."""

    __slots__ = ("created", "deleted", "group", "keys")

    def __init__(self, group: Group, keys: list[str]) -> None:
        self.group = group
        self.keys = keys
        self.created: set[str] = set()
        self.deleted: set[str] = set()

    def note(self, change: Change) -> None:
        """Follow one more change of the group."""
        if change.previous is None:
            _note_key(change.key, self.deleted, self.created)
        elif change.current is None:
            _note_key(change.key, self.created, self.deleted)

    def catch_up(self) -> list[str]:
        """Return the sorted keys of the latest version. Lists that were returned before do not change."""
        if self.created or self.deleted:
            self.keys = _merged(self.keys, self.created, self.deleted)
            self.created = set()
            self.deleted = set()
        return self.keys


class SortedKeys:
    """The sorted keys of the groups that were scanned last."""

    def __init__(self) -> None:
        #: The versions of groups that were scanned last, with their sorted keys, by the `id` of the version.
        self._known: OrderedDict[int, tuple[Group, list[str]]] = OrderedDict()
        #: By name: the groups whose created and deleted keys are tracked, so that they need no new sort.
        self._followed: OrderedDict[str, _Followed] = OrderedDict()
        #: The store's current version of all groups. Tracking can begin only from a group's current version.
        self._latest: Groups = Map()

    def of(self, name: str, group: Group) -> list[str]:
        """Return the sorted keys of this version of the group `name`."""
        known = self._known.get(id(group))
        if known is not None and known[0] is group:
            self._known.move_to_end(id(group))
            return known[1]
        followed = self._followed.get(name)
        if followed is not None and followed.group is group:
            self._followed.move_to_end(name)
            keys = followed.catch_up()
        else:
            keys = sorted(group)
            if self._latest.get(name) is group:
                self._followed[name] = _Followed(group, keys)
                if len(self._followed) > _REMEMBERED:
                    self._followed.popitem(last=False)
        self._known[id(group)] = (group, keys)
        if len(self._known) > _REMEMBERED:
            self._known.popitem(last=False)
        return keys

    def follow(self, groups: Groups, changes: Iterable[Change]) -> None:
        """Follow the changes that have made `groups` the latest version."""
        self._latest = groups
        if not self._followed:
            return
        touched = set()
        for change in changes:
            name = group_of(change.key)
            followed = self._followed.get(name)
            if followed is not None:
                followed.note(change)
                touched.add(name)
        for name in touched:
            group = groups.get(name)
            if group is None:
                del self._followed[name]
            else:
                self._followed[name].group = group


def _note_key(key: str, opposite: set[str], same: set[str]) -> None:
    """Add the key to the set `same`, unless it is in `opposite`: a creation and a deletion cancel out."""
    if key in opposite:
        opposite.remove(key)
    else:
        same.add(key)


def _merged(keys: list[str], created: set[str], deleted: set[str]) -> list[str]:
    if len(created) + len(deleted) > _FEW:
        merged = [key for key in keys if key not in deleted] if deleted else list(keys)
        merged += sorted(created)
        merged.sort()
        return merged
    merged = list(keys)
    for key in deleted:
        del merged[bisect_left(merged, key)]
    for key in created:
        insort(merged, key)
    return merged
