"""Adds the verbs UPDATE, UPDATE_STATUS and UPDATE_OWNERS to a transaction. Pure.

An update is built, mutated, validated, admitted and stored, in this order. So a caller is authorized before
any webhook sees its object, and whatever a mutating webhook has changed is validated like the rest.

Throughout, `draft` holds what the operations of the Commit have read and written so far, and `index` is the
position of this operation in the Commit. `sent` is the object as the caller has sent it.
"""

from __future__ import annotations

from dataclasses import dataclass

from h9s._pb import api_pb2, config_pb2, core_pb2
from h9s._pb.certificates_pb2 import CertificateSigningRequest
from h9s._pb.extensions_pb2 import CustomResourceDefinition
from h9s._pb.replication_pb2 import ReplicatedVolume
from h9s.api import defaults, validation
from h9s.api.custom_resources import definitions
from h9s.api.kinds import ADMISSION_GROUP, EXTENSIONS_LEVEL, RBAC_GROUP, ApiObject, Kind
from h9s.api.objects import encode, from_any, object_key
from h9s.api.rules.metadata import label_and_annotation_errors
from h9s.api.rules.pod_resources import resize_errors
from h9s.api.workloads import resize
from h9s.apiserver import errors
from h9s.apiserver.admission import certificate_requests, drains, pod_ends, replicated_volumes
from h9s.apiserver.admission.proxy_records import note_trusted_protections
from h9s.apiserver.admission.security.admission import Security
from h9s.apiserver.commit import ignored_fields, object_metadata
from h9s.apiserver.commit.draft import Draft
from h9s.apiserver.commit.extensions import Change
from h9s.apiserver.commit.preconditions import parse_revision, require_preconditions, require_revision
from h9s.apiserver.commit.read_write_set import TrackedKey
from h9s.errors import H9sError, InvalidError
from h9s.pki import ROLE_COMPONENT, ROLE_NODE, ROLE_USER

_UPDATE = api_pb2.Operation.UPDATE
_UPDATE_STATUS = api_pb2.Operation.UPDATE_STATUS
_UPDATE_OWNERS = api_pb2.Operation.UPDATE_OWNERS


def add_update(draft: Draft, index: int, operation: api_pb2.Operation) -> None:
    """Add an update. Raises H9sError if it is not possible."""
    sent = from_any(operation.object)
    kind = draft.kind_of(sent, index)
    key, stored = _read_updated(draft, index, operation, kind, sent)
    draft.require_few_parts(operation, sent, stored)
    update = _Update(draft, index, operation, kind, key, stored, bool(sent.metadata.resource_version))

    new, old = update.build(sent)
    new, old = update.mutate(new, old)
    update.validate(new, old)
    # An object that is marked for deletion is removed by the update that takes away its last finalizer.
    is_gone = object_metadata.is_gone(new)
    update.admit(new, old, is_gone=is_gone)
    update.store(new, old, is_gone=is_gone)


