"""The handler of submissions: checks a text of manifests, and writes all of its objects or none.

A Submission itself is not stored. A dry run succeeds also for a wrong text: the problems are its result.
"""

from __future__ import annotations

import asyncio
from dataclasses import dataclass, replace
from functools import partial
from typing import Any

from aiohttp import web

from h9s.api.manifests.pasted_text import is_compose_file
from h9s.client.reporter import CollectingReporter
from h9s.clock import Clock
from h9s.errors import FieldCode
from h9s.gateway.custom.definitions import Definitions
from h9s.gateway.negotiation import JSON, PROTOBUF, YAML
from h9s.gateway.objects.changes import require_type
from h9s.gateway.objects.options import WriteOptions, field_of
from h9s.gateway.own_api import progress
from h9s.gateway.own_api.progress import UpdateAnswers
from h9s.gateway.own_api.submissions import outcomes, stacks
from h9s.gateway.own_api.submissions.budget import Budget
from h9s.gateway.own_api.submissions.deployer import Deployer
from h9s.gateway.own_api.submissions.problems import ERROR, MAX_PROBLEMS, WARNING, Problem
from h9s.gateway.own_api.submissions.reading import Manifest, Reading, read, read_with_definitions
from h9s.gateway.own_api.submissions.stack_spec import StackSpec, bare_spec, stack_spec
from h9s.gateway.own_api.submissions.transaction import Transaction
from h9s.gateway.request import INLINE_BYTES, ApiRequest
from h9s.gateway.responses import respond
from h9s.gateway.status import StatusError, bad_request, invalid
from h9s.programs.worker_processes import WorkerLimitError, Workers
from h9s.syntax.suggestions import suggestion

MAX_TEXT_BYTES = 1024 * 1024
_MODES = ("Apply", "Create", "Edit")
_SPEC_FIELDS = ("force", "mode", "namespace", "original", "stack", "text")


@dataclass(frozen=True)
class _Spec:
    """The spec of a Submission."""

    #: The manifests, or a Compose file.
    text: str
    #: The namespace of the objects that name none.
    namespace: str
    #: One of `_MODES`. See the functions of the same names in `outcomes`.
    mode: str
    #: For the mode Edit: the text of the object before the user changed it.
    original: str
    #: Whether to overwrite what others have written, instead of reporting a conflict.
    force: bool
    #: Set if the Submission has `spec.stack`.
    stack: StackSpec | None = None


async def serve(
    request: ApiRequest,
    *,
    definitions: Definitions,
    workers: Workers,
    pushes: asyncio.Semaphore,
    answers: UpdateAnswers,
    clock: Clock,
) -> web.StreamResponse:
    """Answer with what was done to each object, or with `dryRun` would be."""
    if request.content_type == PROTOBUF:
        raise request.unsupported_media_type(JSON, YAML)
    options = WriteOptions.of(request)
    spec = _spec(request, await request.document())
    request.body_may_expand |= _may_expand(spec.text) or _may_expand(spec.original)
    if spec.stack or (spec.mode == "Apply" and await request.compute(lambda: is_compose_file(spec.text))):
        stack = spec.stack or bare_spec(spec.text, spec.namespace)

        async def deploy(reporter: CollectingReporter, wait_seconds: float) -> dict[str, Any]:
            deployer = Deployer(request.client, workers, pushes, reporter, wait_seconds)
            done = await stacks.deploy(deployer, stack, dry_run=options.dry_run)
            return _answer(request, done.objects, done.problems, dry_run=options.dry_run, stack=done.stack)

        return await answers.answer(request, deploy)
    if request.flag(progress.PARAMETER):
        raise bad_request(f"the parameter {progress.PARAMETER} is only for a Compose file")
    budget = Budget(workers, request.client)
    reading = await _read(budget, spec.text, spec.namespace, definitions)
    mode: outcomes.SubmissionMode
    if spec.mode == "Edit":
        original = await _read(budget, spec.original, spec.namespace, definitions)
        if len(original.manifests) != 1 or _has_errors(original.problems):
            raise request.invalid(
                "spec.original", "required: the one object as it was before the edit", FieldCode.REQUIRED
            )
        _reject_other_objects(reading, original.manifests[0])
        mode = partial(outcomes.edit, original=original.manifests[0], now=clock.wall(), force=spec.force)
    else:
        wanted_object = outcomes.create if spec.mode == "Create" else outcomes.apply
        mode = partial(wanted_object, now=clock.wall(), force=spec.force)
    transaction = Transaction(request, mode)
    await transaction.run(reading.manifests, dry_run=options.dry_run or _has_errors(reading.problems))
    problems = sorted(
        dict.fromkeys([*reading.problems, *transaction.problems]),
        key=lambda each: (each.severity == WARNING, each.line),
    )
    return respond(request, _answer(request, transaction.results, problems, dry_run=options.dry_run), 201)


