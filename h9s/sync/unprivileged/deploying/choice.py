"""Decides which folders a run deploys, and in which order."""

from __future__ import annotations

import os
from collections.abc import Callable, Container, Sequence
from pathlib import Path

from h9s._pb.sync_pb2 import SyncFolder
from h9s.api.stacks import syncs
from h9s.sync.unprivileged.deploying.ledger import Ledger
from h9s.sync.unprivileged.deploying.work import Work, release
from h9s.sync.unprivileged.reading.folders import Folder

#: For the warnings of all folders together. A status has room for about a megabyte.
_TEXT_CHARACTERS = 200_000


def choose(
    ledger: Ledger, folders: Sequence[Folder], to_prune: Container[str], read: Callable[[Work], None]
) -> list[Work]:
    """Read the folders that are due, add them to the ledger, and return them in the order of their
    deploys. Those in `to_prune` are due without a change."""
    _release_missing(ledger, folders)
    news = set()
    for folder in folders:
        entry = ledger.entries.setdefault(folder.path, SyncFolder(path=folder.path))
        if entry.state == syncs.ORPHANED:
            # Somebody may have deployed it by hand while it was away.
            entry.deployed_commit = ""
        if folder.path in to_prune or _has_news(ledger, folder, entry):
            entry.state, entry.message, entry.commit = syncs.PENDING, "", ledger.status.commit
            news.add(folder.path)
        elif not (syncs.is_retried(entry) or (entry.state == syncs.FAILED and ledger.request.number)):
            continue
        entry.awaits_request = False
        ledger.works.append(work := Work(folder, entry, ledger.checkout, _TEXT_CHARACTERS // len(folders)))
        if not folder.skip_reason:
            read(work)
    _skip(ledger)

    def rank(work: Work) -> tuple[bool, ...]:
        """Manifests bring namespaces and Secrets, and stacks are converted for the proxy that runs."""
        options = work.folder.options
        return (
            work.folder.path not in news,
            work.folder.is_stack,
            not work.is_proxy,
            not options.docker_socket,
            not options.share_networks,
        )

    return sorted(ledger.works, key=rank)


def _has_news(ledger: Ledger, folder: Folder, entry: SyncFolder) -> bool:
    return (
        folder.path in ledger.request.redeploy
        or entry.state not in (syncs.SYNCED, syncs.DIFFERS, syncs.FAILED)
        or entry.fingerprint != folder.fingerprint(ledger.checkout, entry.inputs)
    )


def _skip(ledger: Ledger) -> None:
    """Take out what is not deployed by itself. A folder that only has files for others is not even listed."""
    inputs = {name for it in ledger.entries.values() for name in it.inputs}
    inputs.update(*(it.inputs for it in ledger.works))
    unread = [
        it for it in ledger.works if not (it.content or it.folder.skip_reason) and "include" in it.words
    ]
    for work in list(ledger.works):
        if why := work.folder.skip_reason or _whole_of(ledger, work, unread):
            work.end(syncs.SKIPPED, why)
            ledger.works.remove(work)
            unnamed = {*map(ledger.checkout.name, work.folder.other_compose_files)}
            if unnamed and unnamed <= inputs and not (work.entry.objects or work.entry.orphans):
                del ledger.entries[work.folder.path]


def _release_missing(ledger: Ledger, folders: Sequence[Folder]) -> None:
    skipped = {
        Path(each.path): each.skip_reason
        for each in folders
        if each.skip_reason and not each.other_compose_files
    }
    for path in ledger.entries.keys() - {each.path for each in folders}:
        entry = ledger.entries[path]
        if entry.objects and (why := next(filter(None, map(skipped.get, Path(path).parents)), "")):
            entry.state, entry.message = syncs.SKIPPED, why
        elif entry.state != syncs.ORPHANED:
            release(entry)
            ledger.entries[path] = SyncFolder(
                path=path,
                state=syncs.ORPHANED,
                commit=ledger.status.commit,
                deployed_commit=entry.deployed_commit,
                orphans=entry.orphans,
            )


def _whole_of(ledger: Ledger, work: Work, unread: Sequence[Work]) -> str:
    """Return why a folder is only a part of another stack. `unread`: stacks that may include it."""
    folder, entry = work.folder, work.entry
    if entry.objects or folder.options.name or folder.path in ledger.request.redeploy:
        return ""
    names = set(map(ledger.checkout.name, (*folder.files, folder.directory, *folder.directory.parents)))
    for other in ledger.entries.values():
        if other is not entry and not names.isdisjoint(other.parts):
            entry.part_of = other.path
            return f"the stack in {other.path} includes or mounts it"
    if entry.part_of:
        # People turn an application off by removing its `include`.
        return (
            f"it was a part of the stack in {entry.part_of}: give it a `name` in {syncs.OPTIONS_FILE} to "
            "deploy it separately"
        )
    files = [each for each in folder.files if "compose" in each.name]
    for broken in (each for each in unread if each is not work and folder.directory.name in each.words):
        if any(os.path.relpath(each, broken.folder.directory) in broken.text for each in files):
            return f"the stack in {broken.folder.path} seems to include it"
    return ""
