"""Builds the transaction of a Commit: operations and a view in, one transaction or an error out.

Pure: a transaction depends on the arguments alone. Everything that was read from the view becomes a guard.
If a guard does not hold when the transaction is applied, nothing happens, and the committer builds the
transaction again. Guards marked `client` are the client's own preconditions (a resourceVersion, or that a
name is free): when one of them fails, the client gets the error.

Webhooks and worker processes are asked between two builds. These questions are the *calls*: see
`deferred_calls`.

A large transaction is built in *steps*, with pauses for the event loop between them. The *weight* of an
operation estimates how long it takes to build: see `weights`.

Later operations of a Commit see what earlier ones wrote, so that a namespace and its content can be created
together.
"""

from __future__ import annotations

from collections.abc import Generator, Sequence
from contextlib import suppress
from typing import TypeAlias, cast

from h9s._pb import api_pb2, log_pb2
from h9s._pb.certificates_pb2 import CertificateSigningRequest
from h9s.api.custom_resources.custom_kinds import DEFINITION
from h9s.api.kinds import KINDS, RBAC_GROUP, Kind, is_custom_group, kind_of
from h9s.apiserver.admission.token_secrets import fill_token_secrets
from h9s.apiserver.commit.context import (
    CUSTOM_OBJECT_URL,
    Context,
    OperationResult,
    Prepared,
    PreparedTransaction,
    Rejection,
)
from h9s.apiserver.commit.creates import Creates
from h9s.apiserver.commit.deferred_calls import AnswerPendingError
from h9s.apiserver.commit.deletes import add_check, add_delete
from h9s.apiserver.commit.draft import Draft
from h9s.apiserver.commit.read_write_set import TrackedKey
from h9s.apiserver.commit.updates import add_update
from h9s.apiserver.commit.weights import HEAVY, STEP_WEIGHT
from h9s.errors import H9sError, InvalidError, TooLargeError
from h9s.store.protocol import View

MAX_OPERATIONS = 1000
MAX_TRANSACTION_BYTES = 1536 * 1024
#: A request with more operations than this is built in steps of `_STEP_OPERATIONS`, some 10 ms each. The
#: limit is high enough for one batch of a controller, whose pods are all alike and so are quick to build.
_MAX_UNINTERRUPTED_OPERATIONS = 101
_STEP_OPERATIONS = 25
#: Steps are shorter if there are calls, because each object is copied for the webhooks.
_STEP_OPERATIONS_WITH_CALLS = 10
#: Each of these is a step of its own: a schema may take 5 ms, and the check of a role or signature as long.
_SLOW_TYPES = frozenset(
    {
        CUSTOM_OBJECT_URL,
        DEFINITION.type_url,
        kind_of(CertificateSigningRequest).type_url,
        *(kind.type_url for kind in KINDS if kind.group == RBAC_GROUP),
    }
)
_CREATE = api_pb2.Operation.CREATE
_CHECK = api_pb2.Operation.CHECK
_UPDATES = (api_pb2.Operation.UPDATE, api_pb2.Operation.UPDATE_STATUS, api_pb2.Operation.UPDATE_OWNERS)
_DELETES = (api_pb2.Operation.DELETE, api_pb2.Operation.EVICT)

#: Yields between steps.
BuildSteps: TypeAlias = Generator[None, None, Prepared]


def build_transaction(operations: Sequence[api_pb2.Operation], view: View, context: Context) -> Prepared:
    """Return one transaction with all of the operations, or the first error."""
    return run_steps(build_in_steps(operations, view, context))


def needs_pauses(
    operations: Sequence[api_pb2.Operation], weights: Sequence[int] = (), *, has_calls: bool
) -> bool:
    """Return whether building all operations at once could stop the event loop for too long."""
    if (weight := sum(weights)) > HEAVY and (weight > STEP_WEIGHT or max(weights) > HEAVY):
        return True
    if len(operations) > (_STEP_OPERATIONS_WITH_CALLS if has_calls else _MAX_UNINTERRUPTED_OPERATIONS):
        return True
    return len(operations) > 2 and any(map(_is_slow, operations))


