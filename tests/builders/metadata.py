"""The metadata that objects of all kinds have, namespaces, and the time at which tests start."""

from __future__ import annotations

from typing import Any

from h9s._pb import core_pb2, meta_pb2

#: The time at which the clocks of tests start, in seconds since 1970.
START = 1_700_000_000


def meta(
    name: str = "",
    namespace: str = "",
    *,
    created: int | None = None,
    deleted: int | None = None,
    **fields: Any,
) -> meta_pb2.ObjectMeta:
    """Return an object's metadata. The times `created` and `deleted` are in seconds since 1970."""
    made = meta_pb2.ObjectMeta(name=name, namespace=namespace, **fields)
    if created is not None:
        made.creation_timestamp.seconds = created
    if deleted is not None:
        made.deletion_timestamp.seconds = deleted
    return made


def namespace(name: str, **fields: Any) -> core_pb2.Namespace:
    """Return a namespace. Further keywords go to `meta`."""
    return core_pb2.Namespace(metadata=meta(name, **fields))


def copy_of(message: Any, **metadata: Any) -> Any:
    """Return a copy of an object, with these fields of its metadata replaced."""
    copied = type(message)()
    copied.CopyFrom(message)
    for field, value in metadata.items():
        setattr(copied.metadata, field, value)
    return copied


def named(cls: type[Any], name: str, namespace: str = "", **fields: Any) -> Any:
    """Return an object of any class. Further keywords are its own fields, such as `spec`."""
    return cls(metadata={"name": name, "namespace": namespace}, **fields)
