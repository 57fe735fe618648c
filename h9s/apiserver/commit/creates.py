"""The verb CREATE. Pure.

In this module, `index` is the position of an operation in its Commit. `draft.dynamic` asks the admission
webhooks and policies, and is None if there are none.
"""

from __future__ import annotations

from typing import NamedTuple

from h9s._pb import api_pb2, core_pb2
from h9s._pb.certificates_pb2 import CertificateSigningRequest
from h9s._pb.meta_pb2 import ObjectMeta
from h9s.api import defaults, validation
from h9s.api.cluster.components import CONTROL_PLANE_LABEL
from h9s.api.kinds import EXTENSIONS_LEVEL, ApiObject, Kind
from h9s.api.nodes import control_plane
from h9s.api.objects import from_any
from h9s.apiserver import errors
from h9s.apiserver.admission import certificate_requests, previous_release, rehearsals
from h9s.apiserver.admission.proxy_records import note_trusted_protections
from h9s.apiserver.admission.security.admission import Security
from h9s.apiserver.commit import object_metadata
from h9s.apiserver.commit.draft import Draft
from h9s.apiserver.commit.extensions import Change
from h9s.apiserver.commit.object_metadata import GENERATED_NAME_ATTEMPTS, new_uid
from h9s.apiserver.commit.read_write_set import TrackedKey
from h9s.errors import H9sError, InvalidError, RefusedError
from h9s.pki import ROLE_NODE
from h9s.syntax.names import LONGEST_PREFIX


class _ReplicaTemplate(NamedTuple):
    """A valid pod with a generated name, and the last of the consecutive operations that ask for the same."""

    last_index: int
    operation: api_pb2.Operation
    pod: core_pb2.Pod


