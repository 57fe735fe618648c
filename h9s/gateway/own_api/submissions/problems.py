"""What is wrong with a text of manifests, and on which line. Pure."""

from __future__ import annotations

import json
import re
from typing import Any, NamedTuple

from h9s.api.manifests.source_positions import MarkedDict, location
from h9s.errors import FieldError, InvalidError

ERROR = "Error"
#: Somebody else has written the field. A submission with `force` writes it anyway.
CONFLICT = "Conflict"
WARNING = "Warning"

#: The most problems that an answer shows.
MAX_PROBLEMS = 100
_MAX_LENGTH = 1000
_ITEM = re.compile(r"\[([^]]*)]")


class Problem(NamedTuple):
    """One problem of a text. `line` counts from 1, and is 0 if it is not known. `path` names the field, if
    the problem is about one. `file` is set for the files of a stack."""

    severity: str
    line: int
    path: str
    message: str
    file: str = ""

    @classmethod
    def of_error(cls, error: InvalidError) -> Problem:
        """Return the problem for an error of the YAML reader, which may know its line."""
        line = int(error.details.get("line", 0))
        return cls(ERROR, line, "", error.details.get("problem", error.message))

    def document(self) -> dict[str, Any]:
        """Return the problem's fields that have a value, for the answer."""
        fields = self._replace(path=_sendable(self.path), message=_sendable(self.message))._asdict()
        return {name: value for name, value in fields.items() if value}

    def field_error(self) -> FieldError:
        """Return the problem as an error in `spec.text`, the field of a Submission that has the text."""
        text = location(self.file, self.line) + str(FieldError(self.path, self.message))
        return FieldError("spec.text", _sendable(text))


def _sendable(text: str) -> str:
    """Return the text shortened and as valid UTF-8. A message may quote a long value, or half of a surrogate
    pair."""
    return text[:_MAX_LENGTH].encode(errors="replace").decode()


def line_of(document: Any, path: str) -> int:
    """Return the line of a field, or of the nearest one above it that is written; 0 if the text has no lines.

    Items of lists may be named as `ports[0]`, `containers[web]` or `containers[name="web"]`.
    """
    line = getattr(document, "line", 0)
    value = document
    rest = path.removeprefix(".")
    while rest:
        if isinstance(value, MarkedDict) and (step := _key_at(value, rest)):
            key, rest = step
            if key in value.marks:
                line = value.marks[key].line
            value = value[key]
        elif isinstance(value, list) and (item := _ITEM.match(rest)):
            value = _item(value, item[1])
            rest = rest[item.end() :]
            line = getattr(value, "line", line)
        else:
            break
        rest = rest.removeprefix(".")
    return int(line)


def _key_at(mapping: dict[str, Any], path: str) -> tuple[str, str] | None:
    """Return the key that a path begins with, and the rest of the path.

    The path cannot simply be split at dots, because keys such as those of labels contain dots.
    """
    for key in sorted(mapping, key=len, reverse=True):
        for spelling in (f"[{key}]", key):
            if spelling and path.startswith(spelling):
                rest = path.removeprefix(spelling)
                if not rest or rest.startswith((".", "[")):
                    return key, rest
    return None


def _item(items: list[Any], selector: str) -> Any:
    """Return the item that the text between a path's brackets names, or None.

    The text is an index (`0`), a name (`web`), or keys with JSON values (`port=80,protocol="TCP"`). Of
    several keys, only the first is compared.
    """
    if re.fullmatch(r"[0-9]{1,9}", selector):
        return items[int(selector)] if int(selector) < len(items) else None
    name, is_keyed, wanted = selector.partition(",")[0].partition("=")
    if not is_keyed:
        name = "name"
        wanted = json.dumps(selector)
    for item in items:
        if isinstance(item, dict) and json.dumps(item.get(name)) == wanted:
            return item
    return None
