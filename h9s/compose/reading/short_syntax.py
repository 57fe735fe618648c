"""Expands the short syntax of a Compose file, such as the port `8080:80`, into its long form.

This covers ports, volumes, devices and commands. All functions raise ValueError for an invalid entry.
"""

from __future__ import annotations

import ipaddress
import re
from collections.abc import Callable
from typing import Any

from h9s.compose.project import Model
from h9s.syntax.patterns import possessive
from h9s.syntax.suggestions import suggestion

_IN_DOUBLE_QUOTES = possessive(r'[^"\\]|\\.')
#: A text in single or double quotes, or one escaped character.
_QUOTED = rf"""'[^']*+'|"{_IN_DOUBLE_QUOTES}"|\\."""
_PIECE = re.compile(_QUOTED, re.DOTALL)
_WORD = re.compile(possessive(rf"""{_QUOTED}|[^\s'"\\]""", least=1), re.DOTALL | re.ASCII)
_COMMAND = re.compile(possessive(rf"""{_QUOTED}|[^'"\\]"""), re.DOTALL)
#: A command up to its first shell operator that is neither quoted nor escaped.
_BEFORE_OPERATOR = re.compile(
    possessive(rf"""{_QUOTED}|[^'"\\;&|<>`(]""") + "(?P<operator>[;&|<>`(])", re.DOTALL
)
_BOOLEANS = dict.fromkeys(("true", "yes", "y", "on"), True) | dict.fromkeys(
    ("false", "no", "n", "off"), False
)
_ESCAPES = {"n": "\n", "t": "\t"}
_PROPAGATIONS = ("private", "rprivate", "shared", "rshared", "slave", "rslave")
_CONSISTENCIES = ("cached", "delegated", "consistent")
_VOLUME_OPTIONS = ("ro", "rw", "z", "Z", "nocopy", *_PROPAGATIONS, *_CONSISTENCIES)


def port_range(text: str) -> range:
    """Return the numbers of `80` or `8000-8010`."""
    found = re.fullmatch(r"([0-9]{1,5})(?:-([0-9]{1,5}))?", text)
    if not found or not 0 <= int(found[1]) <= int(found[2] or found[1]) <= 65535:
        raise ValueError(f"{text!r} is not a port from 1 to 65535, or a range of them")
    return range(int(found[1]), int(found[2] or found[1]) + 1)


def ports(entry: Any) -> list[Model]:
    """Return the long form of `[ADDRESS:][PUBLISHED:]TARGET[/PROTOCOL]`.

    A range becomes one entry for each port.
    """
    if isinstance(entry, dict):
        if "target" not in entry:
            raise ValueError("a port needs a target")
        long = {"mode": "ingress", "protocol": "tcp", **entry, "target": port_range(str(entry["target"]))[0]}
        long["protocol"] = long["protocol"].lower() or "tcp"
        return [long | ({"published": str(entry["published"])} if "published" in entry else {})]
    text, _, protocol = str(entry).partition("/")
    rest, _, target = text.rpartition(":")
    address, _, published = rest.rpartition(":")
    targets = port_range(target)
    common = {"mode": "ingress", "protocol": protocol.lower() or "tcp"}
    if address:
        common["host_ip"] = str(ipaddress.ip_address(address.strip("[]")))
    if not published:
        return [{**common, "target": number} for number in targets]
    numbers = port_range(published)
    if len(targets) == 1:
        return [{**common, "target": targets[0], "published": published}]
    if len(numbers) != len(targets):
        raise ValueError(f"the ranges of {entry!r} differ in length")
    return [{**common, "target": t, "published": str(p)} for p, t in zip(numbers, targets, strict=True)]


