"""Kubernetes' functions of semantic versions (semver.org, 2.0.0)."""

from __future__ import annotations

import re
from dataclasses import dataclass

from h9s.cel.errors import EvaluationError
from h9s.cel.library.overloads import Overload, comparisons, succeeds
from h9s.cel.values import TYPE_NAMES

_NUMBER = r"(0|[1-9][0-9]{0,17})"
_IDENTIFIERS = r"([0-9A-Za-z-]+(?:\.[0-9A-Za-z-]+)*)"
_VERSION = re.compile(rf"{_NUMBER}\.{_NUMBER}\.{_NUMBER}(?:-{_IDENTIFIERS})?(?:\+{_IDENTIFIERS})?")


@dataclass(frozen=True, order=True, slots=True)
class Version:
    """A semantic version. The fields are in the order of their precedence."""

    major: int
    minor: int
    patch: int
    is_release: bool
    #: A sort key for each identifier: (0, length, digits) for a number, and (1, 0, word) for a word. So
    #: numbers come before words, and compare by their value.
    prerelease: tuple[tuple[int, int, str], ...]


TYPE_NAMES[Version] = "kubernetes.Semver"


def _parse(text: str, normalize: bool = False) -> Version:
    match = _VERSION.fullmatch(_normalized(text) if normalize else text)
    words = match[4].split(".") if match and match[4] else []
    if match is None or any(word.isdigit() and word != "0" and word[0] == "0" for word in words):
        raise EvaluationError(f"{text[:80]!r} is not a semantic version, such as 1.2.3")
    prerelease = tuple((0, len(word), word) if word.isdigit() else (1, 0, word) for word in words)
    return Version(int(match[1]), int(match[2]), int(match[3]), not words, prerelease)


def _normalized(text: str) -> str:
    """Return a version without a `v` and leading zeros, and with all three numbers."""
    parts = [re.sub(r"^0+(?=[0-9])", "", part) for part in text.removeprefix("v").split(".", 2)]
    return ".".join([*parts, "0", "0"][:3]) if parts[-1].isdigit() else ".".join(parts)


OVERLOADS = [
    *(Overload("semver", parameters, Version, _parse) for parameters in ((str,), (str, bool))),
    *(Overload("isSemver", parameters, bool, succeeds(_parse)) for parameters in ((str,), (str, bool))),
    Overload(".major", (Version,), int, lambda version: version.major),
    Overload(".minor", (Version,), int, lambda version: version.minor),
    Overload(".patch", (Version,), int, lambda version: version.patch),
    *comparisons(Version, lambda version: version),
]
