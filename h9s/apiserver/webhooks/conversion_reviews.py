"""Converts custom objects to another version, with a webhook's ConversionReview or without a webhook. Pure.

Definitions and objects are passed serialized, so that the functions can run in worker processes.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any

import orjson

from h9s._pb.extensions_pb2 import CustomObject, CustomResourceDefinition
from h9s.api.custom_resources.custom_kinds import set_content, version_of
from h9s.api.custom_resources.pruning import prune
from h9s.api.custom_resources.schema import Schema, schema_of
from h9s.api.custom_resources.versions import in_version
from h9s.api.kubernetes.documents import to_document
from h9s.api.rules.metadata import label_and_annotation_errors
from h9s.apiserver.webhooks.envelope import CallError, Envelope, field_of, printable, require_equal
from h9s.errors import InvalidError

_MAX_MESSAGE_LENGTH = 1000


def renamed(definition: bytes, objects: Iterable[bytes], api_version: str) -> list[bytes]:
    """Return the objects in another version, for the conversion strategy `None`, which calls no webhook."""
    declared = CustomResourceDefinition.FromString(definition)
    return [
        in_version(declared, CustomObject.FromString(each), api_version).SerializeToString()
        for each in objects
    ]


def conversion_request(definition: bytes, objects: list[bytes], api_version: str) -> bytes:
    """Return the request of a ConversionReview. The objects get the defaults of their own versions first."""
    declared = CustomResourceDefinition.FromString(definition)
    documents = []
    for obj in map(CustomObject.FromString, objects):
        is_declared = version_of(declared, obj.api_version) is not None
        complete = in_version(declared, obj, obj.api_version) if is_declared else obj
        documents.append(to_document(complete, obj.api_version))
    return orjson.dumps({"desiredAPIVersion": api_version, "objects": documents})


def converted_objects(
    definition: bytes, objects: list[bytes], api_version: str, envelope: Envelope, answer: bytes
) -> list[bytes]:
    """Return the objects in the webhook's answer, pruned. Of their metadata it can change only labels and
    annotations. Raises CallError."""
    response = envelope.unwrap(answer)
    result = field_of(response, "response.result", dict)
    if result.get("status") != "Success":
        message = printable(field_of(result, "response.result.message", str), _MAX_MESSAGE_LENGTH)
        raise CallError(message or "in its answer, response.result.status is not 'Success'")
    documents = field_of(response, "response.convertedObjects", list)
    if len(documents) != len(objects):
        raise CallError(f"it returned {len(documents)} objects, expected {len(objects)}")
    version = version_of(CustomResourceDefinition.FromString(definition), api_version)
    assert version is not None, "the Converter has checked it"
    schema, converted = schema_of(version), []
    for index, document in enumerate(documents):
        obj = CustomObject.FromString(objects[index])
        obj.api_version = api_version
        _take(obj, document, schema, f"response.convertedObjects[{index}]")
        converted.append(obj.SerializeToString())
    return converted


def _take(obj: CustomObject, document: Any, schema: Schema, path: str) -> None:
    """Give the object the content, labels and annotations of the document."""
    if not isinstance(document, dict):
        raise CallError(f"in its answer, {path} must be an object")
    require_equal(f"{path}.apiVersion", document.get("apiVersion"), obj.api_version)
    require_equal(f"{path}.kind", document.get("kind"), obj.kind)
    metadata = field_of(document, f"{path}.metadata", dict)
    for name in ("name", "namespace", "uid"):
        require_equal(f"{path}.metadata.{name}", metadata.get(name), getattr(obj.metadata, name))
    is_changed = False
    for name, entries in (("labels", obj.metadata.labels), ("annotations", obj.metadata.annotations)):
        given = field_of(metadata, f"{path}.metadata.{name}", dict)
        if not all(isinstance(value, str) for value in given.values()):
            raise CallError(f"in its answer, the values of {path}.metadata.{name} must be strings")
        if given != dict(entries):
            is_changed = True
            entries.clear()
            entries.update(given)
    if is_changed and (problems := label_and_annotation_errors(obj.metadata, f"{path}.metadata")):
        raise CallError(f"in its answer, {printable(str(problems[0]), _MAX_MESSAGE_LENGTH)}")
    try:
        prune(document, schema)
        set_content(obj, document)
    except (InvalidError, RecursionError):
        raise CallError(f"in its answer, {path} is nested too deeply") from None
