"""CEL's functions of lists, and of lists as sets. A name with a leading dot, such as `.min`, is a method."""

from __future__ import annotations

import itertools
from collections.abc import Callable, Iterable
from typing import Any

from h9s.cel.cost import Budget
from h9s.cel.errors import EvaluationError
from h9s.cel.library.overloads import Overload
from h9s.cel.times import Duration
from h9s.cel.values import (
    NONE,
    Optional,
    UInt,
    check_comparable,
    checked_int,
    checked_uint,
    equal,
    hashable,
    no_overload,
)


def _linear(name: str, parameters: tuple[type, ...], result: type, call: Callable[..., Any]) -> Overload:
    """Return a function that goes through its first argument once."""

    def metered(budget: Budget, items: list[Any], *others: Any) -> Any:
        budget.charge(len(items))
        return call(items, *others)

    return Overload(name, parameters, result, metered, metered=True)


def _ordering(name: str, result: type, call: Callable[[list[Any]], Any]) -> Overload:
    """Return a method that needs the order of a list's items. `result` is `object` for the methods that
    return one item, such as `.min`. For those, an empty list is an error."""

    def checked(budget: Budget, items: list[Any]) -> Any:
        check_comparable(name[1:], items, budget)
        if not items and result is object:
            raise EvaluationError(f"{name[1:]} called on empty list")
        return call(items)

    return Overload(name, (list,), result, checked, metered=True)


def _sets(name: str, test: Callable[[set[Any], set[Any]], bool]) -> Overload:
    def call(budget: Budget, a: list[Any], b: list[Any]) -> bool:
        return test({hashable(item, budget) for item in a}, {hashable(item, budget) for item in b})

    return Overload(name, (list, list), bool, call, metered=True)


def _sum(items: list[Any]) -> Any:
    kinds = set(map(type, items))
    if kinds <= {int}:
        return checked_int(sum(items))
    if kinds == {UInt}:
        return checked_uint(sum(items))
    if kinds == {float}:
        return sum(items)
    if kinds == {Duration}:
        return Duration(sum(item.nanoseconds for item in items))
    # The error names each type once.
    raise no_overload("sum", *{type(item): item for item in items}.values())


def _first_equal(budget: Budget, items: list[Any], value: Any, positions: Iterable[int]) -> int:
    budget.charge(len(items))
    return next((position for position in positions if equal(items[position], value, budget)), -1)


def _index_of(budget: Budget, items: list[Any], value: Any) -> int:
    return _first_equal(budget, items, value, range(len(items)))


def _last_index_of(budget: Budget, items: list[Any], value: Any) -> int:
    return _first_equal(budget, items, value, reversed(range(len(items))))


def _includes(budget: Budget, haystack: Any, value: Any) -> bool:
    return _index_of(budget, haystack if isinstance(haystack, list) else [haystack], value) >= 0


def _slice(items: list[Any], start: int, end: int) -> list[Any]:
    if not 0 <= start <= end <= len(items):
        raise EvaluationError(f"cannot slice({start}, {end}) of a list of length {len(items)}")
    return items[start:end]


def _flatten(budget: Budget, items: list[Any], depth: int = 1) -> list[Any]:
    if depth < 0:
        raise EvaluationError("the level of flatten must not be negative")
    budget.charge(len(items))
    flat = []
    for item in items:
        flat += _flatten(budget, item, depth - 1) if depth and isinstance(item, list) else [item]
    return flat


def _distinct(budget: Budget, items: list[Any]) -> list[Any]:
    first: dict[Any, Any] = {}
    for item in items:
        first.setdefault(hashable(item, budget), item)
    return list(first.values())


def _range(budget: Budget, length: int) -> list[int]:
    budget.charge(max(length, 0))
    return list(range(length))


def _unwrap(items: list[Any]) -> list[Any]:
    for item in items:
        if type(item) is not Optional:
            raise no_overload("unwrap", item)
    return [item.value for item in items if item is not NONE]


OVERLOADS = [
    _ordering(".isSorted", bool, lambda items: all(a <= b for a, b in itertools.pairwise(items))),
    _ordering(".min", object, min),
    _ordering(".max", object, max),
    _ordering(".sort", list, sorted),
    _linear(".sum", (list,), object, _sum),
    _linear(".slice", (list, int, int), list, _slice),
    _linear(".reverse", (list,), list, lambda items: items[::-1]),
    _linear(".unwrapOpt", (list,), list, _unwrap),
    _linear("optional.unwrap", (list,), list, _unwrap),
    Overload(".indexOf", (list, object), int, _index_of, metered=True),
    Overload(".lastIndexOf", (list, object), int, _last_index_of, metered=True),
    Overload(".includes", (object, object), bool, _includes, metered=True),
    Overload(".flatten", (list,), list, _flatten, metered=True),
    Overload(".flatten", (list, int), list, _flatten, metered=True),
    Overload(".distinct", (list,), list, _distinct, metered=True),
    Overload(".first", (list,), Optional, lambda items: Optional(items[0]) if items else NONE),
    Overload(".last", (list,), Optional, lambda items: Optional(items[-1]) if items else NONE),
    Overload("lists.range", (int,), list, _range, metered=True),
    _sets("sets.contains", lambda a, b: a >= b),
    _sets("sets.equivalent", lambda a, b: a == b),
    _sets("sets.intersects", lambda a, b: not a.isdisjoint(b)),
]
