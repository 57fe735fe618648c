"""Builds the transaction of a Commit: operations and a view in, one transaction or an error out.

Pure: a transaction depends on the arguments alone. Everything that was read from the view becomes a guard.
If a guard does not hold when the transaction is applied, nothing happens, and the committer builds the
transaction again. Guards marked `client` are the client's own preconditions (a resourceVersion, or that a
name is free): when one of them fails, the client gets the error.

Later operations of a Commit see what earlier ones wrote, so that a namespace and its content can be created
together.
"""

from __future__ import annotations

import random
from collections.abc import Callable, Generator, Sequence
from typing import NamedTuple, TypeAlias, cast

from google.protobuf.timestamp_pb2 import Timestamp

from h9s._pb import api_pb2, config_pb2, core_pb2, log_pb2, meta_pb2, policy_pb2
from h9s.api import defaults, resource_versions, validation
from h9s.api.kinds import ALL_KINDS_LEVEL, ApiObject, Kind, kind_by, kind_of
from h9s.api.objects import encode, from_any, object_key
from h9s.api.validation.metadata import label_and_annotation_faults
from h9s.apiserver import errors
from h9s.apiserver.admission.chain import Admission
from h9s.apiserver.admission.node_restriction import restrict_node
from h9s.apiserver.auth.authorization import authorize_any_operation, authorize_write
from h9s.apiserver.commit import disruption_budgets, ignored_fields, object_metadata
from h9s.apiserver.commit.object_metadata import GENERATED_NAME_ATTEMPTS, generated_name, new_uid
from h9s.apiserver.commit.read_write_set import ReadWriteSet, TrackedKey
from h9s.errors import H9sError, InvalidError, RefusedError, TooLargeError
from h9s.pki import ROLE_NODE, Identity
from h9s.store.protocol import View

MAX_OPERATIONS = 1000
MAX_TRANSACTION_BYTES = 1536 * 1024
#: A request with more operations than this is built in steps of `_STEP_OPERATIONS`, some 10 ms each. Below it
#: is what a controller writes in one batch: its pods are all alike, which is quick.
MAX_UNINTERRUPTED_OPERATIONS = 101
_STEP_OPERATIONS = 25

_CREATE = api_pb2.Operation.CREATE
_UPDATE = api_pb2.Operation.UPDATE
_UPDATE_STATUS = api_pb2.Operation.UPDATE_STATUS
_DELETE = api_pb2.Operation.DELETE
_CHECK = api_pb2.Operation.CHECK
_EVICT = api_pb2.Operation.EVICT
_BUDGET = kind_of(policy_pb2.PodDisruptionBudget)


class OperationResult(NamedTuple):
    """The stored bytes and revisions of one operation's object. Revision 0: that of the transaction."""

    type_url: str
    value: bytes
    create_revision: int
    mod_revision: int


class PreparedTransaction(NamedTuple):
    """What to propose, and what to answer once it is applied. `transaction` has no request id yet."""

    transaction: log_pb2.Transaction
    results: list[OperationResult]
    #: About fields that are accepted but have no effect.
    warnings: Sequence[api_pb2.Warning] = ()


class Rejection(NamedTuple):
    """Why there is no transaction. `final`: the error does not depend on the state of the store."""

    error: H9sError
    final: bool


Prepared: TypeAlias = PreparedTransaction | Rejection
#: Yields after every step.
BuildSteps: TypeAlias = Generator[None, None, Prepared]


class Context(NamedTuple):
    """What a transaction depends on beside the operations and the view."""

    caller: Identity
    #: In whole seconds, as in `metadata.creationTimestamp`.
    now: Timestamp
    #: For uids.
    rng: random.Random
    #: The same whenever the transaction of a request is built again, so that it generates the same names.
    seed: bytes
    #: Whether fields without effect are errors instead of warnings.
    strict: bool = False
    #: Whether the value of a key must be encrypted again with its next update.
    is_outdated: Callable[[str], bool] = lambda _: False
    #: The feature level that every replica has.
    cluster_level: Callable[[], int] = lambda: ALL_KINDS_LEVEL


def build_transaction(operations: Sequence[api_pb2.Operation], view: View, context: Context) -> Prepared:
    """One transaction with all of the operations, or the first error."""
    return run_steps(build_in_steps(operations, view, context))


def run_steps(steps: BuildSteps) -> Prepared:
    """Run all steps without a pause."""
    while True:
        try:
            next(steps)
        except StopIteration as end:
            return cast("Prepared", end.value)


