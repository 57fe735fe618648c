"""A client's preconditions: the uid and the revision that an object must have. Pure."""

from __future__ import annotations

from h9s._pb import api_pb2, meta_pb2
from h9s.api import resource_versions
from h9s.api.kinds import ApiObject, Kind
from h9s.apiserver import errors
from h9s.apiserver.commit.read_write_set import TrackedKey
from h9s.errors import InvalidError


def require_preconditions(
    kind: Kind, current: ApiObject, key: TrackedKey, operation: api_pb2.Operation, index: int
) -> None:
    """Raise ConflictError unless the operation's preconditions hold."""
    if not operation.HasField("preconditions"):
        return
    preconditions = operation.preconditions
    if preconditions.uid and preconditions.uid != current.metadata.uid:
        raise errors.uid_conflict(kind, current, preconditions.uid)
    if preconditions.HasField("mod_revision"):
        require_revision(kind, current, key, preconditions.mod_revision, index)


def require_revision(kind: Kind, current: ApiObject, key: TrackedKey, revision: int, index: int) -> None:
    """Raise ConflictError unless the object has this revision, now and when the transaction is applied."""
    if key.revision != revision:
        metadata = current.metadata
        raise errors.revision_conflict(kind, metadata.namespace, metadata.name, key.revision)
    key.guard_for_client(index)


def parse_revision(metadata: meta_pb2.ObjectMeta) -> int | None:
    """Return the revision that `metadata.resourceVersion` asks for, if any. Raises InvalidError."""
    text = metadata.resource_version
    if not text:
        return None
    if not text.isdecimal():
        raise InvalidError(f"metadata.resourceVersion {text!r} is not a revision")
    return resource_versions.object_revision(int(text), metadata.namespace, metadata.name)
