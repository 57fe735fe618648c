"""A Submission whose text is a Compose file: deploys it as `howbectl stack deploy` does, as the user."""

from __future__ import annotations

import re
from collections.abc import Sequence
from typing import Any

from h9s._pb import api_pb2
from h9s._pb.docker_view_pb2 import StackOptions
from h9s.api.kinds import ApiObject, kind_of
from h9s.api.managed_fields.steps import Action, Step
from h9s.api.objects import from_object
from h9s.compose import LOST, Conversion, Deployed, Project, convert, read_pasted
from h9s.errors import InvalidError, UsageError
from h9s.gateway.own_api.submissions.budget import Budget
from h9s.gateway.own_api.submissions.problems import ERROR, WARNING, Problem
from h9s.gateway.own_api.submissions.transaction import REFUSALS
from h9s.gateway.request import ApiRequest
from h9s.stacks.deployed import deployed_of, read_deployed, read_externals
from h9s.stacks.members import Stack, plain_name
from h9s.stacks.proxies import read_surroundings
from h9s.stacks.writing import StackWriter

#: Splits a message such as "standard input:12: ..." into the line number, if any, and the rest.
_PLACE = re.compile(r"standard input(?::([0-9]+))?:? ?(.*)", re.DOTALL)
#: The largest total size of a stack's objects. It exceeds what one commit can hold, because a deploy writes
#: only the objects that change.
_MAX_OBJECT_BYTES = 2 * 2**20
_VERBS = {Action.CREATE: "created", Action.UPDATE: "changed", Action.PRUNE: "deleted"}


async def deploy(
    request: ApiRequest, budget: Budget, text: str, namespace: str, *, dry_run: bool
) -> tuple[list[dict[str, Any]], list[Problem]]:
    """Return what was done to each object, or would be, and the problems. After an error nothing was
    written."""
    problems: list[Problem] = []

    def warn(message: str) -> None:
        problems.append(_problem(WARNING, message))

    async def commit(operations: Sequence[api_pb2.Operation], is_dry: bool) -> list[ApiObject]:
        if not operations:
            return []
        answer = await request.client.commit(operations, dry_run=is_dry)
        for each in answer.warnings:
            warn(f"{each.path} has no effect: {each.message}" if each.path else each.message)
        return [from_object(each) for each in answer.objects if each.HasField("value")]

    try:
        stack, project = await budget.run(_read, text, namespace)
        surroundings = await read_surroundings(request.client, stack, StackOptions())
        externals = await read_externals(request.client, stack, project)
        deployed = deployed_of(stack, *await read_deployed(request.client, stack), surroundings, externals)
        conversion = await budget.run(_convert, project, stack, deployed)
        problems += (_problem(WARNING, each, f"{LOST}: ") for each in conversion.losses)
        problems += (_problem(WARNING, each) for each in conversion.notes)
        writer = StackWriter(request.client, stack, commit, warn, project.inactive, compute=budget.run)
        deploy_plan = await writer.write(conversion.objects, dry_run=True)
        await writer.warn_of_risks(conversion.objects)
        if not dry_run:
            deploy_plan = await writer.write(
                conversion.objects, dry_run=False, entry_points=conversion.entry_points
            )
    except (*REFUSALS, UsageError) as error:
        return [], [*(_problem(ERROR, line) for line in error.message.splitlines()), *problems]
    if deploy_plan.orphans:
        command = "howbectl stack deploy --prune"
        warn(f"services that the file does not have stay until `{command}`: {', '.join(deploy_plan.orphans)}")
    return [_result(step) for step in deploy_plan.steps], list(dict.fromkeys(problems))


def _read(text: str, namespace: str) -> tuple[Stack, Project]:
    """Return the stack and the project of a Compose file. If `namespace` is "default", the stack goes into
    a namespace that is named after it, as with `howbectl stack deploy`."""
    chosen = "" if namespace == "default" else namespace
    project = read_pasted(text, default_name=chosen)
    if not project.name:
        raise InvalidError("this Compose file needs a name for its stack: add a line such as `name: shop`")
    return Stack(project.name, chosen or plain_name(project.name)), project


def _convert(project: Project, stack: Stack, deployed: Deployed) -> Conversion:
    """Convert the project into the stack's objects. Raises InvalidError, also for objects that are too large
    for the gateway to work with."""
    conversion = convert(project, stack=stack.name, namespace=stack.namespace, deployed=deployed)
    if sum(each.ByteSize() for each in conversion.objects) > _MAX_OBJECT_BYTES:
        raise InvalidError(
            f"the stack's objects have more than {_MAX_OBJECT_BYTES >> 20} MiB: split it into smaller stacks"
        )
    return conversion


def _problem(severity: str, message: str, prefix: str = "") -> Problem:
    place = _PLACE.fullmatch(message)
    if place is None:
        return Problem(severity, 0, "", prefix + message)
    line, text = place.groups()
    return Problem(severity, int(line or 0), "", prefix + text)


def _result(step: Step) -> dict[str, Any]:
    kind = kind_of(step.message)
    metadata = step.message.metadata
    verb = _VERBS.get(step.action, "unchanged")
    result = {"verb": verb, "apiVersion": kind.api_version, "kind": kind.kind, "name": metadata.name}
    if metadata.namespace:
        result["namespace"] = metadata.namespace
    return result
