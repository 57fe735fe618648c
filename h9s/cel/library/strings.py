"""CEL's functions of strings, with regular expressions and `format`.

An expression may spend a limited number of cost units, its `Budget`. A `metered` function charges the budget
itself. The others are charged for the length of the strings that they get.
"""

from __future__ import annotations

import itertools
import math
import re
import string
from typing import Any

from h9s.cel.cost import Budget
from h9s.cel.errors import EvaluationError
from h9s.cel.library.conversions import double_text
from h9s.cel.library.overloads import Overload
from h9s.cel.patterns import Pattern, PatternError, PatternSizeError, compile_pattern
from h9s.cel.times import Duration, Timestamp
from h9s.cel.values import NUMBERS, Type, UInt, no_overload, type_name

_LOWER = str.maketrans(string.ascii_uppercase, string.ascii_lowercase)
_UPPER = str.maketrans(string.ascii_lowercase, string.ascii_uppercase)
_QUOTED = str.maketrans({old: f"\\{new}" for old, new in zip('\a\b\f\n\r\t\v\\"', 'abfnrtv\\"', strict=True)})
#: Unicode's white space. Python's own idea of it also has four control characters.
_SPACE = "\t\n\v\f\r \x85\xa0\u1680\u2028\u2029\u202f\u205f\u3000" + "".join(map(chr, range(0x2000, 0x200B)))
#: A clause of `format`, such as `%.2f`. The groups are the precision and the verb.
_CLAUSE = re.compile(r"%(?:\.([0-9]{1,3}))?(.?)", re.DOTALL)
#: What one call into RE2 costs.
_MATCH_UNITS = 6
#: Compiling a pattern costs one unit for so many instructions of RE2.
_INSTRUCTIONS_PER_UNIT = 4
#: What it costs to find out that a pattern is too large.
_TOO_LARGE_UNITS = 600_000


def _position(text: str, index: int) -> int:
    if not 0 <= index <= len(text):
        raise EvaluationError(f"index out of range: {index}")
    return index


def _substring(text: str, start: int, end: int | None = None) -> str:
    if end is not None and start > end:
        raise EvaluationError(f"invalid substring range. start: {start}, end: {end}")
    return text[_position(text, start) : None if end is None else _position(text, end)]


def _last_index_of(text: str, part: str, start: int | None = None) -> int:
    if start is not None:
        text = text[: _position(text, start) + len(part)]
    # Search the reversed texts: the time of `rfind` can grow with the product of both lengths, and that of
    # `find` cannot.
    found = text[::-1].find(part[::-1])
    return found if found < 0 else len(text) - len(part) - found


def _replace(budget: Budget, text: str, old: str, new: str, limit: int = -1) -> str:
    count = text.count(old)
    budget.charge_text(len(text) + len(new) * (count if limit < 0 else min(count, limit)))
    return text.replace(old, new, limit)


def _split(text: str, separator: str, limit: int = -1) -> list[str]:
    """Split as Go does: `limit` is the most parts, or negative for all. An empty separator splits the text
    into characters."""
    if limit == 0:
        return []
    if separator:
        return text.split(separator, max(limit - 1, -1))
    return [*text[: limit - 1], text[limit - 1 :]] if 0 < limit < len(text) else list(text)


def _join(budget: Budget, items: list[Any], separator: str = "") -> str:
    for item in items:
        if type(item) is not str:
            raise no_overload("join", item)
    budget.charge_text(sum(map(len, items)) + len(items) * (len(separator) + 1))
    return separator.join(items)


