"""Commits a deploy's objects together with its revision.

A stack that could be deployed without a history still can. If the history cannot be written, for lack of a
permission or of quota, the deploy goes on with a warning, and the history shows it as a gap.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from functools import partial
from typing import TYPE_CHECKING

from h9s._pb import api_pb2
from h9s._pb.config_pb2 import Secret
from h9s._pb.image_pins_pb2 import ImagePin
from h9s._pb.stack_history_pb2 import RevisionContent, StackHistory, StackRevision
from h9s.api.stacks.stack_history import CONTENT_KEY, HISTORY_LABEL, Change, differences
from h9s.client.reporter import Reporter
from h9s.diagnosis.verdict import listed
from h9s.errors import AdmissionError, AlreadyExistsError, ForbiddenError, InvalidError, RefusedError
from h9s.stacks.deploying.committing import commit_operations
from h9s.stacks.deploying.copies import check_copy
from h9s.stacks.deploying.existing import Author, Existing, read_existing
from h9s.stacks.deploying.lost_variables import require_variables
from h9s.stacks.deploying.plan import DeployPlan
from h9s.stacks.deploying.preparing import Wanted
from h9s.stacks.deploying.recording import Before, next_history
from h9s.stacks.deploying.request import Caller, DeployRequest, OvertakenError
from h9s.stacks.history import storage
from h9s.stacks.history.outcome import judged, read_pins
from h9s.stacks.history.storage import History

if TYPE_CHECKING:
    from h9s.client.client import Client


class RevisionWriter:
    """The history's part of one attempt at a deploy. Call `begin`, then `try_out`, and then `commit`."""

    def __init__(
        self,
        client: Client,
        request: DeployRequest,
        caller: Caller,
        author: Author,
        stored: History,
        before: Before,
    ) -> None:
        self._client, self._request, self._caller, self._author = client, request, caller, author
        self._stored = stored
        self.before = before
        #: Whether the deploy can be stored in the history.
        self._is_kept = True
        #: Set by `try_out` if the deploy is a new revision: the next history, and its new Secrets.
        self._next: StackHistory | None = None
        self._new_secrets: list[Secret] = []

    @classmethod
    async def begin(
        cls, client: Client, request: DeployRequest, caller: Caller, author: Author
    ) -> RevisionWriter:
        """Read the history and the stack. Raises RefusedError if the request does not fit its last
        revision."""
        stack, damage = request.stack, ""
        try:
            stored = await storage.read_history(client, stack)
        except InvalidError as error:
            stored, damage = History(stack, StackHistory()), error.message
        # The objects are read after the history. If another deploy comes in between, this one is overtaken.
        existing = await read_existing(client, stack)
        before = Before(stored.record, None, existing, ())
        if stored.latest is not None:
            check_copy(request, stored.latest, caller.reporter)
            before = await _read_before(client, stored, existing, caller)
        writer = cls(client, request, caller, author, stored, before)
        writer._require_expected_revision()
        if before.content is not None and request.basis is None:
            require_variables(request.project, before.content, writer.last_number, caller.reporter)
        if damage:
            writer._go_on_without_history(damage)
        return writer

    @property
    def last_number(self) -> int:
        """The number of the stack's last revision before this deploy, or 0."""
        return self._stored.latest.number if self._stored.latest else 0

    @property
    def has_new_revision(self) -> bool:
        """Whether the deploy adds a revision."""
        return self._is_kept and self._next is not None

    @property
    def history(self) -> StackHistory | None:
        """The history after this deploy, or None if the deploy is not stored in it."""
        if not self._is_kept:
            return None
        return self._next or self.before.history

    async def try_out(self, wanted: Wanted, plan: DeployPlan) -> DeployPlan:
        """Commit the plan and its revision in dry runs. Return the plan with the cluster's answer."""
        # A real deploy reports the cluster's warnings when it commits.
        reporter = self._caller.reporter if self._request.dry_run else Reporter()
        operations = plan.operations()
        plan = replace(plan, stored=await commit_operations(self._client, operations, reporter, dry_run=True))
        self._warn_of_gap(plan)
        if self._is_kept:
            await self._prepare_revision(wanted, plan)
        if self.has_new_revision:
            await self._try_out_revision(operations)
        return plan

    async def commit(self, plan: DeployPlan) -> DeployPlan:
        """Commit the plan and its revision. Return the plan with the cluster's answer."""
        operations = [*plan.operations(), *await self._history_operations(self._new_secrets)]
        stored = await commit_operations(self._client, operations, self._caller.reporter, dry_run=False)
        return replace(plan, stored=stored)

    async def read_again(self) -> None:
        """Read the history again after a conflict. Raises OvertakenError if it has another revision by
        now."""
        if not self._is_kept:
            return
        last_number = self.last_number
        self._stored = await storage.read_history(self._client, self._request.stack)
        if self.last_number != last_number:
            raise OvertakenError(self._request.stack)

    def _require_expected_revision(self) -> None:
        request = self._request
        if request.if_stack_revision not in (None, self.last_number):
            raise RefusedError(
                f"stack {request.stack.name} has changed meanwhile, and is at revision {self.last_number}"
                " now. Nothing was changed: look at it again"
            )

    async def _prepare_revision(self, wanted: Wanted, plan: DeployPlan) -> None:
        request, content = self._request, wanted.converted.content
        if content.ByteSize() > storage.MAX_CONTENT_BYTES:
            self._go_on_without_history(f"its files have more than {storage.MAX_CONTENT_BYTES >> 20} MiB")
            return
        header = StackRevision(
            number=self.last_number + 1,
            time=int(self._client.clock.wall()),
            author=self._author.name,
            action=request.action,
            git=request.git,
            folder=request.folder,
            restored=request.restored.number if request.restored else 0,
        )
        self._next = await self._caller.compute_objects(
            partial(next_history, self.before, wanted, plan, header, request.stack.namespace)
        )
        if self._next is None:
            return
        if content == self.before.content:
            self._new_secrets = []
            names = list(self.before.history.revisions[-1].content_secrets)
        else:
            token = self._client.rng.randbytes(4).hex()
            self._new_secrets = await self._caller.compute_objects(
                partial(storage.content_secrets, request.stack, header.number, content, token)
            )
            names = [each.metadata.name for each in self._new_secrets]
        self._next.revisions[-1].content_secrets.extend(names)

    async def _try_out_revision(self, operations: Sequence[api_pb2.Operation]) -> None:
        """Find out whether the cluster accepts the history too, after it has accepted the objects alone."""
        # The content makes no difference to that, and can be large.
        hollow = [
            Secret(metadata=each.metadata, type=each.type, data={CONTENT_KEY: b""})
            for each in self._new_secrets
        ]
        try:
            both = [*operations, *await self._history_operations(hollow)]
            await commit_operations(self._client, both, Reporter(), dry_run=True)
        except (ForbiddenError, AdmissionError) as error:
            self._go_on_without_history(error.message)
        except AlreadyExistsError as error:
            if not await storage.is_name_taken(self._client, self._request.stack):
                # Another deploy has come in between.
                raise
            self._go_on_without_history(f"{error.message}, but lacks the label {HISTORY_LABEL}")

    async def _history_operations(self, new_secrets: Sequence[Secret]) -> list[api_pb2.Operation]:
        if not self._is_kept or self._next is None:
            return []
        existing = await storage.list_content_secrets(self._client, self._request.stack)
        return storage.write_operations(self._stored, self._next, new_secrets, existing)

    def _go_on_without_history(self, cause: str) -> None:
        self._is_kept = False
        self._caller.reporter.warn(f"this deploy is not stored in the stack's history: {cause}")

    def _warn_of_gap(self, plan: DeployPlan) -> None:
        """Warn if the deploy undoes a change that was made since the last revision."""
        touched = plan.touched()
        by_others = [each.name for each in self.before.gap if each.change in (Change.CHANGED, Change.SCALED)]
        if replaced := [name for name in by_others if name in touched]:
            self._caller.reporter.warn(
                f"the files take the place of what was changed since revision {self.last_number}:"
                f" {listed(replaced)}"
            )


async def _read_before(client: Client, stored: History, existing: Existing, caller: Caller) -> Before:
    """Return the state of a stack that has a revision."""
    stack = stored.stack
    content: RevisionContent | None = None
    try:
        content = await storage.read_content(client, stack, stored.revision())
    except (storage.ContentGoneError, ForbiddenError) as error:
        caller.reporter.warn(f"cannot check that no variable is lost: {error.message}")
    pins = await read_pins(client, stack)
    return await caller.compute_objects(
        partial(_before, stored.record, content, existing, pins, client.clock.wall())
    )


def _before(
    record: StackHistory,
    content: RevisionContent | None,
    existing: Existing,
    pins: Sequence[ImagePin],
    now: float,
) -> Before:
    history = judged(record, existing.members, existing.own_pods, pins, now)
    return Before(history, content, existing, differences(record, existing.members))
