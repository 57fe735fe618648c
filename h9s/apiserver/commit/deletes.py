"""The verbs that name an object by its key: DELETE, EVICT and CHECK. The functions do no I/O.

Each adds one operation of a Commit to `draft`, the transaction that is being built. `index` is the position
of the operation in the Commit.
"""

from __future__ import annotations

from h9s._pb import api_pb2, core_pb2
from h9s._pb.extensions_pb2 import CustomResourceDefinition
from h9s.api.custom_resources import definitions
from h9s.api.kinds import ApiObject, Kind, is_custom_group, kind_by
from h9s.api.objects import encode
from h9s.apiserver import errors
from h9s.apiserver.admission import drains, replicated_volumes
from h9s.apiserver.commit import disruption_budgets, object_metadata
from h9s.apiserver.commit.draft import Draft
from h9s.apiserver.commit.extensions import Change
from h9s.apiserver.commit.preconditions import require_preconditions
from h9s.apiserver.commit.read_write_set import TrackedKey
from h9s.errors import InvalidError

_EVICT = api_pb2.Operation.EVICT


def add_delete(draft: Draft, index: int, operation: api_pb2.Operation) -> None:
    """Add a deletion or an eviction. Raises H9sError if it is not possible."""
    kind, key, obj = _read_operand(draft, index, operation)
    if obj is None:
        raise errors.not_found(kind, operation.key.namespace, operation.key.name)
    require_preconditions(kind, obj, key, operation, index)
    context = draft.context
    if draft.dynamic is not None:
        change = Change(index, operation, kind, None, obj, key.revision)
        # A deletion has no object to change, but mutating webhooks are asked too, and may deny it.
        if draft.dynamic.may_mutate(change):
            draft.dynamic.mutate(change)
        draft.dynamic.validate(change)
    if operation.verb == _EVICT:
        if not isinstance(obj, core_pb2.Pod):
            raise InvalidError("only pods can be evicted")
        if not operation.allow_last_copy:
            drains.check_eviction(obj, draft.keys, context, index)
        disruption_budgets.charge(obj, draft.keys, index)
        disruption_budgets.mark(obj, context.now)
    replicated_volumes.check_deletion(obj, draft.keys, index)
    object_metadata.request_deletion(kind, obj, operation, now=context.now)
    if isinstance(obj, CustomResourceDefinition):
        definitions.set_status(obj, context.now)
        draft.custom.add_definition(obj)
    gone = object_metadata.is_gone(obj)
    key.value = None if gone else encode(obj)
    if gone:
        draft.admission.addresses.release(obj, index)
        draft.admission.charge_quota(obj, None, index)
    draft.results.append((kind, key))


def add_check(draft: Draft, index: int, operation: api_pb2.Operation) -> None:
    """Add a CHECK. Raises H9sError if its preconditions do not hold."""
    kind, key, obj = _read_operand(draft, index, operation)
    preconditions = operation.preconditions
    if obj is not None:
        require_preconditions(kind, obj, key, operation, index)
    elif preconditions.mod_revision:
        # The client expects a revision, but the object does not exist. The 0 tells the error so.
        raise errors.revision_conflict(kind, operation.key.namespace, operation.key.name, 0)
    elif preconditions.HasField("mod_revision") and not preconditions.uid:
        # The precondition of revision 0 asks that the object does not exist, and it holds.
        key.guard_for_client(index)
    else:
        raise errors.not_found(kind, operation.key.namespace, operation.key.name)
    draft.results.append((kind, key))


def _read_operand(
    draft: Draft, index: int, operation: api_pb2.Operation
) -> tuple[Kind, TrackedKey, ApiObject | None]:
    named = operation.key
    is_custom = is_custom_group(named.group)
    kind = (
        draft.custom.kind(named.group, named.kind, index) if is_custom else kind_by(named.group, named.kind)
    )
    context = draft.context
    context.authorizer.authorize_operation(context.caller, operation, kind, named.namespace, named.name)
    errors.require_scope(kind, named.namespace)
    if not named.name:
        raise InvalidError(f"the key of the {kind.kind} has no name")
    key = draft.keys.read_object(kind, named.namespace, named.name, index)
    current = key.decode(kind)
    draft.authorize_change(index, operation, kind, None, current)
    return kind, key, current
