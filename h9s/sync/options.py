"""The file in a repository that gives its folders' options. Pure."""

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
    """Most have the names and meanings of the options of `stack deploy`. None keeps what the stack
    remembers."""

    ignore: bool = False
    name: str = ""
    namespace: str = ""
    compose_file: tuple[str, ...] = ()
    env_file: tuple[str, ...] = ()
    profile: tuple[str, ...] = ()
    unmount_volumes: bool = False
    docker_socket: str | None = None
    routing: str | None = None
    share_networks: tuple[str, ...] | None = None
    harmless_middlewares: tuple[str, ...] | None = None
    #: The writable mounts whose volumes get the repository's files again when these change.
    overwrite: tuple[str, ...] = ()
    #: UID:GID of the files that go into volumes.
    owner: str = "0:0"


_TYPES = {each.name.replace("_", "-"): str(each.type) for each in fields(Options)}
_FORMS = {
    "routing": ("proxy|ingress", "proxy or ingress"),
    "owner": (r"[0-9]{1,9}:[0-9]{1,9}", 'two numbers, such as "1000:1000"'),
}


def read_patterns(text: str) -> dict[str, Any]:
    """Return the entries under `folders`, unchecked. Raises InvalidError."""
    document, *more = [*filter(None, yaml_text.documents(text, source=OPTIONS_FILE))] or [{}]
    if (
        more
        or not isinstance(document, dict)
        or document.keys() - {"folders"}
        or not isinstance(found := document.get("folders") or {}, dict)
    ):
        raise InvalidError(
            f"{OPTIONS_FILE}: expected only the key `folders`, with the options of each folder under its path"
        )
    if len(found) > _MAX_PATTERNS:
        raise InvalidError(f"{OPTIONS_FILE} has more than {_MAX_PATTERNS:,} entries")
    return {posixpath.normpath(str(pattern)): options for pattern, options in found.items()}


def matches(pattern: str, path: str) -> bool:
    """Whether an entry of the file is about this path."""
    return pattern == path or ("*" in pattern and fnmatchcase(path, pattern))


def options_of(path: str, patterns: Mapping[str, Any]) -> Options:
    """Merge the entries that match in their order, and the folder's own last. Raises InvalidError."""
    found: dict[str, Any] = {}
    for pattern in sorted((each for each in patterns if matches(each, path)), key=path.__eq__):
        place = f"{OPTIONS_FILE}: folders.{pattern}"
        if not isinstance(given := patterns[pattern] or {}, dict):
            raise InvalidError(f"{place}: expected options, such as `namespace: shop`")
        for key, value in given.items():
            if key not in _TYPES:
                raise InvalidError(
                    f"{place}: there is no option"
                    f" {key!r}{suggestion(str(key), _TYPES) or '; valid options are ' + ', '.join(_TYPES)}"
                )
            found[key.replace("-", "_")] = _checked(value, key, f"{place}.{key}")
    return Options(**found)


def _checked(value: Any, key: str, place: str) -> Any:
    pattern, form = _FORMS.get(key, (r"[^\0]*", "text"))
    if _TYPES[key] == "bool":
        if not isinstance(value, bool):
            raise InvalidError(f"{place}: expected true or false")
        return value
    is_list = _TYPES[key].startswith("tuple")
    items = value if is_list and isinstance(value, list) else [value]
    if not all(isinstance(each, str) and re.fullmatch(pattern, each) for each in items):
        raise InvalidError(f"{place}: expected {form}{', or a list' * is_list}")
    return tuple(items) if is_list else value
