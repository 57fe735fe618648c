"""Regular expressions in the paths of Ingresses. No I/O.

HAProxy rejects a whole configuration for one expression that its library, PCRE, cannot compile. So this
module accepts only a subset of the syntax, which PCRE always compiles.
"""

from __future__ import annotations

import re
from functools import lru_cache
from typing import NamedTuple

MAX_LENGTH = 512
#: PCRE compiles `(ab){3}` as three copies of the group, and limits the size of the result.
_MAX_EXPANDED_LENGTH = 2048
_MAX_GROUPS = 50
#: PCRE gives up after this many steps; without the limit, a match can take seconds.
MATCH_LIMIT = 10_000

#: One character in a class `[...]`, plain or escaped.
_MEMBER = r"(?:[^\\\[\]-]|\\[^A-Za-z0-9])"
#: One piece of an accepted expression. An `atom` matches one character, and `other` is `|` or an anchor.
_TOKEN = re.compile(
    rf"""(?P<atom>[^\\\[\](){{}}*+?|^$]|\\[^A-Za-z0-9]|\\[dDsSwW]
        |\[(?![:=]|\.[^\]]*\.\])\^?+-?
            (?>(?:\\[dDsSwW](?!-[^\]])|{_MEMBER}(?:-{_MEMBER})?|(?<=-.)-)+)-?\]|\[\.\])
    |(?P<open>\((?:\?[:=!])?)
    |(?P<close>\))
    |(?P<repeat>(?:[*+?]|\{{(?P<least>\d{{1,3}})(?:,(?P<most>\d{{0,3}}))?\}})\??)
    |(?P<other>[|^$]|\\[bB])""",
    re.VERBOSE | re.ASCII,
)
#: Python warns that these may get a meaning in a class.
_SET_OPERATOR = re.compile(r"--|&&|~~|\|\|")
#: Plain characters, up to one that a quantifier may make optional.
_LITERAL = re.compile(r"(?:(?:[\w/~-]|\\\.)(?![*?{]))*", re.ASCII)


class PatternError(ValueError):
    """A path that is not accepted as a regular expression; the message says why."""


class Pattern(NamedTuple):
    """The regular expression of a path.

    `text` matches the beginning of a path, whatever the case. Each path that it matches begins with
    `literal`, which is in lower case.
    """

    text: str
    literal: str


@lru_cache(maxsize=8192)
def pattern_of(path: str) -> Pattern:
    """Return the regular expression that a path stands for. Raises PatternError."""
    text = path.removeprefix("(?i)").removeprefix("^") or "/"
    if len(text) > MAX_LENGTH:
        raise PatternError(f"it has {len(text)} characters; the limit is {MAX_LENGTH}")
    if not re.fullmatch(r"[!-~]+", text):
        raise PatternError("write spaces and characters outside ASCII as in a URL (%20)")
    has_alternatives = _check_tokens(text)
    try:
        re.compile(text)
    except re.error as error:
        raise PatternError(error.msg) from None
    # With alternatives, the paths that match need not have a common beginning.
    return Pattern(text, "" if has_alternatives else literal_of(text))


def literal_of(path: str) -> str:
    """Return the plain text at the beginning of a regular expression, in lower case."""
    match = _LITERAL.match(path.removeprefix("(?i)").removeprefix("^")[:MAX_LENGTH])
    assert match is not None
    return match[0].replace("\\", "").lower()


def _check_tokens(text: str) -> bool:
    """Raise PatternError unless the expression is accepted, and return whether it has a `|` outside all
    groups."""
    position = 0
    depth = 0
    groups = 0
    # An upper limit for how often PCRE writes out any part of the expression.
    copies = 1
    previous: str | None = None
    has_alternatives = False
    while position < len(text):
        token = _TOKEN.match(text, position)
        if (
            token is None
            or (token["repeat"] and previous not in ("atom", "close"))
            or _SET_OPERATOR.search(token[0])
        ):
            raise PatternError(f"{text[position : position + 10]!r} is not supported")
        if token["least"] and previous == "close":
            copies *= max(int(token["least"]) + 1, int(token["most"] or 0))
        if token["open"]:
            groups += 1
            depth += 1
        if token["close"]:
            depth -= 1
        if token[0] == "|" and depth == 0:
            has_alternatives = True
        position = token.end()
        previous = token.lastgroup
    if groups > _MAX_GROUPS or copies * len(text) > _MAX_EXPANDED_LENGTH:
        raise PatternError("it has too many groups, or repeats them too often")
    return has_alternatives
