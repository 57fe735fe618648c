"""Caches: for functions of what users send, which may be long, and for properties."""

from __future__ import annotations

from collections.abc import Callable
from functools import lru_cache, wraps
from typing import Any, Generic, Self, TypeVar, cast, overload

F = TypeVar("F", bound=Callable[..., Any])
T = TypeVar("T")

MAX_BYTES = 64 * 1024 * 1024
#: The estimated size of one item of a tuple.
_ITEM_BYTES = 256


def bounded_cache(entries: int) -> Callable[[F], F]:
    """Return an `lru_cache` that is emptied each time MAX_BYTES of arguments and results have been added.

    Otherwise a thousand requests of a megabyte, even refused ones, would leave a gigabyte behind.
    """

    def decorate(function: F) -> F:
        cached_bytes = 0

        @lru_cache(maxsize=entries)
        @wraps(function)
        def cached(*arguments: Any, **options: Any) -> Any:
            nonlocal cached_bytes
            result = function(*arguments, **options)
            size = sum(map(_size, (*arguments, *options.values(), result)))
            cached_bytes += size
            if cached_bytes > MAX_BYTES:
                cached.cache_clear()
                cached_bytes = size
            return result

        return cast("F", cached)

    return decorate


def _size(value: object) -> int:
    if isinstance(value, tuple):
        return len(value) * _ITEM_BYTES
    return len(value) if isinstance(value, str | bytes) else 0


class cached_property(Generic[T]):  # noqa: N801  it stands in for the decorator of that name
    """A property that is computed on first use and then kept in the instance.

    Before Python 3.12, `functools.cached_property` computes under one lock for all instances of the class.
    The event loop then waits for whichever thread computes the property of another instance. This one takes
    no lock, so two threads that share an instance may both compute the value.
    """

    def __init__(self, compute: Callable[[Any], T]) -> None:
        self._compute = compute
        self.__doc__ = compute.__doc__

    def __set_name__(self, owner: type, name: str) -> None:
        self._name = name

    @overload
    def __get__(self, instance: None, owner: type | None = None) -> Self: ...
    @overload
    def __get__(self, instance: object, owner: type | None = None) -> T: ...
    def __get__(self, instance: object, owner: type | None = None) -> Self | T:
        if instance is None:
            return self
        value = self._compute(instance)
        # Python looks in the instance first, so this method is not called again.
        instance.__dict__[self._name] = value
        return value
