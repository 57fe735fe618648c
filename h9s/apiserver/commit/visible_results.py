"""What the answer to a Commit may show its caller."""

from __future__ import annotations

from collections.abc import Sequence

from google.protobuf.any_pb2 import Any as PbAny

from h9s._pb import api_pb2, config_pb2
from h9s.api.kinds import ApiObject, kind_of
from h9s.api.objects import encode, from_any, object_key
from h9s.apiserver.auth.attributes import Attributes
from h9s.apiserver.auth.authorizer import Authorizer
from h9s.apiserver.auth.component_permissions import permissions_of
from h9s.apiserver.commit.context import CUSTOM_OBJECT_URL, OperationResult
from h9s.apiserver.commit.operands import operand_of
from h9s.apiserver.reads.access import secret_history
from h9s.apiserver.reads.listing import MAX_PAGE_BYTES
from h9s.apiserver.reads.metadata_only import metadata_only
from h9s.errors import H9sError
from h9s.pki import ROLE_COMPONENT, ROLE_NODE, ROLE_USER, Identity
from h9s.store.protocol import View

_Op = api_pb2.Operation
_SECRET = kind_of(config_pb2.Secret)


def visible_results(
    authorizer: Authorizer,
    caller: Identity,
    operations: Sequence[api_pb2.Operation],
    results: Sequence[OperationResult],
    *,
    replayed_in: View | None = None,
) -> Sequence[OperationResult]:
    """Return the results without what the caller may not see.

    As in Kubernetes, whoever creates or updates an object sees it. Other results need the permission `get`.

    `replayed_in` is the present state if the results answer a retry, and otherwise None. A caller can send
    any operations with the request id of a commit that has succeeded. So all replayed results need the
    permission `get`, and this raises ForbiddenError if the operations are not allowed.
    """
    if len(results) > 1:
        results = _bounded(operations, results)
    if caller.role == ROLE_USER:
        # Nothing needs hiding from a gateway, which shows only the answer to its request, or from a user who
        # has written all of the objects. `caller.request` is set if a gateway calls for the user.
        if replayed_in is None and (caller.request is not None or all(map(_shows_object, operations))):
            return results
        visible = []
        for index, (operation, result) in enumerate(zip(operations, results, strict=True)):
            try:
                visible.append(_for_user(authorizer, caller, operation, result, replayed_in))
            except H9sError as error:
                error.operation = index
                raise
        return visible
    # h9s's own components get only the metadata of Secrets.
    if caller.role == ROLE_COMPONENT and permissions_of(caller) is not None:
        return [
            result._replace(value=encode(metadata_only(_decoded(result))))
            if result.type_url == _SECRET.type_url and result.value
            else result
            for result in results
        ]
    if caller.role == ROLE_NODE:
        # A node gets no Secret back. With the request id of somebody else's commit, it could otherwise read
        # any Secret.
        return [one._replace(value=b"") if one.type_url == _SECRET.type_url else one for one in results]
    return results


def _bounded(
    operations: Sequence[api_pb2.Operation], results: Sequence[OperationResult]
) -> Sequence[OperationResult]:
    """Return the results with at most `MAX_PAGE_BYTES` of custom objects; the values of further ones are
    emptied. Objects that the caller creates or updates do not count, and always stay. Without this limit, a
    small commit that deletes a hundred objects could have an answer of 150 MB, which no client would take."""
    bounded, size = list(results), 0
    for index, result in enumerate(results):
        if result.type_url == CUSTOM_OBJECT_URL and operations[index].verb not in (_Op.CREATE, _Op.UPDATE):
            size += len(result.value)
            if size > MAX_PAGE_BYTES:
                bounded[index] = result._replace(value=b"")
    return bounded


def _shows_object(operation: api_pb2.Operation) -> bool:
    """Return whether the operation lets its caller see the result without the permission `get`."""
    return operation.verb in (_Op.CREATE, _Op.UPDATE, _Op.UPDATE_STATUS) and not operation.subresource


def _for_user(
    authorizer: Authorizer,
    user: Identity,
    operation: api_pb2.Operation,
    result: OperationResult,
    replayed_in: View | None,
) -> OperationResult:
    replayed = replayed_in is not None
    if not replayed and _shows_object(operation):
        return result
    kind, namespace, name = operand_of(operation)
    if replayed:
        authorizer.authorize_operation(user, operation, kind, namespace, name)
    # A gateway chooses the request ids itself, and shows only the answer to its request.
    if not result.value or user.request is not None:
        return result
    stored = _decoded(result)
    get = Attributes.of_kind("get", kind_of(stored), namespace, stored.metadata.name)
    is_visible = authorizer.allows(user, get)
    if is_visible and replayed_in is not None:
        # A replayed result may be old. It must not come from an earlier namespace of the same name, and a
        # past value of a Secret needs a permission of its own.
        is_visible = result.mod_revision > authorizer.oldest_revision(user, get) and (
            not _is_past_secret(stored, result.mod_revision, replayed_in)
            or authorizer.allows(user, secret_history(namespace))
        )
    if is_visible:
        return result
    # The user may not see the stored object. Show only what the user has sent, and what identifies the
    # object.
    shown = from_any(operation.object) if _shows_object(operation) else metadata_only(stored)
    if not _shows_object(operation):
        shown.ClearField("metadata")
    metadata = shown.metadata
    metadata.namespace, metadata.name, metadata.uid = namespace, stored.metadata.name, stored.metadata.uid
    if stored.metadata.HasField("deletion_timestamp"):
        metadata.deletion_timestamp.CopyFrom(stored.metadata.deletion_timestamp)
    return result._replace(value=encode(shown))


def _is_past_secret(stored: ApiObject, revision: int, present: View) -> bool:
    if not isinstance(stored, config_pb2.Secret):
        return False
    found = present.get(object_key(_SECRET, stored.metadata.namespace, stored.metadata.name))
    return found is None or found.mod_revision != revision


def _decoded(result: OperationResult) -> ApiObject:
    return from_any(PbAny(type_url=result.type_url, value=result.value))
