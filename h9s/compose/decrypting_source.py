"""A source of files some of which sops has encrypted.

What is decrypted is handed out as random *placeholders*, which only become values inside a Secret. So no
other object and no message can have such a value.
"""

from __future__ import annotations

import random
import re
from abc import ABC, abstractmethod
from dataclasses import dataclass, field
from pathlib import Path
from typing import TYPE_CHECKING, NamedTuple

from h9s.api.objects import object_name
from h9s.api.stacks.syncs import SOPS_MARK
from h9s.compose import files
from h9s.errors import InvalidError

if TYPE_CHECKING:
    from h9s.compose.conversion.stack import Conversion

ADVICE = (
    "only Secrets get encrypted values: if it is not secret, leave it readable with sops' --encrypted-regex, "
    "or move it to a file that is not encrypted"
)
_USUAL_NAME = re.compile(r"[a-zA-Z_][-._a-zA-Z0-9]{0,252}")
_ASSIGNMENT = re.compile(rb"(?m)^(?:\xef\xbb\xbf)?(?:export +)?([\w.-]+) *=(ENC\[)?")
_CHOOSE_OBJECTS = ("COMPOSE_FILE", "COMPOSE_PROFILES", "COMPOSE_PROJECT_NAME")


def new_prefix(rng: random.Random) -> str:
    """Return the beginning of placeholders. It is random, so that no file can contain a placeholder."""
    return f"sops{rng.randbytes(8).hex()}x"


class Hidden(NamedTuple):
    """What a placeholder stands for."""

    #: What messages call it.
    name: str
    value: bytes


@dataclass
class Placeholders:
    """What a source has handed out so far."""

    #: A placeholder has its index in this list.
    hidden: list[Hidden] = field(default_factory=list)
    #: By encrypted file: the variables that it names openly, each with whether its value is readable too.
    named: dict[str, dict[bytes, bool]] = field(default_factory=dict)


class DecryptingSource(files.Source, ABC):
    """Serves placeholders for encrypted files and variables. `prefix` comes from `new_prefix`."""

    def __init__(self, prefix: str, found: Placeholders) -> None:
        self.found = found
        self._prefix = prefix
        self._placeholder = re.compile(rf"{prefix}(\d+)x".encode(), re.IGNORECASE)

    @abstractmethod
    def name(self, path: str | Path) -> str:
        """Return what messages call a file."""

    @abstractmethod
    def decrypted(self, path: str | Path, stored: bytes) -> bytes | None:
        """Return the plain content of a file, or None if it is not encrypted. Raises InvalidError."""

    def content(self, path: str | Path, stored: bytes) -> bytes:
        plain = self.decrypted(path, stored)
        if plain is None:
            return stored
        named = self.found.named[str(path)] = {}
        for name, mark in _ASSIGNMENT.findall(stored):
            named[name] = named.get(name, True) and not mark
        return self.hide(f"the file {self.name(path)}", plain).encode()

    def variable(self, path: str | Path, name: str, value: str) -> str:
        file = self.name(path)
        if str(path) not in self.found.named:
            _require_not_encrypted(file, name, value)
            return value
        named = self.found.named[str(path)]
        is_named_openly = name.encode() in named
        if not is_named_openly and not _USUAL_NAME.fullmatch(name):
            # It is a line of a key, for example. Only usual names can be keys of a Secret; others would show.
            raise InvalidError(
                f"a variable of {file} has no valid name: put a value of several lines in quotes"
            )
        if named.get(name.encode()) or not value:
            _require_not_encrypted(file, name, value)
            if "\n" in value:
                # The lines that it has swallowed may have decrypted values.
                raise InvalidError(
                    f"{file}: {name} has several lines: close its quote, or move it to a file that is not"
                    " encrypted"
                )
            return value
        if name in _CHOOSE_OBJECTS:
            raise InvalidError(f"{file}: {name} determines which objects exist, so it must not be encrypted")
        # A name that only the decrypted file has can be a line of a key.
        shown = f"${{{name}}}" if is_named_openly else f"a variable of {file}"
        return self.hide(shown, self.reveal(value.encode()))

    def hide(self, name: str, value: bytes) -> str:
        """Return a new placeholder for the value. Messages show `name` in its place."""
        self.found.hidden.append(Hidden(name, value))
        return f"{self._prefix}{len(self.found.hidden) - 1}x"

    def is_placeholder(self, text: str) -> bool:
        return bool(self._placeholder.fullmatch(text.strip().encode(errors="replace")))

    def reveal(self, content: bytes) -> bytes:
        size = sum(len(self._hidden(found).value) for found in self._placeholder.finditer(content))
        if size > files.MAX_BYTES:
            raise InvalidError("a value is larger than 1 MiB with its encrypted variables")
        return self._placeholder.sub(lambda found: self._hidden(found).value, content)

    def hidden_in(self, content: str | bytes) -> str:
        """Return the name of the first encrypted variable or file in it, or ""."""
        if isinstance(content, str):
            content = content.encode(errors="replace")
        found = self._placeholder.search(content)
        return self._hidden(found).name if found else ""

    def readable(self, message: str) -> str:
        def named(found: re.Match[bytes]) -> bytes:
            return f"{self._hidden(found).name} (encrypted)".encode(errors="replace")

        return self._placeholder.sub(named, message.encode(errors="replace")).decode()

    def check(self, conversion: Conversion) -> None:
        """Refuse an object that still has a placeholder, because its value belongs into a Secret."""
        for each in conversion.objects:
            if what := self.hidden_in(each.SerializeToString()):
                raise InvalidError(f"{object_name(each)} would show {what}, and {ADVICE}")

    def _hidden(self, placeholder: re.Match[bytes]) -> Hidden:
        return self.found.hidden[int(placeholder[1])]


def _require_not_encrypted(file: str, name: str, value: str) -> None:
    if SOPS_MARK in value:
        raise InvalidError(f"{file}: {name} is encrypted, but the file has no sops metadata")
