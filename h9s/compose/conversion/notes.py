"""Makes one warning of all notes that have the same cause. Pure."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import dataclass

from h9s.compose.project import KeyPath, Places

#: What users read in front of a lost function.
LOST = "LOST FUNCTION"


@dataclass(frozen=True)
class Note:
    """A remark that something works differently than in Docker."""

    path: KeyPath
    message: str
    #: Notes with the same cause share a line.
    cause: str
    #: The value that it is about, if the message does not name it.
    about: str = ""
    is_harmless: bool = False
    #: Something that works in Docker does not work here.
    is_loss: bool = False


def summarize(notes: Iterable[Note], places: Places) -> list[str]:
    """Return one line for each cause, with its first place and all its services. Harmless ones come last."""
    causes: dict[str, list[Note]] = {}
    for note in sorted(dict.fromkeys(notes), key=lambda note: note.is_harmless):
        causes.setdefault(note.cause, []).append(note)
    return [_line(same, places) for same in causes.values()]


def _line(notes: Sequence[Note], places: Places) -> str:
    """Return the first note, followed by `also in` and the other services or values that have its cause."""
    first, *others = notes
    details: dict[str, dict[str, None]] = {}
    for note in others:
        # The first two keys of a path name the entry, such as `services.web`.
        is_other_entry = note.path[:2] != first.path[:2]
        is_other_value = note.about and note.about != first.about
        if is_other_entry or is_other_value:
            owner = ".".join(map(str, note.path[:2])).removeprefix("services.")
            details.setdefault(owner, {}).update({note.about: None} if note.about else {})
    also = ", ".join(f"{owner} ({', '.join(about)})" if about else owner for owner, about in details.items())
    text = ": ".join(filter(None, (first.about, first.message)))
    return places.describe(first.path, f"{text}; also in {also}" if also else text)
