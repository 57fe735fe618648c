"""The custom kinds of one cluster, and the JSON in their objects."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Any

import orjson

from h9s._pb.extensions_pb2 import CustomObject, CustomResourceDefinition, CustomResourceDefinitionVersion
from h9s.api.kinds import KINDS, CustomKind, Kind, find_kind, kind_of
from h9s.errors import InvalidError

DEFINITION = kind_of(CustomResourceDefinition)
#: A definition that is being deleted has this finalizer until its objects are gone.
CLEANUP_FINALIZER = "customresourcecleanup.apiextensions.k8s.io"


def kind_of_definition(definition: CustomResourceDefinition) -> CustomKind:
    """Return the kind that a valid definition defines, in its storage version."""
    spec = definition.spec
    names = definition.spec.names
    return CustomKind(
        group=spec.group,
        version=next((version.name for version in spec.versions if version.storage), ""),
        kind=names.kind,
        plural=names.plural,
        singular=names.singular or names.kind.lower(),
        short_names=tuple(names.short_names),
        namespaced=spec.scope == "Namespaced",
        definition=definition,
    )


def version_of(
    definition: CustomResourceDefinition, api_version: str
) -> CustomResourceDefinitionVersion | None:
    """Return the version that `example.com/v1` or `v1` names, served or not."""
    name = api_version.rpartition("/")[2]
    return next((version for version in definition.spec.versions if version.name == name), None)


class CustomKinds:
    """An immutable collection of custom kinds, which iterates in the order of their definitions."""

    def __init__(self, definitions: Iterable[CustomResourceDefinition] = ()) -> None:
        kinds = list(map(kind_of_definition, definitions))
        self._by_name = {(kind.group, kind.kind): kind for kind in kinds}
        self._by_plural = {(kind.group, kind.plural): kind for kind in kinds}

    def __iter__(self) -> Iterator[CustomKind]:
        return iter(self._by_name.values())

    def by_name(self, group: str, kind: str) -> CustomKind | None:
        """Return the kind with this group and CamelCase name, or None."""
        return self._by_name.get((group, kind))

    def by_plural(self, group: str, plural: str) -> CustomKind | None:
        """Return the kind with this group and plural, or None."""
        return self._by_plural.get((group, plural))

    def find(self, name: str) -> Kind:
        """Return the built-in or custom kind that a user means by a name, as `find_kind` does.

        If the name has no group, a built-in kind goes first.
        """
        wanted, _, group = name.lower().partition(".")
        matches = [kind for kind in self if wanted in kind.names and group in ("", kind.group)]
        if not matches or (not group and any(wanted in kind.names for kind in KINDS)):
            return find_kind(name)
        if len(matches) > 1:
            choices = " or ".join(kind.resource for kind in matches)
            raise InvalidError(f"{name!r} could be {choices}: specify the group")
        return matches[0]


def content_of(obj: CustomObject) -> dict[str, Any]:
    """Return all fields but apiVersion, kind and metadata. Raises InvalidError if they are no JSON object."""
    try:
        content = orjson.loads(obj.content or b"{}")
    except orjson.JSONDecodeError as error:
        raise InvalidError(f"the content of the {obj.kind} is not JSON: {error}") from error
    if not isinstance(content, dict):
        raise InvalidError(f"the content of the {obj.kind} is not a JSON object")
    return content


def set_content(obj: CustomObject, document: dict[str, Any]) -> None:
    """Set the content, in place, to all fields of a document but apiVersion, kind and metadata.

    Raises InvalidError for what JSON cannot hold.
    """
    content = {key: value for key, value in document.items() if key not in ("apiVersion", "kind", "metadata")}
    try:
        obj.content = orjson.dumps(content, option=orjson.OPT_SORT_KEYS)
    except orjson.JSONEncodeError as error:
        raise InvalidError(f"the {obj.kind} cannot be stored as JSON: {error}") from error
