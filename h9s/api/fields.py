"""Field selectors: queries by an object's own fields, `spec.nodeName=n1,status.phase!=Running`.

Any scalar field outside lists and maps can be used, with its path in manifests. Custom objects
are selected by name, namespace and the `selectableFields` of their definition.
"""

from __future__ import annotations

import re
from collections.abc import Collection
from dataclasses import dataclass
from functools import lru_cache

from google.protobuf.descriptor import Descriptor

from h9s._pb import core_pb2, extensions_pb2, meta_pb2
from h9s.api.custom_resources.custom_kinds import content_of
from h9s.api.custom_resources.json_values import field_names, value_at
from h9s.api.facts.table import manifest_fields
from h9s.api.kinds import ApiObject, Kind
from h9s.api.labels import MAX_REQUIREMENTS
from h9s.errors import InvalidError
from h9s.syntax.caches import bounded_cache
from h9s.syntax.patterns import possessive
from h9s.syntax.suggestions import suggestion

_VALUE = possessive(r"[^\\,=]|\\[\\,=]")
#: Possessive quantifiers (`*+`) never backtrack, so that an apiserver parses any text quickly.
_TERM = re.compile(rf"\s*+([A-Za-z0-9._-]++)\s*+(==|=|!=)\s*+({_VALUE})(,|\Z)")
#: Terms that Kubernetes skips: empty ones, and those with neither field nor value.
_EMPTY = re.compile(r"(?:==|=|!=)?(?:,++|\Z)")
_NOT_CONTENT = ("apiVersion", "kind", "metadata")
#: By kind: Kubernetes' selectors that are not paths of the stored version, and the paths that they mean.
_ALIASES = {
    "Event": {
        "source": "source.component",
        "reportingController": "reportingComponent",
        **{
            f"regarding.{field.json_name}": f"involvedObject.{field.json_name}"
            for field in meta_pb2.ObjectReference.DESCRIPTOR.fields
        },
    },
    "Job": {"status.successful": "status.succeeded"},
}


@dataclass(frozen=True)
class FieldRequirement:
    """The requirement that one field has a value, or does not have it."""

    path: str
    equal: bool
    value: str

    def __str__(self) -> str:
        value = self.value.replace("\\", r"\\").replace(",", r"\,").replace("=", r"\=")
        return f"{self.path}{'=' if self.equal else '!='}{value}"


@dataclass(frozen=True)
class FieldSelector:
    """A conjunction of requirements; without any it selects everything."""

    requirements: tuple[FieldRequirement, ...] = ()

    @classmethod
    def parse(cls, text: str) -> FieldSelector:
        """Parse a field selector. A backslash makes the `,`, `=` or backslash after it literal.

        Raises InvalidError with the place where the text cannot be understood.
        """
        requirements: list[FieldRequirement] = []
        position = 0
        more = bool(text.strip())
        terms = 0
        while more:
            terms += 1
            if terms > MAX_REQUIREMENTS:
                raise InvalidError(f"a field selector may have {MAX_REQUIREMENTS} requirements at most")
            if empty := _EMPTY.match(text, position):
                position = empty.end()
                more = position < len(text)
                continue
            match = _TERM.match(text, position)
            if not match:
                raise InvalidError(f"field selector {text!r}: cannot understand {text[position:].strip()!r}")
            path, operator, value, end = match.groups()
            requirements.append(FieldRequirement(path, operator != "!=", _unescaped(value.rstrip())))
            position = match.end()
            more = end == ","
        return cls(tuple(requirements))

    def check(self, kind: Kind) -> None:
        """Raise InvalidError if objects of this kind do not have one of the fields."""
        for requirement in self.requirements:
            if kind.is_custom:
                if requirement.path not in (known := _selectable_paths(kind)):
                    raise InvalidError(
                        f"field label not supported: {requirement.path}; {kind.resource} can be selected by"
                        f" {', '.join(known)}"
                    )
            elif _attributes(kind.message.DESCRIPTOR, requirement.path) is None:
                known = scalar_paths(kind.message.DESCRIPTOR)
                raise InvalidError(
                    f"field selector: {kind.kind} has no field {requirement.path!r} to select by"
                    + suggestion(requirement.path, known)
                )

    def matches(self, message: ApiObject) -> bool:
        """Return whether the object meets every requirement; a field that it cannot have counts as ""."""
        if isinstance(message, extensions_pb2.CustomObject):
            texts = field_texts(message, {each.path for each in self.requirements})
            return all((texts[each.path] == each.value) is each.equal for each in self.requirements)
        return all(
            (_field_text(message, each.path) == each.value) is each.equal for each in self.requirements
        )

    def __bool__(self) -> bool:
        return bool(self.requirements)

    def __str__(self) -> str:
        return ",".join(map(str, self.requirements))


