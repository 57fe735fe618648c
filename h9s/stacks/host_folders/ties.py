"""The result of tying a stack's host folders: what the deploy has to write, and what it has to say."""

from __future__ import annotations

from dataclasses import dataclass, field

from h9s.api.managed_fields.steps import Step


@dataclass
class Ties:
    """What a deploy writes and says about the host folders of its stack."""

    #: The steps that create, change or delete the claims of folders.
    steps: list[Step] = field(default_factory=list)
    #: The node on which each of the stack's other claims has to be, by the name of the claim.
    nodes: dict[str, str] = field(default_factory=dict)
    notes_by_folder: dict[str, list[str]] = field(default_factory=dict)
    warnings: list[str] = field(default_factory=list)

    @property
    def notes(self) -> list[str]:
        """The notes about all folders."""
        return [note for notes in self.notes_by_folder.values() for note in notes]

    def add_note(self, folder: str, note: str) -> None:
        """Add something that the user should know about a folder."""
        self.notes_by_folder.setdefault(folder, []).append(note)
