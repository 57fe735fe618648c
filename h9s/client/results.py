"""The results of lists and watches, with typed objects."""

from __future__ import annotations

from collections.abc import Collection
from dataclasses import dataclass
from enum import Enum
from typing import Generic

from google.protobuf import any_pb2

from h9s._pb import api_pb2, extensions_pb2
from h9s.api.kinds import ApiObject, ClassOrKind, Kind, M, class_of
from h9s.api.objects import from_object, kind_of_any
from h9s.errors import InternalError

_CUSTOM_OBJECT = extensions_pb2.CustomObject.DESCRIPTOR.full_name


@dataclass(frozen=True)
class Listing(Generic[M]):
    """All objects of a collection as they were at `revision`, sorted by namespace and name."""

    items: list[M]
    revision: int


class EventType(Enum):
    """What happened to an object."""

    ADDED = api_pb2.WatchEvent.ADDED
    MODIFIED = api_pb2.WatchEvent.MODIFIED
    DELETED = api_pb2.WatchEvent.DELETED


@dataclass(frozen=True)
class WatchEvent(Generic[M]):
    """One change of an object.

    For DELETED, `object` is the last state, with the resource_version of the deletion. `previous` is None
    unless the watch asked for it.
    """

    type: EventType
    object: M
    previous: M | None = None


@dataclass(frozen=True)
class WatchBatch(Generic[M]):
    """The watched changes up to `revision`. Without events it is a bookmark."""

    revision: int
    events: tuple[WatchEvent[M], ...]


def decode_object(cls: ClassOrKind[M], stored: api_pb2.Object) -> M:
    """Return the typed object of an answer. Raises InternalError if the server sent another kind."""
    message = from_object(stored)
    cls = class_of(cls)
    if not isinstance(message, cls):
        raise InternalError(f"the apiserver sent a {type(message).__name__} instead of a {cls.__name__}")
    return message


def decode_mixed_batch(
    kinds: Collection[Kind], response: api_pb2.WatchResponse, *, custom_objects: bool = False
) -> WatchBatch[ApiObject]:
    """Return the typed form of one message of a watch on every kind, with only the events of `kinds`.

    With `custom_objects`, the events of all custom kinds are kept too.
    """
    takes_custom = custom_objects or any(kind.is_custom for kind in kinds)

    def is_wanted(value: any_pb2.Any) -> bool:
        if value.type_url.endswith(_CUSTOM_OBJECT) and (custom_objects or not takes_custom):
            # Either all custom kinds are wanted (`custom_objects`), or none is. In both cases, this object
            # need not be decoded to find its kind.
            return custom_objects
        return kind_of_any(value) in kinds

    return WatchBatch(
        revision=response.revision,
        events=tuple(
            WatchEvent(type=EventType(event.type), object=from_object(event.object))
            for event in response.events
            if is_wanted(event.object.value)
        ),
    )


def decode_batch(cls: ClassOrKind[M], response: api_pb2.WatchResponse) -> WatchBatch[M]:
    """Return the typed form of one message of a watch stream."""
    return WatchBatch(
        revision=response.revision,
        events=tuple(
            WatchEvent(
                type=EventType(event.type),
                object=decode_object(cls, event.object),
                previous=decode_object(cls, event.previous) if event.HasField("previous") else None,
            )
            for event in response.events
        ),
    )
