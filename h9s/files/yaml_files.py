"""Reads and writes configuration files in YAML.

Simple files are parsed here with regular expressions, and PyYAML is imported only for the others. Skipping
that import saves 8 % of the time of a short howbectl command.
"""

from __future__ import annotations

import os
import re
from pathlib import Path
from typing import Any, TextIO

from h9s.errors import UsageError, usage_error_from_os

#: What a client configuration consists of: names, each with a word or an address, a list of them, or a block
#: of text. The patterns leave out all that could mean something else in YAML, such as `no` and `1:30`.
_WORD = r"(?!(?:null|true|false|yes|no|on|off)\b)[a-z][a-zA-Z0-9.-]*"
_VALUE = rf"(?:{_WORD}|[0-9]+\.[0-9]+\.[0-9]+\.[0-9]+)(?::[0-9]+)?"
_LINE = r"[a-zA-Z0-9+/=-][a-zA-Z0-9+/= -]*"
_ENTRY = re.compile(rf"({_WORD}):(?: ({_VALUE})|((?:\n- {_VALUE})+)| \|((?:\n  {_LINE})+))\n")


def read_yaml(path: str | os.PathLike[str], *, what: str) -> Any:
    """Return the file's one document, in UTF-8 or UTF-16.

    Raises UsageError, in one line, if the file cannot be read or is no YAML. The error calls the file `what`,
    such as "the configuration".
    """
    with usage_error_from_os(f"cannot read {what} {path}"):
        content = Path(path).read_bytes()
    simple = _read_simple(content)
    if simple is not None:
        return simple
    import yaml

    try:
        # PyYAML gets the bytes, and detects the encoding from the first few.
        return yaml.safe_load(content)
    except (yaml.YAMLError, UnicodeDecodeError, ValueError) as error:
        raise UsageError(f"{what} {path} is not YAML: {_reason(error)}") from error


def write_yaml(document: Any, file: TextIO) -> None:
    """Write one document, text of several lines (PEM) as blocks that people can read."""
    import yaml

    class Dumper(yaml.SafeDumper):
        pass

    def represent_text(dumper: yaml.SafeDumper, text: str) -> yaml.ScalarNode:
        return dumper.represent_scalar("tag:yaml.org,2002:str", text, style="|" if "\n" in text else None)

    Dumper.add_representer(str, represent_text)
    yaml.dump(document, file, Dumper=Dumper, sort_keys=False)


def _read_simple(content: bytes) -> dict[str, Any] | None:
    """Return what PyYAML would make of a simple file, or None if it takes PyYAML to tell."""
    # Latin-1 decodes any bytes. The patterns match only ASCII, so everything else is left to PyYAML.
    text = content.decode("latin-1")
    document: dict[str, Any] = {}
    end = 0
    while end < len(text):
        entry = _ENTRY.match(text, end)
        if entry is None:
            return None
        end = entry.end()
        name, value, words, block = entry.groups()
        if block:
            document[name] = block.replace("\n  ", "\n")[1:] + "\n"
        else:
            document[name] = value or words.split("\n- ")[1:]
    return document or None


def _reason(error: Exception) -> str:
    mark = getattr(error, "problem_mark", None)
    if mark is None:
        return " ".join(str(error).split())
    return (
        f"line {mark.line + 1}, column {mark.column + 1}: {getattr(error, 'problem', None) or 'cannot go on'}"
    )
