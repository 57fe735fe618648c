"""The parts of the write path that users configure, and the steps of a build that call their webhooks and
policies.

A *build* turns a Commit into a transaction. It is synchronous, so it cannot wait for a webhook or a worker
process. It only notes such a call in `DeferredCalls`, and gets AnswerPendingError. The committer then makes
the noted calls and builds again, and this time the answers are there.
"""

from __future__ import annotations

import copy
from collections.abc import Awaitable, Callable, Hashable
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from typing import NamedTuple, TypeVar

from h9s._pb import api_pb2, core_pb2
from h9s._pb.admission_policies_pb2 import TypeChecking, ValidatingAdmissionPolicy
from h9s.api.custom_resources.custom_kinds import CustomKinds
from h9s.api.kinds import ApiObject, Kind, kind_of
from h9s.api.objects import encode
from h9s.api.stacks.rehearsals import original_of
from h9s.apiserver import errors
from h9s.apiserver.admission.dynamic.dispatcher import AdmissionSnapshot, DynamicAdmission
from h9s.apiserver.admission.dynamic.request import AdmissionRequest, operation_of, options_of
from h9s.apiserver.admission.policies.compilation import expression_errors, has_expressions, type_warnings
from h9s.apiserver.admission.policies.type_checking import matched_subjects, params_subject
from h9s.apiserver.commit.deferred_calls import AnswerPendingError, DeferredCalls
from h9s.apiserver.commit.object_metadata import NAMESPACE
from h9s.apiserver.commit.read_write_set import ReadWriteSet
from h9s.apiserver.definitions import Definitions
from h9s.apiserver.webhooks.conversion import Converter
from h9s.pki import Identity
from h9s.programs.worker_processes import Workers

T = TypeVar("T")

_COMPILE_SECONDS = 10.0


class Extensions(NamedTuple):
    """The parts of an apiserver that run what users have configured."""

    definitions: Definitions
    workers: Workers
    admission: DynamicAdmission | AdmissionSnapshot
    converter: Converter

    def snapshot(self) -> Extensions:
        """Return a copy for another thread. It shares the workers and the converter, because a build does not
        call them: it only notes calls."""
        return self._replace(definitions=self.definitions.snapshot(), admission=self.admission.snapshot())


@dataclass(frozen=True, slots=True)
class Change:
    """One operation with its objects. `new` is None for a deletion, `old` for a creation."""

    index: int
    operation: api_pb2.Operation
    kind: Kind
    new: ApiObject | None
    old: ApiObject | None
    #: The revision of `old`.
    revision: int = 0


def answer_of(calls: DeferredCalls | None, key: Hashable, call: Callable[[], Awaitable[T]]) -> T:
    """Return what `DeferredCalls.answer` returns. `calls` is None until the commit's first build has needed a
    call, and then this raises AnswerPendingError."""
    if calls is None:
        raise AnswerPendingError
    return calls.answer(key, call)


def require_valid_expressions(obj: ApiObject, *, workers: Workers, calls: DeferredCalls | None) -> None:
    """Compile the CEL of a policy or a webhook configuration. Raises InvalidError, AnswerPendingError."""
    if not has_expressions(obj):
        return
    kind = kind_of(obj)
    name = obj.metadata.name
    value = encode(obj)
    queue = f"compile/{kind.kind}/{name}"
    run = partial(workers.run, expression_errors, kind.kind, value, seconds=_COMPILE_SECONDS, queue=queue)
    if problems := answer_of(calls, ("compile", kind, value), run):
        raise errors.invalid(kind, name, problems)


