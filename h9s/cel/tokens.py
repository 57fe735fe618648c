"""Divides an expression into tokens, and reads its literals."""

from __future__ import annotations

import math
import re
from typing import Any, NamedTuple

from h9s.cel.errors import CompileError
from h9s.cel.values import UInt

LITERAL, NAME, QUOTED_NAME, END = "literal", "name", "quoted name", "end"

_TOKEN = re.compile(
    r"""
      (?P<space>[ \t\r\n\f]+|//[^\n]*)
    | (?P<double>[0-9]*\.[0-9]+(?:[eE][+-]?[0-9]+)?|[0-9]+[eE][+-]?[0-9]+)
    | (?P<integer>(?:0[xX][0-9a-fA-F]+|[0-9]+)[uU]?)
    | (?P<string>(?P<prefix>[bB]?[rR]?)(?P<quote>"{3}|'{3}|"|'))
    | (?P<name>[A-Za-z_][A-Za-z0-9_]*)
    | (?P<quoted>`[A-Za-z0-9_./ -]+`)
    | (?P<operator>[=!<>]=|&&|\|\||[-+*/%!<>?:.,()\[\]{}])
    """,
    re.VERBOSE,
)
_ESCAPE = re.compile(r"\\(?:([0-3][0-7]{2})|[xX]([0-9a-fA-F]{2})|u([0-9a-fA-F]{4})|U([0-9a-fA-F]{8})|(.))")
_ESCAPED = dict(zip("abfnrtv\\?\"'`", "\a\b\f\n\r\t\v\\?\"'`", strict=True))
_WORDS = {"true": True, "false": False, "null": None}
_HINTS = {"=": "==", "&": "&&", "|": "||"}


class Token(NamedTuple):
    """A token of an expression, with its offset in the text."""

    #: One of the constants above, or the operator itself.
    kind: str
    value: Any
    offset: int


def tokens(text: str) -> list[Token]:
    """Return the tokens of an expression, of which the last is END. Raises CompileError."""
    found: list[Token] = []
    offset = 0
    while offset < len(text):
        match = _TOKEN.match(text, offset)
        if match is None:
            hint = f", did you mean '{_HINTS[text[offset]]}'?" if text[offset] in _HINTS else ""
            raise CompileError(f"Syntax error: unexpected {text[offset]!r}{hint}", text, offset)
        word = match[0]
        end = match.end()
        match match.lastgroup:
            case "double" | "integer":
                found.append(Token(LITERAL, _number(match), offset))
            case "string":
                value, end = _string(match)
                found.append(Token(LITERAL, value, offset))
            case "name" if word in _WORDS:
                found.append(Token(LITERAL, _WORDS[word], offset))
            case "name" | "operator":
                is_operator = not match["name"] or word == "in"
                found.append(Token(word if is_operator else NAME, word, offset))
            case "quoted":
                found.append(Token(QUOTED_NAME, word[1:-1], offset))
        offset = end
    return [*found, Token(END, None, len(text))]


def _number(match: re.Match[str]) -> float:
    word = match[0].lower()
    if match["double"]:
        if math.isfinite(float(word)):
            return float(word)
    elif len(word) < 100:
        number = int(word.rstrip("u"), 16 if word.startswith("0x") else 10)
        if number < 2**64:
            return UInt(number) if word.endswith("u") else number
    raise CompileError("Syntax error: the number is too large", match.string, match.start())


def _string(opening: re.Match[str]) -> tuple[str | bytes, int]:
    """Return the value of the literal, and where it ends."""
    text = opening.string
    quote = opening["quote"]
    prefix = opening["prefix"].lower()
    value = bytearray()
    offset = opening.end()
    while not text.startswith(quote, offset):
        if offset >= len(text) or (len(quote) == 1 and text[offset] in "\r\n"):
            raise CompileError("Syntax error: the string is not closed", text, opening.start())
        if text[offset] == "\\" and "r" not in prefix:
            escape = _ESCAPE.match(text, offset)
            part = escape and _unescaped(escape, as_bytes="b" in prefix)
            if not escape or not part:
                raise CompileError(f"Syntax error: invalid escape {text[offset : offset + 2]}", text, offset)
            value += part
            offset = escape.end()
        else:
            value += text[offset].encode(errors="replace")
            offset += 1
    return bytes(value) if "b" in prefix else value.decode(), offset + len(quote)


def _unescaped(escape: re.Match[str], *, as_bytes: bool) -> bytes:
    """Return the bytes that an escape stands for, which are empty if there is no such escape."""
    octal, byte, short, long, letter = escape.groups()
    if letter:
        return _ESCAPED.get(letter, "").encode()
    code = int(octal, 8) if octal else int(byte or short or long, 16)
    if as_bytes:
        return bytes([code]) if octal or byte else b""
    return chr(code).encode(errors="ignore") if code <= 0x10FFFF else b""
