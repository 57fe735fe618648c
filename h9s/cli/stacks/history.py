"""Finds a stack's history, and makes the table and the document of `stack history`."""

from __future__ import annotations

from collections.abc import Sequence
from datetime import UTC, datetime
from functools import partial
from typing import TYPE_CHECKING, Any

from google.protobuf.json_format import MessageToDict

from h9s._pb.config_pb2 import ConfigMap
from h9s._pb.stack_history_pb2 import StackRevision
from h9s.api.stacks.stack_history import (
    DEPLOY,
    HISTORY_LABEL,
    NOT_UP,
    ROLL_BACK,
    UP,
    Change,
    history_name,
    history_of,
)
from h9s.cli.errors import print_warning
from h9s.diagnosis.reading import Reader
from h9s.diagnosis.verdict import listed, one_line
from h9s.errors import ForbiddenError, InvalidError, RefusedError
from h9s.stacks.history.storage import History, read_history
from h9s.stacks.members import WORKLOAD_KINDS, Stack, no_such_stack, read_members
from h9s.stacks.standing import Standing, origin_of, standing_of
from h9s.syntax.durations import human_duration
from h9s.syntax.suggestions import nearest

if TYPE_CHECKING:
    from h9s.client.client import Client

_UP_CELLS = {UP: "yes", NOT_UP: "no"}
_REMOVED = "the stack was removed"


async def require_history(client: Client, stack: Stack) -> History:
    """Return a history that has a revision. Raises RefusedError, which says what the user may have meant."""
    history = await read_history(client, stack)
    if history.latest is not None:
        return history
    if await read_members(client, stack, WORKLOAD_KINDS):
        raise RefusedError(
            f"stack {stack.name} in namespace {stack.namespace} has no history yet: its next deploy stores"
            " its"
            " files as revision 1"
        )
    known = await _stacks_with_history(client, stack.namespace)
    missing = f"there is no stack {stack.name} in namespace {stack.namespace}"
    if namespaces := sorted(
        {each.namespace for each in known if each.name == stack.name} - {stack.namespace}
    ):
        raise RefusedError(f"{missing}; name its namespace with -n: {', '.join(namespaces)}")
    by_name = {each.name: each for each in known if each.name != stack.name}
    error = await no_such_stack(client, stack)
    if similar := nearest(stack.name, by_name):
        error.message += f"; did you mean `{by_name[similar].arguments}`?"
    raise error


async def _stacks_with_history(client: Client, own_namespace: str) -> list[Stack]:
    """Return those of all namespaces, or else those of the one that the user may read."""
    list_in = partial(client.list, ConfigMap, label_selector=HISTORY_LABEL, metadata_only=True)
    try:
        listing = await list_in("")
    except ForbiddenError:
        listing = await list_in(own_namespace)
    named = ((each.metadata.labels[HISTORY_LABEL], each.metadata.namespace) for each in listing.items)
    return [Stack(name, namespace) for name, namespace in named if name]


async def read_standing(client: Client, history: History) -> Standing:
    """Compare the history with what runs. Warn if the user may not see that."""
    standing = await Reader(client).ask(partial(standing_of, history.stack), history.record)
    if not standing.is_compared:
        print_warning(
            f"you may not list all objects of stack {history.stack.name}, so what has happened since revision"
            f" {standing.latest.number} is not shown"
        )
    return standing


async def last_revisions(client: Client, namespace: str) -> dict[tuple[str, str], int]:
    """Return the number of each stack's last revision by the stack's name and namespace, as far as the user
    can read it. An empty namespace means all."""
    try:
        listing = await client.list(ConfigMap, namespace, label_selector=HISTORY_LABEL)
    except ForbiddenError:
        return {}
    numbers = {}
    for config_map in listing.items:
        name = config_map.metadata.labels[HISTORY_LABEL]
        if config_map.metadata.name != history_name(name):
            continue
        try:
            revisions = history_of(config_map).revisions
        except InvalidError:
            continue
        if revisions:
            numbers[name, config_map.metadata.namespace] = revisions[-1].number
    return numbers


