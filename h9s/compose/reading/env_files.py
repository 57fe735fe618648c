"""Reads `.env`, `env_file` and `label_file`. python-dotenv parses; variables are replaced as in Compose."""

from __future__ import annotations

import io
import re
from collections import ChainMap
from collections.abc import Callable, Mapping
from pathlib import Path

from dotenv.parser import parse_stream

from h9s.compose import files
from h9s.compose.reading.interpolation import interpolate
from h9s.errors import InvalidError

#: Compose also takes `NAME: value`.
_COLON = re.compile(r"\A(\s*(?:export[ \t]+)?[\w.-]+)[ \t]*:")
_QUOTE = re.compile(r"[^=]*=[ \t]*(['\"]?)")


def read_env_file(
    path: str | Path,
    known: Mapping[str, str],
    warn: Callable[[str], None],
    *,
    earlier: Mapping[str, str],
    raw: bool = False,
) -> dict[str, str]:
    """The variables of a file. Values may refer to those in `known` and, after these, to earlier lines and
    to those of `earlier` files. A name alone has its value in `known`. `raw`: quotes and `$` mean nothing.
    Raises InvalidError."""
    text = files.read_text(path).replace("\r\n", "\n")
    if raw:
        return _raw(text, known)
    found: dict[str, str] = {}
    visible = ChainMap(dict(known), found, dict(earlier))
    size = 0
    for binding in parse_stream(io.StringIO(text)):
        written = binding.original.string
        line = binding.original.line + written[: len(written) - len(written.lstrip())].count("\n")
        place = f"{files.shown(path)}:{line}"
        if _COLON.match(written):
            written = _COLON.sub(r"\1=", written)
            binding = next(parse_stream(io.StringIO(written)))
        if binding.error:
            # Without the line's text: it may be a password.
            raise InvalidError(f"{place}: expected NAME=value; is a quote not closed?")
        if binding.key is None:
            continue
        if binding.value is not None:
            unset: list[str] = []
            try:
                found[binding.key] = _value(binding.value, written, visible, unset)
            except InvalidError as error:
                raise InvalidError(f"{place}: {binding.key}: {error.message}") from error
            if unset:
                warn(f"{place}: {binding.key}: a variable in it is not set, and is empty; '...' keeps a $")
            if (size := size + len(found[binding.key])) > files.MAX_BYTES:
                raise InvalidError(f"{place}: the values are larger than 1 MiB")
        elif binding.key in known:
            found[binding.key] = known[binding.key]
    return found


def _value(parsed: str, written: str, variables: Mapping[str, str], unset: list[str]) -> str:
    quote = _QUOTE.match(written)
    if quote and quote[1] == "'":
        # The parser takes two backslashes for one, Compose does not.
        return written[quote.end() :][: _quoted_length(written[quote.end() :])].replace("\\'", "'")
    return interpolate(parsed.replace("\\$", "$$") if quote and quote[1] else parsed, variables, unset.append)


def _quoted_length(text: str) -> int:
    end = re.match(r"(?:\\.|[^'\\])*", text, re.DOTALL)
    return end.end() if end else 0


def _raw(text: str, known: Mapping[str, str]) -> dict[str, str]:
    lines = (line.lstrip().partition("=") for line in text.split("\n"))
    return {
        name: value if equals else known[name]
        for name, equals, value in lines
        if name and not name.startswith("#") and (equals or name in known)
    }
