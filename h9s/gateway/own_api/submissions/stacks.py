"""A Submission whose text is a Compose file: deploys it as `howbectl stack deploy` does, as the user."""

from __future__ import annotations

import re
from collections.abc import Callable
from dataclasses import replace
from functools import partial
from typing import Any, TypeVar

from h9s import compose
from h9s.api.kinds import kind_of
from h9s.api.managed_fields.steps import Action, Step
from h9s.client.reporter import CollectingReporter
from h9s.compose.decrypting_source import new_prefix
from h9s.compose.stored.editing import MAIN_FILE, new_content
from h9s.compose.stored.source import read_stored
from h9s.errors import CommandError, InvalidError, UsageError
from h9s.gateway.own_api.submissions.budget import Budget
from h9s.gateway.own_api.submissions.problems import ERROR, WARNING, Problem
from h9s.gateway.own_api.submissions.transaction import REFUSALS
from h9s.gateway.request import ApiRequest
from h9s.stacks.deploying.converting import Converted
from h9s.stacks.deploying.deploy import deploy as deploy_stack
from h9s.stacks.deploying.request import Caller, DeployRequest
from h9s.stacks.members import Stack, plain_name

R = TypeVar("R")

#: Splits a message such as "compose.yaml:12: ..." into its prefix, the line number, if any, and the rest.
_PLACE = re.compile(rf"({compose.LOST}: )?{re.escape(MAIN_FILE)}(?::([0-9]+))?:? ?(.*)", re.DOTALL)
#: The largest total size of a stack's objects. It exceeds what one commit can hold, because a deploy writes
#: only the objects that change.
_MAX_OBJECT_BYTES = 2 * 2**20
_VERBS = {Action.CREATE: "created", Action.UPDATE: "changed", Action.PRUNE: "deleted"}


async def deploy(
    request: ApiRequest, budget: Budget, text: str, namespace: str, *, dry_run: bool
) -> tuple[list[dict[str, Any]], list[Problem]]:
    """Return what was done to each object, or would be, and the problems. After an error nothing was
    written."""
    reporter = CollectingReporter()

    async def compute_files(work: Callable[[], R], /) -> R:
        return await budget.run(partial(_within_limit, work))

    caller = Caller(reporter, compute_files=compute_files, compute_objects=budget.run)
    try:
        wanted = await budget.run(partial(_read, text, namespace, new_prefix(request.client.rng)))
        result = await deploy_stack(request.client, replace(wanted, dry_run=dry_run), caller)
    except (*REFUSALS, UsageError, CommandError) as error:
        errors = [_problem(ERROR, line) for line in error.message.splitlines()]
        return [], [*errors, *(_problem(WARNING, each) for each in reporter.warnings)]
    if result.orphans:
        command = "howbectl stack deploy --prune"
        reporter.warn(
            f"services that the file does not have stay until `{command}`: {', '.join(result.orphans)}"
        )
    return [_result(step) for step in result.steps], [_problem(WARNING, each) for each in reporter.warnings]


def _read(text: str, namespace: str, prefix: str) -> DeployRequest:
    """Return the request for a Compose file. If `namespace` is "default", the stack goes into a namespace
    that is named after it, as with `howbectl stack deploy`."""
    chosen = "" if namespace == "default" else namespace
    project, source = read_stored(new_content(text), "", prefix, default_name=chosen)
    if not project.name:
        raise InvalidError("this Compose file needs a name for its stack: add a line such as `name: shop`")
    _require_no_local_mounts(project)
    stack = Stack(project.name, chosen or plain_name(project.name))
    return DeployRequest(stack, project, source, builds=compose.builds(project, stack=stack.name))


def _require_no_local_mounts(project: compose.Project) -> None:
    """Refuse the user's own files in a text that comes alone, instead of mounting empty folders in their
    place."""
    for name, service in project.services.items():
        if any(entry.get("local") for entry in service.get("volumes", ())):
            raise project.places.error(
                ("services", name, "volumes"),
                "it needs files from your machine, which a pasted file does not include: use `howbectl"
                " stack deploy`",
            )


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


def _problem(severity: str, message: str) -> Problem:
    place = _PLACE.fullmatch(message)
    if place is None:
        return Problem(severity, 0, "", message)
    prefix, line, text = place.groups()
    return Problem(severity, int(line or 0), "", (prefix or "") + text)


def _result(step: Step) -> dict[str, Any]:
    kind = kind_of(step.message)
    metadata = step.message.metadata
    verb = _VERBS.get(step.action, "unchanged")
    result = {"verb": verb, "apiVersion": kind.api_version, "kind": kind.kind, "name": metadata.name}
    if metadata.namespace:
        result["namespace"] = metadata.namespace
    return result
