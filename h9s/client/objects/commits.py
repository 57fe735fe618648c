"""Commits operations, in one transaction if that is possible, and reports the cluster's warnings."""

from __future__ import annotations

from collections import deque
from collections.abc import AsyncGenerator, Sequence
from typing import TYPE_CHECKING, NamedTuple

from h9s._pb import api_pb2
from h9s._pb.rbac_pb2 import ClusterRoleBinding, RoleBinding
from h9s.api.manifests.unsupported_fields import WHOLE_KIND
from h9s.api.objects import from_any, key_name, kind_of_any, object_name
from h9s.api.volumes import storage
from h9s.client.cluster.releases import require_supported_server
from h9s.client.reporter import Reporter
from h9s.errors import H9sError, TimeoutExpiredError, TooLargeError

if TYPE_CHECKING:
    from h9s.client.client import Client

#: The apiserver limits the operations and the bytes of a transaction. `_MAX_BYTES` is below its limit, to
#: leave room for what it adds to the objects.
_MAX_OPERATIONS = 1000
_MAX_BYTES = 1400 * 1024
_NAMESPACE = "/h9s.v1.Namespace"
_DEFINITION = "/h9s.v1.CustomResourceDefinition"
_ROLES = ("/h9s.v1.Role", "/h9s.v1.ClusterRole")


class Batch(NamedTuple):
    """The result of one transaction: the stored objects, and the index of its first operation."""

    start: int
    objects: Sequence[api_pb2.Object]


async def commit(
    client: Client,
    operations: Sequence[api_pb2.Operation],
    reporter: Reporter,
    *,
    dry_run: bool = False,
    strict: bool = False,
) -> api_pb2.CommitResponse:
    """Commit one atomic transaction and report its warnings. After a timeout, the error says
    that the change may have been made."""
    written = (from_any(each.object) for each in operations if each.HasField("object"))
    if any(storage.mentions(each, "csi") for each in written):
        # A `csi` volume is an SMB share. A server that is too old would silently store an emptyDir instead.
        await require_supported_server(client)
    try:
        response = await client.commit(operations, dry_run=dry_run, strict=strict)
    except TimeoutExpiredError as error:
        raise TimeoutExpiredError(
            f"{error.message}; the change may have been made: check before you try again"
        ).with_details(**error.details) from error
    for warning in response.warnings:
        operation = operations[warning.operation]
        about = (
            object_name(from_any(operation.object))
            if operation.HasField("object")
            else key_name(operation.key)
        )
        # `path` is the field that has no effect. WHOLE_KIND stands for an object that has none at all, and
        # other warnings have no path.
        if not warning.path:
            reporter.warn(f"{about}: {warning.message}")
        elif warning.path == WHOLE_KIND:
            reporter.warn(f"{about} {warning.message}")
        else:
            reporter.warn(f"{about}: {warning.path} has no effect: {warning.message}")
    return response


async def commit_in_batches(
    client: Client,
    operations: Sequence[api_pb2.Operation],
    reporter: Reporter,
    *,
    dry_run: bool = False,
    strict: bool = False,
) -> AsyncGenerator[Batch, None]:
    """Commit all operations in order, in as few transactions as possible; yield each result at once.

    Tells the user if there are several transactions. If one fails, the earlier ones stay, and
    the error's message says how many operations they had.
    """
    waiting = deque(_split_into_batches(operations) if operations else ())
    done = 0
    has_told = False
    while waiting:
        part = waiting.popleft()
        if len(part) < len(operations) and not has_told:
            reporter.tell(f"{len(operations)} objects are too many for one transaction: using several")
            has_told = True
        # A dry run stores nothing, so later batches need some of the earlier operations again.
        needed = _prerequisites(operations[:done], part) if dry_run and done else []
        try:
            response = await commit(client, [*needed, *part], reporter, dry_run=dry_run, strict=strict)
        except TooLargeError:
            # The apiserver finds the batch too large after all. Try its two halves instead.
            half = len(part) // 2
            if not half:
                raise
            waiting.extendleft((part[half:], part[:half]))
            continue
        except H9sError as error:
            if done and not dry_run:
                error.message += f" (of {len(operations)} objects, the first {done} were written before that)"
            raise
        yield Batch(done, response.objects[len(needed) :])
        done += len(part)


def fits_one_transaction(operations: Sequence[api_pb2.Operation]) -> bool:
    """Return whether `commit_in_batches` tries all operations in one transaction. The apiserver can still
    find that one too large."""
    return len(_split_into_batches(operations)) == 1


def _prerequisites(
    earlier: Sequence[api_pb2.Operation], part: Sequence[api_pb2.Operation]
) -> list[api_pb2.Operation]:
    """Return the earlier operations that `part` may depend on: those that write a namespace, the definition
    of a custom kind in `part`, or a role that a binding in `part` refers to."""
    kinds = {kind_of_any(each.object).resource for each in part if each.HasField("object")}
    sent = (from_any(each.object) for each in part if each.HasField("object"))
    roles = {each.role_ref.name for each in sent if isinstance(each, RoleBinding | ClusterRoleBinding)}
    return [each for each in earlier if _is_prerequisite(each, kinds, roles)]


def _is_prerequisite(operation: api_pb2.Operation, kinds: set[str], roles: set[str]) -> bool:
    type_url = operation.object.type_url
    if type_url.endswith(_DEFINITION):
        return from_any(operation.object).metadata.name in kinds
    if type_url.endswith(_ROLES):
        return from_any(operation.object).metadata.name in roles
    return type_url.endswith(_NAMESPACE)


def _split_into_batches(operations: Sequence[api_pb2.Operation]) -> list[Sequence[api_pb2.Operation]]:
    parts: list[Sequence[api_pb2.Operation]] = []
    start = size = 0
    for index, operation in enumerate(operations):
        own = operation.ByteSize()
        if index > start and (size + own > _MAX_BYTES or index - start == _MAX_OPERATIONS):
            parts.append(operations[start:index])
            start, size = index, 0
        size += own
    return [*parts, operations[start:]]
