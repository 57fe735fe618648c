"""Builds the transaction of a Commit: operations and a view in, one transaction or an error out.

Pure: a transaction depends on the arguments alone. Everything that was read from the view becomes a guard.
If a guard does not hold when the transaction is applied, nothing happens, and the committer builds the
transaction again. Guards marked `client` are the client's own preconditions (a resourceVersion, or that a
name is free): when one of them fails, the client gets the error.

Webhooks and worker processes are asked between two builds: see `deferred_calls`.

Later operations of a Commit see what earlier ones wrote, so that a namespace and its content can be created
together.
"""

from __future__ import annotations

import random
from collections.abc import Callable, Generator, Sequence
from contextlib import suppress
from functools import cached_property
from typing import NamedTuple, TypeAlias, cast

from google.protobuf.timestamp_pb2 import Timestamp

from h9s._pb import api_pb2, config_pb2, core_pb2, log_pb2, meta_pb2, policy_pb2
from h9s._pb.extensions_pb2 import CustomObject, CustomResourceDefinition
from h9s.api import defaults, resource_versions, validation
from h9s.api.custom_kinds import CustomKinds
from h9s.api.custom_resources import definitions
from h9s.api.kinds import (
    ADMISSION_GROUP,
    ALL_KINDS_LEVEL,
    EXTENSIONS_LEVEL,
    RBAC_GROUP,
    ApiObject,
    CustomKind,
    Kind,
    is_custom_group,
    kind_by,
    kind_of,
)
from h9s.api.objects import encode, from_any, object_key
from h9s.api.validation.metadata import label_and_annotation_faults
from h9s.apiserver import errors
from h9s.apiserver.admission import custom_resources
from h9s.apiserver.admission.chain import Admission
from h9s.apiserver.admission.custom_resources import CustomResources
from h9s.apiserver.auth.authorizer import Authorizer
from h9s.apiserver.commit import disruption_budgets, ignored_fields, object_metadata
from h9s.apiserver.commit.deferred_calls import AnswerPendingError, DeferredCalls
from h9s.apiserver.commit.extensions import AdmissionCalls, Change, Extensions, require_valid_expressions
from h9s.apiserver.commit.object_metadata import GENERATED_NAME_ATTEMPTS, generated_name, new_uid
from h9s.apiserver.commit.read_write_set import ReadWriteSet, TrackedKey
from h9s.errors import H9sError, InvalidError, RefusedError, TooLargeError
from h9s.pki import ROLE_NODE, ROLE_USER, Identity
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
_UPDATE_OWNERS = api_pb2.Operation.UPDATE_OWNERS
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
    results: Sequence[OperationResult]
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
    authorizer: Authorizer
    #: Whether fields without effect are errors instead of warnings.
    strict: bool = False
    #: Whether the value of a key must be encrypted again with its next update.
    is_outdated: Callable[[str], bool] = lambda _: False
    #: The feature level that every replica has.
    cluster_level: Callable[[], int] = lambda: ALL_KINDS_LEVEL
    #: None: there are no custom kinds, webhooks or policies.
    extensions: Extensions | None = None
    #: The answers so far. None: no build of this commit has needed one.
    calls: DeferredCalls | None = None
    dry_run: bool = False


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
    guards show whether the store did. Raises AnswerPendingError if it has to run again after some calls."""
    builder = _TransactionBuilder(view, context)
    calls, index = context.calls, 0
    try:
        if not operations:
            raise InvalidError("the commit has no operations")
        if len(operations) > MAX_OPERATIONS:
            raise TooLargeError(f"the commit has {len(operations)} operations; the limit is {MAX_OPERATIONS}")
        for index, operation in enumerate(operations):
            if index and not index % _STEP_OPERATIONS:
                yield
            if calls is None:
                builder.add(index, operation)
            else:
                calls.begin_operation(index)
                # Later operations may need calls too. They are made together.
                with suppress(AnswerPendingError):
                    builder.add(index, operation)
        prepared: Prepared = builder.finish()
    except H9sError as error:
        if error.operation is None:
            error.operation = index
        prepared = Rejection(error, final=not builder.depends_on_state)
    # An error may come from an operation that was skipped.
    if calls is not None and calls.are_pending:
        raise AnswerPendingError
    return prepared


class _ReplicaTemplate(NamedTuple):
    """A valid pod with a generated name, and the last of the consecutive operations that ask for the same."""

    last_index: int
    operation: api_pb2.Operation
    pod: core_pb2.Pod


class _TransactionBuilder:
    """Adds one operation after the other to a transaction."""

    def __init__(self, view: View, context: Context) -> None:
        self._view = view
        self._context = context
        self._keys = ReadWriteSet(view)
        self._admission = Admission(
            self._keys,
            cluster_level=context.cluster_level,
            custom_kinds=self._custom_kinds,
            now=context.now,
            rng=context.rng,
        )
        self._results: list[tuple[Kind, TrackedKey]] = []
        self._warnings: list[api_pb2.Warning] = []
        self._replica_template: _ReplicaTemplate | None = None
        self._has_read_definitions = False
        #: None: no webhook and no policy is configured.
        self._dynamic: AdmissionCalls | None = None
        if context.extensions is not None and context.extensions.admission.is_configured():
            self._dynamic = AdmissionCalls(
                context.extensions.admission,
                keys=self._keys,
                calls=context.calls,
                caller=context.caller,
                dry_run=context.dry_run,
                warnings=self._warnings,
            )

    @property
    def depends_on_state(self) -> bool:
        """Whether the outcome so far may be another one with another state of the store."""
        context = self._context
        is_read = bool(self._keys) or self._has_read_definitions
        return is_read or context.calls is not None or context.caller.role == ROLE_USER

    def _custom_kinds(self) -> CustomKinds:
        self._has_read_definitions = True
        extensions = self._context.extensions
        return CustomKinds() if extensions is None else extensions.definitions.custom_kinds(self._view)

    @cached_property
    def _custom(self) -> CustomResources:
        context = self._context
        if context.extensions is None:
            raise InvalidError("this apiserver has no custom resources")
        return CustomResources(
            self._custom_kinds(),
            extensions=context.extensions,
            keys=self._keys,
            calls=context.calls,
            strict=context.strict,
            warnings=self._warnings,
        )

    def _kind_of(self, sent: ApiObject, index: int) -> Kind:
        kind = kind_of(sent)
        return self._custom.kind(kind.group, kind.kind, index) if isinstance(sent, CustomObject) else kind

    def add(self, index: int, operation: api_pb2.Operation) -> None:
        """Add the operation. Raises H9sError if it is not possible."""
        verb = operation.verb
        if verb == _CREATE:
            self._create(index, operation)
        elif verb in (_UPDATE, _UPDATE_STATUS, _UPDATE_OWNERS):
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
        kind, new, generated = self._copy_replica(index, operation) or self._new_object(index, operation)
        key = self._free_key(kind, new, index, generated=generated)
        self._admission.allocate_addresses(new, None, index)
        self._admission.fit_to_node(new, None)
        self._admission.validate(new, None, index)
        self._report_ignored_fields(kind, new, None, index)
        object_metadata.drop_empty_parts(kind, new)
        if self._dynamic is not None:
            self._dynamic.validate(Change(index, operation, kind, new, None))
        key.value = self._stored_form(kind, new)
        if isinstance(new, core_pb2.Namespace):
            self._admission.create_default_account(new.metadata.name, index)
        self._admission.charge_quota(None, new, index)
        self._results.append((kind, key))

    def _new_object(self, index: int, operation: api_pb2.Operation) -> tuple[Kind, ApiObject, bool]:
        """The complete and valid object; and whether its name was generated."""
        new = from_any(operation.object)
        kind = self._kind_of(new, index)
        metadata = new.metadata
        context = self._context
        context.authorizer.authorize_operation(
            context.caller, operation, kind, metadata.namespace, metadata.name
        )
        self._authorize_change(index, operation, kind, new, None)
        if kind.feature_level and kind.feature_level > context.cluster_level():
            raise RefusedError(
                f"{kind.plural} cannot be stored until every replica has been started with this version of "
                "h9s: see `howbectl cluster status`"
            )
        errors.require_scope(kind, metadata.namespace)
        if metadata.resource_version:
            raise InvalidError("metadata.resourceVersion must not be set on an object to be created")
        if isinstance(kind, CustomKind):
            self._custom.require_served(kind, new, is_new=True)
            self._custom.normalize(kind, new, index)
        is_mutable = self._dynamic is not None and self._dynamic.may_mutate(
            Change(index, operation, kind, new, None)
        )
        if is_mutable:
            new = self._mutate_new(index, operation, kind, new)
            metadata = new.metadata
            self._authorize_change(index, operation, kind, new, None)
        generated = not metadata.name and bool(metadata.generate_name)
        if generated:
            metadata.name = self._generate_name(metadata.generate_name, index, 0)
        keep_liveness = context.caller.role == ROLE_NODE
        object_metadata.prepare_create(
            kind, new, uid=new_uid(context.rng), now=context.now, keep_liveness=keep_liveness
        )
        self._set_defaults(new)
        _require_valid(kind, new)
        if kind.namespaced:
            self._admission.require_active_namespace(metadata.namespace, index)
            if self._admission.mutate_create(new, index):
                _require_valid(kind, new)
        if kind.feature_level >= EXTENSIONS_LEVEL:
            if isinstance(kind, CustomKind):
                custom_resources.prepare_create(kind, new)
            self._check_extension(kind, new, None, index)
        if generated and isinstance(new, core_pb2.Pod) and not is_mutable:
            pod = core_pb2.Pod()
            pod.CopyFrom(new)
            self._replica_template = _ReplicaTemplate(index, operation, pod)
        return kind, new, generated

    def _mutate_new(self, index: int, operation: api_pb2.Operation, kind: Kind, new: ApiObject) -> ApiObject:
        """As in Kubernetes, webhooks see the object with its defaults and after the built-in admission, but
        before it is validated."""
        assert self._dynamic is not None
        defaults.set_defaults(new)
        if kind.namespaced:
            self._admission.require_active_namespace(new.metadata.namespace, index)
            self._admission.mutate_create(new, index)
        mutated = self._dynamic.mutate(Change(index, operation, kind, new, None))
        assert mutated is not None
        if isinstance(kind, CustomKind):
            self._custom.normalize(kind, mutated)
        return mutated

    def _copy_replica(self, index: int, operation: api_pb2.Operation) -> tuple[Kind, ApiObject, bool] | None:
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
        return object_metadata.POD, new, True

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
        sent = from_any(operation.object)
        kind = self._kind_of(sent, index)
        key, stored = self._read_updated(index, operation, kind, sent)
        status_only = operation.verb == _UPDATE_STATUS
        has_revision = bool(sent.metadata.resource_version)
        old = stored
        if operation.verb == _UPDATE_OWNERS:
            sent = object_metadata.with_owners(stored, sent)
        elif isinstance(kind, CustomKind):
            self._custom.require_served(kind, sent, is_new=False, status_only=status_only)
            self._custom.normalize(kind, sent, index)
            old = self._custom.in_version_of(kind, stored, sent)
        new = self._updated(operation, kind, sent, old, has_revision=has_revision)
        self._authorize_change(index, operation, kind, new, old)
        dynamic = self._dynamic
        if dynamic is not None and dynamic.may_mutate(Change(index, operation, kind, new, old)):
            mutated = dynamic.mutate(Change(index, operation, kind, new, old, key.revision))
            assert mutated is not None
            if isinstance(kind, CustomKind):
                self._custom.normalize(kind, mutated)
            new = self._updated(operation, kind, mutated, old, has_revision=has_revision)
            if kind.group == RBAC_GROUP:
                # A mutation may have added rules or subjects.
                self._authorize_change(index, operation, kind, new, old)
        if isinstance(new, config_pb2.ResourceQuota):
            self._admission.update_usage(new, index, recount=status_only)
        self._require_valid_update(operation, kind, new, old, index)
        gone = object_metadata.is_gone(new)
        if not gone and (not status_only or object_metadata.lacks_pod_range(new)):
            self._admission.allocate_addresses(new, old, index)
        if not status_only or operation.with_metadata:
            object_metadata.note_schedule_change(new, old, self._context.now)
        if not status_only:
            self._admission.fit_to_node(new, old)
            object_metadata.count_generation(kind, new, old)
            self._report_ignored_fields(kind, new, old, index)
            self._admission.validate(new, old, index)
        object_metadata.drop_empty_parts(kind, new)
        if dynamic is not None:
            dynamic.validate(Change(index, operation, kind, new, old, key.revision))
        if operation.verb == _UPDATE_OWNERS:
            # Without a conversion: its webhook may be gone, and must not keep objects from being collected.
            key.value = None if gone else encode(new)
        else:
            key.value = None if gone else self._stored_form(kind, new)
        metadata = new.metadata
        key.always_write |= self._context.is_outdated(object_key(kind, metadata.namespace, metadata.name))
        if gone:
            self._admission.release_addresses(old, index)
        self._admission.charge_quota(old, None if gone else new, index, enforce=not status_only)
        self._results.append((kind, key))

    def _read_updated(
        self, index: int, operation: api_pb2.Operation, kind: Kind, sent: ApiObject
    ) -> tuple[TrackedKey, ApiObject]:
        """The stored object, if the caller may update it and its preconditions hold."""
        metadata = sent.metadata
        caller = self._context.caller
        if not metadata.name:
            raise InvalidError("metadata.name must be set on an object to be updated")
        self._context.authorizer.authorize_operation(
            caller, operation, kind, metadata.namespace, metadata.name
        )
        errors.require_scope(kind, metadata.namespace)
        if operation.verb == _UPDATE_STATUS and not kind.has_status and not isinstance(kind, CustomKind):
            raise InvalidError(f"{kind.kind} has no status")
        revision = _parse_revision(metadata)
        key = self._keys.read_object(kind, metadata.namespace, metadata.name, index)
        old = key.decode(kind)
        try:
            if old is None:
                raise errors.not_found(kind, metadata.namespace, metadata.name)
            if metadata.uid and metadata.uid != old.metadata.uid:
                raise errors.uid_conflict(kind, old, metadata.uid)
            if revision is not None:
                _require_revision(kind, old, key, revision, index)
            _require_preconditions(kind, old, key, operation, index)
        except H9sError:
            # Whoever may not write the object learns that first.
            if caller.role != ROLE_USER:
                self._authorize_change(index, operation, kind, sent if old is None else old, old)
            raise
        return key, old

    def _updated(
        self, operation: api_pb2.Operation, kind: Kind, sent: ApiObject, old: ApiObject, *, has_revision: bool
    ) -> ApiObject:
        """What the operation takes from `sent`, with the rest of `old` and with defaults. May be `sent`."""
        if operation.verb == _UPDATE_STATUS:
            keep_liveness = self._context.caller.role == ROLE_NODE
            new = object_metadata.with_status(old, sent, keep_liveness=keep_liveness)
            if operation.with_metadata:
                object_metadata.take_status_metadata(new, sent.metadata, old)
            defaults.set_status_defaults(new)
            if isinstance(new, CustomResourceDefinition):
                definitions.set_status(new, self._context.now)
            return new
        object_metadata.prepare_update(kind, sent, old)
        if isinstance(kind, CustomKind) and operation.verb == _UPDATE:
            custom_resources.prepare_update(kind, sent, old)
        if not has_revision:
            object_metadata.keep_namespace_finalizers(sent, old)
        self._set_defaults(sent)
        self._admission.mutate_update(sent, old)
        return sent

    def _require_valid_update(
        self, operation: api_pb2.Operation, kind: Kind, new: ApiObject, old: ApiObject, index: int
    ) -> None:
        status_only = operation.verb == _UPDATE_STATUS
        faults = validation.validate_status(new) if status_only else validation.validate_update(new, old)
        if status_only and operation.with_metadata:
            faults += label_and_annotation_faults(new.metadata, "metadata")
        if faults:
            raise errors.invalid(kind, new.metadata.name, faults)
        if kind.feature_level >= EXTENSIONS_LEVEL and operation.verb != _UPDATE_OWNERS:
            self._check_extension(kind, new, old, index, status_only=status_only)

    # For several verbs

    def _authorize_change(
        self,
        index: int,
        operation: api_pb2.Operation,
        kind: Kind,
        new: ApiObject | None,
        old: ApiObject | None,
    ) -> None:
        def read(kind: Kind, namespace: str, name: str) -> ApiObject | None:
            return self._keys.read_object(kind, namespace, name, index).decode(kind)

        self._context.authorizer.authorize_change(self._context.caller, operation, kind, new, old, read=read)

    def _set_defaults(self, new: ApiObject) -> None:
        defaults.set_defaults(new)
        if isinstance(new, CustomResourceDefinition):
            definitions.set_status(new, self._context.now)

    def _check_extension(
        self, kind: Kind, new: ApiObject, old: ApiObject | None, index: int, *, status_only: bool = False
    ) -> None:
        """The checks that may need a worker process: schemas and expressions. Raises InvalidError."""
        if isinstance(kind, CustomKind):
            self._custom.check_object(kind, new, old, status_only=status_only)
        elif isinstance(new, CustomResourceDefinition):
            self._custom.check_definition(new, cast("CustomResourceDefinition | None", old), index)
        elif kind.group == ADMISSION_GROUP and not status_only and self._context.extensions is not None:
            require_valid_expressions(
                new, workers=self._context.extensions.workers, calls=self._context.calls
            )

    def _stored_form(self, kind: Kind, new: ApiObject) -> bytes:
        if isinstance(new, CustomResourceDefinition):
            self._custom.add_definition(new)
        return encode(self._custom.to_store(kind, new) if isinstance(kind, CustomKind) else new)

    # Delete, evict, check

    def _delete(self, index: int, operation: api_pb2.Operation) -> None:
        kind, key, target = self._read_target(index, operation)
        if target is None:
            raise errors.not_found(kind, operation.key.namespace, operation.key.name)
        _require_preconditions(kind, target, key, operation, index)
        context = self._context
        if self._dynamic is not None:
            change = Change(index, operation, kind, None, target, key.revision)
            if self._dynamic.may_mutate(change):
                self._dynamic.mutate(change)
            self._dynamic.validate(change)
        if operation.verb == _EVICT:
            self._charge_disruption_budget(target, index)
        object_metadata.request_deletion(
            kind, target, operation, now=context.now, cluster_level=context.cluster_level
        )
        if isinstance(target, CustomResourceDefinition):
            definitions.set_status(target, context.now)
            self._custom.add_definition(target)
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
        is_custom = is_custom_group(target.group)
        kind = (
            self._custom.kind(target.group, target.kind, index)
            if is_custom
            else kind_by(target.group, target.kind)
        )
        context = self._context
        context.authorizer.authorize_operation(context.caller, operation, kind, target.namespace, target.name)
        errors.require_scope(kind, target.namespace)
        if not target.name:
            raise InvalidError(f"the key of the {kind.kind} has no name")
        key = self._keys.read_object(kind, target.namespace, target.name, index)
        current = key.decode(kind)
        self._authorize_change(index, operation, kind, None, current)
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
