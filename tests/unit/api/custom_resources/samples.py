"""Definitions and objects for the tests of this folder."""

from __future__ import annotations

from typing import Any

import yaml

from h9s._pb.extensions_pb2 import CustomObject, CustomResourceDefinition
from h9s.api.custom_resources import definitions
from h9s.api.custom_resources.custom_kinds import kind_of_definition, set_content
from h9s.api.kinds import CustomKind
from h9s.api.manifests import json_mapping

SCALE = {
    "specReplicasPath": ".spec.pool.size",
    "statusReplicasPath": ".status.size",
    "labelSelectorPath": ".status.selector",
}
ANYTHING = "{type: object, x-kubernetes-preserve-unknown-fields: true}"


def with_spec(spec: str) -> str:
    """The schema of an object whose spec has this schema."""
    return f"{{type: object, properties: {{spec: {spec}}}}}"


def version(schema: str = ANYTHING, **fields: Any) -> dict[str, Any]:
    """`schema`: in YAML."""
    written = {"openAPIV3Schema": yaml.load(schema, yaml.CSafeLoader)}
    return {"name": "v1", "served": True, "storage": True, "schema": written, **fields}


def definition(*versions: dict[str, Any], **fields: Any) -> CustomResourceDefinition:
    """widgets.example.com, with defaults."""
    spec = {
        "group": "example.com",
        "scope": "Namespaced",
        "names": {"plural": "widgets", "kind": "Widget"},
        "versions": list(versions or [version()]),
        **fields,
    }
    message = CustomResourceDefinition()
    name = f"{spec['names']['plural']}.{spec['group']}"
    assert not json_mapping.read(message, {"metadata": {"name": name}, "spec": spec})
    definitions.set_defaults(message)
    return message


def kind(schema: str = ANYTHING, **fields: Any) -> CustomKind:
    return kind_of_definition(definition(version(schema, **fields)))


def widget(**content: Any) -> CustomObject:
    obj = CustomObject(api_version="example.com/v1", kind="Widget", plural="widgets")
    obj.metadata.name, obj.metadata.namespace = "w", "default"
    set_content(obj, content)
    return obj
