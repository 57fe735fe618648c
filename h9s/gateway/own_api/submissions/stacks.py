"""A Submission with a Compose file: deploys it as `howbectl stack deploy` does, as the user.

1. For an edit, read the stored files. Read the sent ones in a worker process (`stack_files`).
2. Refuse to take over a stack that the user does not mean (`takeovers`).
3. Deploy (`deployer`), and describe the result.
"""

from __future__ import annotations

import posixpath
import re
from collections.abc import Collection
from dataclasses import dataclass, field, replace
from typing import Any

from h9s import compose
from h9s._pb.stack_history_pb2 import RevisionContent
from h9s.compose.decrypting_source import new_prefix
from h9s.diagnosis.verdict import listed
from h9s.errors import CommandError, InvalidError, RefusedError, UsageError
from h9s.gateway.own_api.stack_updates import status_of_refusal
from h9s.gateway.own_api.submissions import takeovers
from h9s.gateway.own_api.submissions.deployer import Deployer, objects_of, revision_fields
from h9s.gateway.own_api.submissions.problems import ERROR, WARNING, Problem
from h9s.gateway.own_api.submissions.stack_files import ENV_FILE, SentFiles, named_stack, read_sent
from h9s.gateway.own_api.submissions.stack_spec import StackSpec
from h9s.gateway.own_api.submissions.takeovers import Present
from h9s.gateway.own_api.submissions.transaction import REFUSALS
from h9s.stacks.deploying.lost_variables import LostVariablesError
from h9s.stacks.deploying.request import DeployRequest, DeployResult
from h9s.stacks.history.storage import read_content
from h9s.stacks.updating.refusals import UpdateRefusedError

#: Splits a message such as "compose.yaml:12: ..." into its prefix, the file, the line, if any, and the rest.
#: The conversion's warnings and errors are plain texts, so their places are only known in this way.
_PLACE = re.compile(rf"({compose.LOST}: )?([^:\n]+)(?::([0-9]{{1,9}}))?: ?(.*)", re.DOTALL)


@dataclass
class Outcome:
    """The status of the Submission. After an error nothing was written."""

    objects: list[dict[str, Any]] = field(default_factory=list)
    problems: list[Problem] = field(default_factory=list)
    stack: dict[str, Any] = field(default_factory=dict)


async def deploy(deployer: Deployer, spec: StackSpec, *, dry_run: bool) -> Outcome:
    """Deploy the stack, and return what was done or would be. Raises StatusError if a step before the commit
    refuses the update."""
    submitted = _Submitted(deployer, spec)
    errors = []
    try:
        await submitted.deploy(dry_run=dry_run)
    except LostVariablesError as error:
        errors = [f"{error.fact}. Nothing was changed. {_advice_on_lost_variables(spec)}"]
    except UpdateRefusedError as error:
        if not dry_run:
            raise status_of_refusal(error) from error
        errors = error.message.splitlines()
    except (*REFUSALS, UsageError, CommandError) as error:
        errors = error.message.splitlines()
    sent, outcome = submitted.sent, submitted.outcome
    for severity, messages in ((ERROR, errors), (WARNING, [*sent.warnings, *deployer.reporter.warnings])):
        problems = [_problem(severity, each, sent.paths) for each in messages]
        outcome.problems += [each._replace(file="") for each in problems] if spec.is_bare else problems
    return outcome


class _Submitted:
    """The steps of one Submission. Each adds what it finds to `outcome`, which stays useful after an
    error."""

    def __init__(self, deployer: Deployer, spec: StackSpec) -> None:
        self._deployer, self._client, self._spec = deployer, deployer.client, spec
        self.outcome = Outcome()
        self.sent = SentFiles()

    async def deploy(self, *, dry_run: bool) -> None:
        spec, status = self._spec, self.outcome.stack
        present = stored = None
        if spec.edit:
            present = await takeovers.read_present(self._client, named_stack(spec.name, spec.namespace))
            stored = await self._read_stored(present)
        sent = self.sent = await self._deployer.budget.run(
            read_sent, spec, stored, new_prefix(self._client.rng)
        )
        status |= {"composeFiles": sent.compose_files, "variables": sent.variables}
        if sent.stack is not None:
            status |= {"name": sent.stack.name, "namespace": sent.stack.namespace}
            if sent.is_named_after_namespace or not spec.is_bare:
                present = present or await takeovers.read_present(self._client, sent.stack)
                status |= present.document()
        if sent.request is None:
            raise InvalidError(sent.error)

        request = sent.request if present is None else await self._guarded(sent.request, present)
        result = await self._deployer.run(request, dry_run=dry_run)
        self._warn_of_leftovers(result)
        status |= revision_fields(result) | {"orphans": list(result.orphans)}
        if dry_run and spec.plan and present is not None:
            before = stored or await takeovers.last_content(self._client, present.history)
            status |= await self._deployer.preview(before, result)
        self.outcome.objects = objects_of(result)

    async def _read_stored(self, present: Present) -> RevisionContent:
        """Return what an edit starts from. Raises RefusedError and ForbiddenError."""
        takeovers.require_not_from_git(present)
        revision = present.history.revision()
        if revision.number != self._spec.if_revision:
            self.outcome.stack |= present.document()
            raise RefusedError(
                f"stack {present.stack.name} has changed meanwhile, and is at revision {revision.number} now."
                " Nothing was changed: begin the edit again"
            )
        return await read_content(self._client, present.stack, revision)

    async def _guarded(self, request: DeployRequest, present: Present) -> DeployRequest:
        """Return the request, which fails if the stack is no longer as it was checked. Raises
        RefusedError."""
        spec = self._spec
        takeovers.require_not_from_git(present)
        if spec.if_new:
            takeovers.require_new(present)
            return replace(request, if_stack_revision=0)
        if spec.if_revision is None and self.sent.is_named_after_namespace:
            budget = self._deployer.budget
            await takeovers.require_same_nameless_stack(self._client, budget, present, request.project)
            return replace(request, if_stack_revision=present.revision)
        return replace(request, if_stack_revision=spec.if_revision)

    def _warn_of_leftovers(self, result: DeployResult) -> None:
        """Warn of services that the files do not have, and of sent files that nothing uses."""
        warn = self._deployer.reporter.warn
        if result.orphans:
            until = "`howbectl stack deploy --prune`" if self._spec.is_bare else "a deploy prunes them"
            warn(f"services that the file does not have stay until {until}: {', '.join(result.orphans)}")
        sent = [posixpath.normpath(path) for path, file in self._spec.files.items() if file is not None]
        if unused := [path for path in sent if path != ENV_FILE and not _is_used(path, result.content)]:
            warn(f"the Compose files do not use these files, so they are not stored: {listed(unused)}")


def _is_used(path: str, content: RevisionContent) -> bool:
    """Return whether the revision stores the file, or a volume gets it."""
    if path in content.files:
        return True
    return any(each in (".", path) or path.startswith(f"{each}/") for each in content.left_out)


def _advice_on_lost_variables(spec: StackSpec) -> str:
    if spec.is_bare:
        return "To keep the stored values, edit the stack in the tab Files of its page"
    return "Give each a value, or an empty one to clear it. The tab Files of the stack has the stored values"


def _problem(severity: str, message: str, paths: Collection[str]) -> Problem:
    """Return the problem, with the file and the line that its message begins with."""
    place = _PLACE.fullmatch(message)
    if place is None or place[2] not in paths:
        return Problem(severity, 0, "", message)
    prefix, file, line, text = place.groups()
    return Problem(severity, int(line or 0), "", (prefix or "") + text, file)
