"""Parses `--pool NAME=FOLDER`. The functions are pure."""

from __future__ import annotations

from collections.abc import Iterable
from pathlib import Path

from h9s.api.volumes import pools
from h9s.errors import UsageError
from h9s.syntax import names


def parse_pools(texts: Iterable[str]) -> dict[str, Path]:
    """Return the folders of the `--pool` options by their names. Raises UsageError."""
    found: dict[str, Path] = {}
    for text in texts:
        name, _, folder = text.partition("=")
        if problem := _problem(name, folder, found):
            raise UsageError(f"pool {text!r}: {problem}")
        found[name] = Path(folder)
    return found


def _problem(name: str, folder: str, others: dict[str, Path]) -> str:
    if not name or not folder:
        return "give a name and a folder, such as data=/mnt/data"
    if message := names.dns_label_problem(name):
        return f"{name!r} is not a valid name: {message}"
    if name == pools.DEFAULT:
        return f"the name {name} stands for the disk of h9s' own data: choose another"
    if name in others:
        return f"there are two pools named {name}"
    if not folder.startswith("/") or ".." in Path(folder).parts or "\0" in folder:
        return "the folder must be an absolute path without '..'"
    if Path(folder).is_relative_to("/dev") and not Path(folder).is_relative_to("/dev/shm"):
        return "that is a device: mount it, and give the folder at which it is mounted"
    for other, path in others.items():
        if path == Path(folder):
            return f"that is the folder of the pool {other} already"
    return ""
