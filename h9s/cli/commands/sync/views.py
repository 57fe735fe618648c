"""Shows a sync's folders.

The health of their workloads, rollbacks, and changes that people have made to their objects are not in the
sync's status. They are read from the cluster for each command, so that the sync need not store them at each
poll.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from itertools import filterfalse, islice
from typing import TYPE_CHECKING, Any

import click

from h9s._pb.api_pb2 import ObjectKey
from h9s._pb.stack_history_pb2 import StackHistory, StackRevision
from h9s._pb.sync_pb2 import Sync, SyncFolder, SyncObject
from h9s.api.kinds import ApiObject, kind_of
from h9s.api.stacks import syncs
from h9s.cli.errors import print_warning
from h9s.cli.printers.tables import align
from h9s.diagnosis.reading import Reader
from h9s.diagnosis.rules import WORKLOAD_KINDS
from h9s.diagnosis.syncs import of_sync, problems_of
from h9s.diagnosis.verdict import Verdict, count, listed, worst
from h9s.errors import CompactedError, ForbiddenError, H9sError, InvalidError
from h9s.stacks.members import read_members
from h9s.stacks.synced_objects import (
    ManualChange,
    changed_by_hand,
    entry_of,
    has_changed,
    read_entries,
    revision_of_digests,
)
from h9s.stacks.syncs import describe_rollback, read_folder_histories, rollback_since, stack_named_by
from h9s.syntax.control_characters import printable

if TYPE_CHECKING:
    from h9s.client.client import Client

#: How many changed objects of a folder are listed, with their authors.
_NAMED_CHANGES = 3


#: For each of a folder's entries, what `read_entries` has returned.
_Objects = Sequence[ApiObject | H9sError | None]


async def describe(client: Client, sync: Sync) -> dict[str, Any]:
    """Return what `sync ls -o json` prints of a sync."""
    objects = await _read_objects(client, sync.status.folders)
    troubles = await _read_troubles(client, objects)
    histories = await read_folder_histories(client, sync.status.folders)
    folders = []
    for folder in sync.status.folders:
        if folder.state == syncs.ORPHANED and await _are_gone(client, folder.orphans):
            continue
        history = histories.get(folder.path, StackHistory())
        edits: list[str] = []
        for change in await changed_by_hand(client, folder, objects[folder.path], history):
            edits.append(await _edit(client, change, with_author=len(edits) < _NAMED_CHANGES))
        rollback = rollback_since(history, revision_of_digests(folder))
        folders.append(_folder(folder, edits, troubles.get(folder.path, ()), rollback))

    warnings = general_warnings(sync)
    if unseen := _unseen_kinds(sync.status.folders, objects):
        warnings.append(f"changes to objects that you are not allowed to read are not shown: {unseen}")
    spec, status = sync.spec, sync.status
    return {
        "name": sync.metadata.name,
        "url": spec.url,
        "branch": spec.branch,
        "path": spec.path,
        "prune": spec.prune,
        "state": of_sync(sync).label,
        "commit": status.commit,
        "server": status.server,
        "error": status.error,
        "warnings": warnings,
        "folders": folders,
    }


async def _read_objects(client: Client, folders: Sequence[SyncFolder]) -> dict[str, _Objects]:
    """Return the objects of all folders, by the folders' paths."""
    entries = [entry for folder in folders for entry in folder.objects]
    objects = iter(await read_entries(client, entries))
    return {folder.path: list(islice(objects, len(folder.objects))) for folder in folders}


async def _read_troubles(client: Client, objects: Mapping[str, _Objects]) -> dict[str, list[Verdict]]:
    """Return the verdicts on the workloads that are unwell or starting, by the paths of their folders."""
    paths, workloads = [], []
    for path, of_folder in objects.items():
        for obj in of_folder:
            if obj is not None and not isinstance(obj, H9sError) and kind_of(obj).kind in WORKLOAD_KINDS:
                paths.append(path)
                workloads.append(obj)
    troubles: dict[str, list[Verdict]] = {}
    verdicts = await Reader(client).diagnose(workloads)
    for path, workload, verdict in zip(paths, workloads, verdicts, strict=True):
        if verdict.is_unwell or verdict.is_starting:
            cause = f"{syncs.title(entry_of(workload))}: {verdict.cause or verdict.label.lower()}"
            troubles.setdefault(path, []).append(verdict._replace(cause=cause))
    return troubles


def _unseen_kinds(folders: Sequence[SyncFolder], objects: Mapping[str, _Objects]) -> str:
    """Return the kinds of the objects that the user may not read, or ""."""
    kinds = set()
    for folder in folders:
        for entry, obj in zip(folder.objects, objects[folder.path], strict=True):
            if isinstance(obj, H9sError):
                kinds.add(entry.kind)
    return ", ".join(sorted(kinds))


async def _are_gone(client: Client, orphans: Sequence[SyncObject]) -> bool:
    """Return whether all these orphans have been deleted. The sync's status learns that only at a later run.

    Orphans are the stacks and objects that a folder no longer has, and that the sync has not removed.
    """
    try:
        for each in filter(syncs.is_stack, orphans):
            if await read_members(client, stack_named_by(each)):
                return False
    except ForbiddenError:
        return False
    return all(it is None for it in await read_entries(client, [*filterfalse(syncs.is_stack, orphans)]))