def history_rows(standing: Standing, now: float) -> list[list[str]]:
    """Return the titles, and a row for each revision and each gap, the oldest first."""
    rows = [["REVISION", "TIME", "AGE", "BY", "UP", "CHANGES"]]
    for revision in standing.record.revisions:
        if revision.gap:
            rows.append(_gap_row(gap_before(revision)))
        rows.append(
            [
                str(revision.number),
                _timestamp(revision),
                human_duration(max(now - revision.time, 0)),
                one_line(origin_of(revision)),
                _UP_CELLS.get(revision.outcome, "unknown"),
                one_line(_changes(revision)),
            ]
        )
    if gap := present_gap(standing):
        rows.append(_gap_row(gap))
    return rows


def _gap_row(gap: str) -> list[str]:
    return ["-", "-", "-", "-", "-", one_line(f"without a revision: {gap}")]


def gap_before(revision: StackRevision) -> str:
    """Return what had happened since the revision before this one, in words."""
    # The record has no mark for a removal. It shows in a revision that had to add every service again.
    adds_all = f"added {listed(sorted(revision.services))}" in revision.changes
    if adds_all and any(each.endswith(Change.DELETED) for each in revision.gap):
        return _REMOVED
    return ", ".join(revision.gap)


def present_gap(standing: Standing) -> str:
    """Return what has happened since the last revision, in words, or ""."""
    return _REMOVED if standing.is_removed else ", ".join(map(str, standing.gap))


def _changes(revision: StackRevision) -> str:
    changes = "; ".join(revision.changes)
    if revision.action == DEPLOY:
        return changes or "deployed again"
    action = f"rollback to {revision.restored}" if revision.action == ROLL_BACK else revision.action.lower()
    return f"{action}: {changes}" if changes else action


def _timestamp(revision: StackRevision) -> str:
    try:
        return datetime.fromtimestamp(revision.time, UTC).strftime("%Y-%m-%dT%H:%M:%SZ")
    except (ValueError, OverflowError, OSError):
        # Every editor of the namespace can write the record.
        return "<unknown>"


def history_document(stack: Stack, standing: Standing) -> dict[str, Any]:
    """Return the history for -o json and -o yaml."""
    record = standing.record
    return {
        "name": stack.name,
        "namespace": stack.namespace,
        "revision": standing.latest.number,
        "removed": standing.is_removed,
        "gap": [str(each) for each in standing.gap],
        "options": MessageToDict(standing.latest.options),
        "ties": dict(sorted(record.ties.items())),
        "warnings": list(record.warnings),
        "revisions": _revision_documents(record.revisions),
    }


def _revision_documents(revisions: Sequence[StackRevision]) -> list[dict[str, Any]]:
    documents = []
    for revision in revisions:
        document: dict[str, Any] = {
            "number": revision.number,
            "time": _timestamp(revision),
            "author": revision.author,
            "action": revision.action,
            "up": {UP: True, NOT_UP: False}.get(revision.outcome),
            "changes": list(revision.changes),
            "gapBefore": list(revision.gap),
            "services": {
                name: {"image": each.image, "digest": each.digest, "built": each.built}
                for name, each in sorted(revision.services.items())
            },
            "orphans": list(revision.orphans),
            "options": MessageToDict(revision.options),
        }
        if revision.restored:
            document["restored"] = revision.restored
        if revision.checkpoint:
            document["checkpoint"] = revision.checkpoint
        if revision.restored_checkpoint:
            document["restoredCheckpoint"] = revision.restored_checkpoint
        if revision.folder:
            document["folder"] = revision.folder
        if revision.HasField("git"):
            document["git"] = MessageToDict(revision.git)
        documents.append(document)
    return documents
