"""JSONPath as kubectl knows it: for `-o jsonpath=TEMPLATE` and the columns of custom kinds. Pure.

A path may have several results; `{range PATH}...{end}` repeats the text between for each of them. A missing
field gives no text, as in kubectl.
"""

from __future__ import annotations

import json
import operator
import re
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from typing import Any, TypeAlias

from h9s.errors import UsageError
from h9s.syntax.patterns import possessive

_WORD = possessive(r"[^\s.\[\]{}()'\"*@$,=!<>?|&\\]|\\.", least=1)
#: A quoted text. Its content is in group 1 if it has single quotes, and in group 2 if it has double ones.
_QUOTED = "'({})'|\"({})\"".format(possessive(r"[^'\\]|\\."), possessive(r"[^\"\\]|\\."))
_NAME = re.compile(rf"\.({_WORD})")
_INDEX = re.compile(r"\[\s*(-?\d{1,9})\s*\]")
_SLICE = re.compile(r"\[\s*+(-?\d{1,9})?\s*+:\s*+(-?\d{1,9})?\s*+(?::\s*+(\d{1,9}))?\s*+\]")
_KEY = re.compile(rf"\[\s*(?:{_QUOTED})\s*\]")
_ALL = re.compile(r"\[\s*\*\s*\]|\.\*")
_LITERAL = re.compile(rf"{_QUOTED}|(-?\d+(?:\.\d+)?)|(true|false)\b")
_OPERATOR = re.compile(r"\s*(==|!=|<=|>=|<|>)\s*")
#: How deeply ranges may be nested, and how many filters a path may have, whether nested or not.
_MAX_DEPTH = 16
#: Each `..` that searches the results of another one multiplies the time.
_MAX_SEARCHES = 3
_ESCAPE = re.compile(r"\\(.)", re.DOTALL)
_ESCAPED = {"n": "\n", "t": "\t", "r": "\r"}
_COMPARISONS: dict[str, Callable[[Any, Any], bool]] = {
    "==": operator.eq,
    "!=": operator.ne,
    "<": operator.lt,
    "<=": operator.le,
    ">": operator.gt,
    ">=": operator.ge,
}


@dataclass(frozen=True)
class _Filter:
    """A filter such as `?(@.x=="y")`. Without a comparison, it tests whether the field exists."""

    path: Path
    compare: Callable[[Any, Any], bool] | None = None
    value: Any = None

    def matches(self, item: Any) -> bool:
        found = self.path.find(item)
        if self.compare is None:
            return bool(found)
        return any(_compare(self.compare, each, self.value) for each in found)


#: A name or key, an index, a slice or a filter; None means all items.
_Step: TypeAlias = str | int | slice | _Filter | None


@dataclass(frozen=True)
class Path:
    """A path such as `.items[*].metadata.name`, from the whole document or from the current item of a
    range."""

    steps: tuple[_Step, ...]
    #: The indexes of the steps after `..`, which search all levels below.
    recursive: frozenset[int] = frozenset()
    #: The path begins with `$`: it starts at the whole document, also within a range.
    from_root: bool = False

    @classmethod
    def parse(cls, text: str) -> Path:
        """Parse a path, with or without braces. Raises UsageError."""
        inside = text.strip()
        if inside.startswith("{") and inside.endswith("}"):
            inside = inside[1:-1].strip()
        if not inside.startswith((".", "[", "$", "@")):
            inside = f".{inside}"
        _refuse_many_filters(inside)
        path, end = _parse_path(inside, 0)
        if inside[end:].strip():
            raise _syntax_error(text)
        _refuse_many_searches([path])
        return path

    def find(self, document: Any, root: Any = None) -> list[Any]:
        """Return all values at the path; none if there is no such field. The path starts at `document`, or at
        `root` if it begins with `$`."""
        found = [root if self.from_root else document]
        for number, step in enumerate(self.steps):
            if number in self.recursive:
                found = [below for value in found for below in _descendants(value)]
            found = [result for value in found for result in _select(value, step)]
            if not found:
                break
        return found


@dataclass(frozen=True)
class _Range:
    """The parts between `{range PATH}` and `{end}`, which are repeated for each value at the path."""

    path: Path
    parts: tuple[_Part, ...]


_Part: TypeAlias = str | Path | _Range