@dataclass(slots=True)
class _Update:
    """The stages of one update. In each, `old` is the stored object in the version of the API that `new`
    has."""

    draft: Draft
    index: int
    operation: api_pb2.Operation
    kind: Kind
    key: TrackedKey
    stored: ApiObject
    #: Whether the caller has said which revision it changes.
    has_revision: bool

    def build(self, sent: ApiObject) -> tuple[ApiObject, ApiObject]:
        """Return the new and the old object, if the caller may make that change."""
        draft, index, operation, kind = self.draft, self.index, self.operation, self.kind
        old = self.stored
        steps = draft.steps(kind)
        status_only = operation.verb == _UPDATE_STATUS
        if operation.verb == _UPDATE_OWNERS:
            sent = object_metadata.with_owners(self.stored, sent)
        else:
            steps.accept(kind, sent, self.stored, index, status_only=status_only)
            old = steps.in_version_of(kind, self.stored, sent)
        new = _updated(draft, operation, kind, sent, old, has_revision=self.has_revision)
        draft.authorize_change(index, operation, kind, new, old)
        # A gateway builds the whole object from the subresource, so only other callers need this check.
        if operation.subresource and not status_only and draft.context.caller.request is None:
            steps.require_only_scaled(kind, new, old)
        if _is_resize(operation) and isinstance(new, core_pb2.Pod):
            draft.admission.mutate_resize(new, index)
        return new, old

    def mutate(self, new: ApiObject, old: ApiObject) -> tuple[ApiObject, ApiObject]:
        """Return the new and the old object after the mutating webhooks and policies."""
        draft, index, operation, kind = self.draft, self.index, self.operation, self.kind
        # `dynamic` runs the webhooks and policies. It is None if the cluster has none.
        dynamic = draft.dynamic
        if dynamic is None or not dynamic.may_mutate(Change(index, operation, kind, new, old)):
            return new, old
        mutated = dynamic.mutate(Change(index, operation, kind, new, old, self.key.revision))
        assert mutated is not None
        steps = draft.steps(kind)
        if steps.has_other_content(mutated, new):
            steps.normalize(kind, mutated)
            if operation.verb == _UPDATE_OWNERS:
                old = steps.in_version_of(kind, self.stored, mutated)
        new = _updated(draft, operation, kind, mutated, old, has_revision=self.has_revision)
        if kind.group == RBAC_GROUP:
            # A mutation may have added rules or subjects.
            draft.authorize_change(index, operation, kind, new, old)
        return new, old

    def validate(self, new: ApiObject, old: ApiObject) -> None:
        """Fill in what the apiserver itself writes for two kinds, and check the object by its kind's
        rules."""
        draft, index, operation = self.draft, self.index, self.operation
        if isinstance(new, config_pb2.ResourceQuota):
            draft.admission.update_usage(new, index, recount=operation.verb == _UPDATE_STATUS)
        if isinstance(new, CertificateSigningRequest) and isinstance(old, CertificateSigningRequest):
            found = certificate_requests.admit_update(new, old, operation, draft.context)
            draft.warnings += ignored_fields.warnings(found, index)
        _require_valid_update(draft, operation, self.kind, new, old, index)

    def admit(self, new: ApiObject, old: ApiObject, *, is_gone: bool) -> None:
        """Check the valid object against the rest of the cluster, and complete it.

        Validating webhooks and policies come last, so that they see the object as it will be stored.
        """
        draft, index, operation, kind = self.draft, self.index, self.operation, self.kind
        writes_spec = operation.verb != _UPDATE_STATUS
        writes_metadata = writes_spec or operation.with_metadata
        if is_gone and isinstance(new, CustomResourceDefinition):
            draft.custom.require_no_objects(new)
        # A Node for which no pod CIDR was free tries again with every write, also of its status.
        if not is_gone and (writes_spec or object_metadata.lacks_pod_range(new)):
            draft.admission.addresses.allocate(new, old, index)
        if writes_metadata:
            object_metadata.note_schedule_change(new, old, draft.context.now)
        if writes_spec:
            object_metadata.count_generation(kind, new, old)
            object_metadata.count_secret_change(new, old)
            note_trusted_protections(new, old, draft.context)
            draft.report_ignored_fields(kind, new, old, index)
            draft.admission.validate(new, old, index)
        if writes_metadata:
            is_whole = operation.verb == _UPDATE and not operation.subresource
            Security(draft).admit(new, old, index, is_whole=is_whole)
        object_metadata.drop_empty_parts(kind, new)
        if draft.dynamic is not None:
            draft.dynamic.validate(Change(index, operation, kind, new, old, self.key.revision))

    def store(self, new: ApiObject, old: ApiObject, *, is_gone: bool) -> None:
        """Write the object, or delete it, together with what follows for other objects."""
        draft, index, kind, key = self.draft, self.index, self.kind, self.key
        if isinstance(new, core_pb2.Node) and isinstance(old, core_pb2.Node):
            is_cordoned = new.spec.unschedulable and not old.spec.unschedulable
            if is_cordoned:
                draft.warnings += drains.cordon(new, draft.keys, draft.context, index)
        if is_gone:
            key.value = None
        elif self.operation.verb == _UPDATE_OWNERS:
            # There is no conversion: its webhook may be gone, and must not keep objects from being collected.
            key.value = encode(new)
        else:
            key.value = draft.stored_form(kind, new)
        metadata = new.metadata
        # A Secret that is encrypted with an old key is written even without a change. That is how keys are
        # rotated.
        key.always_write |= draft.context.is_outdated(object_key(kind, metadata.namespace, metadata.name))
        if is_gone:
            draft.admission.addresses.release(old, index)
        # A status reports what has happened already, so no quota refuses it.
        enforce = self.operation.verb != _UPDATE_STATUS
        draft.admission.charge_quota(old, None if is_gone else new, index, enforce=enforce)
        draft.results.append((kind, key))


