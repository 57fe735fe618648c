"""Reads the file `.h9s.yaml`, which gives the folders of a repository their options. Pure.

- Each entry under `folders` has a pattern, and options for the folders that match it.
- If several entries set an option, the last one wins. The entry with the folder's own path wins over all.
- A wrong option fails only the folders that it is for. So options are checked for each folder separately.
"""

from __future__ import annotations

import posixpath
import re
from collections.abc import Mapping
from dataclasses import dataclass, fields
from fnmatch import fnmatchcase
from typing import Any

from h9s.api.manifests import yaml_text
from h9s.api.stacks.syncs import OPTIONS_FILE
from h9s.errors import InvalidError
from h9s.syntax.suggestions import suggestion

_MAX_PATTERNS = 1000


@dataclass(frozen=True)
class Options:
    """A folder's options. Most have the names and meanings of the options of `stack deploy`.

    None keeps what the stack remembers.
    """

    ignore: bool = False
    name: str = ""
    namespace: str = ""
    compose_file: tuple[str, ...] = ()
    env_file: tuple[str, ...] = ()
    profile: tuple[str, ...] = ()
    unmount_volumes: bool = False
    start_empty: bool = False
    rehearse: bool = False
    docker_socket: str | None = None
    routing: str | None = None
    share_networks: tuple[str, ...] | None = None
    harmless_middlewares: tuple[str, ...] | None = None
    #: The writable mounts whose volumes get the repository's files again when these change.
    overwrite: tuple[str, ...] = ()
    #: UID:GID of the files that go into volumes.
    owner: str = "0:0"


#: The type of each option, by its name in the file.
_TYPES = {each.name.replace("_", "-"): str(each.type) for each in fields(Options)}
#: The options that take only certain texts, each with a pattern and with its description.
_FORMS = {
    "routing": ("proxy|ingress", "proxy or ingress"),
    "owner": (r"[0-9]{1,9}:[0-9]{1,9}", 'two numbers, such as "1000:1000"'),
}
_ANY_TEXT = (r"[^\0]*", "text")


def read_patterns(text: str) -> dict[str, Any]:
    """Return the unchecked options under `folders`, by their patterns. Raises InvalidError."""
    documents = [each for each in yaml_text.documents(text, source=OPTIONS_FILE) if each]
    if not documents:
        return {}
    if len(documents) > 1 or not _has_only_folders(documents[0]):
        raise InvalidError(
            f"{OPTIONS_FILE}: expected only the key `folders`, with the options of each folder under its path"
        )
    entries = documents[0]["folders"] or {}
    if len(entries) > _MAX_PATTERNS:
        raise InvalidError(f"{OPTIONS_FILE} has more than {_MAX_PATTERNS:,} entries")
    return {posixpath.normpath(str(pattern)): options for pattern, options in entries.items()}


def _has_only_folders(document: Any) -> bool:
    if not isinstance(document, dict) or document.keys() != {"folders"}:
        return False
    return isinstance(document["folders"] or {}, dict)


def matches(pattern: str, path: str) -> bool:
    """Return whether an entry of the file is about this path."""
    return pattern == path or ("*" in pattern and fnmatchcase(path, pattern))


def options_of(path: str, patterns: Mapping[str, Any]) -> Options:
    """Return the options of the folder with this path. Raises InvalidError."""
    matching = [pattern for pattern in patterns if pattern != path and matches(pattern, path)]
    if path in patterns:
        matching.append(path)
    chosen: dict[str, Any] = {}
    for pattern in matching:
        chosen |= _checked_entry(patterns[pattern] or {}, f"{OPTIONS_FILE}: folders.{pattern}")
    return Options(**chosen)


def _checked_entry(entry: Any, place: str) -> dict[str, Any]:
    """Return an entry's options by the names of their fields."""
    if not isinstance(entry, dict):
        raise InvalidError(f"{place}: expected options, such as `namespace: shop`")
    checked = {}
    for option, value in entry.items():
        if option not in _TYPES:
            hint = suggestion(str(option), _TYPES) or f"; valid options are {', '.join(_TYPES)}"
            raise InvalidError(f"{place}: there is no option {option!r}{hint}")
        checked[option.replace("-", "_")] = _checked_value(option, value, f"{place}.{option}")
    return checked


def _checked_value(option: str, value: Any, place: str) -> bool | str | tuple[str, ...]:
    if _TYPES[option] == "bool":
        if not isinstance(value, bool):
            raise InvalidError(f"{place}: expected true or false")
        return value

    pattern, description = _FORMS.get(option, _ANY_TEXT)
    if _TYPES[option].startswith("tuple"):
        items = value if isinstance(value, list) else [value]
        if not all(_is_text_like(pattern, item) for item in items):
            raise InvalidError(f"{place}: expected {description}, or a list")
        return tuple(items)
    if not _is_text_like(pattern, value):
        raise InvalidError(f"{place}: expected {description}")
    return str(value)


def _is_text_like(pattern: str, value: Any) -> bool:
    return isinstance(value, str) and re.fullmatch(pattern, value) is not None
