"""The macros that bind variables: comprehensions over lists and maps, `optMap` and `optFlatMap`."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import Any

from h9s.cel.errors import CostError, EvaluationError
from h9s.cel.values import NONE, Optional, check_comparable, no_overload, type_name

#: The state of one evaluation: its Budget at position 0, and then a slot for each variable.
Frame = list[Any]
Code = Callable[[Frame], Any]
#: The loop of a macro. A turn is one iteration of it, which sets the macro's variables in the frame and
#: yields the value of the first one.
_Turns = Callable[[Frame], Iterator[Any]]


def as_bool(value: Any) -> bool:
    if type(value) is not bool:
        raise EvaluationError(f"no such overload: a condition must be a bool, not {type_name(value)}")
    return value


def expand(name: str, operand: Code, slots: list[int], bodies: list[Code], cost: int) -> Code:
    """Return the code of `operand.name(variables..., bodies...)`. `slots` are the positions of the variables
    in the frame, and `cost` is charged for each turn."""
    body = bodies[-1]
    if name in ("optMap", "optFlatMap"):
        return _optional_map(name, operand, slots[0], body)
    turns = _turns(name, operand, slots, cost)
    # With two bodies, the first is a filter, as in `list.map(x, x > 0, x * 2)`.
    if len(bodies) == 2:
        turns = _filtered(turns, bodies[0])
    match name:
        case "all" | "exists":
            return _quantifier(turns, body, decisive=name == "exists")
        case "exists_one" | "existsOne":
            return lambda frame: sum(as_bool(body(frame)) for _ in turns(frame)) == 1
        case "filter":
            return lambda frame: [item for item in turns(frame) if as_bool(body(frame))]
        case "map" | "transformList":
            return lambda frame: [body(frame) for _ in turns(frame)]
        case "transformMap":
            return lambda frame: {key: body(frame) for key in turns(frame)}
        case "transformMapEntry":
            return lambda frame: _merged([body(frame) for _ in turns(frame)], frame)
    assert name == "sortBy"
    return lambda frame: _sorted([(body(frame), item) for item in turns(frame)], frame)


def _turns(name: str, operand: Code, slots: list[int], cost: int) -> _Turns:
    """Return the loop of a macro. In each turn it stores the variables in their `slots` of the frame, and
    charges `cost`."""
    first = slots[0]
    last = slots[-1]

    def turns(frame: Frame) -> Iterator[Any]:
        over = operand(frame)
        if not isinstance(over, (list, dict)):
            raise no_overload(name, over)
        charge = frame[0].charge
        # The macro has one variable, which gets each item of a list or each key of a map.
        if first == last:
            for item in over:
                frame[first] = item
                charge(cost)
                yield item
        else:
            pairs = over.items() if isinstance(over, dict) else enumerate(over)
            for key, item in pairs:
                frame[first] = key
                frame[last] = item
                charge(cost)
                yield key

    return turns


def _filtered(turns: _Turns, condition: Code) -> _Turns:
    return lambda frame: (item for item in turns(frame) if as_bool(condition(frame)))


def _quantifier(turns: _Turns, body: Code, *, decisive: bool) -> Code:
    """Return the code of `all` or `exists`. `decisive` is the value that ends the loop: False for `all`, and
    True for `exists`.

    As in a chain of `&&` or `||`, an element that decides the result hides the errors of the others.
    """

    def quantifier(frame: Frame) -> bool:
        failure = None
        for _ in turns(frame):
            try:
                if as_bool(body(frame)) is decisive:
                    return decisive
            except CostError:
                raise
            except EvaluationError as error:
                failure = failure or error
        if failure:
            raise failure
        return not decisive

    return quantifier


def _optional_map(name: str, operand: Code, slot: int, body: Code) -> Code:
    def optional_map(frame: Frame) -> Any:
        value = operand(frame)
        if type(value) is not Optional:
            raise no_overload(name, value)
        if value is NONE:
            return NONE
        frame[slot] = value.value
        return Optional(body(frame)) if name == "optMap" else body(frame)

    return optional_map


def _merged(maps: list[Any], frame: Frame) -> dict[Any, Any]:
    merged = {}
    for entries in maps:
        if type(entries) is not dict:
            raise no_overload("transformMapEntry", entries)
        frame[0].charge(len(entries))
        for key, value in entries.items():
            if key in merged:
                raise EvaluationError(f"insert failed: key {str(key)[:253]} already exists")
            merged[key] = value
    return merged


def _sorted(keyed: list[tuple[Any, Any]], frame: Frame) -> list[Any]:
    check_comparable("sortBy", [key for key, _ in keyed], frame[0])
    return [item for _, item in sorted(keyed, key=lambda pair: pair[0])]