@dataclass(frozen=True)
class Template:
    """Text with paths in braces."""

    parts: tuple[_Part, ...]

    @classmethod
    def parse(cls, text: str) -> Template:
        """Parse a template. Raises UsageError."""
        stack: list[tuple[Path | None, list[_Part]]] = [(None, [])]
        # The stack has the whole template, and above it each open range, with the parts read so far.
        for piece in _split_template(text):
            word = piece.strip() if piece.startswith("{") else ""
            inside = word[1:-1].strip()
            if not word:
                stack[-1][1].append(piece)
            elif inside == "end":
                path, parts = stack.pop()
                if path is None:
                    raise UsageError("the template has an {end} without its {range}")
                stack[-1][1].append(_Range(path, tuple(parts)))
            elif re.match(r"range\s", inside):
                if len(stack) > _MAX_DEPTH:
                    raise UsageError(f"the template has more than {_MAX_DEPTH} ranges nested in each other")
                stack.append((Path.parse(inside[5:]), []))
            elif inside:
                stack[-1][1].extend(_parse_action(inside))
        if len(stack) > 1:
            raise UsageError("the template has a {range} without its {end}")
        _refuse_many_searches(stack[0][1])
        return cls(tuple(stack[0][1]))

    def render(self, document: Any) -> str:
        """Return the text for an object, or for a list with `items`."""
        return "".join(_render(self.parts, document, document))


def _render(parts: Sequence[_Part], here: Any, root: Any) -> Iterator[str]:
    for part in parts:
        if isinstance(part, str):
            yield part
        elif isinstance(part, Path):
            yield " ".join(as_text(value) for value in part.find(here, root))
        else:
            for item in part.path.find(here, root):
                yield from _render(part.parts, item, root)


def as_text(value: Any) -> str:
    """Return a value as kubectl prints it: objects and lists as JSON."""
    if isinstance(value, str):
        return value
    return json.dumps(value, separators=(",", ":"), ensure_ascii=False)


def _split_template(text: str) -> Iterator[str]:
    """Yield plain texts, and braces with their content, in order."""
    position = 0
    while position < len(text):
        start = text.find("{", position)
        if start != position:
            yield text[position : start if start > 0 else len(text)]
            if start < 0:
                return
        position = _closing_brace(text, start) + 1
        yield text[start:position]


def _closing_brace(text: str, start: int) -> int:
    quote, position = "", start + 1
    while position < len(text):
        char = text[position]
        if char == "\\":
            position += 1
        elif quote:
            quote = "" if char == quote else quote
        elif char in "'\"":
            quote = char
        elif char == "}":
            return position
        position += 1
    raise UsageError(f"the template has a brace that is not closed: {text[start:]!r}")


def _parse_action(inside: str) -> list[_Part]:
    """Parse the content of braces: quoted texts and paths."""
    _refuse_many_filters(inside)
    parts: list[_Part] = []
    position = 0
    while position < len(inside):
        literal = _LITERAL.match(inside, position)
        if inside[position].isspace():
            position += 1
        elif literal and inside[position] in "'\"":
            parts.append(_unescaped(literal[1] if literal[1] is not None else literal[2]))
            position = literal.end()
        elif inside[position] in ".[$@":
            path, position = _parse_path(inside, position)
            parts.append(path)
        else:
            parts.append(Path.parse(inside[position:]))
            position = len(inside)
    return parts


def _refuse_many_filters(text: str) -> None:
    if text.count("[?(") > _MAX_DEPTH:
        raise UsageError(f"a path has more than {_MAX_DEPTH} filters: {text!r}")


def _refuse_many_searches(parts: Sequence[_Part]) -> None:
    if any(_searches(part) > _MAX_SEARCHES for part in parts):
        raise UsageError(f"a path may have `..` {_MAX_SEARCHES} times at most, with its filters and ranges")


def _searches(part: _Part | _Step) -> int:
    """Return how many `..` searches are nested in each other in this part."""
    if isinstance(part, Path):
        return len(part.recursive) + sum(map(_searches, part.steps))
    if isinstance(part, _Range):
        return _searches(part.path) + max(map(_searches, part.parts), default=0)
    return _searches(part.path) if isinstance(part, _Filter) else 0


