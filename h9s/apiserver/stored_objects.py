"""Reads decoded objects from a view: a single object, or a cached list of all objects of a kind."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Generic, cast

from h9s.api.kinds import ClassOrKind, M, kind_of
from h9s.api.objects import decode, object_key
from h9s.apiserver.errors import not_found
from h9s.store.model import KeyValue
from h9s.store.protocol import View


def find(view: View, cls: ClassOrKind[M], namespace: str, name: str) -> M | None:
    """Return the object with its resourceVersion; None if there is none. A Secret needs a view that
    decrypts."""
    kind = kind_of(cls)
    found = view.get(object_key(kind, namespace, name))
    return None if found is None else cast("M", decode(kind, found.value, found.mod_revision))


def require(view: View, cls: ClassOrKind[M], namespace: str, name: str) -> M:
    """Return the object as `find` does, but raise NotFoundError if there is none."""
    if (found := find(view, cls, namespace, name)) is None:
        raise not_found(kind_of(cls), namespace, name)
    return found


class DecodedObjects(Generic[M]):
    """The decoded objects of a kind in one namespace, which is "" for a cluster-scoped kind. It does not work
    for Secrets."""

    def __init__(self, cls: type[M], namespace: str = "") -> None:
        self._kind = kind_of(cls)
        self._prefix = f"{self._kind.key_prefix}{namespace}/"
        self._stored: Mapping[str, KeyValue] | None = None
        #: The objects by key and mod_revision.
        self._decoded: dict[tuple[str, int], M] = {}
        self._objects: tuple[M, ...] = ()

    def at(self, view: View) -> tuple[M, ...]:
        """Return the objects in the view, sorted by name. Do not change them.

        While none of them changes, this takes constant time and returns the same tuple. After a change it
        decodes only what has changed.
        """
        stored = view.group(self._prefix)
        if stored is not self._stored:
            known = self._decoded
            self._decoded = {
                (key, found.mod_revision): known.get((key, found.mod_revision))
                or cast("M", decode(self._kind, found.value, found.mod_revision))
                for key, found in sorted(stored.items())
            }
            self._stored, self._objects = stored, tuple(self._decoded.values())
        return self._objects
