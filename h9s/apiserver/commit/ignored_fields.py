"""Reports fields that are accepted but have no effect: as warnings, errors, and an event.

Pure. Objects of controllers are not checked, because the objects that they are created from were.
"""

from __future__ import annotations

from collections.abc import Sequence

from google.protobuf.timestamp_pb2 import Timestamp

from h9s._pb import api_pb2, core_pb2
from h9s.api.defaults import set_defaults
from h9s.api.kinds import ApiObject, kind_of
from h9s.api.manifests.unsupported_fields import WHOLE_KIND, IgnoredField, ignored_fields
from h9s.api.objects import controller_of, from_any
from h9s.apiserver.commit.object_metadata import warning_event
from h9s.errors import FieldError
from h9s.syntax.names import LONGEST_PREFIX

REASON = "NotActedOn"
#: An event's message names no more fields than this.
_MAX_LISTED_FIELDS = 20


def found_in(new: ApiObject, old: ApiObject | None) -> list[IgnoredField]:
    """Return the fields without effect that `new` has and `old` does not have."""
    if controller_of(new) is not None:
        return []
    found = ignored_fields(new)
    if not found or old is None:
        return found
    known = {place.path for place in ignored_fields(old)}
    return [place for place in found if place.path not in known]


def field_errors(found: Sequence[IgnoredField]) -> list[FieldError]:
    """Return the fields as errors."""
    return [
        FieldError(path, f"a whole kind that {reason}" if path == WHOLE_KIND else f"has no effect: {reason}")
        for path, reason in found
    ]


def warnings(found: Sequence[IgnoredField], operation: int) -> list[api_pb2.Warning]:
    """Return the fields as warnings in the answer to a Commit, about its operation of this index."""
    return [api_pb2.Warning(operation=operation, path=path, message=reason) for path, reason in found]


def warnings_of_creates(operations: Sequence[api_pb2.Operation]) -> list[api_pb2.Warning]:
    """Return the warnings of a retried Commit about the objects that it created. Those about updates are
    lost: the old versions are not known any more."""
    result: list[api_pb2.Warning] = []
    for index, operation in enumerate(operations):
        if operation.verb == api_pb2.Operation.CREATE:
            sent = from_any(operation.object)
            if controller_of(sent) is None:
                set_defaults(sent)
                result += warnings(found_in(sent, None), index)
    return result


def event_prefix(about: ApiObject) -> str:
    """Return the prefix of the event's name."""
    return f"{about.metadata.name[: LONGEST_PREFIX - 1].rstrip('.-')}."


def event(
    about: ApiObject, found: Sequence[IgnoredField], *, name: str, uid: str, now: Timestamp
) -> core_pb2.Event:
    """Return the event for those who look at the object later."""
    message = "accepted, but not fully acted on: "
    message += "; ".join(f"{path}: {reason}" for path, reason in found[:_MAX_LISTED_FIELDS])
    message += f"; and {len(found) - _MAX_LISTED_FIELDS} more" if len(found) > _MAX_LISTED_FIELDS else ""
    if found[0].path == WHOLE_KIND:
        message = f"{kind_of(about).kind} {found[0].reason}"
    return warning_event(about, REASON, message, name=name, uid=uid, now=now)
