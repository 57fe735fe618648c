"""`howbectl get stacks`, which shows the documents of the REST resource `stacks`."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from datetime import datetime
from functools import partial
from typing import TYPE_CHECKING, Any, TypeAlias

import click

from h9s.cli.commands.stack.arguments import existing_stack, in_listed_namespaces
from h9s.cli.printers.formats import Format
from h9s.cli.printers.objects import print_document
from h9s.cli.printers.tables import align
from h9s.cli.session import Session
from h9s.cli.stacks.containers import unknown_stack
from h9s.client.objects.history import Point
from h9s.diagnosis.reading import Reader
from h9s.errors import H9sError, UsageError
from h9s.presentation.columns.column import NONE
from h9s.presentation.history import PointInTime
from h9s.stacks.listing import list_histories, list_stacks
from h9s.stacks.members import Stack
from h9s.stacks.summary import describe
from h9s.syntax.durations import human_duration

if TYPE_CHECKING:
    from h9s.client.client import Client

Document: TypeAlias = dict[str, Any]


@dataclass(frozen=True)
class FoundStacks:
    """The stacks that a command line asks for, and an error for each name that has none."""

    documents: list[Document]
    missing: list[H9sError]
    #: How many names the user has given.
    named: int
    #: The time that the documents are of, in seconds since 1970.
    time: float


def read_stacks(
    session: Session, names: Sequence[str], when: PointInTime, *, all_namespaces: bool
) -> FoundStacks:
    """Read the named stacks where `stack ps` finds them. Without names, read those that `stack ls` finds."""
    if names and all_namespaces:
        raise UsageError("a stack's name is unique only in its namespace, so a name cannot be used with -A")
    names = list(dict.fromkeys(names))

    async def work(client: Client) -> FoundStacks:
        point = Point(0, session.now)
        if not when.is_now:
            point = await client.history.point(revision=when.revision, time=when.time)
        stacks = await find(client, point.revision)
        histories = await list_histories(client, stacks, revision=point.revision)
        reader = Reader(client, revision=point.revision, now=point.time)
        described = await reader.ask_each(partial(describe, histories=histories), stacks)
        documents: list[Document] = []
        missing: list[H9sError] = []
        for stack, document in zip(stacks, described, strict=True):
            if document is not None:
                documents.append({"apiVersion": "h9s.io/v1", "kind": "Stack", **document})
            elif names:
                # Without the right to list a namespace, its stacks look absent. This raises that refusal.
                await list_stacks(client, stack.namespace)
                missing.append(await unknown_stack(client, stack))
        return FoundStacks(documents, missing, len(names), point.time)

    async def find(client: Client, revision: int) -> list[Stack]:
        if names:
            return [await existing_stack(session, client, name) for name in names]
        list_in = partial(list_stacks, client, revision=revision)
        return await (list_in("") if all_namespaces else in_listed_namespaces(session, list_in))

    return session.run(work)


def print_stacks(found: FoundStacks, output: Format | None, *, headers: bool) -> None:
    """Print the stacks in the format of -o. A stack that was named alone is not put into a list."""
    documents = found.documents
    if found.named and not documents:
        return
    whole = documents[0] if found.named == 1 else {"apiVersion": "v1", "kind": "List", "items": documents}
    if output is not None and not isinstance(output, str):
        from h9s.cli.printers.templates import print_with_template

        print_with_template(output, whole, documents, headers=headers)
    elif output in ("json", "yaml"):
        print_document(whole, output)
    elif output == "name":
        for document in documents:
            click.echo(f"stack.h9s.io/{document['metadata']['name']}")
    elif documents:
        rows = [_row(each, found.time, wide=output == "wide") for each in documents]
        titles = [list(rows[0])] if headers else []
        click.echo(align([*titles, *(list(row.values()) for row in rows)]), nl=False)
    else:
        click.echo("No resources found", err=True)


def _row(document: Document, now: float, *, wide: bool) -> dict[str, str]:
    """Return the cells of a stack by their titles."""
    metadata, status = document["metadata"], document["status"]
    created = datetime.fromisoformat(metadata["creationTimestamp"]).timestamp()
    row = {
        "NAME": metadata["name"],
        "NAMESPACE": metadata["namespace"],
        "SERVICES": str(len(status["services"])),
        "UP": str(sum(service["up"] for service in status["services"])),
        "STATE": status["diagnosis"].get("state", NONE),
        "AGE": human_duration(now - created),
    }
    if wide:
        row["LINKS"] = ",".join(link["url"] or link["text"] for link in status["links"]) or NONE
        row["CAUSE"] = status["diagnosis"].get("cause", NONE)
    return row