def _folder(
    folder: SyncFolder,
    edits: Sequence[str],
    troubles: Sequence[Verdict],
    rollback: StackRevision | None = None,
) -> dict[str, Any]:
    """Return a folder's entry for `sync ls`. `edits` describe the changes that people have made to its
    objects, and `troubles` are the verdicts on its workloads that are unwell or starting."""
    state = folder.state
    # Among equally bad verdicts, prefer one that does not just wait for another service.
    trouble = worst(sorted(troubles, key=lambda it: it.is_dependent)) if troubles else None
    if state in (syncs.SYNCED, syncs.DIFFERS) and rollback is not None:
        state = "RolledBack"
    elif state == syncs.SYNCED and edits:
        state = "Changed"
    elif state == syncs.SYNCED and trouble:
        state = "Unhealthy" if trouble.is_unwell else "Starting"
    parts = [folder.message, _what_runs(folder, rollback), listed(edits, _NAMED_CHANGES)]
    if trouble:
        parts.append(trouble.cause)
    return {
        "path": folder.path,
        "stack": folder.stack.name,
        "namespace": folder.stack.namespace,
        "state": state,
        "commit": folder.commit,
        "deployedCommit": folder.deployed_commit,
        "message": _joined(filter(None, parts)),
        "warnings": list(folder.warnings),
        "changes": list(folder.changes),
    }


def _what_runs(folder: SyncFolder, rollback: StackRevision | None) -> str:
    """Return what is deployed in place of the folder's commit, unless its message says so already."""
    if rollback is None:
        if folder.state in (syncs.FAILED, syncs.SKIPPED) and folder.deployed_commit:
            return f"commit {syncs.short(folder.deployed_commit)} stays deployed"
        return ""
    if folder.state == syncs.DIFFERS and folder.deployed_commit:
        # Only a rollback gives this state to a folder that was deployed, so the sync has noticed it.
        return ""
    rolled_back = describe_rollback(rollback)
    if rollback.number > folder.stack.revision:
        return f"{rolled_back}, and stays so until a commit changes the folder"
    # A later commit is waiting to be deployed, or has failed.
    return rolled_back


def _joined(parts: Iterable[str]) -> str:
    """Separate the parts with semicolons, but start a new sentence after a question."""
    text = ""
    for part in parts:
        if text.endswith("?"):
            text += f" {part[0].upper()}{part[1:]}"
        else:
            text += f"; {part}" if text else part
    return text


async def _edit(client: Client, edit: ManualChange, *, with_author: bool) -> str:
    """Describe a change that somebody has made to a deployed object. With `with_author`, look for the author
    in the history."""
    entry, is_deleted = edit.entry, edit.now is None
    text = f"{syncs.title(entry)} was {'deleted' if is_deleted else 'changed'}"
    key = ObjectKey(group=entry.group, kind=entry.kind, namespace=entry.namespace, name=entry.name)
    if not with_author:
        return text
    # The author is optional. The user may not be allowed to read the history, the history may be compacted,
    # or a custom kind may be gone.
    with suppress(ForbiddenError, CompactedError, InvalidError):
        for change in (await client.history.revisions(key, limit=100)).changes:
            if not change.author:
                continue
            # Changes come newest first. For a deleted object, look for the deletion. Otherwise, look for a
            # change before which the object was still as the sync had deployed it.
            is_cause = change.after is None if is_deleted else not has_changed(entry, change.before)
            if is_cause:
                return f"{text} by {change.author}"
    return text


def general_warnings(sync: Sync) -> list[str]:
    """Return the warnings that are about no single folder, without the sync's error."""
    problems = (
        str(it) for topic, it in problems_of(sync).items() if not topic.startswith(("folders/", "repository"))
    )
    name = sync.metadata.name
    unfinished = (
        f"`howbectl sync add` has not finished, so nothing is deployed: `howbectl sync resume {name}` deploys"
        f" the plan, and `howbectl sync rm {name}` removes the sync with its keys"
    )
    if tested := syncs.keys_tested_by(sync):
        unfinished = (
            f"it tests new keys for sync {tested}: if it stays, remove it with `howbectl sync rm {name}`"
        )
    return [*([unfinished] if sync.spec.plan_only else ()), *problems, *sync.status.warnings]


def print_sync(described: dict[str, Any], *, with_warnings: bool) -> None:
    """Print a sync's line, and the table of its folders."""
    facts = [described["url"], *(f"{key} {described[key]}" for key in ("branch", "path") if described[key])]
    if described["commit"]:
        facts.append(f"commit {syncs.short(described['commit'])}")
    click.echo(printable(f"{described['name']}: {described['state']} ({', '.join(facts)})"))
    if described["error"]:
        click.echo(printable(f"Error: {described['error']}"))
    rows = [
        (
            it["path"],
            syncs.short(it["commit"]),
            it["state"],
            str(len(it["warnings"])),
            "; ".join(it["message"].splitlines()),
        )
        for it in described["folders"]
    ]
    click.echo(align([("FOLDER", "COMMIT", "STATE", "WARNINGS", "MESSAGE"), *rows]) if rows else "", nl=False)
    if with_warnings:
        for folder in described["folders"]:
            for line in (*(f"in a deploy: {it}" for it in folder["changes"]), *folder["warnings"]):
                print_warning(f"{folder['path']}: {line}")
    for warning in described["warnings"]:
        print_warning(warning)


def print_folders(folders: Iterable[SyncFolder]) -> None:
    """Print what a run has done to these folders, or what a plan expects."""
    for folder in folders:
        if folder.state == syncs.PLANNED:
            outcome = folder.message or (
                count(len(folder.changes), "change")
                if folder.changes
                else "it is already running, and nothing changes"
            )
        else:
            outcome = ": ".join(
                filter(None, ("deployed" if folder.state == syncs.SYNCED else folder.state, folder.message))
            )
        lines = (
            *f"{folder.path}: {outcome}".splitlines(),
            *folder.changes,
            *(f"Warning: {it}" for it in folder.warnings),
        )
        click.echo(printable("\n  ".join(lines)))
