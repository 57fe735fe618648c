"""Kubernetes' named formats: `format.dns1123Label().validate(name)`."""

from __future__ import annotations

import re
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial

from h9s.cel.library.network import parse_url
from h9s.cel.library.overloads import Overload, succeeds
from h9s.cel.times import Timestamp
from h9s.cel.values import NONE, TYPE_NAMES, Optional
from h9s.syntax import names

#: Says what is wrong with a text; "" if nothing is.
_Problem = Callable[[str], str]

_UUID = re.compile(r"[0-9a-f]{8}(?:-?[0-9a-f]{4}){3}-?[0-9a-f]{12}", re.IGNORECASE | re.ASCII)
_BASE64 = re.compile(r"(?:[A-Za-z0-9+/]{4})*(?:[A-Za-z0-9+/]{2}==|[A-Za-z0-9+/]{3}=)?")
_is_timestamp = succeeds(Timestamp.parse)


@dataclass(frozen=True, slots=True)
class Format:
    """A named format, such as the result of `format.dns1123Label()`."""

    name: str


TYPE_NAMES[Format] = "kubernetes.NamedFormat"


def _dns1035_label_problem(text: str) -> str:
    return names.dns_label_problem(text) or ("" if text[0].isalpha() else "must begin with a letter")


def _prefix(problem: _Problem) -> _Problem:
    """Turn the check of a name into that of a prefix, which may end with a dash because a suffix will
    follow."""
    return lambda text: problem(f"{text[:-1]}a" if len(text) > 1 and text.endswith("-") else text)


def _unless(test: Callable[[str], object], message: str) -> _Problem:
    return lambda text: "" if test(text) else message


_PROBLEMS: dict[str, _Problem] = {
    "dns1123Label": names.dns_label_problem,
    "dns1123Subdomain": names.dns_subdomain_problem,
    "dns1035Label": _dns1035_label_problem,
    "dns1123LabelPrefix": _prefix(names.dns_label_problem),
    "dns1123SubdomainPrefix": _prefix(names.dns_subdomain_problem),
    "dns1035LabelPrefix": _prefix(_dns1035_label_problem),
    "qualifiedName": names.label_key_problem,
    "labelValue": names.label_value_problem,
    "uri": _unless(succeeds(parse_url), "invalid URI"),
    "uuid": _unless(_UUID.fullmatch, "does not match the UUID format"),
    "byte": _unless(_BASE64.fullmatch, "invalid base64"),
    # A date alone, such as 2024-01-31, has 10 characters.
    "date": _unless(lambda text: len(text) == 10 and _is_timestamp(text), "invalid date"),
    "datetime": _unless(lambda text: len(text) > 10 and _is_timestamp(text), "invalid datetime"),
}


def _validate(named: Format, text: str) -> Optional:
    problem = _PROBLEMS[named.name](text)
    return Optional([problem]) if problem else NONE


OVERLOADS = [
    *(Overload(f"format.{name}", (), Format, partial(Format, name)) for name in _PROBLEMS),
    Overload(
        "format.named", (str,), Optional, lambda name: Optional(Format(name)) if name in _PROBLEMS else NONE
    ),
    Overload(".validate", (Format, str), Optional, _validate),
]
