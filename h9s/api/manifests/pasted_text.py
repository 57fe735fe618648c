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
#: Matches a line up to an odd character that is in the indentation, around a key or its colon, or at either
#: end of a value of one word. The four alternatives are: the indentation (the empty one), before a key's
#: colon, after the colon, and after the value.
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
    read, and what is wrong. In quotes and in `|` and `>` texts, both count as intended. `loader` is the
    PyYAML class that scans the text."""
    has_fence = "```" in text or "~~~" in text
    after_byte_order_mark = 1 if text[:1] == "\ufeff" else 0
    if not has_fence and not _ANY_ODD.search(text, after_byte_order_mark):
        return None
    # Where each quoted or block scalar starts and ends, and the line at which the scanner fails, if it does.
    starts = []
    ends = []
    broken_line = None
    try:
        for token in yaml.scan(text, Loader=loader):
            if isinstance(token, yaml.ScalarToken) and not token.plain:
                assert token.start_mark is not None
                assert token.end_mark is not None
                starts.append((token.start_mark.line, token.start_mark.column))
                ends.append((token.end_mark.line, token.end_mark.column))
    except yaml.MarkedYAMLError as error:
        broken_line = error.problem_mark.line if error.problem_mark else 0
    lines = text.removeprefix("\ufeff").splitlines()
    if broken_line is not None:
        lines = lines[: broken_line + 1]
    for number, line in enumerate(lines):
        odd = _MISPLACED.match(line)
        if odd is None and number == broken_line:
            odd = _ANY_ODD.search(line)
        # An indented fence is a mistake only if the text cannot be scanned.
        is_fence = bool(_FENCE.match(line)) and (broken_line is not None or line[0] != " ")
        column = odd.end() - 1 if odd else len(line) - len(line.lstrip())
        place = (number, column)
        last_scalar = bisect_right(starts, place) - 1
        if last_scalar >= 0 and place < ends[last_scalar]:
            continue
        if is_fence:
            return number + 1, f"{line.strip()[:3]} is a Markdown code fence, not YAML: delete this line"
        if odd:
            name = f"{unicodedata.name(odd[0][-1]).lower()} (U+{ord(odd[0][-1]):04X})"
            advice = "delete it or write a plain space; in quotes it is kept"
            return number + 1, f"column {odd.end()} has a {name}: {advice}"
    return None
