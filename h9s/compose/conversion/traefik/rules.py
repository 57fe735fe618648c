"""Reads the rule of a router, in the syntax of Traefik 2 and 3. Pure."""

from __future__ import annotations

import re
from collections import deque
from typing import NamedTuple

_TEXT = r"""`[^`]*`|"[^"]*\""""
_TOKEN = re.compile(rf"\s*(&&|\|\||[!()]|\w+\s*\((?:{_TEXT}|[\s,])*\))")
#: A plain path: it has no `{name:pattern}` of Traefik 2, and no character that a URL would encode.
_PATH = re.compile(r"/[\w./~@:+,=-]{0,200}", re.ASCII)
_MAX_LENGTH = 4096
_MAX_NESTING = 20
_MAX_MATCHES = 100


class Match(NamedTuple):
    """The requests that one alternative of a rule matches.

    An empty `host` stands for any host. `path` is a prefix, unless `is_whole_path`.
    """

    host: str = ""
    path: str = "/"
    is_whole_path: bool = False
    #: The name of a further condition that an Ingress cannot test, such as "Header" or "a negation". If it
    #: is set, the rule matches only some of the requests with this host and path.
    lacks: str = ""

    def covers(self, other: Match) -> bool:
        """Return whether this match includes all requests of the other one."""
        if self.host not in ("", other.host):
            return False
        if self.is_whole_path:
            return other.is_whole_path and other.path == self.path
        return other.path.startswith(self.path)


def parse_rule(text: str) -> list[Match]:
    """Return the alternatives of a rule. Raises ValueError."""
    if len(text) > _MAX_LENGTH:
        raise ValueError(f"its rule is longer than {_MAX_LENGTH} characters")
    tokens, position = deque[str](), 0
    while found := _TOKEN.match(text, position):
        tokens.append(found[1])
        position = found.end()
    matches = _any_of(tokens, 0)
    if tokens or text[position:].strip():
        raise ValueError("its rule is malformed")
    return matches


def _take_if(tokens: deque[str], token: str) -> bool:
    """Remove the next token if it is this one, and return whether it was."""
    return bool(tokens and tokens[0] == token and tokens.popleft())


def _any_of(tokens: deque[str], depth: int) -> list[Match]:
    """Parse operands joined by `&&` and `||`, and return the alternatives."""
    found: list[Match] = []
    while True:
        matches = _operand(tokens, depth)
        while _take_if(tokens, "&&"):
            others = _operand(tokens, depth)
            matches = _limited([both for a in matches for b in others if (both := _both(a, b))])
        found = _limited(found + matches)
        if not _take_if(tokens, "||"):
            return found


def _limited(matches: list[Match]) -> list[Match]:
    if len(matches) > _MAX_MATCHES:
        raise ValueError(f"its rule has more than {_MAX_MATCHES} hosts and paths")
    return matches


def _operand(tokens: deque[str], depth: int) -> list[Match]:
    if depth > _MAX_NESTING:
        raise ValueError("its rule is nested too deeply")
    if _take_if(tokens, "!"):
        # An Ingress cannot negate, so the operand is parsed only to get past it.
        _operand(tokens, depth + 1)
        return [Match(lacks="a negation")]
    if _take_if(tokens, "("):
        matches = _any_of(tokens, depth + 1)
        if _take_if(tokens, ")"):
            return matches
    elif tokens and tokens[0][0].isalpha():
        name, _, rest = tokens.popleft().partition("(")
        return _limited([_matcher(name.strip(), text[1:-1]) for text in re.findall(_TEXT, rest)])
    raise ValueError("its rule is malformed")


def _matcher(name: str, value: str) -> Match:
    if name.lower() in ("host", "hostheader"):
        # An empty host, as from a variable that is not set, must not mean every host. It gets the invalid
        # name of two backticks.
        return Match(host=value.lower().removesuffix(".") or "``")
    if name.lower() not in ("path", "pathprefix"):
        return Match(lacks=name)
    plain = _PATH.match(value)
    if plain and plain[0] == value:
        return Match(path=value, is_whole_path=name.lower() == "path")
    return Match(path=plain[0] if plain else "/", lacks="a path with special characters")


def _both(a: Match, b: Match) -> Match | None:
    """Return the match for the requests that both `a` and `b` match, or None if there are none."""
    if a.host and b.host and a.host != b.host:
        return None
    host = a.host or b.host
    lacks = a.lacks or b.lacks
    a = a._replace(host=host, lacks=lacks)
    b = b._replace(host=host, lacks=lacks)
    if a.covers(b):
        return b
    if b.covers(a):
        return a
    return None