def _answer(
    request: ApiRequest,
    results: list[dict[str, Any]],
    problems: list[Problem],
    *,
    dry_run: bool,
    stack: dict[str, Any] | None = None,
) -> dict[str, Any]:
    if _has_errors(problems) and not dry_run:
        field_errors = [each.field_error() for each in problems if each.severity != WARNING]
        raise invalid(request.resource.group, request.resource.kind, "", field_errors)
    if not dry_run:
        request.warnings += (each.field_error().message for each in problems)
    status: dict[str, Any] = {
        "objects": results,
        "problems": [each.document() for each in problems[:MAX_PROBLEMS]],
        "moreProblems": len(problems[MAX_PROBLEMS:]),
    }
    if stack is not None:
        status["stack"] = stack
    kind = {"kind": request.resource.kind, "apiVersion": request.resource.api_version}
    return {**kind, "metadata": {}, "status": status}


def _spec(request: ApiRequest, document: dict[str, Any]) -> _Spec:
    require_type(document, request.resource.kind, request.resource.api_version)
    for name in field_of(document, "spec", dict) or ():
        if name not in _SPEC_FIELDS:
            raise request.invalid(f"spec.{name[:100]}", f"unknown field{suggestion(name, _SPEC_FIELDS)}")
    spec = _Spec(
        text=field_of(document, "spec.text", str) or "",
        namespace=field_of(document, "spec.namespace", str) or "default",
        mode=field_of(document, "spec.mode", str) or "Apply",
        original=field_of(document, "spec.original", str) or "",
        force=field_of(document, "spec.force", bool) or False,
    )
    if spec.mode not in _MODES:
        raise request.invalid(
            "spec.mode", f"unsupported value: there are {', '.join(_MODES)}", FieldCode.NOT_SUPPORTED
        )
    if spec.original and spec.mode != "Edit":
        raise request.invalid("spec.original", "forbidden: it is only for the mode Edit", FieldCode.FORBIDDEN)
    if any(len(text.encode()) > MAX_TEXT_BYTES for text in (spec.text, spec.original)):
        message = "the text is larger than 1 MiB; `howbectl apply -f` takes larger files"
        raise StatusError(413, "RequestEntityTooLarge", message)
    if field_of(document, "spec.stack", dict) is None:
        return spec
    if spec.mode != "Apply":
        raise request.invalid("spec.stack", "forbidden: it is only for the mode Apply", FieldCode.FORBIDDEN)
    return replace(spec, stack=stack_spec(request, document, spec.text))


async def _read(budget: Budget, text: str, namespace: str, definitions: Definitions) -> Reading:
    """Return the objects and the problems of a text. A short text without aliases is read at once, so that it
    need not wait for a process to start."""
    try:
        # The first reading knows no custom kinds. If the text has some, it is read again with them.
        if len(text) > INLINE_BYTES or _may_expand(text):
            reading = await budget.run(read, text, namespace, ())
        else:
            reading = read(text, namespace, ())
        if not reading.custom_groups:
            return reading
        await definitions.refresh()
        served = [each.stored for each in definitions.last_known() if each.stored is not None]
        wanted = [kind for kind in served if kind.group in reading.custom_groups]
        return await budget.run(read_with_definitions, text, namespace, wanted)
    except WorkerLimitError as error:
        return Reading(problems=[Problem(ERROR, 0, "", error.message)])


def _may_expand(text: str) -> bool:
    """Return whether the text may have YAML anchors and aliases, which can stand for much more data."""
    return "&" in text and "*" in text


def _reject_other_objects(reading: Reading, original: Manifest) -> None:
    """Replace each manifest of `reading` that names another object than `original` by a problem."""
    for other in [each for each in reading.manifests if each.identity != original.identity]:
        reading.manifests.remove(other)
        message = f"this must remain {original.title}: an edit cannot change kind, name or namespace"
        reading.problems.append(other.problem(ERROR, "", message, at="metadata.name"))


def _has_errors(problems: list[Problem]) -> bool:
    return any(each.severity != WARNING for each in problems)