class Creates:
    """Adds new objects to one transaction."""

    def __init__(self, draft: Draft) -> None:
        self._draft = draft
        #: The last pod that `_copy_replica` may copy, if any.
        self._replica_template: _ReplicaTemplate | None = None
        #: The metadata of the object that is being added, once its name has been generated.
        self._generated: ObjectMeta | None = None

    def add(self, index: int, operation: api_pb2.Operation) -> None:
        """Add a CREATE. Raises H9sError if it is not possible."""
        self._generated = None
        try:
            self._add(index, operation)
        except H9sError as error:
            self._tell_generated_name(error)
            raise

    def _tell_generated_name(self, error: H9sError) -> None:
        """Add the generated name to an error that may quote it. The caller has no other way to learn it."""
        if self._generated is not None:
            prefix = self._generated.generate_name[:LONGEST_PREFIX]
            error.with_details(generated_name=self._generated.name, name_prefix=prefix)

    def _add(self, index: int, operation: api_pb2.Operation) -> None:
        draft = self._draft
        kind, new, generated = self._copy_replica(index, operation) or self._new_object(index, operation)
        key = self._free_key(kind, new, index, generated=generated)
        rehearsals.require_free_name(new, draft.context.caller)
        previous_release.require_understood(new, draft.context.status)
        draft.admission.addresses.allocate(new, None, index)
        note_trusted_protections(new, None, draft.context)
        draft.admission.validate(new, None, index)
        Security(draft).admit(new, None, index)
        draft.report_ignored_fields(kind, new, None, index)
        object_metadata.drop_empty_parts(kind, new)
        if draft.dynamic is not None:
            draft.dynamic.validate(Change(index, operation, kind, new, None))
        key.value = draft.stored_form(kind, new)
        if isinstance(new, core_pb2.Namespace):
            draft.admission.create_default_account(new.metadata.name, index)
        draft.admission.charge_quota(None, new, index)
        draft.results.append((kind, key))

    def _new_object(self, index: int, operation: api_pb2.Operation) -> tuple[Kind, ApiObject, bool]:
        """Return the complete and valid object, and whether its name was generated."""
        draft = self._draft
        new = from_any(operation.object)
        kind = draft.kind_of(new, index)
        metadata = new.metadata
        context = draft.context
        draft.require_few_parts(operation, new, None)
        self._authorize(index, operation, kind, new)
        if kind.feature_level and kind.feature_level > context.cluster_level():
            raise RefusedError(
                f"{kind.plural} cannot be stored until every replica has been started with this version of "
                "h9s: see `howbectl cluster status`"
            )
        errors.require_scope(kind, metadata.namespace)
        if metadata.resource_version:
            raise InvalidError("metadata.resourceVersion must not be set on an object to be created")
        draft.steps(kind).accept(kind, new, None, index)
        is_mutable = draft.dynamic is not None and draft.dynamic.may_mutate(
            Change(index, operation, kind, new, None)
        )
        if is_mutable:
            new = self._mutate_new(index, operation, kind, new)
            metadata = new.metadata
        generated = not metadata.name and bool(metadata.generate_name)
        if generated:
            metadata.name = draft.generate_name(metadata.generate_name, index, 0)
            self._generated = metadata
        if generated or is_mutable:
            # Some names are reserved, and a mutation may have added rules or subjects.
            self._authorize(index, operation, kind, new)
        # Only the leader may set the conditions that say whether a node and its components are alive. With
        # `keep_liveness`, they are removed from the status of the new Node.
        keep_liveness = context.caller.role == ROLE_NODE
        object_metadata.prepare_create(
            kind, new, uid=new_uid(context.rng), now=context.now, keep_liveness=keep_liveness
        )
        draft.set_defaults(new)
        draft.require_valid(kind, new, validation.validate_create(new))
        if kind.namespaced:
            draft.admission.require_active_namespace(metadata.namespace, index)
            if draft.admission.mutate_create(new, index):
                draft.require_valid(kind, new, validation.validate_create(new))
        elif isinstance(new, core_pb2.Node):
            draft.admission.restore_labels(new)
            if control_plane.lacks_label(new, context.status()):
                new.metadata.labels[CONTROL_PLANE_LABEL] = "true"
        if isinstance(new, CertificateSigningRequest):
            certificate_requests.admit_new(new, context)
        if kind.feature_level >= EXTENSIONS_LEVEL:
            draft.steps(kind).prepare(kind, new, None)
            draft.check_extension(kind, new, None, index)
        if generated and isinstance(new, core_pb2.Pod) and not is_mutable:
            pod = core_pb2.Pod()
            pod.CopyFrom(new)
            self._replica_template = _ReplicaTemplate(index, operation, pod)
        return kind, new, generated

    def _authorize(self, index: int, operation: api_pb2.Operation, kind: Kind, new: ApiObject) -> None:
        context, metadata = self._draft.context, new.metadata
        context.authorizer.authorize_operation(
            context.caller, operation, kind, metadata.namespace, metadata.name
        )
        self._draft.authorize_change(index, operation, kind, new, None)

    def _mutate_new(self, index: int, operation: api_pb2.Operation, kind: Kind, new: ApiObject) -> ApiObject:
        """Return the new object after the mutating webhooks and policies. As in Kubernetes, webhooks see the
        object with its defaults and after the built-in admission, but before it is validated."""
        draft = self._draft
        assert draft.dynamic is not None
        defaults.set_defaults(new)
        if kind.namespaced:
            draft.admission.require_active_namespace(new.metadata.namespace, index)
            draft.admission.mutate_create(new, index)
        mutated = draft.dynamic.mutate(Change(index, operation, kind, new, None))
        assert mutated is not None
        draft.steps(kind).normalize(kind, mutated)
        return mutated

    def _copy_replica(self, index: int, operation: api_pb2.Operation) -> tuple[Kind, ApiObject, bool] | None:
        """Return what `_new_object` would, by copying the pod of the previous operation if this operation is
        the same. Otherwise return None.

        A ReplicaSet creates its pods with such equal operations, so defaults and validation run once for all
        of them.
        """
        draft = self._draft
        template = self._replica_template
        if template is None or template.last_index != index - 1 or template.operation != operation:
            return None
        self._replica_template = template._replace(last_index=index)
        new = core_pb2.Pod()
        new.CopyFrom(template.pod)
        new.metadata.uid = new_uid(draft.context.rng)
        new.metadata.name = draft.generate_name(new.metadata.generate_name, index, 0)
        self._generated = new.metadata
        return object_metadata.POD, new, True

    def _free_key(self, kind: Kind, new: ApiObject, index: int, *, generated: bool) -> TrackedKey:
        """Return the key of the new object. Raises AlreadyExistsError; a generated name is replaced
        instead."""
        draft = self._draft
        metadata = new.metadata
        for attempt in range(1, GENERATED_NAME_ATTEMPTS + 1):
            key = draft.keys.read_object(kind, metadata.namespace, metadata.name, index)
            if key.value is None:
                # If a name that the client chose is taken before the commit, the client gets the error. If a
                # generated name is taken, the transaction is built again with another.
                if key.stored is None and not generated:
                    key.guard_for_client(index)
                return key
            if not generated:
                break
            metadata.name = draft.generate_name(metadata.generate_name, index, attempt)
        raise errors.already_exists(kind, metadata.namespace, metadata.name)