def _parse_path(text: str, position: int) -> tuple[Path, int]:
    """Parse the path at a position; return it and the position after it."""
    from_root = text.startswith("$", position)
    # Skip a leading `$` or `@`.
    position += text.startswith(("$", "@"), position)
    steps: list[_Step] = []
    recursive: set[int] = set()
    while position < len(text) and text[position] in ".[":
        if text.startswith("..", position):
            # Skip only the first dot. The second one begins the step that is searched for.
            recursive.add(len(steps))
            position += 1
        step, end = _parse_step(text, position)
        if end == position:
            # No step begins here. That is valid only for a dot that stands alone, as in `{.}`, and means the
            # value at which the path starts. Only a blank, `)` or the end of the text may follow it.
            if text[position] != "." or steps or recursive or text[position + 1 : position + 2].strip(" \t)"):
                raise _syntax_error(text)
            return Path((), from_root=from_root), position + 1
        steps.append(step)
        position = end
    return Path(tuple(steps), frozenset(recursive), from_root), position


def _parse_step(text: str, position: int) -> tuple[_Step, int]:
    """Parse a step; return it and the position after it, or the same position if there is none."""
    if match := _NAME.match(text, position):
        return _ESCAPE.sub(r"\1", match[1]), match.end()
    if match := _ALL.match(text, position):
        return None, match.end()
    if match := _INDEX.match(text, position):
        return int(match[1]), match.end()
    if match := _KEY.match(text, position):
        return _ESCAPE.sub(r"\1", match[1] if match[1] is not None else match[2]), match.end()
    if match := _SLICE.match(text, position):
        start, stop, stride = (int(part) if part else None for part in match.groups())
        if stride == 0:
            raise _syntax_error(text)
        return slice(start, stop, stride), match.end()
    if text.startswith("[?(", position):
        return _parse_filter(text, position + 3)
    return None, position


def _parse_filter(text: str, position: int) -> tuple[_Filter, int]:
    while text.startswith(" ", position):
        position += 1
    if not text.startswith(("@", "."), position):
        raise _syntax_error(text)
    path, position = _parse_path(text, position)
    compare, value = None, None
    if sign := _OPERATOR.match(text, position):
        literal = _LITERAL.match(text, sign.end())
        if literal is None:
            raise _syntax_error(text)
        compare = _COMPARISONS[sign[1]]
        value = _value(literal)
        position = literal.end()
    end = re.compile(r"\s*\)\s*\]").match(text, position)
    if end is None:
        raise _syntax_error(text)
    return _Filter(path, compare, value), end.end()


def _value(literal: re.Match[str]) -> Any:
    single, double, number, boolean = literal.groups()
    if number is not None:
        return float(number)
    if boolean:
        return boolean == "true"
    return _unescaped(single if single is not None else double)


def _unescaped(text: str) -> str:
    return _ESCAPE.sub(lambda match: _ESCAPED.get(match[1], match[1]), text)


def _compare(compare: Callable[[Any, Any], bool], found: Any, value: Any) -> bool:
    """Compare a field with a literal. Booleans, and a text and a non-text, can be equal or unequal, but have
    no order."""
    if isinstance(found, bool) or isinstance(value, bool) or isinstance(found, str) != isinstance(value, str):
        return compare in (operator.eq, operator.ne) and compare(found, value)
    try:
        return compare(found, value)
    except TypeError:
        return False


def _select(value: Any, step: _Step) -> Sequence[Any]:
    if isinstance(value, dict):
        if step is None:
            return list(value.values())
        if isinstance(step, _Filter):
            return [item for item in value.values() if step.matches(item)]
        return [value[step]] if isinstance(step, str) and value.get(step) is not None else []
    if not isinstance(value, list) or isinstance(step, str):
        return []
    if isinstance(step, _Filter):
        return [item for item in value if step.matches(item)]
    if isinstance(step, int):
        return [value[step]] if -len(value) <= step < len(value) else []
    return value if step is None else value[step]


def _descendants(value: Any) -> Iterator[Any]:
    yield value
    if isinstance(value, dict):
        for field in value.values():
            yield from _descendants(field)
    elif isinstance(value, list):
        for item in value:
            yield from _descendants(item)


def _syntax_error(text: str) -> UsageError:
    return UsageError(f"cannot understand the path {text!r}: use a value such as {{.status.phase}}")
