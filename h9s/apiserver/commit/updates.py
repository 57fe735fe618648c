"""The verbs UPDATE, UPDATE_STATUS and UPDATE_OWNERS. Pure."""

from __future__ import annotations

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
    status_only = operation.verb == _UPDATE_STATUS
    has_revision = bool(sent.metadata.resource_version)
    old, steps = stored, draft.steps(kind)
    if operation.verb == _UPDATE_OWNERS:
        sent = object_metadata.with_owners(stored, sent)
    else:
        steps.accept(kind, sent, stored, index, status_only=status_only)
        old = steps.in_version_of(kind, stored, sent)
    new = _updated(draft, operation, kind, sent, old, has_revision=has_revision)
    draft.authorize_change(index, operation, kind, new, old)
    # A gateway makes the object from the subresource itself.
    if operation.subresource and not status_only and draft.context.caller.request is None:
        steps.require_only_scaled(kind, new, old)
    if _is_resize(operation) and isinstance(new, core_pb2.Pod):
        draft.admission.mutate_resize(new, index)
    dynamic = draft.dynamic
    if dynamic is not None and dynamic.may_mutate(Change(index, operation, kind, new, old)):
        mutated = dynamic.mutate(Change(index, operation, kind, new, old, key.revision))
        assert mutated is not None
        if steps.has_other_content(mutated, new):
            steps.normalize(kind, mutated)
            if operation.verb == _UPDATE_OWNERS:
                old = steps.in_version_of(kind, stored, mutated)
        new = _updated(draft, operation, kind, mutated, old, has_revision=has_revision)
        if kind.group == RBAC_GROUP:
            # A mutation may have added rules or subjects.
            draft.authorize_change(index, operation, kind, new, old)
    if isinstance(new, config_pb2.ResourceQuota):
        draft.admission.update_usage(new, index, recount=status_only)
    if isinstance(new, CertificateSigningRequest) and isinstance(old, CertificateSigningRequest):
        found = certificate_requests.admit_update(new, old, operation, draft.context)
        draft.warnings += ignored_fields.warnings(found, index)
    _require_valid_update(draft, operation, kind, new, old, index)
    gone = object_metadata.is_gone(new)
    if gone and isinstance(new, CustomResourceDefinition):
        draft.custom.require_no_objects(new)
    if not gone and (not status_only or object_metadata.lacks_pod_range(new)):
        draft.admission.addresses.allocate(new, old, index)
    if not status_only or operation.with_metadata:
        object_metadata.note_schedule_change(new, old, draft.context.now)
    if not status_only:
        draft.admission.fit_to_node(new, old)
        object_metadata.count_generation(kind, new, old)
        object_metadata.count_secret_change(new, old)
        draft.report_ignored_fields(kind, new, old, index)
        draft.admission.validate(new, old, index)
    if not status_only or operation.with_metadata:
        is_whole = operation.verb == _UPDATE and not operation.subresource
        Security(draft).admit(new, old, index, is_whole=is_whole)
    object_metadata.drop_empty_parts(kind, new)
    if dynamic is not None:
        dynamic.validate(Change(index, operation, kind, new, old, key.revision))
    if isinstance(new, core_pb2.Node) and isinstance(old, core_pb2.Node):
        is_cordoned = new.spec.unschedulable and not old.spec.unschedulable
        draft.warnings += drains.cordon(new, draft.keys, draft.context, index) if is_cordoned else []
    if operation.verb == _UPDATE_OWNERS:
        # Without a conversion: its webhook may be gone, and must not keep objects from being collected.
        key.value = None if gone else encode(new)
    else:
        key.value = None if gone else draft.stored_form(kind, new)
    metadata = new.metadata
    key.always_write |= draft.context.is_outdated(object_key(kind, metadata.namespace, metadata.name))
    if gone:
        draft.admission.addresses.release(old, index)
    draft.admission.charge_quota(old, None if gone else new, index, enforce=not status_only)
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
        # Whoever may not write the object learns that first.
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
