"""Reads the objects that manifests name, and writes their new states in one transaction.

A Submission is a text with manifests that a user has sent. Each manifest becomes a *step*, with the current
and the wanted object. If the apiserver refuses a step, that step gets a problem, and the others are tried
again as a dry run to find their problems too.
"""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any

from h9s._pb import api_pb2
from h9s.api.details import Fault
from h9s.api.kinds import ApiObject
from h9s.api.manifests.unsupported_fields import WHOLE_KIND
from h9s.api.objects import from_object
from h9s.client import operations
from h9s.client.objects.served_objects import as_served, find_object
from h9s.client.objects.updates import RACES, has_moved, read_merge_write, write_operation
from h9s.errors import (
    AdmissionError,
    ForbiddenError,
    H9sError,
    InvalidError,
    RefusedError,
    TooLargeError,
)
from h9s.gateway.own_api.history.documents import changed_fields
from h9s.gateway.own_api.submissions.outcomes import SubmissionMode
from h9s.gateway.own_api.submissions.problems import ERROR, WARNING, Problem, line_of
from h9s.gateway.own_api.submissions.reading import Manifest
from h9s.gateway.request import ApiRequest

#: The errors that are reported as problems of the text. Other errors fail the request.
REFUSALS = (*RACES, AdmissionError, ForbiddenError, InvalidError, RefusedError, TooLargeError)
#: A commit tells only of its first refused operation, so each one costs another dry run.
_MAX_REFUSALS = 10
_CONCURRENT_READS = 16


@dataclass
class _Step:
    manifest: Manifest
    problems: list[Problem]
    #: The object as it is stored, or None if there is none.
    current: ApiObject | None = None
    #: The object to store, or None if the manifest cannot be written.
    wanted: ApiObject | None = None

    def refuse(self, error: H9sError) -> None:
        field_errors = [(each.path, each.message) for each in getattr(error, "field_errors", ())]
        is_about_namespace = error.fault in (Fault.NAMESPACE_NOT_FOUND, Fault.NAMESPACE_TERMINATING)
        path = "metadata.namespace" if is_about_namespace else ""
        self.problems += (
            self.manifest.problem(ERROR, *each) for each in field_errors or [(path, error.message)]
        )
        self.wanted = None

    def operation(self) -> api_pb2.Operation:
        assert self.wanted is not None
        if self.current is not None:
            self.wanted.metadata.resource_version = self.current.metadata.resource_version
        return write_operation(self.wanted, exists=self.current is not None, patch=True)

    def result(self) -> dict[str, Any]:
        manifest, metadata = self.manifest, self.manifest.message.metadata
        changes = changed_fields(self.current, self.wanted, with_status=False)
        if self.current is None:
            verb = "created"
        elif changes:
            verb = "changed"
        else:
            verb = "unchanged"
        fields = {
            "verb": verb,
            "apiVersion": manifest.kind.api_version,
            "kind": manifest.kind.kind,
            "namespace": metadata.namespace,
            "name": metadata.name,
            "line": line_of(manifest.written, ""),
        }
        return {name: value for name, value in fields.items() if value} | changes


class Transaction:
    """The transaction of one Submission.

    `planner` computes the object to store from a manifest and the current object. After `run`, `results` has
    the objects that were not refused, in the order of the text.
    """

    def __init__(self, request: ApiRequest, planner: SubmissionMode) -> None:
        self._request, self._client, self._planner = request, request.client, planner
        self._reads = asyncio.Semaphore(_CONCURRENT_READS)
        self.results: list[dict[str, Any]] = []
        self.problems: list[Problem] = []

    async def run(self, manifests: Sequence[Manifest], *, dry_run: bool) -> None:
        """Write all objects, or none if there is a problem other than a warning. Raises H9sError."""
        steps: list[_Step] = []
        for outcome in await asyncio.gather(*map(self._plan, manifests), return_exceptions=True):
            if isinstance(outcome, BaseException):
                raise outcome
            steps.append(outcome)
        if await self._commit(steps, dry_run=dry_run):
            size = sum(step.current.ByteSize() for step in steps if step.current is not None)
            accepted = [step for step in steps if step.wanted is not None]
            self.results = await self._request.compute(
                lambda: [each.result() for each in accepted], size=size
            )
        self.problems += (problem for step in steps for problem in step.problems)

    async def _plan(self, manifest: Manifest) -> _Step:
        step = _Step(manifest, [])
        _, namespace, name = manifest.identity
        async with self._reads:
            try:
                step.current = current = await find_object(self._client, manifest.kind, name, namespace)
                size = current.ByteSize() if current is not None else 0
                plan = await self._request.compute(lambda: self._planner(manifest, current), size=size)
                step.wanted, step.problems = plan
            except REFUSALS as error:
                step.refuse(error)
        return step

    async def _commit(self, steps: list[_Step], *, dry_run: bool) -> bool:
        """Commit the steps, and give a problem to each one that is refused. After any problem other than a
        warning, the commit is a dry run.

        Return True once the remaining steps are accepted. Return False if the commit is refused as a whole,
        or `_MAX_REFUSALS` times. A commit that fails because another client has changed an object is
        repeated until the request's time limit.
        """
        #: The step that the last commit failed at.
        failed: _Step | None = None

        async def read() -> list[ApiObject | None]:
            # Only the step that failed is planned again, in case another client has changed its object.
            if failed is not None:
                again = await self._plan(failed.manifest)
                if again.current != failed.current:
                    failed.current = again.current
                    failed.wanted = again.wanted
                    failed.problems = again.problems
            return [step.current for step in steps]

        async def write(_: object) -> tuple[list[_Step], api_pb2.CommitResponse]:
            nonlocal failed
            work = [step for step in steps if step.wanted is not None and step.wanted != step.current]
            if not work:
                return work, api_pb2.CommitResponse()
            work.sort(key=lambda step: operations.creation_order(step.manifest.message))
            is_dry = dry_run or any(each.severity != WARNING for step in steps for each in step.problems)
            try:
                return work, await self._client.commit([step.operation() for step in work], dry_run=is_dry)
            except REFUSALS as error:
                failed = None if error.operation is None else work[error.operation]
                raise

        for _ in range(_MAX_REFUSALS):
            try:
                written = await read_merge_write(self._client, read, write, attempts=None, is_race=has_moved)
            except REFUSALS as error:
                if failed is None:
                    self.problems.append(Problem(ERROR, 0, "", error.message))
                    return False
                failed.refuse(error)
                failed = None
            else:
                await self._record_answer(*written)
                return True
        return False

    async def _record_answer(self, work: list[_Step], answer: api_pb2.CommitResponse) -> None:
        """Turn a commit's warnings into problems. In each step that updates an object, replace `wanted` by
        the object in the answer."""
        for warning in answer.warnings:
            manifest, path, message = work[warning.operation].manifest, warning.path, warning.message
            if path == WHOLE_KIND:
                self.problems.append(manifest.problem(WARNING, "", f"{manifest.title} {message}", at=path))
            else:
                self.problems.append(
                    manifest.problem(WARNING, path, f"has no effect: {message}" if path else message)
                )
        for step, stored in zip(work, answer.objects, strict=True):
            if stored.HasField("value") and step.current is not None:
                (step.wanted,) = await as_served(self._client, step.manifest.kind, [from_object(stored)])
