"""The versions of a custom kind, and its objects as readers see them in each."""

from __future__ import annotations

import dataclasses
import re
from typing import Any, TypeVar

from h9s._pb.extensions_pb2 import CustomObject, CustomResourceDefinition, CustomResourceDefinitionVersion
from h9s.api.custom_resources.custom_kinds import content_of, set_content, version_of
from h9s.api.custom_resources.pruning import prune, with_defaults
from h9s.api.custom_resources.schema import Schema, schema_of
from h9s.api.kinds import Kind
from h9s.errors import InvalidError

_K = TypeVar("_K", bound=Kind)
_CONVENTIONAL = re.compile(r"v([0-9]{1,9})(?:(beta|alpha)([0-9]{1,9}))?")
#: The stages of versions, the preferred one first. None is that of a stable version, such as `v1`.
_STAGES = (None, "beta", "alpha")


def priority(name: str) -> tuple[int, int, int, str]:
    """Return a sort key that puts the preferred version first: v2, v1, v1beta2, v1beta1, v1alpha1, then
    others by name."""
    match = _CONVENTIONAL.fullmatch(name)
    if match is None:
        return len(_STAGES), 0, 0, name
    return _STAGES.index(match[2]), -int(match[1]), -int(match[3] or 0), name


def served_versions(definition: CustomResourceDefinition) -> list[str]:
    """Return the names of the versions that are served, the preferred one first."""
    return sorted((version.name for version in definition.spec.versions if version.served), key=priority)


def served_kind(kind: _K, api_version: str) -> _K | None:
    """Return the kind in the version `example.com/v2` or `v2`; None if its definition does not serve that."""
    version = None if kind.definition is None else version_of(kind.definition, api_version)
    if version is None or not version.served:
        return None
    return kind if version.name == kind.version else dataclasses.replace(kind, version=version.name)


def has_status(version: CustomResourceDefinitionVersion) -> bool:
    """Return whether the status is written apart from the rest."""
    return version.subresources.HasField("status")


def has_scale(version: CustomResourceDefinitionVersion) -> bool:
    """Return whether the version has the scale subresource."""
    return version.subresources.HasField("scale")


def needs_webhook(definition: CustomResourceDefinition, obj: CustomObject, api_version: str) -> bool:
    """Return whether only the conversion webhook can give the object this version."""
    is_other = obj.api_version.rpartition("/")[2] != api_version.rpartition("/")[2]
    return is_other and definition.spec.conversion.strategy == "Webhook"


def in_version(definition: CustomResourceDefinition, obj: CustomObject, api_version: str) -> CustomObject:
    """Return a copy of the object in the version `api_version`.

    The copy gets the current defaults of the object's own version, and loses the fields that either version
    does not know.

    Raises InvalidError if the definition has no such version.
    """
    own = version_of(definition, obj.api_version)
    wanted = version_of(definition, api_version)
    if wanted is None:
        raise InvalidError(f"{definition.metadata.name} has no version {api_version!r}")
    # `own` is None if the object's version has been removed from the definition.
    content = content_of(obj) if own is None else content_as_read(obj, schema_of(own))
    if own is None or own.name != wanted.name:
        prune(content, schema_of(wanted))
    converted = CustomObject()
    converted.CopyFrom(obj)
    converted.api_version = f"{definition.spec.group}/{wanted.name}"
    set_content(converted, content)
    return converted


def content_as_read(obj: CustomObject, schema: Schema) -> dict[str, Any]:
    """Return the content of a stored object, pruned and defaulted by a schema that may have changed since."""
    content = content_of(obj)
    prune(content, schema)
    try:
        with_defaults(content, schema)
    except InvalidError:
        # Defaults that came later make the object too large. It must stay readable, so that it can be
        # changed or deleted.
        return content_of(obj)
    return content


def deprecation_warning(definition: CustomResourceDefinition, api_version: str) -> str:
    """Return what clients of a deprecated version are told; "" for other versions."""
    version = version_of(definition, api_version)
    if version is None or not version.deprecated:
        return ""
    if version.HasField("deprecation_warning"):
        return version.deprecation_warning
    spec = definition.spec
    warning = f"{spec.group}/{version.name} {spec.names.kind} is deprecated"
    current = [each.name for each in spec.versions if each.served and not each.deprecated]
    best = min([version.name, *current], key=priority)
    return warning if best == version.name else f"{warning}; use {spec.group}/{best} {spec.names.kind}"
