"""Commits a deploy's objects together with its revision.

A stack that could be deployed without a history still can. If the history cannot be written, for lack of a
permission, of quota or of a key for Secrets, the deploy goes on with a warning, and the history shows it as a
gap.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, replace
from enum import Enum, auto
from functools import partial
from typing import TYPE_CHECKING

from h9s._pb import api_pb2
from h9s._pb.config_pb2 import Secret
from h9s._pb.image_pins_pb2 import ImagePin
from h9s._pb.stack_history_pb2 import RevisionContent, StackHistory, StackRevision
from h9s.api.details import Fault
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


@dataclass(frozen=True)
class PendingRevision:
    """A revision that is ready to be committed."""

    #: The history that ends with it.
    history: StackHistory
    #: The Secrets with its content. There are none if it shares those of the revision before.
    new_secrets: Sequence[Secret]


class NoRevision(Enum):
    """Why a deploy adds no revision."""

    #: The last revision describes the deploy too.
    UNCHANGED = auto()
    #: The history cannot be written. The user was warned.
    NOT_STORED = auto()


class RevisionWriter:
    """The history's part of one attempt at a deploy. Call `begin`, then `try_out`, and then `commit`."""

    def __init__(
        self,
        client: Client,
        request: DeployRequest,
        caller: Caller,
        author: Author,
        stored: History | None,
        before: Before,
    ) -> None:
        self._client, self._request, self._caller, self._author = client, request, caller, author
        #: The history as it was last read, which a write must find unchanged. None if it is damaged.
        self._stored = stored
        self.before = before

    @classmethod
    async def begin(
        cls, client: Client, request: DeployRequest, caller: Caller, author: Author
    ) -> RevisionWriter:
        """Read the history and the stack. Raises RefusedError if the request does not fit its last
        revision."""
        stored: History | None = None
        try:
            stored = await storage.read_history(client, request.stack)
        except InvalidError as error:
            _warn_not_stored(caller.reporter, error.message)
        # The objects are read after the history. If another deploy comes in between, this one is overtaken.
        existing = await read_existing(client, request.stack)
        before = Before(StackHistory(), None, existing, ())
        if stored is not None and stored.latest is not None:
            check_copy(request, stored.latest, caller.reporter)
            before = await _read_before(client, stored, existing, caller)
        _require_expected_revision(request, before.last_number)
        if before.content is not None and request.basis is None:
            require_variables(request.project, before.content, before.last_number, caller.reporter)
        return cls(client, request, caller, author, stored, before)

    async def try_out(
        self, wanted: Wanted, plan: DeployPlan
    ) -> tuple[DeployPlan, PendingRevision | NoRevision]:
        """Commit the plan and its revision in dry runs. Return the plan with the cluster's answer, and the
        revision."""
        # A real deploy reports the cluster's warnings when it commits.
        reporter = self._caller.reporter if self._request.dry_run else Reporter()
        operations = plan.operations()
        plan = replace(plan, stored=await commit_operations(self._client, operations, reporter, dry_run=True))
        self._warn_of_gap(plan)

        revision = await self._make_revision(wanted, plan)
        if isinstance(revision, NoRevision):
            return plan, revision
        if cause := await self._why_not_accepted(revision, operations):
            _warn_not_stored(self._caller.reporter, cause)
            return plan, NoRevision.NOT_STORED
        return plan, revision

    async def commit(
        self, plan: DeployPlan, revision: PendingRevision | NoRevision, first: Sequence[api_pb2.Operation]
    ) -> DeployPlan:
        """Commit the operations `first`, the plan, and the revision from `try_out`. Return the plan with the
        cluster's answer."""
        operations = [*first, *plan.operations()]
        if isinstance(revision, PendingRevision):
            operations += await self._history_operations(revision)
        stored = await commit_operations(self._client, operations, self._caller.reporter, dry_run=False)
        return replace(plan, stored=stored)

    async def read_again(self) -> None:
        """Read the history again after a conflict. Raises OvertakenError if it has another revision by
        now."""
        if self._stored is None:
            return
        self._stored = await storage.read_history(self._client, self._request.stack)
        last_number = self._stored.latest.number if self._stored.latest else 0
        if last_number != self.before.last_number:
            raise OvertakenError(self._request.stack)

    async def _make_revision(self, wanted: Wanted, plan: DeployPlan) -> PendingRevision | NoRevision:
        request, content = self._request, wanted.converted.content
        if self._stored is None:
            return NoRevision.NOT_STORED
        if content.ByteSize() > storage.MAX_CONTENT_BYTES:
            limit = storage.MAX_CONTENT_BYTES >> 20
            _warn_not_stored(self._caller.reporter, f"its files have more than {limit} MiB")
            return NoRevision.NOT_STORED

        header = StackRevision(
            number=self.before.last_number + 1,
            time=int(self._client.clock.wall()),
            author=self._author.name,
            action=request.action,
            git=request.git,
            folder=request.folder,
            restored=request.rollback.revision.number if request.rollback else 0,
        )
        if request.makes_rehearsals_the_rule:
            header.update_policy.rehearse = True
        if request.rollback is not None and request.rollback.data is not None:
            header.restored_checkpoint = request.rollback.data.checkpoint.metadata.name
        history = await self._caller.compute_objects(
            partial(next_history, self.before, wanted, plan, header, request.stack.namespace)
        )
        if history is None:
            return NoRevision.UNCHANGED

        if content == self.before.content:
            history.revisions[-1].content_secrets.extend(self.before.history.revisions[-1].content_secrets)
            return PendingRevision(history, new_secrets=())
        token = self._client.rng.randbytes(4).hex()
        secrets = await self._caller.compute_objects(
            partial(storage.content_secrets, request.stack, header.number, content, token)
        )
        history.revisions[-1].content_secrets.extend(each.metadata.name for each in secrets)
        return PendingRevision(history, secrets)

    async def _why_not_accepted(
        self, revision: PendingRevision, operations: Sequence[api_pb2.Operation]
    ) -> str:
        """Return why the cluster refuses the revision, or "". It has accepted the `operations` alone."""
        # The content makes no difference to that, and can be large.
        hollow = [
            Secret(metadata=each.metadata, type=each.type, data={CONTENT_KEY: b""})
            for each in revision.new_secrets
        ]
        try:
            both = [*operations, *await self._history_operations(replace(revision, new_secrets=hollow))]
            await commit_operations(self._client, both, Reporter(), dry_run=True)
        except (ForbiddenError, AdmissionError) as error:
            return error.message
        except RefusedError as error:
            if error.fault != Fault.NO_SECRET_KEY:
                raise
            return error.message
        except AlreadyExistsError as error:
            if not await storage.is_name_taken(self._client, self._request.stack):
                # Another deploy has come in between.
                raise
            return f"{error.message}, but lacks the label {HISTORY_LABEL}"
        return ""

    async def _history_operations(self, revision: PendingRevision) -> list[api_pb2.Operation]:
        assert self._stored is not None, "a damaged history gets no revision"
        existing = await storage.list_content_secrets(self._client, self._request.stack)
        return storage.write_operations(self._stored, revision.history, revision.new_secrets, existing)

    def _warn_of_gap(self, plan: DeployPlan) -> None:
        """Warn if the deploy undoes a change that was made since the last revision."""
        touched = plan.touched()
        by_others = [each.name for each in self.before.gap if each.change in (Change.CHANGED, Change.SCALED)]
        if replaced := [name for name in by_others if name in touched]:
            self._caller.reporter.warn(
                f"the files take the place of what was changed since revision {self.before.last_number}:"
                f" {listed(replaced)}"
            )


def _warn_not_stored(reporter: Reporter, cause: str) -> None:
    reporter.warn(f"this deploy is not stored in the stack's history: {cause}")


def _require_expected_revision(request: DeployRequest, last_number: int) -> None:
    if request.if_stack_revision not in (None, last_number):
        raise RefusedError(
            f"stack {request.stack.name} has changed meanwhile, and is at revision {last_number} now. Nothing"
            " was changed: look at it again"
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