def build_in_steps(operations: Sequence[api_pb2.Operation], view: View, context: Context) -> BuildSteps:
    """`build_transaction` with a pause after every few operations. The view does not change meanwhile; the
    guards show whether the store did."""
    builder = _TransactionBuilder(view, context)
    index = 0
    try:
        if not operations:
            raise InvalidError("the commit has no operations")
        if len(operations) > MAX_OPERATIONS:
            raise TooLargeError(f"the commit has {len(operations)} operations; the limit is {MAX_OPERATIONS}")
        for index, operation in enumerate(operations):
            if index and not index % _STEP_OPERATIONS:
                yield
            builder.add(index, operation)
        return builder.finish()
    except H9sError as error:
        if error.operation is None:
            error.operation = index
        return Rejection(error, final=not builder.has_read)


class _ReplicaTemplate(NamedTuple):
    """A valid pod with a generated name, and the last of the consecutive operations that ask for the same."""

    last_index: int
    operation: api_pb2.Operation
    pod: core_pb2.Pod


class _TransactionBuilder:
    """Adds one operation after the other to a transaction."""

    def __init__(self, view: View, context: Context) -> None:
        self._context = context
        self._keys = ReadWriteSet(view)
        self._admission = Admission(self._keys, now=context.now, rng=context.rng)
        self._results: list[tuple[Kind, TrackedKey]] = []
        self._warnings: list[api_pb2.Warning] = []
        self._replica_template: _ReplicaTemplate | None = None

    @property
    def has_read(self) -> bool:
        """Whether anything was read from the view."""
        return bool(self._keys)

    def add(self, index: int, operation: api_pb2.Operation) -> None:
        """Add the operation. Raises H9sError if it is not possible."""
        verb = operation.verb
        if verb == _CREATE:
            self._create(index, operation)
        elif verb in (_UPDATE, _UPDATE_STATUS):
            self._update(index, operation)
        elif verb in (_DELETE, _EVICT):
            self._delete(index, operation)
        elif verb == _CHECK:
            self._check(index, operation)
        else:
            raise InvalidError("the operation has no verb")

    def finish(self) -> PreparedTransaction:
        """The transaction and its results."""
        self._admission.finish()
        transaction = log_pb2.Transaction()
        self._keys.write_to(transaction)
        size = transaction.ByteSize()
        if size > MAX_TRANSACTION_BYTES:
            raise TooLargeError(f"the commit takes {size} bytes; the limit is {MAX_TRANSACTION_BYTES}")
        results = [_result(kind, key) for kind, key in self._results]
        return PreparedTransaction(transaction, results, self._warnings)

    # Create

    def _create(self, index: int, operation: api_pb2.Operation) -> None:
        new, generated = self._copy_replica(index, operation) or self._new_object(index, operation)
        kind = kind_of(new)
        key = self._free_key(kind, new, index, generated=generated)
        self._admission.allocate_addresses(new, None, index)
        self._admission.validate(new, None, index)
        self._report_ignored_fields(kind, new, None, index)
        object_metadata.drop_empty_parts(kind, new)
        key.value = encode(new)
        if isinstance(new, core_pb2.Namespace):
            self._admission.create_default_account(new.metadata.name, index)
        self._admission.charge_quota(None, new, index)
        self._results.append((kind, key))

    def _new_object(self, index: int, operation: api_pb2.Operation) -> tuple[ApiObject, bool]:
        """The complete and valid object; and whether its name was generated."""
        new = from_any(operation.object)
        kind = kind_of(new)
        metadata = new.metadata
        context = self._context
        generated = not metadata.name and bool(metadata.generate_name)
        if generated:
            metadata.name = self._generate_name(metadata.generate_name, index, 0)
        authorize_write(context.caller, operation.verb, kind, metadata.name, None)
        restrict_node(context.caller, new, None)
        if kind.feature_level and kind.feature_level > context.cluster_level():
            raise RefusedError(
                f"{kind.plural} cannot be stored until every replica has been started with this version of "
                "h9s: see `howbectl cluster status`"
            )
        errors.require_scope(kind, metadata.namespace)
        if metadata.resource_version:
            raise InvalidError("metadata.resourceVersion must not be set on an object to be created")
        keep_liveness = context.caller.role == ROLE_NODE
        object_metadata.prepare_create(
            kind, new, uid=new_uid(context.rng), now=context.now, keep_liveness=keep_liveness
        )
        defaults.set_defaults(new)
        _require_valid(kind, new)
        if kind.namespaced:
            self._admission.require_active_namespace(metadata.namespace, index)
            if self._admission.mutate_create(new, index):
                _require_valid(kind, new)
        if generated and isinstance(new, core_pb2.Pod):
            pod = core_pb2.Pod()
            pod.CopyFrom(new)
            self._replica_template = _ReplicaTemplate(index, operation, pod)
        return new, generated

    def _copy_replica(self, index: int, operation: api_pb2.Operation) -> tuple[ApiObject, bool] | None:
        """A copy of the pod before, if the operation is the same. A ReplicaSet creates its pods in this way:
        defaults, validation and admission run once for all of them."""
        template = self._replica_template
        if template is None or template.last_index != index - 1 or template.operation != operation:
            return None
        self._replica_template = template._replace(last_index=index)
        new = core_pb2.Pod()
        new.CopyFrom(template.pod)
        new.metadata.uid = new_uid(self._context.rng)
        new.metadata.name = self._generate_name(new.metadata.generate_name, index, 0)
        return new, True

    def _free_key(self, kind: Kind, new: ApiObject, index: int, *, generated: bool) -> TrackedKey:
        """The key of the new object. Raises AlreadyExistsError; a generated name is replaced instead."""
        metadata = new.metadata
        for attempt in range(1, GENERATED_NAME_ATTEMPTS + 1):
            key = self._keys.read_object(kind, metadata.namespace, metadata.name, index)
            if key.value is None:
                # Nobody asked for a generated name: if it is taken meanwhile, build again with another.
                if key.stored is None and not generated:
                    key.guard_for_client(index)
                return key
            if not generated:
                break
            metadata.name = self._generate_name(metadata.generate_name, index, attempt)
        raise errors.already_exists(kind, metadata.namespace, metadata.name)

    def _generate_name(self, base: str, index: int, attempt: int) -> str:
        return generated_name(base, seed=self._context.seed, operation=index, attempt=attempt)

    # Update

    def _update(self, index: int, operation: api_pb2.Operation) -> None:
        new = from_any(operation.object)
        kind = kind_of(new)
        metadata = new.metadata
        caller = self._context.caller
        if not metadata.name:
            raise InvalidError("metadata.name must be set on an object to be updated")
        authorize_any_operation(caller, kind)
        errors.require_scope(kind, metadata.namespace)
        status_only = operation.verb == _UPDATE_STATUS
        if status_only and not kind.has_status:
            raise InvalidError(f"{kind.kind} has no status")
        revision = _parse_revision(metadata)
        key = self._keys.read_object(kind, metadata.namespace, metadata.name, index)
        old = key.decode(kind)
        authorize_write(caller, operation.verb, kind, metadata.name, old)
        if operation.with_metadata:
            authorize_write(caller, _UPDATE, kind, metadata.name, old)
        if old is None:
            raise errors.not_found(kind, metadata.namespace, metadata.name)
        if metadata.uid and metadata.uid != old.metadata.uid:
            raise errors.uid_conflict(kind, old, metadata.uid)
        if revision is not None:
            _require_revision(kind, old, key, revision, index)
        _require_preconditions(kind, old, key, operation, index)
        if status_only:
            new = object_metadata.with_status(old, new, keep_liveness=caller.role == ROLE_NODE)
            if operation.with_metadata:
                object_metadata.take_status_metadata(new, metadata, old)
        else:
            object_metadata.prepare_update(kind, new, old)
            if revision is None:
                object_metadata.keep_namespace_finalizers(new, old)
        if isinstance(new, config_pb2.ResourceQuota):
            self._admission.update_usage(new, index, recount=status_only)
        if status_only:
            defaults.set_status_defaults(new)
            faults = validation.validate_status(new)
            if operation.with_metadata:
                restrict_node(caller, new, old)
                faults += label_and_annotation_faults(new.metadata, "metadata")
                object_metadata.note_schedule_change(new, old, self._context.now)
        else:
            defaults.set_defaults(new)
            restrict_node(caller, new, old)
            self._admission.mutate_update(new, old)
            faults = validation.validate_update(new, old)
        if faults:
            raise errors.invalid(kind, metadata.name, faults)
        gone = object_metadata.is_gone(new)
        if not gone and (not status_only or object_metadata.lacks_pod_range(new)):
            self._admission.allocate_addresses(new, old, index)
        if not status_only:
            object_metadata.count_generation(kind, new, old)
            object_metadata.note_schedule_change(new, old, self._context.now)
            self._report_ignored_fields(kind, new, old, index)
            self._admission.validate(new, old, index)
        object_metadata.drop_empty_parts(kind, new)
        key.value = None if gone else encode(new)
        key.always_write |= self._context.is_outdated(object_key(kind, metadata.namespace, metadata.name))
        if gone:
            self._admission.release_addresses(old, index)
        self._admission.charge_quota(old, None if gone else new, index, enforce=not status_only)
        self._results.append((kind, key))

    # Delete, evict, check

    def _delete(self, index: int, operation: api_pb2.Operation) -> None:
        kind, key, target = self._read_target(index, operation)
        if target is None:
            raise errors.not_found(kind, operation.key.namespace, operation.key.name)
        _require_preconditions(kind, target, key, operation, index)
        if operation.verb == _EVICT:
            self._charge_disruption_budget(target, index)
        object_metadata.request_deletion(kind, target, operation, now=self._context.now)
        gone = object_metadata.is_gone(target)
        key.value = None if gone else encode(target)
        if gone:
            self._admission.release_addresses(target, index)
            self._admission.charge_quota(target, None, index)
        self._results.append((kind, key))

    def _charge_disruption_budget(self, target: ApiObject, index: int) -> None:
        """Raises TooManyDisruptionsError."""
        if not isinstance(target, core_pb2.Pod):
            raise InvalidError("only pods can be evicted")
        namespace = target.metadata.namespace
        budgets = (
            policy_pb2.PodDisruptionBudget.FromString(value)
            for _, value in self._keys.scan_unguarded(_BUDGET, namespace)
        )
        charged = disruption_budgets.charge(target, budgets)
        disruption_budgets.mark(target, self._context.now)
        if charged is not None:
            key = self._keys.read_object(_BUDGET, namespace, charged.metadata.name, index)
            key.value = encode(charged)

    def _check(self, index: int, operation: api_pb2.Operation) -> None:
        kind, key, target = self._read_target(index, operation)
        preconditions = operation.preconditions
        if target is not None:
            _require_preconditions(kind, target, key, operation, index)
        elif preconditions.mod_revision:
            raise errors.revision_conflict(kind, operation.key.namespace, operation.key.name, 0)
        elif preconditions.HasField("mod_revision") and not preconditions.uid:
            key.guard_for_client(index)
        else:
            raise errors.not_found(kind, operation.key.namespace, operation.key.name)
        self._results.append((kind, key))

    def _read_target(
        self, index: int, operation: api_pb2.Operation
    ) -> tuple[Kind, TrackedKey, ApiObject | None]:
        target = operation.key
        kind = kind_by(target.group, target.kind)
        authorize_any_operation(self._context.caller, kind)
        errors.require_scope(kind, target.namespace)
        if not target.name:
            raise InvalidError(f"the key of the {kind.kind} has no name")
        key = self._keys.read_object(kind, target.namespace, target.name, index)
        current = key.decode(kind)
        authorize_write(self._context.caller, operation.verb, kind, target.name, current)
        return kind, key, current

    def _report_ignored_fields(self, kind: Kind, new: ApiObject, old: ApiObject | None, index: int) -> None:
        """Warn the caller about fields without effect, and write an event for those who look at the object
        later. Raises InvalidError if the request is strict."""
        strict = self._context.strict
        found = ignored_fields.found_in(new, None if strict else old)
        if not found:
            return
        if strict:
            raise errors.invalid(kind, new.metadata.name, ignored_fields.faults(found))
        self._warnings += ignored_fields.warnings(found, index)
        name = self._generate_name(ignored_fields.event_prefix(new), index, 0)
        event = ignored_fields.event(
            new, found, name=name, uid=new_uid(self._context.rng), now=self._context.now
        )
        key = self._keys.read_object(kind_of(event), event.metadata.namespace, name, index)
        if key.value is None:
            key.value = encode(event)
            self._admission.charge_quota(None, event, index, enforce=False)