def _unescaped(value: str) -> str:
    """Remove the escapes from a valid value, in which each `,` and `=` has its backslash right before it.

    A regular expression would take a second for a megabyte of escapes.
    """
    return value.replace(r"\,", ",").replace(r"\=", "=").replace(r"\\", "\\")


def is_in_content(path: str) -> bool:
    """Return whether a custom object has this field in its content, the JSON that holds everything except
    `apiVersion`, `kind` and `metadata`."""
    return path.partition(".")[0] not in _NOT_CONTENT


def field_texts(message: extensions_pb2.CustomObject, paths: Collection[str]) -> dict[str, str]:
    """Return the scalars at these paths, as selectors see them.

    Parses the content once, if a path is in it.
    """
    content = content_of(message) if any(map(is_in_content, paths)) else {}
    return {
        path: _content_text(content, path) if is_in_content(path) else _field_text(message, path)
        for path in paths
    }


def _field_text(message: ApiObject, path: str) -> str:
    """Return the scalar at a path, as text: `true` and `false` for booleans, "" where there is none."""
    # An event of the newer form names its source in `reportingComponent`.
    if path == "source" and isinstance(message, core_pb2.Event):
        return message.source.component or message.reporting_component
    attributes = _attributes(message.DESCRIPTOR, path)
    if attributes is None:
        return ""
    value: object = message
    for attribute in attributes:
        value = getattr(value, attribute)
    return _text(value)


def _text(value: object) -> str:
    return str(value).lower() if isinstance(value, bool) else str(value)


def _content_text(content: object, path: str) -> str:
    value = value_at(content, field_names(path))
    return _text(value) if isinstance(value, str | int) else ""


def _selectable_paths(kind: Kind) -> tuple[str, ...]:
    """Return the paths by which a custom kind can be selected in any of its served versions."""
    versions = kind.definition.spec.versions if kind.definition else ()
    declared = {
        field.json_path.removeprefix(".")
        for version in versions
        if version.served
        for field in version.selectable_fields
    }
    return ("metadata.name", "metadata.namespace", *sorted(declared))


@lru_cache(maxsize=1024)
def scalar_paths(descriptor: Descriptor, prefix: str = "") -> tuple[str, ...]:
    """Return all paths that a selector can name on this message."""
    paths: list[str] = []
    for field in manifest_fields(descriptor):
        if field.is_repeated:
            continue
        path = prefix + field.json_name
        if field.message_type is None:
            paths.append(path)
        elif not field.message_type.full_name.startswith("google."):
            paths.extend(scalar_paths(field.message_type, f"{path}."))
    return tuple(paths)


@bounded_cache(4096)
def _attributes(descriptor: Descriptor, path: str) -> tuple[str, ...] | None:
    """Return the Python attributes that lead to a selector's field, or None if there is no such field."""
    path = _ALIASES.get(descriptor.name, {}).get(path, path)
    if path not in scalar_paths(descriptor):
        return None
    attributes: list[str] = []
    current: Descriptor | None = descriptor
    for json_name in path.split("."):
        assert current is not None
        field = next(field for field in current.fields if field.json_name == json_name)
        attributes.append(field.name)
        current = field.message_type
    return tuple(attributes)
