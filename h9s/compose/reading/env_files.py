"""Reads `.env`, `env_file` and `label_file` as Compose does.

python-dotenv is not used, because it has other escapes and separators.
"""

from __future__ import annotations

import re
from collections import ChainMap
from collections.abc import Callable, Mapping, MutableMapping
from pathlib import Path
from typing import cast

from h9s.api.manifests import text_encoding
from h9s.compose import files
from h9s.compose.reading.interpolation import interpolate
from h9s.errors import InvalidError
from h9s.syntax.control_characters import printable
from h9s.syntax.patterns import possessive

_SPACE = r"[^\S\n]"
_SINGLE, _DOUBLE = (possessive(rf"[^{quote}\\]|\\.") for quote in "'\"")
_STATEMENT = re.compile(
    rf"""\s++ | \#[^\n]*+ |
    (?:export{_SPACE}++)? (?P<name>[^\s=:\#"]*+) {_SPACE}*+ (?:
        [=:] (?P<gap>{_SPACE}*+)
        (?: '(?P<single>{_SINGLE})' | "(?P<double>{_DOUBLE})" | (?!['"])(?P<bare>[^\n]*+) )
        | (?=[\n\#]|\Z)
    )""",
    re.VERBOSE | re.DOTALL,
)
_ESCAPE = re.compile(r'\\(?:([abfnrtv"\\$])|0([0-3][0-7]{2}))')
#: Escapes that h9s 0.3.0 read differently. They get a warning, because the old value may be the password
#: that a database was set up with.
_ONCE_MISREAD = re.compile(r"\\(?:'|\\\$|0[0-3][0-7]{2})")
_ESCAPED = dict(zip('abfnrtv"\\', '\a\b\f\n\r\t\v"\\', strict=True)) | {"$": "$$"}
_NEEDS_NO_QUOTES = re.compile(r"[A-Za-z0-9_./:@,+=-]*")
_ESCAPES = {"\\": "\\\\", '"': '\\"', "$": "$$", "\n": "\\n", "\r": "\\r", "\t": "\\t"}
_WRONG_REFERENCE = "a value has an invalid variable reference: put it in single quotes to keep a literal $"


def read_env_file(
    path: str | Path,
    known: Mapping[str, str],
    warn: Callable[[str], None],
    *,
    earlier: Mapping[str, str],
    raw: bool = False,
    on_unset: Callable[[str], None] = lambda _: None,
) -> dict[str, str]:
    """Return the variables of a file. Raises InvalidError.

    A `$NAME` in a value is looked up in `known`, then in the lines above it, then in `earlier`, which has
    the variables of earlier files. A line with only a name takes its value from `known`. With `raw`,
    quotes and `$` are ordinary characters. `on_unset` gets each variable that is used and has no value.
    """
    # If the project has encrypted files, `stored` has placeholders for their secrets. `reveal` puts the
    # secrets in for parsing, and `origin.variable` returns a placeholder again for an encrypted variable.
    origin = files.SOURCE.get()
    stored = files.read_bytes(path)
    files.note_env_file(path)
    content = origin.reveal(stored)
    text = _text(path, content).replace("\r\n", "\n")
    if "\n" not in text:
        text = text.replace("\r", "\n")
    if raw:
        return {name: origin.variable(path, name, value) for name, value in _raw(text, known).items()}
    variables: dict[str, str] = {}
    # A ChainMap writes only to its first mapping, and nothing is written to this one.
    visible = ChainMap(cast("MutableMapping[str, str]", known), variables, dict(earlier))
    source = files.shown(path)
    is_decrypted = content != stored
    size, position, line = 0, 0, 1
    while position < len(text):
        place = f"{source}:{line}"
        if not (statement := _STATEMENT.match(text, position)):
            # The message does not quote the line, because it may hold a password.
            raise InvalidError(f"{place}: expected NAME=value; is a closing quote missing?")
        position = statement.end()
        line = line + statement[0].count("\n")
        name = (statement["name"] or "").strip("'")
        # `gap` is the space after `=` or `:`. It is None in a line with only a name.
        if name and statement["gap"] is not None:
            remarks: list[str] = []
            # Messages about a decrypted file omit the name: after a stray quote, part of a secret can look
            # like a name.
            named = place if is_decrypted else f"{place}: {name}"
            try:
                value = _value(statement, visible, remarks, on_unset)
            except InvalidError as error:
                # The error quotes a part of the value, which must not be shown for a decrypted file.
                cause = _WRONG_REFERENCE if is_decrypted else error.message
                raise InvalidError(f"{named}: {cause}") from None
            variables[name] = origin.variable(path, name, value)
            if "\ufffd" in value:
                remarks.append("it has characters that are not UTF-8, and these are lost")
            for remark in dict.fromkeys(remarks):
                warn(f"{named}: {remark}")
            if (size := size + len(value)) > files.MAX_BYTES:
                raise InvalidError(f"{place}: the values are larger than 1 MiB")
        elif name in known:
            variables[name] = known[name]
        elif name:
            on_unset(name)
    return variables


def _text(path: str | Path, content: bytes) -> str:
    # Only UTF-16 and UTF-32 have zero bytes. Anything else is read as UTF-8, and invalid bytes are
    # tolerated, because comments are often in an older encoding.
    if b"\0" in content:
        return text_encoding.decode(content, files.shown(path))
    return content.decode("utf-8-sig", "replace")


def _value(
    statement: re.Match[str],
    variables: Mapping[str, str],
    remarks: list[str],
    on_unset: Callable[[str], None],
) -> str:
    if statement["single"] is not None:
        return statement["single"].replace("\\'", "'")
    if statement["double"] is not None:
        text = _ESCAPE.sub(lambda it: _ESCAPED[it[1]] if it[1] else chr(int(it[2], 8)), statement["double"])
        if _ONCE_MISREAD.search(statement["double"]):
            remarks.append("its backslash is read as Compose reads it, so h9s 0.3.0 gave it another value")
    else:
        text = re.split(r"\s#", statement["gap"] + statement["bare"], maxsplit=1)[0].strip()
        if text != statement["bare"].partition(" #")[0].strip():
            remarks.append("Compose treats the comment as part of the value, and h9s does not")

    def note_unset(name: str) -> None:
        remarks.append("a variable in it is not set, so it is empty; use single quotes to keep a literal $")
        on_unset(name)

    return interpolate(text, variables, note_unset)


def _raw(text: str, known: Mapping[str, str]) -> dict[str, str]:
    variables = {}
    for line in text.split("\n"):
        name, equals, value = line.lstrip().partition("=")
        if not name or name.startswith("#"):
            continue
        if equals:
            variables[name] = value
        elif name in known:
            variables[name] = known[name]
    return variables


def quoted(value: str) -> str:
    """Return a value as one line, in a form that h9s and Compose both read back exactly from an env file."""
    if _NEEDS_NO_QUOTES.fullmatch(value):
        return value
    if value.isprintable() and "'" not in value and "\\" not in value:
        return f"'{value}'"
    return '"' + "".join(map(_escaped, value)) + '"'


def _escaped(character: str) -> str:
    if character in _ESCAPES:
        return _ESCAPES[character]
    is_control = printable(character) != character
    return f"\\0{ord(character):03o}" if is_control else character