def _require_valid(kind: Kind, new: ApiObject) -> None:
    faults = validation.validate_create(new)
    if faults:
        raise errors.invalid(kind, new.metadata.name, faults)


def _require_preconditions(
    kind: Kind, target: ApiObject, key: TrackedKey, operation: api_pb2.Operation, index: int
) -> None:
    if not operation.HasField("preconditions"):
        return
    preconditions = operation.preconditions
    if preconditions.uid and preconditions.uid != target.metadata.uid:
        raise errors.uid_conflict(kind, target, preconditions.uid)
    if preconditions.HasField("mod_revision"):
        _require_revision(kind, target, key, preconditions.mod_revision, index)


def _require_revision(kind: Kind, target: ApiObject, key: TrackedKey, revision: int, index: int) -> None:
    if key.revision != revision:
        metadata = target.metadata
        raise errors.revision_conflict(kind, metadata.namespace, metadata.name, key.revision)
    key.guard_for_client(index)


def _result(kind: Kind, key: TrackedKey) -> OperationResult:
    stored, value = key.stored, key.value
    create_revision = 0 if stored is None else stored.create_revision
    if value is None:
        return OperationResult(kind.type_url, b"" if stored is None else stored.value, create_revision, 0)
    return OperationResult(kind.type_url, value, create_revision, 0 if key.is_written else key.revision)


def _parse_revision(metadata: meta_pb2.ObjectMeta) -> int | None:
    text = metadata.resource_version
    if not text:
        return None
    if not text.isdecimal():
        raise InvalidError(f"metadata.resourceVersion {text!r} is not a revision")
    return resource_versions.object_revision(int(text), metadata.namespace, metadata.name)
