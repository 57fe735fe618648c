"""`did you mean ...?`: finds the known word that is most similar to a mistyped one."""

from __future__ import annotations

from collections.abc import Iterable


def suggestion(name: str, candidates: Iterable[str]) -> str:
    """Return `, did you mean 'x'?` for the candidate nearest to `name`, or "" if none is near."""
    found = nearest(name, candidates)
    return f", did you mean {found!r}?" if found else ""


def nearest(name: str, candidates: Iterable[str]) -> str:
    """Return the candidate that takes the fewest typing mistakes to become `name`, whatever the case, or "".

    A short word may have one mistake, and a long one up to three.
    """
    if len(name) < 6:
        allowed = 1
    elif len(name) < 12:
        allowed = 2
    else:
        allowed = 3
    distances = [(typing_mistakes(name.lower(), one.lower(), allowed), one) for one in candidates]
    near = [(mistakes, one) for mistakes, one in distances if mistakes <= allowed]
    _, best = min(near, default=(0, ""))
    return best


def typing_mistakes(a: str, b: str, limit: int) -> int:
    """Return how many letters were left out, added, replaced or swapped with their neighbour between two
    words (the optimal string alignment distance); any number above `limit` where there are more than that."""
    if abs(len(a) - len(b)) > limit:
        return limit + 1
    # This fills the usual table of edit distances between prefixes, one row for each letter of `a`. `last`
    # and `before` are the two previous rows. Only prefixes whose lengths differ by at most `limit` are
    # compared, so the time grows in proportion to the length of the words.
    too_many = limit + 1
    before: dict[int, int] = {}
    last = {column: column for column in range(too_many)}
    for row, letter in enumerate(a, start=1):
        current = {0: row}
        for column in range(max(1, row - limit), min(len(b), row + limit) + 1):
            other = b[column - 1]
            left_out = min(last.get(column, too_many), current.get(column - 1, too_many)) + 1
            replaced = last.get(column - 1, too_many) + (0 if letter == other else 1)
            cost = min(left_out, replaced)
            if row > 1 and column > 1 and letter == b[column - 2] and a[row - 2] == other:
                cost = min(cost, before.get(column - 2, too_many) + 1)
            current[column] = cost
        before, last = last, current
    return last.get(len(b), too_many)
