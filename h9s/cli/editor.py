"""Lets the user edit a YAML text until it is accepted."""

from __future__ import annotations

import os
import tempfile
from collections.abc import Callable
from typing import TypeVar

import click

from h9s.errors import CommandError, ConflictError, H9sError, InvalidError

T = TypeVar("T")

_HEAD = "# Lines that begin with '#' are ignored; an empty file cancels the edit.\n"


def edit_until_accepted(text: str, write: Callable[[str], T], *, name: str) -> T:
    """Open the editor, and return what `write` returns for the edited text. After an InvalidError or a
    ConflictError, the editor opens again with the message. Raises CommandError if the user gives up."""
    refusal = ""
    while True:
        head = _HEAD + "".join(f"# {line}\n" for line in refusal.splitlines())
        edited = click.edit(head + text, extension=".yaml", editor=os.environ.get("KUBE_EDITOR")) or ""
        content = without_comments(edited)
        # An empty file, or no change since the editor opened, means that the user gives up.
        if not content.strip() or content == without_comments(text):
            if refusal:
                raise CommandError(
                    f"{name} was not changed: {refusal}\nYour changes are saved in {_save_text(text)}"
                )
            raise CommandError(f"edit cancelled: {name} was not changed")
        text = edited.removeprefix(head) if edited.startswith(head) else content
        try:
            return write(edited)
        except (ConflictError, InvalidError) as error:
            refusal = error.message
        except H9sError as error:
            raise CommandError(f"{error.message}\nYour changes are saved in {_save_text(text)}") from error


def _save_text(text: str) -> str:
    """Save the text to a new file and return its path."""
    with tempfile.NamedTemporaryFile("w", prefix="howbectl-edit-", suffix=".yaml", delete=False) as file:
        file.write(text)
    return file.name


def without_comments(text: str) -> str:
    """Return the text without the lines that begin with #."""
    return "".join(line for line in text.splitlines(keepends=True) if not line.startswith("#"))
