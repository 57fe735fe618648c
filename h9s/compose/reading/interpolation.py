"""Replaces `$NAME`, `${NAME}` and `${NAME:-default}` and its like, by the Compose specification. Pure."""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping

from h9s.compose.files import MAX_BYTES
from h9s.errors import InvalidError

_NAME = r"[_a-zA-Z][_a-zA-Z0-9]*"
_REFERENCE = re.compile(
    rf"\$(?:(?P<dollar>\$)|(?P<plain>{_NAME})|\{{(?P<name>{_NAME})(?P<operator>\}}|:?[-+?])|(?P<invalid>\{{))"
)
_BRACE = re.compile(r"[{}]")
_MAX_DEPTH = 20


def interpolate(
    text: str,
    variables: Mapping[str, str],
    on_unset: Callable[[str], None],
    on_value: Callable[[str], None] = lambda _: None,
    depth: int = 0,
) -> str:
    """Return the text with the values of its variables.

    One that is unset and has no default is empty, and is passed to `on_unset`. One whose value becomes
    part of the result is passed to `on_value`. Raises InvalidError for `${NAME:?why}` and for a malformed
    reference.
    """
    if depth > _MAX_DEPTH:
        raise InvalidError("variables are nested too deeply")
    parts = []
    position = size = 0
    while reference := _REFERENCE.search(text, position):
        parts.append(text[position : reference.start()])
        position = reference.end()
        name = reference["plain"] or reference["name"]
        # "}" stands for no operator, as in `${NAME}` and `$NAME`.
        operator = reference["operator"] or "}"
        if reference["invalid"]:
            raise _malformed(text, reference.start())
        if reference["dollar"]:
            value = "$"
        elif operator == "}":
            if name not in variables:
                on_unset(name)
            value = variables.get(name, "")
            if value:
                on_value(name)
        else:
            end = _closing_brace(text, reference)
            argument = text[position:end]
            position = end + 1
            # With a colon, an empty variable counts as not set.
            is_set = bool(variables.get(name)) if operator[0] == ":" else name in variables
            # `+` uses its argument if the variable is set. `-` and `?` use theirs if it is not.
            uses_argument = is_set if operator[-1] == "+" else not is_set
            if uses_argument:
                value = interpolate(argument, variables, on_unset, on_value, depth + 1)
            else:
                value = variables[name] if is_set else ""
                if value:
                    on_value(name)
            if operator[-1] == "?" and not is_set:
                state = "empty" if name in variables else "not set"
                raise InvalidError(f"the variable {name} is {state}" + (f": {value}" if value else ""))
        parts.append(value)
        if (size := size + len(value)) > MAX_BYTES:
            raise InvalidError("its variables make it larger than 1 MiB")
    return "".join(parts) + text[position:]


def _closing_brace(text: str, reference: re.Match[str]) -> int:
    """Return the index of the `}` that closes a reference. If the braces do not balance, it is the last
    `}`.
    """
    depth, last = 1, -1
    for brace in _BRACE.finditer(text, reference.end()):
        depth += 1 if brace[0] == "{" else -1
        if brace[0] == "}":
            last = brace.start()
        if not depth:
            break
    if last < 0:
        raise _malformed(text, reference.start())
    return last


def _malformed(text: str, start: int) -> InvalidError:
    return InvalidError(
        f"{text[start : start + 30]!r} is not a valid variable: use ${{NAME}} or ${{NAME:-default}}, and $$ "
        "for a $"
    )
