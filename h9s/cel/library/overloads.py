"""How the library declares a function for some types of arguments."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Any, NamedTuple

from h9s.cel.errors import EvaluationError
from h9s.cel.values import UnorderedList


class Overload(NamedTuple):
    """The implementation of a function for some types of arguments."""

    #: An operator, a function, or `.method`, whose receiver is the first parameter.
    name: str
    #: `object` stands for any type, here and as the result.
    parameters: tuple[type, ...]
    result: type
    call: Callable[..., Any]
    #: If true, `call` gets the Budget as its first argument, and charges its own cost. Otherwise it is
    #: charged for the length of the strings that it gets, and must need no more time or memory than that.
    metered: bool = False

    def takes(self, kinds: Sequence[type]) -> bool:
        """Return whether the overload takes values of exactly these classes. An UnorderedList counts as a
        list."""
        return len(kinds) == len(self.parameters) and all(
            wanted in (object, list if kind is UnorderedList else kind)
            for wanted, kind in zip(self.parameters, kinds, strict=True)
        )

    def may_take(self, kinds: Sequence[type]) -> bool:
        """Return whether the overload may take these classes, where `object` is a class that is not known
        yet."""
        return len(kinds) == len(self.parameters) and all(
            object in (wanted, kind) or wanted is kind
            for wanted, kind in zip(self.parameters, kinds, strict=True)
        )


def succeeds(parse: Callable[..., object]) -> Callable[..., bool]:
    """Return a function that tells whether `parse` succeeds, as `isURL` does for `url`."""

    def test(*arguments: object) -> bool:
        try:
            parse(*arguments)
        except EvaluationError:
            return False
        return True

    return test


def compare(a: Any, b: Any) -> int:
    """Return -1, 0 or 1 if `a` is less than, equal to or greater than `b`."""
    if a < b:
        return -1
    return 1 if a > b else 0


def comparisons(kind: type, key: Callable[[Any], Any]) -> list[Overload]:
    """Return the methods that order quantities and versions."""
    return [
        Overload(".isLessThan", (kind, kind), bool, lambda a, b: key(a) < key(b)),
        Overload(".isGreaterThan", (kind, kind), bool, lambda a, b: key(a) > key(b)),
        Overload(".compareTo", (kind, kind), int, lambda a, b: compare(key(a), key(b))),
    ]
