"""Finds the kinds and schemas against which the expressions of a ValidatingAdmissionPolicy are type-checked.

The results of that check are shown in the policy's status.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from itertools import islice, product
from typing import Any, NamedTuple

import orjson

from h9s._pb.admission_policies_pb2 import ValidatingAdmissionPolicy
from h9s.api.custom_resources.custom_kinds import CustomKinds, version_of
from h9s.api.facts import table
from h9s.api.kinds import KINDS, Kind

#: As in Kubernetes, further kinds are not checked.
_MAX_KINDS = 10
_SCALARS = {"bool": "boolean", "double": "number", "int32": "integer", "int64": "integer", "string": "string"}
#: In JSON, these types are strings, numbers or free-form values instead of objects with their fields. So they
#: get no schema.
_UNTYPED = ("Duration", "FieldsV1", "IntOrString", "MicroTime", "Quantity", "RawExtension", "Time")


class Subject(NamedTuple):
    """A version of a kind. For a custom kind, `schema` has its schema as JSON."""

    api_version: str
    kind: str
    schema: bytes = b""

    def __str__(self) -> str:
        return f"{self.api_version}, Kind={self.kind}"


def matched_subjects(policy: ValidatingAdmissionPolicy, custom: CustomKinds) -> list[Subject]:
    """Return up to `_MAX_KINDS` known kinds that the policy's rules name without a wildcard."""
    found: dict[Subject, None] = {}
    kinds = [*KINDS, *custom]
    for rule in policy.spec.match_constraints.resource_rules:
        groups = set(rule.api_groups)
        resources = set(rule.resources)
        named = (kind for kind in kinds if kind.plural in resources and kind.group in groups)
        for kind, version in product(named, rule.api_versions[:_MAX_KINDS]):
            if subject := _subject(kind, version):
                found[subject] = None
        if len(found) >= _MAX_KINDS:
            break
    return list(islice(found, _MAX_KINDS))


def params_subject(policy: ValidatingAdmissionPolicy, custom: CustomKinds) -> Subject | None:
    """Return the kind of the policy's parameters, if it has any and their kind is known."""
    wanted = policy.spec.param_kind
    group, _, version = wanted.api_version.rpartition("/")
    kind = next((each for each in (*KINDS, *custom) if (each.group, each.kind) == (group, wanted.kind)), None)
    return None if kind is None else _subject(kind, version)


def _subject(kind: Kind, version: str) -> Subject | None:
    api_version = f"{kind.group}/{version}".lstrip("/")
    if kind.definition is None:
        return Subject(api_version, kind.kind) if f"{api_version}.{kind.kind}" in table.types() else None
    defined = version_of(kind.definition, version)
    return None if defined is None else Subject(api_version, kind.kind, defined.schema.open_api_v3_schema.raw)


def schema_of(subject: Subject) -> Mapping[str, Any]:
    """Return the subject's OpenAPI schema, as far as the checker of CEL reads it."""
    name = f"{subject.api_version}.{subject.kind}"
    own = orjson.loads(subject.schema) if subject.schema else _of_type(name)
    if "properties" not in own:
        return {}
    text = {"type": "string"}
    envelope = {"apiVersion": text, "kind": text, "metadata": _of_type("meta.ObjectMeta")}
    return {**own, "properties": {**own["properties"], **envelope}}


def _of_type(name: str) -> dict[str, Any]:
    if name in _SCALARS:
        return {"type": _SCALARS[name]}
    if name not in table.types() or name.rpartition(".")[2].startswith(("JSON", *_UNTYPED)):
        return {}
    return {"type": "object", "properties": _Properties(name)}


class _Properties(Mapping[str, Any]):
    """The schemas of a type's fields. Each is made when it is asked for."""

    def __init__(self, type_name: str) -> None:
        self._fields = table.json_fields(type_name)

    def __getitem__(self, name: str) -> dict[str, Any]:
        field = self._fields[name]
        value = _of_type(field.type)
        if field.shape == table.LIST:
            return {"type": "array", "items": value}
        return {"type": "object", "additionalProperties": value} if field.shape == table.MAP else value

    def __iter__(self) -> Iterator[str]:
        return iter(self._fields)

    def __len__(self) -> int:
        return len(self._fields)
