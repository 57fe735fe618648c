"""Parses the `KEY=VALUE` and `KEY-` arguments of `label`, `annotate`, `set env` and others. Pure."""

from __future__ import annotations

from collections.abc import MutableMapping, Sequence
from dataclasses import dataclass

from h9s.errors import CommandError, UsageError


@dataclass(frozen=True)
class KeyChanges:
    """The keys to set and the keys to remove."""

    wanted: dict[str, str]
    removed: tuple[str, ...]

    def apply_to(self, values: MutableMapping[str, str], *, overwrite: bool) -> None:
        """Change a map. Raises CommandError if a key has another value and `overwrite` is not set."""
        for key, value in self.wanted.items():
            if not overwrite and key in values and values[key] != value:
                raise CommandError(
                    f"{key!r} already has the value {values[key]!r}; use --overwrite to replace it"
                )
        for key in self.removed:
            values.pop(key, None)
        for key, value in self.wanted.items():
            values[key] = value


def parse_labels(texts: Sequence[str]) -> dict[str, str]:
    """Parse `KEY=VALUE` texts. Raises UsageError."""
    changes = parse_changes(texts)
    if changes.removed:
        raise UsageError(f"{changes.removed[0]}-: there is nothing to remove yet; use KEY=VALUE")
    return changes.wanted


def parse_changes(texts: Sequence[str]) -> KeyChanges:
    """Parse texts: `KEY=VALUE` sets, `KEY-` removes. Raises UsageError for other texts, and if a key is
    given twice."""
    wanted: dict[str, str] = {}
    removed: list[str] = []
    for text in texts:
        key, equals, value = text.partition("=")
        if not equals and text.endswith("-") and len(text) > 1:
            key = text[:-1]
            removed.append(key)
        elif equals and key:
            if key in wanted:
                raise UsageError(f"{key} is given twice")
            wanted[key] = value
        else:
            raise UsageError(f"{text!r}: use KEY=VALUE to set, KEY- to remove")
    both = wanted.keys() & set(removed)
    if both:
        raise UsageError(f"{min(both)} is both set and removed")
    return KeyChanges(wanted, tuple(removed))


def is_change(text: str) -> bool:
    """Return whether an argument is a change, not the name of an object. Names have no `=` and do not end
    in `-`."""
    return "=" in text or text.endswith("-")
