"""Recognizes what people paste in place of a manifest, or along with it. Pure."""

from __future__ import annotations

import json
import re
import unicodedata
from bisect import bisect_right
from typing import Any

import yaml

#: Spaces that YAML takes for letters, and characters without a width.
_ODD = "[\xa0\xad\u1680\u180e\u2000-\u200f\u202a-\u202f\u205f-\u2064\u3000\ufeff]"
_ANY_ODD = re.compile(_ODD)
#: In the indentation, around a key or its colon, or at the ends of a value of one word.
_MISPLACED = re.compile(
    rf"""[ -]*+ (?:
        | [\w./"'-]++ (?={_ODD}++\ *+:)
        | [\w./"'-]++ :\ *+
        | (?:[\w./"'-]++ :\ ++)? [!"$-~]++ \ *+ (?={_ODD}++\ *+(?:$|\#))
    ) {_ODD}""",
    re.ASCII | re.VERBOSE,
)
_FENCE = re.compile(r" *(?:```|~~~)")
_TOP_KEY = re.compile(r"""^["']?(services|include|kind|apiVersion)["']?[ \t]*:""", re.MULTILINE)


def is_compose_file(text: str) -> bool:
    """Return whether a text, which may be malformed, is meant as a Compose file."""
    text = text.removeprefix("\ufeff")
    keys = set(_TOP_KEY.findall(text))
    if text.lstrip().startswith("{"):
        try:
            keys = set(json.loads(text))
        except (ValueError, RecursionError):
            return False
    return bool(keys & {"services", "include"}) and not keys & {"kind", "apiVersion"}


def needs_quotes(text: str) -> bool:
    """Return whether `stray_character` could take a part of this value for a mistake."""
    return not text.isascii() and _ANY_ODD.search(text) is not None


def stray_character(text: str, loader: Any) -> tuple[int, str] | None:
    """Return the first line with a Markdown fence, or with an invisible character that changes how YAML is
    read, and what is wrong. In quotes and in `|` and `>` texts both are the user's own."""
    if not ("```" in text or "~~~" in text or _ANY_ODD.search(text, 1 if text[:1] == "\ufeff" else 0)):
        return None
    starts, ends, broken = [], [], None
    try:
        for token in yaml.scan(text, Loader=loader):
            if isinstance(token, yaml.ScalarToken) and not token.plain:
                starts.append((token.start_mark.line, token.start_mark.column))
                ends.append((token.end_mark.line, token.end_mark.column))
    except yaml.MarkedYAMLError as error:
        broken = error.problem_mark.line if error.problem_mark else 0
    lines = text.removeprefix("\ufeff").splitlines()
    for number, line in enumerate(lines if broken is None else lines[: broken + 1]):
        odd = _MISPLACED.match(line) or (_ANY_ODD.search(line) if number == broken else None)
        is_fence = bool(_FENCE.match(line)) and (broken is not None or line[0] != " ")
        place = (number, odd.end() - 1 if odd else len(line) - len(line.lstrip()))
        quoted = bisect_right(starts, place) - 1
        if quoted >= 0 and place < ends[quoted]:
            continue
        if is_fence:
            return number + 1, f"{line.strip()[:3]} is a Markdown code fence, not YAML: delete this line"
        if odd:
            name = f"{unicodedata.name(odd[0][-1]).lower()} (U+{ord(odd[0][-1]):04X})"
            advice = "delete it or write a plain space; in quotes it is kept"
            return number + 1, f"column {odd.end()} has a {name}: {advice}"
    return None
