"""Shows a sync's folders.

The health of their workloads, and changes that people have made to their objects, are not in the sync's
status. They are read from the cluster for each command, so that the sync need not store them at each poll.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from contextlib import suppress
from itertools import filterfalse
from typing import TYPE_CHECKING, Any

import click

from h9s._pb.api_pb2 import ObjectKey
from h9s._pb.sync_pb2 import Sync, SyncFolder, SyncObject
from h9s.api.stacks import syncs
from h9s.cli.errors import print_warning
from h9s.cli.printers.tables import align
from h9s.diagnosis.reading import Reader
from h9s.diagnosis.rules import WORKLOAD_KINDS
from h9s.diagnosis.syncs import of_sync, problems_of
from h9s.diagnosis.verdict import Verdict, count, listed, worst
from h9s.errors import CompactedError, ForbiddenError, H9sError, InvalidError
from h9s.stacks.members import Stack, read_members
from h9s.stacks.synced_objects import has_changed, read_entries
from h9s.syntax.control_characters import printable

if TYPE_CHECKING:
    from h9s.client.client import Client

#: How many changed objects of a folder are listed, with their authors.
_NAMED_CHANGES = 3


async def describe(client: Client, sync: Sync) -> dict[str, Any]:
    """Return what `sync ls -o json` prints of a sync."""
    entries = [(folder.path, each) for folder in sync.status.folders for each in folder.objects]
    # By folder: the objects that somebody has changed, each with whether it was deleted.
    changed: dict[str, list[tuple[SyncObject, bool]]] = {}
    # `unseen` has the kinds of the objects that could not be read.
    workloads, unseen = [], set()
    for (path, entry), obj in zip(
        entries, await read_entries(client, [it for _, it in entries]), strict=True
    ):
        if isinstance(obj, H9sError):
            unseen.add(entry.kind)
            continue
        if has_changed(entry, obj):
            changed.setdefault(path, []).append((entry, obj is None))
        if obj is not None and entry.kind in WORKLOAD_KINDS:
            workloads.append((path, entry, obj))
    troubles: dict[str, list[Verdict]] = {}
    for (path, entry, _), it in zip(
        workloads, await Reader(client).diagnose([each[2] for each in workloads]), strict=True
    ):
        if it.is_unwell or it.is_starting:
            troubles.setdefault(path, []).append(
                it._replace(cause=f"{syncs.title(entry)}: {it.cause or it.label.lower()}")
            )
    folders = []
    for folder in sync.status.folders:
        if folder.state == syncs.ORPHANED and await _are_gone(client, folder.orphans):
            continue
        edits = [
            await _edit(client, *each, with_author=index < _NAMED_CHANGES)
            for index, each in enumerate(changed.get(folder.path, ()))
        ]
        folders.append(_folder(folder, edits, troubles.get(folder.path, ())))
    hidden = (
        [f"changes to objects that you are not allowed to read are not shown: {', '.join(sorted(unseen))}"]
        if unseen
        else []
    )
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
        "warnings": [*general_warnings(sync), *hidden],
        "folders": folders,
    }


async def _are_gone(client: Client, orphans: Sequence[SyncObject]) -> bool:
    """Return whether all these orphans have been deleted. The sync's status learns that only at a later run.

    Orphans are the stacks and objects that a folder no longer has, and that the sync has not removed.
    """
    try:
        for each in filter(syncs.is_stack, orphans):
            if await read_members(client, Stack(each.name, each.namespace)):
                return False
    except ForbiddenError:
        return False
    return all(it is None for it in await read_entries(client, [*filterfalse(syncs.is_stack, orphans)]))


def _folder(folder: SyncFolder, edits: Sequence[str], troubles: Sequence[Verdict]) -> dict[str, Any]:
    """Return a folder's entry for `sync ls`. `edits` describe the changes that people have made to its
    objects, and `troubles` are the verdicts on its workloads that are unwell or starting."""
    state = folder.state
    # Among equally bad verdicts, prefer one that does not just wait for another service.
    trouble = worst(sorted(troubles, key=lambda it: it.is_dependent)) if troubles else None
    if state == syncs.SYNCED and edits:
        state = "Changed"
    elif state == syncs.SYNCED and trouble:
        state = "Unhealthy" if trouble.is_unwell else "Starting"
    stays = ""
    if state in (syncs.FAILED, syncs.SKIPPED) and folder.deployed_commit:
        stays = f"commit {syncs.short(folder.deployed_commit)} stays deployed"
    parts = (folder.message, stays, listed(edits, _NAMED_CHANGES), trouble and trouble.cause)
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


def _joined(parts: Iterable[str]) -> str:
    """Separate the parts with semicolons, but start a new sentence after a question."""
    text = ""
    for part in parts:
        if text.endswith("?"):
            text += f" {part[0].upper()}{part[1:]}"
        else:
            text += f"; {part}" if text else part
    return text


async def _edit(client: Client, entry: SyncObject, is_deleted: bool, *, with_author: bool) -> str:
    """Describe a change that somebody has made to a deployed object. With `with_author`, look for the author
    in the history."""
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