def _pattern(budget: Budget, text: str, pattern: str) -> Pattern:
    """Return the compiled pattern, and charge for compiling it and for matching it against the text."""
    budget.charge(_MATCH_UNITS)
    # As in Kubernetes. At worst, each part of the pattern looks at each character.
    budget.charge_text(len(text) * max(1, len(pattern) // 4) + len(pattern))
    try:
        compiled = compile_pattern(pattern)
    except PatternError as error:
        if isinstance(error, PatternSizeError):
            budget.charge(_TOO_LARGE_UNITS)
        raise EvaluationError(str(error)) from None
    if pattern not in budget.patterns:
        budget.charge(compiled.programsize // _INSTRUCTIONS_PER_UNIT)
        budget.patterns.add(pattern)
    return compiled


def _matches(budget: Budget, text: str, pattern: str) -> bool:
    return _pattern(budget, text, pattern).search(text) is not None


def _find(budget: Budget, text: str, pattern: str) -> str:
    match = _pattern(budget, text, pattern).search(text)
    return "" if match is None else match.group()


def _find_all(budget: Budget, text: str, pattern: str, limit: int = -1) -> list[str]:
    found: list[str] = []
    previous_end = -1
    for match in _pattern(budget, text, pattern).finditer(text):
        if len(found) == limit:
            break
        budget.charge(_MATCH_UNITS)
        # Go skips an empty match right behind another match.
        if match.span() != (previous_end, previous_end):
            found.append(match.group())
        previous_end = match.span()[1]
    return found


def _quote(text: str) -> str:
    return f'"{text.translate(_QUOTED)}"'


def _format(budget: Budget, template: str, arguments: list[Any]) -> str:
    budget.charge_text(len(template))
    positions = itertools.count()

    def substitute(clause: re.Match[str]) -> str:
        if clause[0] == "%%":
            return "%"
        position = next(positions)
        if position >= len(arguments):
            raise EvaluationError(f"format: index {position} out of range")
        text = _formatted(budget, clause[2], int(clause[1] or 6), arguments[position])
        budget.charge_text(len(text))
        return text

    return _CLAUSE.sub(substitute, template)


def _formatted(budget: Budget, verb: str, precision: int, value: Any) -> str:
    kind = type(value)
    if verb == "s":
        return _shown(budget, value, nested=False)
    if verb in ("d", "b", "o", "x", "X") and kind in (int, UInt):
        return format(int(value), verb)
    if verb == "b" and kind is bool:
        return format(int(value), verb)
    if verb in ("x", "X") and kind in (str, bytes):
        digits: str = (value.encode() if kind is str else value).hex()
        return digits.upper() if verb == "X" else digits
    if verb in ("f", "e") and kind in NUMBERS:
        return format(value, f".{precision}{verb}") if math.isfinite(value) else double_text(value)
    raise EvaluationError(f"format: %{verb} cannot format {type_name(value)}")


def _shown(budget: Budget, value: Any, *, nested: bool = True) -> str:
    """Return a value as `%s` formats it. Inside lists and maps, values look like literals."""
    budget.charge(1)
    kind = type(value)
    if isinstance(value, list):
        return f"[{', '.join(_shown(budget, item) for item in value)}]"
    if kind is dict:
        entries = sorted(f"{_shown(budget, key)}:{_shown(budget, item)}" for key, item in value.items())
        return f"{{{', '.join(entries)}}}"
    if kind in (str, bytes):
        budget.charge_text(len(value))
        text: str = value if kind is str else value.decode(errors="replace")
        if not nested:
            return text
        return f"b{_quote(text)}" if kind is bytes else _quote(text)
    if kind in (Timestamp, Duration):
        return f'{kind.__name__.lower()}("{value}")' if nested else str(value)
    if kind is float:
        return f"{value:.6f}" if nested else double_text(value)
    if kind in (int, UInt, bool):
        return str(value).lower()
    if kind is Type or value is None:
        return "null" if value is None else str(value.name)
    raise EvaluationError(f"format: %s cannot format {type_name(value)}")


def _starts_with(budget: Budget, text: str, prefix: str) -> bool:
    budget.charge_text(len(prefix))
    return text.startswith(prefix)


def _ends_with(budget: Budget, text: str, suffix: str) -> bool:
    budget.charge_text(len(suffix))
    return text.endswith(suffix)


OVERLOADS = [
    Overload(".contains", (str, str), bool, str.__contains__),
    Overload(".startsWith", (str, str), bool, _starts_with, metered=True),
    Overload(".endsWith", (str, str), bool, _ends_with, metered=True),
    Overload(".charAt", (str, int), str, lambda text, index: text[_position(text, index) : index + 1]),
    Overload(".indexOf", (str, str), int, str.find),
    Overload(".indexOf", (str, str, int), int, lambda text, part, at: text.find(part, _position(text, at))),
    Overload(".lastIndexOf", (str, str), int, _last_index_of),
    Overload(".lastIndexOf", (str, str, int), int, _last_index_of),
    Overload(".lowerAscii", (str,), str, lambda text: text.translate(_LOWER)),
    Overload(".upperAscii", (str,), str, lambda text: text.translate(_UPPER)),
    Overload(".trim", (str,), str, lambda text: text.strip(_SPACE)),
    Overload(".reverse", (str,), str, lambda text: text[::-1]),
    Overload(".substring", (str, int), str, _substring),
    Overload(".substring", (str, int, int), str, _substring),
    Overload(".replace", (str, str, str), str, _replace, metered=True),
    Overload(".replace", (str, str, str, int), str, _replace, metered=True),
    Overload(".split", (str, str), list, _split),
    Overload(".split", (str, str, int), list, _split),
    Overload(".join", (list,), str, _join, metered=True),
    Overload(".join", (list, str), str, _join, metered=True),
    Overload(".format", (str, list), str, _format, metered=True),
    Overload("strings.quote", (str,), str, _quote),
    Overload("matches", (str, str), bool, _matches, metered=True),
    Overload(".matches", (str, str), bool, _matches, metered=True),
    Overload(".find", (str, str), str, _find, metered=True),
    Overload(".findAll", (str, str), list, _find_all, metered=True),
    Overload(".findAll", (str, str, int), list, _find_all, metered=True),
    Overload("jsonpatch.escapeKey", (str,), str, lambda key: key.replace("~", "~0").replace("/", "~1")),
]
