"""Sets of completion indexes of a Job, stored and written as ranges: `1,3-5,7`.

Every operation takes time in proportion to the number of ranges, not of indexes: users may write
`0-2147483646`.
"""

from __future__ import annotations

import re
from bisect import bisect_right
from collections import deque
from collections.abc import Iterable, Iterator
from dataclasses import dataclass

from h9s.errors import InvalidError

_PART = re.compile(r"([0-9]{1,10})(?:-([0-9]{1,10}))?")


@dataclass(frozen=True)
class Indexes:
    """A set of indexes.

    A run is a range of consecutive indexes. `ranges` has the first and last index of each run, ascending,
    with gaps between the runs: `1,3-5` is `((1, 1), (3, 5))`.
    """

    ranges: tuple[tuple[int, int], ...] = ()

    @classmethod
    def of(cls, indexes: Iterable[int]) -> Indexes:
        """Return the set of exactly these indexes."""
        return cls(merged_runs((index, index) for index in indexes))

    @property
    def count(self) -> int:
        """The number of indexes in the set."""
        return sum(last - first + 1 for first, last in self.ranges)

    def __contains__(self, index: int) -> bool:
        # Find the last run that begins at or before the index.
        position = bisect_right(self.ranges, (index, float("inf"))) - 1
        return position >= 0 and index <= self.ranges[position][1]

    def __bool__(self) -> bool:
        return bool(self.ranges)

    def __or__(self, other: Indexes) -> Indexes:
        return Indexes(merged_runs((*self.ranges, *other.ranges)))

    def __and__(self, other: Indexes) -> Indexes:
        found = []
        mine = deque(self.ranges)
        theirs = deque(other.ranges)
        while mine and theirs:
            my_first, my_last = mine[0]
            their_first, their_last = theirs[0]
            first = max(my_first, their_first)
            last = min(my_last, their_last)
            if first <= last:
                found.append((first, last))
            # The run that ends first cannot overlap any later run of the other set.
            if my_last < their_last:
                mine.popleft()
            else:
                theirs.popleft()
        return Indexes(tuple(found))

    def __sub__(self, other: Indexes) -> Indexes:
        # The difference is the intersection with all that `other` lacks, up to this set's highest index.
        limit = self.ranges[-1][1] + 1 if self.ranges else 0
        return self & Indexes(tuple(other.gaps(limit)))

    def gaps(self, limit: int) -> Iterator[tuple[int, int]]:
        """Yield the runs of indexes below `limit` that are not in the set."""
        start = 0
        for first, last in self.ranges:
            if first >= limit:
                break
            if start < first:
                yield start, first - 1
            start = last + 1
        if start < limit:
            yield start, limit - 1

    def missing(self, limit: int) -> Iterator[int]:
        """Yield the indexes below `limit` that are not in the set, ascending."""
        for first, last in self.gaps(limit):
            yield from range(first, last + 1)

    def __str__(self) -> str:
        return ",".join(str(first) if first == last else f"{first}-{last}" for first, last in self.ranges)


def parse(text: str, *, limit: int) -> Indexes:
    """Return the indexes below `limit`. Raises InvalidError if the text is not a list of indexes."""
    runs = []
    parts = text.split(",") if text else []
    for part in parts:
        match = _PART.fullmatch(part)
        if match is None:
            raise InvalidError(f"{text!r} is not a list of indexes: use a value such as 1,3-5,7")
        first = int(match[1])
        last = int(match[2]) if match[2] else first
        if last < first:
            raise InvalidError(f"{text!r} is not a list of indexes: {part} ends before it begins")
        if first < limit:
            runs.append((first, min(last, limit - 1)))
    return Indexes(merged_runs(runs))


def merged_runs(runs: Iterable[tuple[int, int]]) -> tuple[tuple[int, int], ...]:
    """Return the runs (first, last) sorted, with adjacent ones merged."""
    merged: list[tuple[int, int]] = []
    for first, last in sorted(runs):
        if merged and first <= merged[-1][1] + 1:
            merged[-1] = merged[-1][0], max(merged[-1][1], last)
        else:
            merged.append((first, last))
    return tuple(merged)
