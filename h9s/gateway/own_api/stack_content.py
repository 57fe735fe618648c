"""Shows the files and variables of a revision, and how two revisions differ. Pure.

The results are only for users who have read the revisions' Secrets. What sops has encrypted is never shown
decrypted.
"""

from __future__ import annotations

import base64
import difflib
from typing import Any

from h9s._pb.stack_history_pb2 import RevisionContent, StoredVariable

#: The most that the files or the diffs in an answer have together. Further files are only named.
_MAX_BYTES = 4 * 2**20
_MAX_DIFF_LINES = 2000
#: Comparing longer files can take minutes.
_MAX_COMPARED_LINES = 10_000


def content_document(content: RevisionContent, number: int) -> dict[str, Any]:
    """Return a revision's content, with the Compose files first."""
    first = [path for path in dict.fromkeys(content.compose_files) if path in content.files]
    files, room = [], _MAX_BYTES
    for path in (*first, *sorted(content.files.keys() - set(first))):
        stored = content.files[path].content
        file: dict[str, Any] = {"path": path, "size": len(stored)}
        if len(stored) <= room:
            room -= len(stored)
            text = _as_text(stored)
            file |= {"data": base64.b64encode(stored).decode()} if text is None else {"text": text}
        files.append(file)
    variables = [
        {"name": name, "encrypted": True} if each.encrypted else {"name": name, "value": _value(each)}
        for name, each in sorted(content.variables.items())
    ]
    return {
        "revision": number,
        "composeFiles": list(content.compose_files),
        "profiles": list(content.profiles),
        "files": files,
        "variables": variables,
        "inVolumes": sorted(content.left_out),
    }


def changes_document(before: RevisionContent | None, after: RevisionContent) -> dict[str, Any]:
    """Return the files and variables that differ. Without `before`, all count as added."""
    before = before or RevisionContent()
    files, room = [], _MAX_BYTES
    for path in sorted({*before.files, *after.files}):
        old, new = (each.files[path].content if path in each.files else None for each in (before, after))
        if old != new:
            file = {"path": path, "change": _change(old, new)}
            if room > 0 and (diff := _diff(old or b"", new or b"")):
                room -= len(diff)
                file["diff"] = diff
            files.append(file)
    variables = []
    for name in sorted({*before.variables, *after.variables}):
        earlier, later = before.variables.get(name), after.variables.get(name)
        if earlier != later:
            variable = {"name": name, "change": _change(earlier, later)}
            for side, stored in (("before", earlier), ("after", later)):
                if stored is not None and not stored.encrypted:
                    variable[side] = _value(stored)
            variables.append(variable)
    return {"files": files, "variables": variables}


def _change(old: object, new: object) -> str:
    if old is None:
        return "added"
    return "removed" if new is None else "changed"


def _value(variable: StoredVariable) -> str:
    return variable.value.decode(errors="replace")


def _as_text(content: bytes) -> str | None:
    try:
        return None if b"\0" in content else content.decode()
    except UnicodeDecodeError:
        return None


def _diff(old: bytes, new: bytes) -> str:
    """Return the hunks of a unified diff, or "" if a file is no text or is too long."""
    old_text, new_text = _as_text(old), _as_text(new)
    if old_text is None or new_text is None:
        return ""
    old_lines, new_lines = old_text.splitlines(), new_text.splitlines()
    if max(len(old_lines), len(new_lines)) > _MAX_COMPARED_LINES:
        return ""
    # The first two lines would name the files.
    lines = list(difflib.unified_diff(old_lines, new_lines, lineterm=""))[2:]
    if len(lines) > _MAX_DIFF_LINES:
        lines[_MAX_DIFF_LINES:] = [f"@@ and {len(lines) - _MAX_DIFF_LINES} more lines @@"]
    return "\n".join(lines)
