"""Keeps a folder that is only a part of another stack from being deployed by itself.

1. A folder that the sync has deployed, that has a `name`, or that `--redeploy` names is never a part.
2. Any other is a part if another stack includes or mounts it.
3. It stays one when that ends, because people turn an application off by removing its `include`.
4. What an unreadable stack includes is unknown. So a folder also waits while such a stack has the path of its
   Compose file.
"""

from __future__ import annotations

import os
from collections.abc import Mapping

from h9s.api.stacks import syncs
from h9s.sync.unprivileged.deploying.due_folder import DueFolder
from h9s.sync.unprivileged.deploying.run_state import RunState
from h9s.sync.unprivileged.reading.checkout import Checkout


def remove_skipped(state: RunState, checkout: Checkout) -> None:
    """Take the parts, and the folders that the search has skipped, out of `state.due`."""
    inputs: set[str] = set()
    for record in state.records.values():
        inputs.update(record.inputs)
    for due in state.due:
        inputs.update(due.inputs)
    unreadable = _unreadable_with_include(state, checkout)

    for due in list(state.due):
        reason = due.folder.skip_reason or _why_part(state, checkout, due, unreadable)
        if not reason:
            continue
        due.finish(syncs.SKIPPED, reason)
        state.due.remove(due)
        # A folder that only has Compose files for other stacks is not even listed.
        names = {checkout.name(file) for file in due.folder.other_compose_files}
        if names and names <= inputs and not due.record.objects and not due.record.orphans:
            del state.records[due.path]


def _why_part(
    state: RunState, checkout: Checkout, due: DueFolder, unreadable: Mapping[DueFolder, str]
) -> str:
    """Return why a folder is a part of another stack, or "". The first time, note that in its record."""
    folder, record = due.folder, due.record
    if record.objects or folder.options.name or due.path in state.request.redeploy:
        return ""

    names = {checkout.name(path) for path in (*folder.files, folder.directory, *folder.directory.parents)}
    for other in state.records.values():
        if other is not record and not names.isdisjoint(other.parts):
            record.part_of = other.path
            return f"the stack in {other.path} includes or mounts it"
    if record.part_of:
        return (
            f"it was a part of the stack in {record.part_of}: give it a `name` in {syncs.OPTIONS_FILE} to "
            "deploy it separately"
        )
    for whole, text in unreadable.items():
        if whole is not due and _names_compose_file(whole, text, due):
            return f"the stack in {whole.path} seems to include it"
    return ""


def _unreadable_with_include(state: RunState, checkout: Checkout) -> dict[DueFolder, str]:
    """Return the folders that cannot be read and may include others, each with the text of its files."""
    found = {}
    for due in state.due:
        if due.content is None and not due.folder.skip_reason:
            text = "\n".join(checkout.rough_text(file) for file in due.folder.files)
            if "include" in text:
                found[due] = text
    return found


def _names_compose_file(whole: DueFolder, text: str, part: DueFolder) -> bool:
    """Return whether the text of `whole` has the path of a Compose file of `part`."""
    for file in part.folder.files:
        if "compose" in file.name and os.path.relpath(file, whole.folder.directory) in text:
            return True
    return False
