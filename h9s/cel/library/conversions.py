"""`int(x)`, `string(x)` and the other conversions between CEL's own types."""

from __future__ import annotations

import math
import re
from decimal import Decimal

from h9s.cel.errors import EvaluationError
from h9s.cel.library.overloads import Overload
from h9s.cel.times import SECOND, Duration, Timestamp
from h9s.cel.values import Type, UInt, checked_int, checked_uint, type_name

_INTEGER = re.compile(r"[+-]?[0-9]{1,100}")
_DOUBLE = re.compile(
    r"[+-]?(?:(?:[0-9]+(?:\.[0-9]*)?|\.[0-9]+)(?:e[+-]?[0-9]+)?|inf|infinity)|nan", re.I | re.A
)
_BOOLS = {
    **dict.fromkeys(("1", "t", "T", "true", "True", "TRUE"), True),
    **dict.fromkeys(("0", "f", "F", "false", "False", "FALSE"), False),
}


def double_text(number: float) -> str:
    """Return the shortest digits that give the number again, as Go's `%g` writes them."""
    if math.isnan(number):
        return "NaN"
    if math.isinf(number):
        return "+Inf" if number > 0 else "-Inf"
    digits = Decimal(repr(number)).normalize()
    # `adjusted` is the exponent of the first digit. So 123456 is written as it is, and 1000000 as 1e+06.
    if -4 <= digits.adjusted() < 6:
        return f"{digits:f}"
    return f"{digits.scaleb(-digits.adjusted()):f}e{digits.adjusted():+03}"


def _cannot(text: str, wanted: str) -> EvaluationError:
    return EvaluationError(f"type conversion error from 'string' to '{wanted}': {text[:80]!r}")


def _integer(text: str) -> int:
    if not _INTEGER.fullmatch(text):
        raise _cannot(text, "int")
    return int(text)


def _truncated(number: float) -> int:
    """Cut off a number's fraction.

    The double -2**63 is refused although an int can hold it, because it may be a smaller number that was
    rounded.
    """
    if not math.isfinite(number) or (type(number) is float and number <= -(2**63)):
        raise EvaluationError("integer overflow")
    return int(number)


def _double(text: str) -> float:
    if not _DOUBLE.fullmatch(text):
        raise _cannot(text, "double")
    return float(text)


def _bool(text: str) -> bool:
    if text not in _BOOLS:
        raise _cannot(text, "bool")
    return _BOOLS[text]


def _decoded(data: bytes) -> str:
    try:
        return data.decode()
    except UnicodeDecodeError:
        raise EvaluationError("invalid UTF-8 in bytes, cannot convert to string") from None


OVERLOADS = [
    Overload("dyn", (object,), object, lambda value: value),
    Overload("type", (object,), Type, lambda value: Type(type_name(value))),
    *(Overload("int", (kind,), int, lambda n: checked_int(_truncated(n))) for kind in (int, UInt, float)),
    Overload("int", (str,), int, lambda text: checked_int(_integer(text))),
    Overload("int", (Timestamp,), int, lambda time: time.nanoseconds // SECOND),
    Overload("int", (Duration,), int, lambda duration: duration.nanoseconds),
    *(Overload("uint", (kind,), UInt, lambda n: checked_uint(_truncated(n))) for kind in (int, UInt, float)),
    Overload("uint", (str,), UInt, lambda text: checked_uint(_integer(text))),
    *(Overload("double", (kind,), float, float) for kind in (int, UInt, float)),
    Overload("double", (str,), float, _double),
    Overload("bool", (bool,), bool, bool),
    Overload("bool", (str,), bool, _bool),
    Overload("bytes", (bytes,), bytes, bytes),
    Overload("bytes", (str,), bytes, str.encode),
    *(Overload("string", (kind,), str, str) for kind in (str, int, UInt, Timestamp, Duration)),
    Overload("string", (bool,), str, lambda value: "true" if value else "false"),
    Overload("string", (float,), str, double_text),
    Overload("string", (bytes,), str, _decoded),
    Overload("duration", (Duration,), Duration, lambda duration: duration),
    Overload("duration", (str,), Duration, Duration.parse),
    Overload("timestamp", (Timestamp,), Timestamp, lambda time: time),
    Overload("timestamp", (str,), Timestamp, Timestamp.parse),
    Overload("timestamp", (int,), Timestamp, lambda seconds: Timestamp(seconds * SECOND)),
]