def _is_slow(operation: api_pb2.Operation) -> bool:
    if type_url := operation.object.type_url:
        return type_url in _SLOW_TYPES
    if operation.verb == api_pb2.Operation.EVICT:
        # An eviction counts the pods of a disruption budget.
        return True
    # A short key can name a large object.
    return is_custom_group(operation.key.group) or operation.key.kind == DEFINITION.kind


def run_steps(steps: BuildSteps) -> Prepared:
    """Run all steps without a pause."""
    while True:
        try:
            next(steps)
        except StopIteration as end:
            return cast("Prepared", end.value)


def build_in_steps(
    operations: Sequence[api_pb2.Operation], view: View, context: Context, weights: Sequence[int] = ()
) -> BuildSteps:
    """Build the transaction as `build_transaction` does, with a pause after every few operations. The view
    does not change meanwhile; the guards show whether the store did. Raises AnswerPendingError if it has to
    run again after some calls."""
    draft = Draft(view, context)
    creates = Creates(draft)
    # `spent` is the weight of the operations since the last pause.
    calls, index, spent = context.calls, 0, 0
    weights = weights or [0] * len(operations)
    step = _STEP_OPERATIONS if calls is None else _STEP_OPERATIONS_WITH_CALLS
    try:
        if not operations:
            raise InvalidError("the commit has no operations")
        if len(operations) > MAX_OPERATIONS:
            raise TooLargeError(f"the commit has {len(operations)} operations; the limit is {MAX_OPERATIONS}")
        for index, operation in enumerate(operations):
            weight = weights[index]
            if weight > HEAVY:
                yield
                # A heavy operation fills a whole step, so another pause follows it.
                spent = STEP_WEIGHT
            elif index > 0 and (index % step == 0 or spent + weight >= STEP_WEIGHT or _is_slow(operation)):
                yield
                spent = 0
            spent += weight
            if calls is None:
                _add(draft, creates, index, operation)
            else:
                calls.begin_operation(index)
                # Later operations may need calls too. They are made together.
                with suppress(AnswerPendingError):
                    _add(draft, creates, index, operation)
        if calls is None or not calls.are_pending:
            yield from fill_token_secrets(draft, operations)
        # Warn about parts of roles and bindings that grant nothing, and about Ingresses that get no requests.
        # This comes last, because the answer may depend on later operations.
        for granting in draft.granting:
            yield
            draft.report_slips(granting)
        for index in draft.ingresses:
            yield
            draft.report_unserved(index)
        prepared: Prepared = _finish(draft)
    except H9sError as error:
        if error.operation is None:
            error.operation = index
        prepared = Rejection(error, final=not draft.depends_on_state)
    # Even an error does not count while calls are pending, because it may be caused by an operation that was
    # skipped for lack of an answer.
    if calls is not None and calls.are_pending:
        raise AnswerPendingError
    return prepared


def _add(draft: Draft, creates: Creates, index: int, operation: api_pb2.Operation) -> None:
    verb = operation.verb
    if verb == _CREATE:
        creates.add(index, operation)
    elif verb in _UPDATES:
        add_update(draft, index, operation)
    elif verb in _DELETES:
        add_delete(draft, index, operation)
    elif verb == _CHECK:
        add_check(draft, index, operation)
    else:
        raise InvalidError("the operation has no verb")


def _finish(draft: Draft) -> PreparedTransaction:
    """Return the transaction and its results."""
    draft.admission.finish()
    transaction = log_pb2.Transaction()
    draft.keys.write_to(transaction)
    size = transaction.ByteSize()
    if size > MAX_TRANSACTION_BYTES:
        raise TooLargeError(f"the commit takes {size} bytes; the limit is {MAX_TRANSACTION_BYTES}")
    results = [_result(kind, key) for kind, key in draft.results]
    return PreparedTransaction(transaction, results, draft.warnings)


def _result(kind: Kind, key: TrackedKey) -> OperationResult:
    """Return an operation's object after the transaction, or its last version if it is deleted. A revision of
    0 stands for that of the transaction, which is not known yet."""
    stored, value = key.stored, key.value
    create_revision = 0 if stored is None else stored.create_revision
    if value is None:
        return OperationResult(kind.type_url, b"" if stored is None else stored.value, create_revision, 0)
    return OperationResult(kind.type_url, value, create_revision, 0 if key.is_written else key.revision)
