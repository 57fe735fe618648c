"""Keeps folders from getting in each other's way. Refusals are RefusedError.

- A stack or an object that a folder of any sync has stays its own. Only Namespaces can be shared.
- Of two folders that want something new, the one that comes first in the repository gets it.
"""

from __future__ import annotations

import os
from collections.abc import Sequence

from h9s._pb.sync_pb2 import SyncObject
from h9s.api.stacks import syncs
from h9s.api.stacks.syncs import identity
from h9s.errors import RefusedError
from h9s.sync.unprivileged.deploying.due_folder import DueFolder
from h9s.sync.unprivileged.deploying.records import identities, owned
from h9s.sync.unprivileged.deploying.run_state import RunState
from h9s.sync.unprivileged.deploying.stack_folder import StackFolder

MAX_OBJECTS = 5000


def require_room(state: RunState, due: DueFolder, wanted: Sequence[SyncObject]) -> None:
    """Refuse a folder that grows, if the sync would then have more objects than its status can hold."""
    of_others = sum(len(record.objects) for record in state.records.values() if record is not due.record)
    if len(wanted) > len(due.record.objects) and len(wanted) + of_others > MAX_OBJECTS:
        raise RefusedError(
            f"a sync deploys at most {MAX_OBJECTS:,} objects: split the folders among syncs with --path"
        )


def require_unclaimed(state: RunState, due: DueFolder, wanted: Sequence[SyncObject]) -> None:
    """Refuse a folder that wants what another one has, or is about to get."""
    new = identities(entry for entry in wanted if entry.kind != "Namespace") - identities(owned(due.record))
    if not new:
        return
    for path, entries in _taken_by_others(state, due).items():
        for entry in entries:
            if identity(entry) not in new:
                continue
            message = f"the folder {path} deploys {syncs.title(entry)} too"
            if syncs.is_stack(entry):
                message += f": give one of them another `name` in {syncs.OPTIONS_FILE}"
            raise RefusedError(message)


def _taken_by_others(state: RunState, due: DueFolder) -> dict[str, Sequence[SyncObject]]:
    """Return what each other folder has a better right to."""
    taken: dict[str, Sequence[SyncObject]] = {}
    for path, record in state.other_records(due.record).items():
        taken[path] = owned(record)
    position = [other.path for other in state.due].index(due.path)
    for earlier in state.due[:position]:
        if earlier.content is not None:
            taken[earlier.path] = earlier.content.wanted
    for later in state.due[position + 1 :]:
        if later.content is not None:
            # It keeps only what it has and still wants, so that an object can move between folders.
            has = identities(owned(later.record))
            taken[later.path] = [entry for entry in later.content.wanted if identity(entry) in has]
    return taken


def require_no_deployed_manifests(due: DueFolder) -> None:
    """Refuse a Compose file beside deployed manifests. Their objects would become orphans, although their
    files are still there."""
    if due.folder.manifests and due.record.objects and not due.record.HasField("stack"):
        raise RefusedError(
            "its manifests are deployed, and now it has a Compose file too: move one or the other elsewhere"
        )


def warn_of_included_stacks(state: RunState, due: DueFolder, content: StackFolder) -> None:
    """Warn if the stack includes a file of a folder that is deployed by itself too."""
    project = content.project
    included = {os.path.dirname(file) for file in project.included} - {project.directory}
    if not included:
        return
    top = content.checkout_root / state.spec.path
    for other in state.other_records(due.record).values():
        if other.HasField("stack") and str(top / other.path) in included:
            due.reporter.warn(
                f"it includes a file of {other.path}, which also runs as the stack {other.stack.name}"
            )