def volume(text: str, warn: Callable[[str], None]) -> Model:
    """Return the long form of `[SOURCE:]TARGET[:OPTIONS]`."""
    words = text.split(":")
    if re.match(r"[a-zA-Z]:\\", text):
        raise ValueError(f"{text!r} is a Windows path, but nodes run Linux: use a relative path")
    if len(words) > 3 or not all(words):
        raise ValueError(f"{text!r} is not SOURCE:TARGET or SOURCE:TARGET:OPTIONS")
    if len(words) == 1:
        return {"type": "volume", "target": text}
    kind = "bind" if words[0][0] in "./~" else "volume"
    long: Model = {"type": kind, "source": words[0], "target": words[1]}
    options = words[2].split(",") if len(words) == 3 else []
    for option in options:
        if option and option not in _VOLUME_OPTIONS:
            warn(f"the unknown option {option!r} is ignored{suggestion(option, _VOLUME_OPTIONS)}")
        elif option in ("ro", "rw"):
            long["read_only"] = option == "ro"
        elif option == "nocopy":
            long["volume"] = {"nocopy": True}
        elif option in ("z", "Z", *_PROPAGATIONS):
            long.setdefault("bind", {})["propagation" if option in _PROPAGATIONS else "selinux"] = option
    return long


def device(text: str) -> Model:
    """Return the long form of `SOURCE[:TARGET[:PERMISSIONS]]`."""
    source, target, permissions = [*text.split(":"), "", ""][:3]
    return {"source": source, "target": target or source, "permissions": permissions or "rwm"}


def command(value: Any, warn: Callable[[str], None]) -> Any:
    """Return the words of a command.

    Unlike in a shell, a backslash escapes any character outside single quotes.
    """
    if not isinstance(value, str):
        return value
    if (start := _BEFORE_OPERATOR.match(value)) and (operator := start["operator"]):
        if operator in "`(":
            warn(
                "it is not run by a shell, and unlike Compose, h9s splits `...` and $(...) at spaces: use sh "
                "-c"
            )
        elif _COMMAND.fullmatch(value):
            warn(
                f"it is not run by a shell: Compose drops everything from {operator} onwards, but h9s passes "
                "it on; use sh -c"
            )
        else:
            # The text after the operator cannot be split into words, for example because of an open quote.
            warn(f"it is not run by a shell, and everything from {operator} onwards is dropped: use sh -c")
            value = start[0][:-1]
    if not _COMMAND.fullmatch(value):
        raise ValueError("a quote is not closed, or it ends with a backslash")
    return [_PIECE.sub(_unquoted, word[0]) for word in _WORD.finditer(value)]


def _unquoted(piece: re.Match[str]) -> str:
    text = piece[0]
    if text[0] == "'":
        return text[1:-1]
    body = text[1:-1] if text[0] == '"' else text
    return re.sub(r"(?s)\\(.)", lambda escape: _ESCAPES.get(escape[1], escape[1]), body)


def boolean(value: Any) -> bool | None:
    """Return the value as a boolean, or None if it is neither true nor false."""
    return _BOOLEANS.get(str(value).lower())


def text_of(value: Any) -> str:
    """Return a scalar as Compose writes it into a variable or label."""
    if isinstance(value, bool):
        return str(value).lower()
    return str(int(value) if isinstance(value, float) and value.is_integer() else value)


def mapping(value: Any) -> dict[str, str | None]:
    """Return a mapping, or a list of `NAME=value`, as a mapping of texts. A name alone gets None."""
    if isinstance(value, dict):
        return {name: None if item is None else text_of(item) for name, item in value.items()}
    return {
        name: item if equals else None for name, equals, item in (e.partition("=") for e in value) if name
    }


def hosts(value: Any) -> list[str]:
    """Return the entries of `extra_hosts` as `NAME=ADDRESS`."""
    if isinstance(value, dict):
        value = [f"{name}={one}" for name, item in value.items() for one in listed(item)]
    found = []
    for entry in value:
        name, separator, addresses = entry.partition("=" if "=" in entry else ":")
        if not separator:
            raise ValueError(f"{entry!r} is not NAME=ADDRESS")
        found += [
            f"{each}={address.strip('[]')}" for each in name.split() for address in addresses.split(",")
        ]
    return found


def listed(value: Any) -> list[Any]:
    """Return a list as it is, anything else as a list of one."""
    return value if isinstance(value, list) else [value]
