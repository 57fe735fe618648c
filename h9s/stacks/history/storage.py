"""Reads a stack's history and the content of its revisions, and makes the operations that write them."""

from __future__ import annotations

import asyncio
import zlib
from collections.abc import Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING

from google.protobuf.message import DecodeError

from h9s._pb import api_pb2
from h9s._pb.config_pb2 import ConfigMap, Secret
from h9s._pb.meta_pb2 import ObjectMeta
from h9s._pb.stack_history_pb2 import RevisionContent, StackHistory, StackRevision
from h9s.api.stacks.docker_view import name_stem
from h9s.api.stacks.stack_history import (
    CONTENT_KEY,
    CONTENT_TYPE,
    HISTORY_LABEL,
    history_name,
    history_of,
    with_history,
)
from h9s.client import operations
from h9s.client.objects.updates import write_operation
from h9s.concurrency.bounded import gather_bounded
from h9s.errors import ForbiddenError, NotFoundError, RefusedError
from h9s.stacks.members import Stack

if TYPE_CHECKING:
    from h9s.client.client import Client

#: The most that a revision's files and variables may have together.
MAX_CONTENT_BYTES = 64 * 2**20
#: A Secret holds up to 1 MiB.
_PART_BYTES = 1000 * 1024
#: More than this is unpacked in a thread, so that a server goes on answering.
_QUICK_BYTES = 4096
_MAX_PARTS = MAX_CONTENT_BYTES // _PART_BYTES + 2


class ContentGoneError(RefusedError):
    """The Secrets of a revision were deleted or damaged."""


@dataclass(frozen=True)
class History:
    """A stack's history as it was read. A stack that has none has an empty `record`, and no `config_map`."""

    stack: Stack
    record: StackHistory
    config_map: ConfigMap | None = None

    @property
    def latest(self) -> StackRevision | None:
        """The last revision, if there is one."""
        return self.record.revisions[-1] if self.record.revisions else None

    def revision(self, number: int | None = None) -> StackRevision:
        """Return the revision with this number, or the last one. Raises RefusedError."""
        if self.latest is None:
            raise RefusedError(
                f"stack {self.stack.name} in namespace {self.stack.namespace} has no stored files: it gets"
                " them with its next deploy"
            )
        for each in self.record.revisions:
            if each.number == (self.latest.number if number is None else number):
                return each
        kept = ", ".join(str(each.number) for each in self.record.revisions)
        raise RefusedError(f"stack {self.stack.name} has no revision {number}: its history has {kept}")

    def write_operation(self, record: StackHistory) -> api_pb2.Operation:
        """Return the operation that replaces the history. It fails if that has changed since it was read."""
        config_map = self.config_map or ConfigMap(
            metadata=_metadata(self.stack, history_name(self.stack.name))
        )
        return write_operation(
            with_history(config_map, record), exists=self.config_map is not None, patch=True
        )


async def read_history(client: Client, stack: Stack) -> History:
    """Return the stack's history. Raises InvalidError if it is damaged, and ForbiddenError."""
    config_map = await _history_config_map(client, stack)
    return History(stack, history_of(config_map) if config_map else StackHistory(), config_map)


async def _history_config_map(client: Client, stack: Stack) -> ConfigMap | None:
    # A list, because a deploy needs no `get` on ConfigMaps.
    listing = await client.list(ConfigMap, stack.namespace, label_selector=_selector(stack))
    return next((each for each in listing.items if each.metadata.name == history_name(stack.name)), None)


async def is_name_taken(client: Client, stack: Stack) -> bool:
    """Return whether a ConfigMap that is not labelled as the stack's history has the name of that history."""
    others = f"{HISTORY_LABEL}!={stack.name}"
    listing = await client.list(ConfigMap, stack.namespace, label_selector=others, metadata_only=True)
    return any(each.metadata.name == history_name(stack.name) for each in listing.items)


async def read_content(client: Client, stack: Stack, revision: StackRevision) -> RevisionContent:
    """Return a revision's files and variables. Raises ContentGoneError, and ForbiddenError for a user who may
    not read Secrets."""
    subject = f"the files of revision {revision.number} of stack {stack.name}"
    names = revision.content_secrets[:_MAX_PARTS]
    try:
        secrets = await gather_bounded(client.get(Secret, name, stack.namespace) for name in names)
    except NotFoundError as error:
        raise ContentGoneError(f"{subject} are gone: {error.message}") from error
    except ForbiddenError as error:
        error.message = f"{subject} can contain passwords, so they are stored in Secrets: {error.message}"
        raise
    compressed = b"".join(each.data.get(CONTENT_KEY, b"") for each in secrets)
    if len(compressed) <= _QUICK_BYTES:
        content = _unpacked(compressed)
    else:
        content = await asyncio.to_thread(_unpacked, compressed)
    if content is None:
        raise ContentGoneError(f"{subject} are damaged")
    return content


def _unpacked(compressed: bytes) -> RevisionContent | None:
    """Return the content, or None if it is damaged, incomplete or too large."""
    decompressor = zlib.decompressobj()
    try:
        content = RevisionContent.FromString(decompressor.decompress(compressed, MAX_CONTENT_BYTES + 1))
    except (zlib.error, DecodeError):
        return None
    return content if decompressor.eof else None


def content_secrets(stack: Stack, number: int, content: RevisionContent, token: str) -> list[Secret]:
    """Return the Secrets that store the content of a revision.

    `token` is random. It tells them from those of a deploy that was interrupted, or that runs at the same
    time.
    """
    compressed = zlib.compress(content.SerializeToString())
    stem = f"{name_stem(stack.name)}-revision-{number}-{token}"
    return [
        Secret(
            metadata=_metadata(stack, f"{stem}-{index}"),
            type=CONTENT_TYPE,
            immutable=True,
            data={CONTENT_KEY: compressed[start : start + _PART_BYTES]},
        )
        for index, start in enumerate(range(0, len(compressed), _PART_BYTES), start=1)
    ]


async def list_content_secrets(client: Client, stack: Stack) -> Sequence[Secret]:
    """Return the metadata of all Secrets with the stack's revisions, also of those that no revision names."""
    listing = await client.list(Secret, stack.namespace, label_selector=_selector(stack), metadata_only=True)
    return listing.items


def write_operations(
    history: History, record: StackHistory, new: Sequence[Secret], existing: Sequence[Secret]
) -> list[api_pb2.Operation]:
    """Return the operations that store `record` with its `new` Secrets, and delete those that it does not
    name.

    `existing` comes from `list_content_secrets`. The history is written last, so that it never names a Secret
    that is missing, even if the operations need several transactions.
    """
    needed = {name for revision in record.revisions for name in revision.content_secrets}
    present = {each.metadata.name for each in existing}
    return [
        *(operations.create(each) for each in new if each.metadata.name not in present),
        history.write_operation(record),
        *(operations.delete(each) for each in existing if each.metadata.name not in needed),
    ]


async def history_objects(client: Client, stack: Stack) -> list[ConfigMap | Secret]:
    """Return all that the stack's history consists of, even if it is damaged."""
    config_map = await _history_config_map(client, stack)
    return [*filter(None, [config_map]), *await list_content_secrets(client, stack)]


def _selector(stack: Stack) -> str:
    return f"{HISTORY_LABEL}={stack.name}"


def _metadata(stack: Stack, name: str) -> ObjectMeta:
    return ObjectMeta(name=name, namespace=stack.namespace, labels={HISTORY_LABEL: stack.name})