def _read_updated(
    draft: Draft, index: int, operation: api_pb2.Operation, kind: Kind, sent: ApiObject
) -> tuple[TrackedKey, ApiObject]:
    """Return the stored object, if the caller may update it and its preconditions hold."""
    metadata = sent.metadata
    caller = draft.context.caller
    if not metadata.name:
        raise InvalidError("metadata.name must be set on an object to be updated")
    is_approval = isinstance(sent, CertificateSigningRequest) and operation.subresource == "approval"
    if operation.verb == _UPDATE_STATUS and operation.subresource not in ("", "status") and not is_approval:
        raise InvalidError(f"{kind.plural} have no subresource {operation.subresource!r} with their status")
    draft.context.authorizer.authorize_operation(caller, operation, kind, metadata.namespace, metadata.name)
    errors.require_scope(kind, metadata.namespace)
    if operation.verb == _UPDATE_STATUS:
        draft.steps(kind).require_status(kind)
    revision = parse_revision(metadata)
    key = draft.keys.read_object(kind, metadata.namespace, metadata.name, index)
    old = key.decode(kind)
    try:
        if old is None:
            raise errors.not_found(kind, metadata.namespace, metadata.name)
        if metadata.uid and metadata.uid != old.metadata.uid:
            raise errors.uid_conflict(kind, old, metadata.uid)
        if revision is not None:
            require_revision(kind, old, key, revision, index)
        require_preconditions(kind, old, key, operation, index)
    except H9sError:
        # A caller who may not write the object gets ForbiddenError instead of this error. For users,
        # `authorize_operation` has checked that already.
        if caller.role != ROLE_USER:
            draft.authorize_change(index, operation, kind, sent if old is None else old, old)
        raise
    return key, old


def _updated(
    draft: Draft,
    operation: api_pb2.Operation,
    kind: Kind,
    sent: ApiObject,
    old: ApiObject,
    *,
    has_revision: bool,
) -> ApiObject:
    """Return what the operation takes from `sent`, with the rest of `old` and with defaults. The result may
    be `sent` itself."""
    if operation.verb == _UPDATE_STATUS:
        # Only the leader says whether a node and its components are alive, so a node's write keeps that.
        keep_liveness = draft.context.caller.role == ROLE_NODE
        new = draft.steps(kind).with_status(kind, old, sent, keep_liveness)
        if operation.with_metadata:
            object_metadata.take_status_metadata(new, sent.metadata, old)
        defaults.set_status_defaults(new)
        if isinstance(new, CustomResourceDefinition):
            definitions.set_status(new, draft.context.now)
        return new
    object_metadata.prepare_update(kind, sent, old)
    if draft.context.caller.role != ROLE_COMPONENT:
        object_metadata.keep_config_versions(sent, old)
    draft.steps(kind).prepare(kind, sent, old)
    if not has_revision:
        object_metadata.keep_namespace_finalizers(sent, old)
    draft.set_defaults(sent)
    draft.admission.mutate_update(sent, old)
    return sent


def _is_resize(operation: api_pb2.Operation) -> bool:
    return operation.verb == _UPDATE and operation.subresource == resize.SUBRESOURCE


def _require_valid_update(
    draft: Draft, operation: api_pb2.Operation, kind: Kind, new: ApiObject, old: ApiObject, index: int
) -> None:
    status_only = operation.verb == _UPDATE_STATUS
    if status_only:
        problems = validation.validate_status(new)
    elif _is_resize(operation) and isinstance(new, core_pb2.Pod) and isinstance(old, core_pb2.Pod):
        # A webhook may have changed more than the resources.
        problems = resize_errors(new, old) or validation.validate_update(new, resize.written(old, new))
    else:
        problems = validation.validate_update(new, old)
    if status_only and operation.with_metadata:
        problems += label_and_annotation_errors(new.metadata, "metadata")
    draft.require_valid(kind, new, problems)
    if status_only and isinstance(new, ReplicatedVolume) and isinstance(old, ReplicatedVolume):
        replicated_volumes.check_status(new, old)
    if status_only and isinstance(new, core_pb2.Pod) and isinstance(old, core_pb2.Pod):
        pod_ends.check_phase(draft.context.caller, new, old, draft.keys)
    # Nothing mutates these kinds, so a change of their owners need not compile their expressions.
    is_unchanged = operation.verb == _UPDATE_OWNERS and kind.group == ADMISSION_GROUP
    if kind.feature_level >= EXTENSIONS_LEVEL and not is_unchanged:
        draft.check_extension(kind, new, old, index, status_only=status_only)
