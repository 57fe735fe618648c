"""Arithmetic, order, `in`, `size`, and the functions of optional values, timestamps and durations.

A name with a leading dot, such as ".size", is a method, whose receiver is the first parameter. A `metered`
overload gets the Budget as its first argument, and charges its own cost.
"""

from __future__ import annotations

import math
import operator
from collections.abc import Callable, Iterator
from datetime import datetime
from typing import Any

from h9s.cel.cost import Budget
from h9s.cel.errors import EvaluationError
from h9s.cel.library.overloads import Overload
from h9s.cel.times import SECOND, Duration, Timestamp
from h9s.cel.values import (
    NONE,
    NUMBERS,
    ORDERED,
    Optional,
    UInt,
    UnorderedList,
    checked_int,
    checked_uint,
    equal,
)

_CALENDAR: dict[str, Callable[[datetime], int]] = {
    ".getFullYear": lambda moment: moment.year,
    ".getMonth": lambda moment: moment.month - 1,
    ".getDate": lambda moment: moment.day,
    ".getDayOfMonth": lambda moment: moment.day - 1,
    ".getDayOfWeek": lambda moment: moment.isoweekday() % 7,
    ".getDayOfYear": lambda moment: moment.timetuple().tm_yday - 1,
    ".getHours": lambda moment: moment.hour,
    ".getMinutes": lambda moment: moment.minute,
    ".getSeconds": lambda moment: moment.second,
    ".getMilliseconds": lambda moment: moment.microsecond // 1000,
}
_DURATION_UNITS = {
    ".getHours": 3600 * SECOND,
    ".getMinutes": 60 * SECOND,
    ".getSeconds": SECOND,
    ".getMilliseconds": SECOND // 1000,
}
#: The cost of using a time zone, which may have to be read from its file.
_ZONE_UNITS = 30


def _quotient(a: int, b: int) -> int:
    """Divide, rounding towards zero."""
    if b == 0:
        raise EvaluationError("division by zero")
    return abs(a) // abs(b) * (1 if (a < 0) == (b < 0) else -1)


def _remainder(a: int, b: int) -> int:
    if b == 0:
        raise EvaluationError("modulus by zero")
    return a - b * _quotient(a, b)


def _divide(a: float, b: float) -> float:
    """Divide doubles. As in IEEE 754, a division by zero gives an infinity or NaN."""
    return a / b if b else a * math.copysign(math.inf, b)


def _concatenate(budget: Budget, a: list[Any], b: list[Any]) -> list[Any]:
    # Copying a reference is as cheap as copying a character.
    budget.charge_text(len(a) + len(b))
    if isinstance(a, UnorderedList):
        return UnorderedList(a.by_identity([*a, *b], budget).values(), a.map_keys)
    return a + b


def _in_list(budget: Budget, value: Any, items: list[Any]) -> bool:
    if type(value) is str:
        # Python's own `in` is right for strings, and faster than `equal`, so it costs less.
        budget.charge_text(len(items) * (1 + len(value) // 100))
        return value in items
    budget.charge(len(items))
    return any(equal(value, item, budget) for item in items)


def _in_map(budget: Budget, key: Any, entries: dict[Any, Any]) -> bool:
    budget.charge_comparisons(key)
    return isinstance(key, str | int | float) and key in entries


def _value(optional: Optional) -> Any:
    if optional is NONE:
        raise EvaluationError("optional.none() dereference")
    return optional.value


def _of_non_zero(value: Any) -> Optional:
    is_zero = value.nanoseconds == 0 if isinstance(value, Duration) else not value
    return NONE if is_zero else Optional(value)


def _integers(name: str, compute: Callable[[int, int], int]) -> Iterator[Overload]:
    yield Overload(name, (int, int), int, lambda a, b: checked_int(compute(a, b)))
    yield Overload(name, (UInt, UInt), UInt, lambda a, b: checked_uint(compute(a, b)))


def _time_arithmetic(name: str, first: type, second: type, result: type) -> Overload:
    """Return `+` or `-` for timestamps and durations."""
    sign = 1 if name == "+" else -1
    return Overload(name, (first, second), result, lambda a, b: result(a.nanoseconds + sign * b.nanoseconds))


def _calendar(name: str, part: Callable[[datetime], int]) -> Iterator[Overload]:
    def in_zone(budget: Budget, time: Timestamp, zone: str) -> int:
        budget.charge(_ZONE_UNITS)
        return part(time.local(zone))

    yield Overload(name, (Timestamp,), int, lambda time: part(time.local()))
    yield Overload(name, (Timestamp, str), int, in_zone, metered=True)
    if unit := _DURATION_UNITS.get(name):
        yield Overload(name, (Duration,), int, lambda duration: _quotient(duration.nanoseconds, unit))


def _comparisons(name: str, compare: Callable[[Any, Any], bool]) -> Iterator[Overload]:
    """Yield the operator for each type that has an order. Numbers also compare across their types."""
    for first in ORDERED:
        comparable = NUMBERS if first in NUMBERS else (first,)
        for second in comparable:
            yield Overload(name, (first, second), bool, compare)


OVERLOADS = [
    Overload("!", (bool,), bool, operator.not_),
    Overload("-", (int,), int, lambda number: checked_int(-number)),
    Overload("-", (float,), float, operator.neg),
    *_integers("+", operator.add),
    *_integers("-", operator.sub),
    *_integers("*", operator.mul),
    *_integers("/", _quotient),
    *_integers("%", _remainder),
    Overload("+", (float, float), float, operator.add),
    Overload("-", (float, float), float, operator.sub),
    Overload("*", (float, float), float, operator.mul),
    Overload("/", (float, float), float, _divide),
    Overload("+", (str, str), str, operator.add),
    Overload("+", (bytes, bytes), bytes, operator.add),
    Overload("+", (list, list), list, _concatenate, metered=True),
    _time_arithmetic("+", Timestamp, Duration, Timestamp),
    _time_arithmetic("+", Duration, Timestamp, Timestamp),
    _time_arithmetic("+", Duration, Duration, Duration),
    _time_arithmetic("-", Timestamp, Duration, Timestamp),
    _time_arithmetic("-", Timestamp, Timestamp, Duration),
    _time_arithmetic("-", Duration, Duration, Duration),
    *_comparisons("<", operator.lt),
    *_comparisons("<=", operator.le),
    *_comparisons(">", operator.gt),
    *_comparisons(">=", operator.ge),
    Overload("in", (object, list), bool, _in_list, metered=True),
    Overload("in", (object, dict), bool, _in_map, metered=True),
    *(
        # `metered` keeps `size` from being charged for the length of a string.
        Overload(name, (kind,), int, lambda _, sized: len(sized), metered=True)
        for name in ("size", ".size")
        for kind in (str, bytes, list, dict)
    ),
    *(overload for name, part in _CALENDAR.items() for overload in _calendar(name, part)),
    Overload("optional.of", (object,), Optional, Optional),
    Overload("optional.ofNonZeroValue", (object,), Optional, _of_non_zero),
    Overload("optional.none", (), Optional, lambda: NONE),
    Overload(".hasValue", (Optional,), bool, lambda optional: optional is not NONE),
    Overload(".value", (Optional,), object, _value),
    # These two are listed only for the type checker. The compiler has its own code for them, which evaluates
    # the second argument only if it is needed.
    Overload(".or", (Optional, Optional), Optional, lambda a, b: b if a is NONE else a),
    Overload(".orValue", (Optional, object), object, lambda a, b: b if a is NONE else a.value),
]
