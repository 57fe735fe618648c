"""A persistent map: a change makes a new version, which shares nearly all of its memory with the old one.

This is `immutables.Map` if the package supports this Python, otherwise `PlainMap` with the same methods as
far as h9s uses them. `PlainMap` distributes its keys over small dictionaries by hash: a change copies one
of them, and the list of all. `rpds.HashTrieMap` would serve every Python, but reads several times slower
than either, and takes 50 times as long to go through its values, as every list request does. To find a
key, it takes 5 times as long as `immutables.Map`.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from itertools import chain
from typing import TYPE_CHECKING, Generic, TypeVar

K = TypeVar("K")
V = TypeVar("V")
D = TypeVar("D")

#: The most entries that a dictionary has on average before there are twice as many dictionaries. Their
#: number is therefore always a power of two, so `hash(key) & (number - 1)` chooses one.
_FULL = 128


class PlainMapMutation(Generic[K, V]):
    """The changes that make one new version of a map. Do not use it after `finish`."""

    __slots__ = ("_count", "_own", "_parts")

    def __init__(self, parts: list[dict[K, V]], count: int) -> None:
        self._parts = list(parts)
        self._count = count
        #: The positions of the dictionaries that this mutation has copied. No finished version shares them,
        #: so they may be changed in place.
        self._own: set[int] = set()

    def get(self, key: K, default: D | None = None) -> V | D | None:
        """Return the key's value, changes so far included."""
        return self._parts[hash(key) & (len(self._parts) - 1)].get(key, default)

    def __getitem__(self, key: K) -> V:
        return self._parts[hash(key) & (len(self._parts) - 1)][key]

    def __setitem__(self, key: K, value: V) -> None:
        part = self._part(key)
        before = len(part)
        part[key] = value
        self._count += len(part) - before
        if self._count > _FULL * len(self._parts):
            self._split()

    def __delitem__(self, key: K) -> None:
        del self._part(key)[key]
        self._count -= 1

    def finish(self) -> PlainMap[K, V]:
        """Return the new version."""
        self._own = set()
        return PlainMap._of(self._parts, self._count)

    def _part(self, key: K) -> dict[K, V]:
        """Return the key's dictionary, which may be changed."""
        place = hash(key) & (len(self._parts) - 1)
        if place not in self._own:
            self._own.add(place)
            self._parts[place] = self._parts[place].copy()
        return self._parts[place]

    def _split(self) -> None:
        """Spread the keys over twice as many dictionaries."""
        size = len(self._parts)
        parts: list[dict[K, V]] = [{} for _ in range(2 * size)]
        for part in self._parts:
            for key, value in part.items():
                parts[hash(key) & (2 * size - 1)][key] = value
        self._parts, self._own = parts, set(range(2 * size))


class PlainMap(Mapping[K, V]):
    """An immutable map that spreads its keys over several dictionaries. A new version copies only the
    dictionaries that change."""

    __slots__ = ("_count", "_parts")

    def __init__(self) -> None:
        self._parts: list[dict[K, V]] = [{}]
        self._count = 0

    @classmethod
    def _of(cls, parts: list[dict[K, V]], count: int) -> PlainMap[K, V]:
        made = cls.__new__(cls)
        made._parts, made._count = parts, count
        return made

    def __getitem__(self, key: K) -> V:
        return self._parts[hash(key) & (len(self._parts) - 1)][key]

    def get(self, key: K, default: D | None = None) -> V | D | None:  # type: ignore[override]
        """Return the key's value, or `default`."""
        return self._parts[hash(key) & (len(self._parts) - 1)].get(key, default)

    def __contains__(self, key: object) -> bool:
        return key in self._parts[hash(key) & (len(self._parts) - 1)]

    def __iter__(self) -> Iterator[K]:
        return chain.from_iterable(self._parts)

    def __len__(self) -> int:
        return self._count

    def values(self) -> Iterator[V]:  # type: ignore[override]
        """Return all values, in no order."""
        return chain.from_iterable(part.values() for part in self._parts)

    def items(self) -> Iterator[tuple[K, V]]:  # type: ignore[override]
        """Return all keys with their values, in no order."""
        return chain.from_iterable(part.items() for part in self._parts)

    def set(self, key: K, value: V) -> PlainMap[K, V]:
        """Return a version in which the key has this value."""
        mutation = self.mutate()
        mutation[key] = value
        return mutation.finish()

    def delete(self, key: K) -> PlainMap[K, V]:
        """Return a version without the key. Raises KeyError."""
        mutation = self.mutate()
        del mutation[key]
        return mutation.finish()

    def mutate(self) -> PlainMapMutation[K, V]:
        """Begin several changes."""
        return PlainMapMutation(self._parts, self._count)


if TYPE_CHECKING:
    # The library is not installed for every Python, so the types are those of the stand-in.
    Map = PlainMap
    MapMutation = PlainMapMutation
else:
    try:
        from immutables import Map, MapMutation
    except ImportError:
        Map, MapMutation = PlainMap, PlainMapMutation

__all__ = ["Map", "MapMutation", "PlainMap", "PlainMapMutation"]