def type_checking(
    policy: ValidatingAdmissionPolicy, custom: CustomKinds, *, workers: Workers, calls: DeferredCalls | None
) -> TypeChecking:
    """Return the result of type checking, for the status of a valid policy. Raises AnswerPendingError."""
    result = TypeChecking()
    if subjects := matched_subjects(policy, custom):
        value = ValidatingAdmissionPolicy(spec=policy.spec).SerializeToString()
        params = params_subject(policy, custom)
        queue = f"compile/{kind_of(policy).kind}/{policy.metadata.name}"
        run = partial(
            workers.run, type_warnings, value, subjects, params, seconds=_COMPILE_SECONDS, queue=queue
        )
        for found in answer_of(calls, ("type check", value), run):
            result.expression_warnings.add(field_ref=found.path, warning=found.message)
    return result


class AdmissionCalls:
    """Sends the objects of one transaction to the webhooks and policies that match them.

    Methods raise AdmissionError for a denial.
    """

    def __init__(
        self,
        admission: DynamicAdmission | AdmissionSnapshot,
        *,
        keys: ReadWriteSet,
        calls: DeferredCalls | None,
        caller: Identity,
        dry_run: bool,
        warnings: list[api_pb2.Warning],
    ) -> None:
        self._admission = admission
        self._keys = keys
        self._calls = calls
        self._caller = caller
        self._dry_run = dry_run
        self._warnings = warnings

    def may_mutate(self, change: Change) -> bool:
        """Return whether the rules of a mutating webhook or policy match the change."""
        return self._matches(change)[0]

    def mutate(self, change: Change) -> ApiObject | None:
        """Return the new object after all mutations. Raises AnswerPendingError."""
        key, request = self._request("mutate", change)
        mutated, warnings = answer_of(self._calls, key, partial(self._admission.mutate, request))
        self._warn(change.index, warnings)
        # Return a copy, because the caller changes the object, and the next build needs the same answer.
        return copy.deepcopy(mutated)

    def validate(self, change: Change) -> None:
        """Check the final object. While the answer is pending, the build goes on as if the object were
        allowed, so that later operations find it. The transaction of such a build is not used."""
        if not self._matches(change)[1]:
            return
        if self._calls is None:
            raise AnswerPendingError
        key, request = self._request("validate", change)
        with suppress(AnswerPendingError):
            self._warn(change.index, self._calls.answer(key, partial(self._admission.validate, request)))

    def _matches(self, change: Change) -> tuple[bool, bool]:
        """Return whether the change needs `mutate`, and whether it needs `validate`."""
        verb, subresource = operation_of(change.operation, self._caller, change.new, change.old)
        return self._admission.matches(change.kind, verb, subresource, self._caller)

    def _request(self, phase: str, change: Change) -> tuple[Hashable, AdmissionRequest]:
        """Return the request, with copies of the objects, and the key of its answer."""
        index, operation, new, old = change.index, change.operation, change.new, change.old
        values = [None if each is None else encode(each) for each in (new, old)]
        new = copy.deepcopy(new)
        old = copy.deepcopy(old)
        shown = [each.metadata for each in (new, old) if each is not None]
        for metadata in shown:
            metadata.resource_version = str(change.revision) if change.revision else ""
        namespace, name = shown[0].namespace, shown[0].name
        verb, subresource = operation_of(operation, self._caller, new, old)
        # The Namespace's labels decide which webhooks match. So it is guarded, and is part of the answer's
        # key. For a rehearsal, the original decides.
        stored_namespace = (
            self._keys.read_object(NAMESPACE, "", original_of(namespace), index).value if namespace else None
        )
        return (phase, index, stored_namespace, *values), AdmissionRequest(
            kind=change.kind,
            operation=verb,
            subresource=subresource,
            namespace=namespace,
            name=name,
            object=new,
            old_object=old,
            caller=self._caller,
            dry_run=self._dry_run,
            options=options_of(operation),
            namespace_object=None
            if stored_namespace is None
            else core_pb2.Namespace.FromString(stored_namespace),
            annotations={} if self._calls is None else self._calls.annotations,
        )

    def _warn(self, index: int, messages: list[str]) -> None:
        self._warnings.extend(api_pb2.Warning(operation=index, message=message) for message in messages)
