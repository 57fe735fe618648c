"""CEL's values, with their equality and order.

A value is what Python makes of JSON (such as a dict, a list or None), or bytes, or an instance of a class
in `TYPE_NAMES`. The functions charge their work to `budget`, which limits the cost of an evaluation.
"""

from __future__ import annotations

import base64
import math
from collections.abc import Callable, Collection, Iterable, Sequence
from dataclasses import dataclass
from typing import Any

from h9s.cel.cost import Budget
from h9s.cel.errors import EvaluationError
from h9s.cel.times import Duration, Timestamp


class UInt(int):
    """CEL's unsigned integer."""

    __slots__ = ()


@dataclass(frozen=True, slots=True)
class Type:
    """The result of `type(x)`."""

    name: str


@dataclass(frozen=True, slots=True)
class Optional:
    """A value that may be absent. NONE is the absent one."""

    value: Any


NONE = Optional(object())


class UnorderedList(list[Any]):
    """A list whose schema has the `x-kubernetes-list-type` "set" or "map".

    Its order does not count in `==`, and `+` is a union. For "map", `keys` are the fields that identify an
    item.
    """

    def __init__(self, items: Iterable[Any], keys: Sequence[str] = ()) -> None:
        super().__init__(items)
        self.map_keys = tuple(keys)

    def by_identity(self, items: Iterable[Any], budget: Budget) -> dict[Any, Any]:
        """Return the items by their identity: the values of `map_keys`, or the whole item if there are no
        such keys. Of items with the same identity, the last one stays."""
        found = {}
        for item in items:
            by_keys = self.map_keys and type(item) is dict
            found[hashable([item.get(key) for key in self.map_keys] if by_keys else item, budget)] = item
        return found


@dataclass(frozen=True, slots=True, eq=False)
class LazyFields:
    """An object whose fields are computed when they are selected."""

    names: Collection[str]
    compute: Callable[[str], Any]


#: The library adds its own classes.
TYPE_NAMES: dict[type, str] = {
    type(None): "null_type",
    bool: "bool",
    int: "int",
    UInt: "uint",
    float: "double",
    str: "string",
    bytes: "bytes",
    list: "list",
    UnorderedList: "list",
    dict: "map",
    LazyFields: "map",
    Type: "type",
    Optional: "optional_type",
    Timestamp: "google.protobuf.Timestamp",
    Duration: "google.protobuf.Duration",
}
NUMBERS = (int, UInt, float)
ORDERED = (*NUMBERS, bool, str, bytes, Timestamp, Duration)


def type_name(value: object) -> str:
    return TYPE_NAMES.get(type(value), type(value).__name__)


def no_overload(function: str, *arguments: object) -> EvaluationError:
    return EvaluationError(f"no such overload: {function}({', '.join(map(type_name, arguments))})")


def checked_int(number: int) -> int:
    if not -(2**63) <= number < 2**63:
        raise EvaluationError("integer overflow")
    return number


def checked_uint(number: int) -> UInt:
    if not 0 <= number < 2**64:
        raise EvaluationError("unsigned integer overflow")
    return UInt(number)


def equal(a: Any, b: Any, budget: Budget) -> bool:
    """Return whether two values are equal.

    Numbers are equal across their types; other values of different types are not.
    """
    kind = type(a)
    if kind is str or kind is bytes:
        budget.charge_comparisons(a)
        return kind is type(b) and bool(a == b)
    if kind in NUMBERS:
        return type(b) in NUMBERS and bool(a == b)
    if kind is dict:
        if type(b) is not dict or len(a) != len(b):
            return False
        budget.charge(len(a))
        return all(key in b and equal(value, b[key], budget) for key, value in a.items())
    if isinstance(a, list):
        return isinstance(b, list) and len(a) == len(b) and _equal_lists(a, b, budget)
    if kind is Optional and type(b) is Optional:
        return equal(a.value, b.value, budget)
    return kind is type(b) and bool(a == b)


def _equal_lists(a: list[Any], b: list[Any], budget: Budget) -> bool:
    budget.charge(len(a))
    if isinstance(a, UnorderedList):
        return equal(a.by_identity(a, budget), a.by_identity(b, budget), budget)
    return all(equal(one, other, budget) for one, other in zip(a, b, strict=True))


def hashable(value: Any, budget: Budget) -> Any:
    """Return a key for sets: equal values have equal keys."""
    budget.charge(1)
    kind = type(value)
    if kind is bool:
        # In Python True equals 1, but in CEL it does not.
        return (bool, value)
    if kind is dict:
        return frozenset((key, hashable(item, budget)) for key, item in value.items())
    if isinstance(value, list):
        return (list, *(hashable(item, budget) for item in value))
    budget.charge_comparisons(value)
    return (Optional, hashable(value.value, budget)) if kind is Optional else value


def check_comparable(function: str, values: Sequence[Any], budget: Budget) -> None:
    """Charge for ordering the values, and raise EvaluationError unless Python's `<` orders them as CEL's
    does."""
    budget.charge(len(values))
    kinds = set(map(type, values))
    is_one_ordered_kind = len(kinds) == 1 and kinds.issubset(ORDERED)
    if not kinds.issubset(NUMBERS) and not is_one_ordered_kind:
        # The error names each type once.
        raise no_overload(function, *{type(value): value for value in values}.values())
    if kinds & {str, bytes}:
        # Sorting n values compares each with about log2(n) others, which is the bit length of n.
        for value in values:
            budget.charge_comparisons(value, len(values).bit_length())


def to_json(value: Any, budget: Budget) -> Any:
    """Return a copy that has only what JSON has.

    Raises EvaluationError for what cannot be written in JSON.
    """
    budget.charge(1)
    kind = type(value)
    if kind is str:
        budget.charge_text(len(value))
        return value
    if value is None or kind in (bool, int):
        return value
    if kind is float and math.isfinite(value):
        return value
    if kind is UInt:
        return int(value)
    if kind is bytes:
        return to_json(base64.b64encode(value).decode(), budget)
    if kind in (Timestamp, Duration):
        return str(value)
    if isinstance(value, list):
        return [to_json(item, budget) for item in value]
    if kind is dict and all(type(key) is str for key in value):
        return {key: to_json(item, budget) for key, item in value.items()}
    raise EvaluationError(f"this {type_name(value)} cannot be written as JSON")
