"""The operators and functions: CEL's own, the extensions that Kubernetes turns on, and Kubernetes' own."""

from __future__ import annotations

from collections.abc import Callable
from functools import cache
from typing import Any

from h9s.cel.cost import CHARACTERS_PER_UNIT, Budget
from h9s.cel.library import (
    authorizer,
    conversions,
    formats,
    lists,
    network,
    operators,
    quantities,
    strings,
    versions,
)
from h9s.cel.library.overloads import Overload
from h9s.cel.values import no_overload

#: The extra cost of a function that parses a string, such as `duration(text)` or `isCIDR(text)`.
_PARSING_UNITS = 10

FUNCTIONS: dict[str, list[Overload]] = {}
for _module in (operators, conversions, strings, lists, network, quantities, versions, formats, authorizer):
    for _overload in _module.OVERLOADS:
        FUNCTIONS.setdefault(_overload.name, []).append(_overload)


@cache
def dispatcher(name: str) -> Callable[..., Any]:
    """Return a function of the Budget and the arguments that calls the overload for their types."""
    chosen: dict[tuple[type, ...], Callable[..., Any]] = {}

    def dispatch(budget: Budget, *arguments: Any) -> Any:
        kinds = tuple(map(type, arguments))
        call = chosen.get(kinds)
        if call is None:
            overload = next((one for one in FUNCTIONS[name] if one.takes(kinds)), None)
            if overload is None:
                raise no_overload(name.lstrip("."), *arguments)
            call = chosen[kinds] = _metered(overload)
        return call(budget, *arguments)

    return dispatch


def _metered(overload: Overload) -> Callable[..., Any]:
    """Return the overload's function in a form that takes the Budget first. Unless the overload charges the
    Budget itself, it is charged for the length of its strings."""
    call = overload.call
    if overload.metered:
        return call
    text_positions = [position for position, kind in enumerate(overload.parameters) if kind in (str, bytes)]
    if not text_positions:
        return lambda _, *arguments: call(*arguments)
    # A plain function that takes a string and returns another type counts as parsing that string. The names
    # of methods, such as `.size`, and of operators are not identifiers, so they do not count.
    is_parser = overload.name.isidentifier() and overload.result is not str
    units = _PARSING_UNITS if is_parser else 0

    def charged(budget: Budget, *arguments: Any) -> Any:
        budget.charge(
            units + sum([len(arguments[position]) for position in text_positions]) // CHARACTERS_PER_UNIT
        )
        return call(*arguments)

    return charged
