"""Replaces files that have to be whole after a power loss."""

from __future__ import annotations

from pathlib import Path

from h9s.apiserver.data.data_dir import sync_folder
from h9s.pki import write_private


def replace_file(path: Path, content: bytes, *, mode: int = 0o600) -> None:
    """Write a file in one step: whatever happens, either the old or the new one is there.

    `mode`: of a new file; one that exists keeps its own. Raises OSError.
    """
    # A link stays one.
    path = path.resolve()
    temporary = path.with_name(f".{path.name}.new")
    write_private(temporary, content)
    temporary.chmod(path.stat().st_mode & 0o777 if path.exists() else mode)
    temporary.replace(path)
    sync_folder(path.parent)
