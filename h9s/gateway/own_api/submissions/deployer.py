"""Runs a deploy in the gateway, with the user's rights and within the gateway's limits, and describes it."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from dataclasses import replace
from functools import partial
from typing import Any, TypeVar

from h9s._pb.stack_history_pb2 import RevisionContent
from h9s.api.kinds import kind_of
from h9s.api.managed_fields.steps import Action, Step
from h9s.client import Client
from h9s.client.objects.planned_changes import operations_to_plan
from h9s.client.reporter import CollectingReporter
from h9s.compose import files
from h9s.concurrency.time_limit import time_limit
from h9s.errors import H9sError, InvalidError, TimeoutExpiredError
from h9s.gateway.own_api.stack_content import changes_document
from h9s.gateway.own_api.submissions.budget import Budget
from h9s.presentation import plans
from h9s.programs.worker_processes import Workers
from h9s.stacks.deploying.converting import Converted
from h9s.stacks.deploying.deploy import deploy
from h9s.stacks.deploying.request import Caller, DeployRequest, DeployResult
from h9s.stacks.deploying.volumes import push_advice

R = TypeVar("R")

#: The largest total size of a stack's objects. It exceeds what one commit can hold, because a deploy writes
#: only the objects that change.
_MAX_OBJECT_BYTES = 2 * 2**20
#: How long the pod of a push may need to start. A request ends after 60 s, and the user should learn why.
_TRANSFER_SECONDS = 40.0
#: How long a request may keep others from pushing, even if it has no time limit itself.
_PUSH_SECONDS = 60.0
#: How long a plan may take, so that the rest of a dry run is still answered.
_PLAN_SECONDS = 25.0
_VERBS = {Action.CREATE: "created", Action.UPDATE: "changed", Action.PRUNE: "deleted"}


class Deployer:
    """The deploy of one request. `pushes` limits how many requests fill volumes at the same time, and
    `wait_seconds` how long this one waits for images and volumes, unless it is 0."""

    def __init__(
        self,
        client: Client,
        workers: Workers,
        pushes: asyncio.Semaphore,
        reporter: CollectingReporter,
        wait_seconds: float,
    ) -> None:
        self.client, self.reporter = client, reporter
        self.budget = Budget(workers, client)
        self._push_turn = _PushTurn(pushes)
        self._wait_seconds = wait_seconds

    async def compute_files(self, work: Callable[[], R], /) -> R:
        """Run work on the user's files in a worker process."""
        return await self.budget.run(partial(_within_limit, work))

    async def run(self, request: DeployRequest, *, dry_run: bool) -> DeployResult:
        """Deploy. Raises H9sError."""
        caller = Caller(self.reporter, self.compute_files, self.budget.run, push_limit=self._push_turn)
        request = replace(
            request, dry_run=dry_run, transfer_timeout=_TRANSFER_SECONDS, update_timeout=self._wait_seconds
        )
        result = await deploy(self.client, request, caller)
        with files.using(request.source):
            for folder, fact in result.changed_folders:
                self.reporter.warn(f"{fact}: {push_advice(request.stack, folder)}")
        return result

    async def preview(self, before: RevisionContent | None, result: DeployResult) -> dict[str, Any]:
        """Return the fields `changes` and `plan` for a dry run. `before` is the last revision's content."""
        preview = {"changes": await self.budget.run(changes_document, before, result.content)}
        try:
            async with time_limit(_PLAN_SECONDS):
                plan = await self.client.plan(operations_to_plan(result.steps))
            preview["plan"] = plans.document(plan, any_node=False)
        except H9sError as error:
            self.reporter.warn(f"there is no plan of which pods would stop and start: {error.message}")
        except TimeoutError:
            self.reporter.warn("there is no plan of which pods would stop and start: it took too long")
        return preview


class _PushTurn:
    """Holds the semaphore for a block, and ends a block that takes too long. It can be used again."""

    def __init__(self, pushes: asyncio.Semaphore) -> None:
        self._pushes = pushes

    async def __aenter__(self) -> None:
        self._turn = self._limited()
        await self._turn.__aenter__()

    async def __aexit__(self, *error: Any) -> None:
        await self._turn.__aexit__(*error)

    @asynccontextmanager
    async def _limited(self) -> AsyncIterator[None]:
        try:
            async with self._pushes, time_limit(_PUSH_SECONDS):
                yield
        except TimeoutError:
            message = f"the files were not copied into their volumes within {_PUSH_SECONDS:g} s"
            raise TimeoutExpiredError(message) from None


def revision_fields(result: DeployResult) -> dict[str, Any]:
    """Return the stack's revision after a deploy, and whether the deploy has made it."""
    number = result.revision.number if result.revision else 0
    return {"revision": number, "newRevision": result.has_new_revision}


def objects_of(result: DeployResult) -> list[dict[str, Any]]:
    """Return what was done to each object, or would be."""
    return [_object(step) for step in result.steps]


def _object(step: Step) -> dict[str, Any]:
    kind = kind_of(step.message)
    metadata = step.message.metadata
    verb = _VERBS.get(step.action, "unchanged")
    result = {"verb": verb, "apiVersion": kind.api_version, "kind": kind.kind, "name": metadata.name}
    if metadata.namespace:
        result["namespace"] = metadata.namespace
    return result


def _within_limit(work: Callable[[], R]) -> R:
    """Run the work. Raises InvalidError if it gives objects that are too large for the gateway to work
    with."""
    result = work()
    if (
        isinstance(result, Converted)
        and sum(each.ByteSize() for each in result.conversion.objects) > _MAX_OBJECT_BYTES
    ):
        raise InvalidError(
            f"the stack's objects have more than {_MAX_OBJECT_BYTES >> 20} MiB: split it into smaller stacks"
        )
    return result
