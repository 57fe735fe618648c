"""Reads objects as users see them: custom ones in the version that is asked for, with their defaults."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING, Any

from h9s.api.kinds import ApiObject, ClassOrKind, CustomKind, Kind, M, is_too_new, is_unknown_kind, kind_of
from h9s.errors import ForbiddenError, InvalidError, NotFoundError

if TYPE_CHECKING:
    from h9s.client.client import Client

#: The most bytes of objects in one request for a conversion. A larger object is sent alone.
_CONVERSION_BYTES = 256 * 1024


async def as_served(client: Client, cls: ClassOrKind[M], stored: Sequence[M]) -> Sequence[M]:
    """Return stored objects in the version that `cls` names.

    Only a custom kind that carries its definition is converted. Other objects are returned as they are.
    """
    if not isinstance(cls, Kind) or cls.definition is None:
        return stored
    from h9s.api.custom_resources.versions import in_version, needs_webhook

    definition, wanted = cls.definition, cls.api_version
    objects: list[Any] = list(stored)
    for_webhook = [index for index, each in enumerate(objects) if needs_webhook(definition, each, wanted)]
    for part in _small_parts(for_webhook, objects):
        converted = await client.convert([objects[index] for index in part], wanted)
        for index, each in zip(part, converted, strict=True):
            objects[index] = each
    served: list[Any] = [in_version(definition, each, wanted) for each in objects]
    return served


def _small_parts(indexes: Sequence[int], objects: Sequence[ApiObject]) -> list[list[int]]:
    """Divide the indexes of objects, so that each part fits into one request."""
    parts: list[list[int]] = []
    # Start as if a part were full, so that the first object opens a new one.
    size = _CONVERSION_BYTES
    for index in indexes:
        own = objects[index].ByteSize()
        size += own
        if size > _CONVERSION_BYTES:
            parts.append([])
            size = own
        parts[-1].append(index)
    return parts


async def get_object(
    client: Client, cls: ClassOrKind[M], name: str, namespace: str, *, revision: int = 0
) -> M:
    """Read one object, now or at a past revision. Raises NotFoundError with kubectl's message."""
    try:
        stored = await client.get(cls, name, namespace, revision=revision)
    except (NotFoundError, InvalidError) as error:
        if isinstance(error, InvalidError) and not is_undefined(cls, error):
            raise
        then = f" at revision {revision}" if revision else ""
        raise NotFoundError(f'{kind_of(cls).resource} "{name}" not found{then}') from error
    return (await as_served(client, cls, [stored]))[0]


async def find_object(client: Client, cls: ClassOrKind[M], name: str, namespace: str) -> M | None:
    """Read one object as it is now; None if there is none."""
    try:
        return await get_object(client, cls, name, namespace)
    except NotFoundError:
        return None


def is_undefined(cls: ClassOrKind[M], error: InvalidError) -> bool:
    """Return whether the definition of a custom kind is gone, or not written yet: then it has no objects."""
    return isinstance(cls, CustomKind) and is_unknown_kind(error)


async def list_if_visible(client: Client, cls: type[M], namespace: str, selector: str = "") -> list[M]:
    """Return the objects of a kind. There are none for a user who may not list them, or while the cluster is
    too old to know the kind."""
    try:
        return (await client.list(cls, namespace, label_selector=selector)).items
    except ForbiddenError:
        return []
    except InvalidError as error:
        if not is_too_new(kind_of(cls), error):
            raise
        return []
